//! The expiries that a commit sets or removes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use palisade_wire::{
    self as wire, ATTACHED, Condition, Expected, Expiry, ExpiryRecord, LEASE_LIVE, LeaseId,
    NewValue, RecordKey, Write,
};

/// The new expiry of each key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Expiries(BTreeMap<Bytes, NewExpiry>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct NewExpiry {
    /// `None` removes the stored one.
    expiry: Option<Expiry>,
    /// True if a stored expiry stays instead.
    keeps_stored: bool,
}

impl Expiries {
    pub(super) fn set(&mut self, key: Bytes, expiry: Option<Expiry>) {
        self.0.insert(key, NewExpiry { expiry, keeps_stored: false });
    }

    pub(super) fn keep(&mut self, key: Bytes, otherwise: Option<Expiry>) {
        self.0.insert(key, NewExpiry { expiry: otherwise, keeps_stored: true });
    }

    /// Returns the keys that keep their stored expiries, each with the one for a key that has none.
    pub(crate) fn kept(&self) -> Vec<(Bytes, Option<Expiry>)> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let kept = self.0.iter().filter(|(_, new)| new.keeps_stored);
        kept.map(|(key, new)| (key.clone(), new.expiry)).collect()
    }

    pub(super) fn forget(&mut self, key: &[u8]) {
        self.0.remove(key);
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.0.keys()
    }

    pub(super) fn detached(&self) -> Self {
        Self(self.0.iter().map(|(key, expiry)| (Bytes::copy_from_slice(key), *expiry)).collect())
    }

    /// Returns the conditions and writes that they add to a commit.
    pub(super) fn parts(&self) -> wire::Commit {
        let mut commit = wire::Commit::new();
        self.add_to(&mut commit);
        commit
    }

    /// Appends the records, and the condition that their leases are live. The caller's conditions
    /// and writes keep their numbers. Leaves out the [kept](Self::kept) expiries.
    pub(super) fn add_to(&self, commit: &mut wire::Commit) {
        let mut leases = BTreeSet::new();
        for (key, NewExpiry { expiry, .. }) in self.0.iter().filter(|(_, new)| !new.keeps_stored) {
            commit.writes.extend(record_writes(key, expiry.map(Into::into)));
            if let Some(Expiry::Lease(lease)) = *expiry
                && leases.insert(lease)
            {
                commit.conditions.push(expect_live(lease));
            }
        }
    }
}

/// Returns the writes that set the expiry of a key, or remove it.
pub(crate) fn record_writes(
    key: &[u8],
    record: Option<ExpiryRecord>,
) -> impl Iterator<Item = Write> {
    let attachment = match record {
        Some(ExpiryRecord::Lease(lease)) => Some(Write {
            key: RecordKey::Attachment(lease, key).to_bytes(),
            value: NewValue::Bytes(Bytes::from_static(ATTACHED)),
        }),
        _ => None,
    };
    let value = record.map_or(NewValue::Deleted, |record| NewValue::Bytes(record.to_bytes()));
    [Write { key: RecordKey::Expiry(key).to_bytes(), value }].into_iter().chain(attachment)
}

/// Returns the condition that a lease is live.
pub(crate) fn expect_live(lease: LeaseId) -> Condition {
    let expected = Expected::Value(Bytes::from_static(LEASE_LIVE));
    Condition { key: RecordKey::Lease(lease).to_bytes(), expected }
}
