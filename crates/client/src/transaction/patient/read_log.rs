//! What a patient transaction remembers of its locked reads, so that it can repeat them.

use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_router::{Call, Locks, ReadMode, ScanSpan};
use palisade_wire::{Basis, LockGrant, LockToken, Outcome, ReadTarget, Row, Strength};

use crate::{ClientError, error::unexpected};

/// The keys of a read.
#[derive(Clone, Debug)]
pub(crate) enum Target {
    Key(Bytes),
    /// With `max_rows` 0, the span is locked and not read.
    Span(Box<ScanSpan>),
}

/// A read that was answered under a lock.
#[derive(Clone, Debug)]
pub(super) struct LockedRead {
    pub(super) target: Target,
    pub(super) strength: Strength,
    pub(super) number: u32,
    pub(super) token: LockToken,
    /// Of the versions that it has found. That of a span is the sum of those of its parts.
    pub(super) digest: u64,
}

impl Target {
    /// Returns a span that begins in the same range.
    pub(super) fn to_span(&self) -> ScanSpan {
        match self {
            Self::Key(key) => ScanSpan::new(key.clone(), None),
            Self::Span(span) => (**span).clone(),
        }
    }

    pub(super) fn to_item(&self) -> ReadTarget {
        match self {
            Self::Key(key) => ReadTarget::Key(key.clone()),
            Self::Span(span) => span.first_page(),
        }
    }

    pub(super) fn to_call(&self, locks: Locks) -> Call {
        let mode = ReadMode::Locked(locks);
        match self {
            Self::Key(key) => Call::Get { key: key.clone(), mode },
            Self::Span(span) => Call::Scan { span: (**span).clone(), mode },
        }
    }
}

impl LockedRead {
    /// Describes an answer. Also returns the part of a span that it does not cover.
    pub(super) fn of(
        (target, strength): &(Target, Strength),
        number: u32,
        answer: &Outcome,
    ) -> Result<(Self, Option<Target>), ClientError> {
        let (strength, token) = (*strength, grant_of(answer)?.token);
        let (digest, target, rest) = match (target, answer) {
            (Target::Key(_), Outcome::Value { version_ts, value, .. }) => {
                let version =
                    if strength == Strength::KeyShared { 1 } else { version_ts.to_bits() };
                (value.as_ref().map_or(0, |_| version), target.clone(), None)
            }
            (Target::Span(span), Outcome::Page { page, .. }) => {
                let digest = page.rows.iter().map(digest_of).fold(0, u64::wrapping_add);
                match page.resume.clone().map(|resume| span.clone().split(resume)) {
                    Some((covered, rest)) => (digest, covered.into(), Some(rest.into())),
                    None => (digest, target.clone(), None),
                }
            }
            _ => return Err(unexpected(answer)),
        };
        Ok((Self { target, strength, number, token, digest }, rest))
    }

    /// Returns the version of the key that it has found, if it knows that.
    pub(super) fn version_ts(&self) -> Option<Timestamp> {
        let is_version =
            matches!(self.target, Target::Key(_)) && self.strength != Strength::KeyShared;
        (is_version && self.digest != 0).then(|| Timestamp::from_bits(self.digest))
    }

    /// Returns false if others may change what it has found: `KeyShared` admits an insert.
    pub(super) fn protects_answer(&self) -> bool {
        self.strength != Strength::KeyShared || self.digest != 0
    }
}

impl From<ScanSpan> for Target {
    fn from(span: ScanSpan) -> Self {
        Self::Span(Box::new(span))
    }
}

pub(super) fn grant_of(answer: &Outcome) -> Result<LockGrant, ClientError> {
    match answer {
        Outcome::Value { basis: Basis::Locked(grant), .. }
        | Outcome::Page { basis: Basis::Locked(grant), .. } => Ok(*grant),
        other => Err(unexpected(other)),
    }
}

pub(super) fn value_of(answer: Outcome) -> Option<Bytes> {
    let Outcome::Value { value, .. } = answer else { unreachable!("it was logged as a value") };
    value
}

fn digest_of(row: &Row) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&row.key, row.version_ts.to_bits()).hash(&mut hasher);
    hasher.finish()
}
