//! Lets transactions over several ranges compute on one row without waiting for each other.
//!
//! A prepared part keeps its locks for a round of replication, so a row takes one update in each
//! round. If a row of the coordinator's part is contended, that part therefore comes *last*:
//!
//! ```text
//! participants   Prepare ── votes ──┐                               ┌── Resolve
//! coordinator       no locks        └─ locks, Decide, no locks ─────┘
//! ```
//!
//! The `Decide` entry is evaluated when it is applied, like a commit in one range. So any number of
//! them share a round. The client waits for two rounds instead of one, and the participants hold
//! their locks meanwhile. So the client must ask for the classic protocol, as it does for a row
//! that is far more popular than the others.
//!
//! While a part with arithmetic comes last, so do new ones with one of its rows. Otherwise two
//! transactions would lock the same rows in opposite orders.

use std::collections::{BTreeMap, btree_map::Entry};

use bytes::Bytes;
use palisade_wire::{Commit, CommitProtocol, Span, Write};

use crate::{DistributedCommit, Host, Priority, Strength};

/// The rows of the parts with arithmetic that come last.
#[derive(Debug, Default)]
pub(super) struct HotRows {
    /// The number of their writes and conditions, by key.
    uses: BTreeMap<Bytes, usize>,
}

impl HotRows {
    /// Returns true if the coordinator's part has a hot row.
    pub(super) fn is_hot(
        &self,
        commit: &DistributedCommit,
        priority: Priority,
        host: &mut impl Host,
    ) -> bool {
        // An only replica that lost the row could not repeat the decision after a restart.
        if host.view().replicas <= 1 {
            return false;
        }
        let (own, locks) = (&commit.request.commit, host.locks());
        let mut computed = own.writes.iter().filter(|write| write.is_computed());
        let is_locked =
            |it: &Write| !locks.is_free((Span::key(&it.key), Strength::Exclusive), priority);
        own.keys().any(|key| self.uses.contains_key(key))
            || commit.protocol == CommitProtocol::Classic && computed.any(is_locked)
    }

    pub(super) fn add(&mut self, part: &Commit) {
        for key in counted_keys(part) {
            // A copy, because the key may outlive its receive buffer by far.
            *self.uses.entry(Bytes::copy_from_slice(key)).or_default() += 1;
        }
    }

    pub(super) fn remove(&mut self, part: &Commit) {
        for key in counted_keys(part) {
            let Entry::Occupied(mut uses) = self.uses.entry(key.clone()) else {
                unreachable!("the part was added")
            };
            *uses.get_mut() -= 1;
            if *uses.get() == 0 {
                uses.remove();
            }
        }
    }
}

/// Leaves out parts that only follow others. They would keep each other last without end.
fn counted_keys(part: &Commit) -> impl Iterator<Item = &Bytes> {
    let computes = part.writes.iter().any(Write::is_computed);
    part.keys().filter(move |_| computes)
}
