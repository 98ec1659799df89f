//! The expiries that a commit sets or removes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use palisade_wire::{self as wire, Expiry};

use crate::expiry::records::{expect_live, record_writes};

/// The new expiry of each key. `None` removes the stored one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Expiries(BTreeMap<Bytes, Option<Expiry>>);

impl Expiries {
    pub(super) fn set(&mut self, key: Bytes, expiry: Option<Expiry>) {
        self.0.insert(key, expiry);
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
    /// and writes keep their numbers.
    pub(super) fn add_to(&self, commit: &mut wire::Commit) {
        let mut leases = BTreeSet::new();
        for (key, expiry) in &self.0 {
            commit.writes.extend(record_writes(key, *expiry));
            if let Some(Expiry::Lease(lease)) = *expiry
                && leases.insert(lease)
            {
                commit.conditions.push(expect_live(lease));
            }
        }
    }
}
