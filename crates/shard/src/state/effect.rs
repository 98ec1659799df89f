//! What follows from an entry that was applied.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_control::{Decision, MapUpdate};
use palisade_txn::{Command, Settling};
use palisade_wire::{Outcome, Rejection, Span, WireError};

/// What follows from an entry that was applied.
#[derive(Debug)]
pub(crate) struct Effect {
    /// The outcomes of the commands before the last one, if the entry is a batch.
    pub(crate) earlier: Vec<Outcome>,
    /// The outcome for the proposer.
    pub(crate) outcome: Outcome,
    /// What has changed in the range map, and why.
    pub(crate) changed: Option<Box<(MapUpdate, Decision)>>,
    /// What a distributed transaction needs next.
    pub(crate) settling: Option<Settling>,
    /// Committed writes that can't be applied, because stored data is lost: see `doubts`.
    pub(crate) lost: Option<(Timestamp, Vec<Span>)>,
}

impl Effect {
    pub(crate) fn done() -> Self {
        Self {
            earlier: Vec::new(),
            outcome: Outcome::ControlDone,
            changed: None,
            settling: None,
            lost: None,
        }
    }

    /// Returns the effect of an entry that [contradicts](NotApplied::Contradiction) the state. The
    /// leader of a transaction over several ranges must not wait for it.
    pub(crate) fn of_skipped(payload: &Bytes) -> Option<Self> {
        Settling::without_effect(&Command::of_distributed(payload)?).map(Self::unknown)
    }

    /// Returns the effect of an entry whose client must ask again.
    pub(super) fn unknown(settling: Settling) -> Self {
        Self { outcome: Outcome::Rejected(Rejection::Unknown), ..Self::of(settling) }
    }

    pub(super) fn of(settling: Settling) -> Self {
        Self { settling: Some(settling), ..Self::done() }
    }
}

/// Why a command has changed nothing.
#[derive(Debug)]
pub(crate) enum NotApplied {
    /// The payload is no command of this build. Another build may know it, so the replica stops.
    Unreadable(WireError),
    /// No correct leader orders this command in this state. All replicas skip it, and apply the
    /// other commands of its batch.
    Contradiction(&'static str),
}

impl From<WireError> for NotApplied {
    fn from(cause: WireError) -> Self {
        Self::Unreadable(cause)
    }
}
