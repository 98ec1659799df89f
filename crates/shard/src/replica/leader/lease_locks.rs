//! The locks that make writers wait for read leases.
//!
//! Invariant: from the proposal of a lease until its end has passed, its key has a shared lock. The
//! lock counts as prepared, so no transaction can wound it.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::{Interval, Timestamp};
use palisade_txn::{LockTable, Priority, Strength};
use palisade_wire::{MAX_LEASED_KEY_BYTES, MAX_READ_LEASES, SessionId, Span, TxnId};

use super::sequencer::Locks;
use crate::TestFault;

/// After a request has met a writer, its key gets no lease for this long, in microseconds. So a
/// writer with several steps, such as the build of an index, does not wait before each of them.
const PAUSE_US: u64 = 1_000_000;

/// The read leases of one term whose ends have not passed.
#[derive(Debug)]
pub(super) struct LeaseLocks {
    /// The owner of each key's lock, and its last grant.
    held: BTreeMap<Bytes, (TxnId, Grant)>,
    /// Until when keys get no lease, on the monotonic clock. At most [`MAX_READ_LEASES`].
    paused: BTreeMap<Bytes, u64>,
    last_sequence: u64,
    planted: Planted<TestFault>,
}

/// The grant or the extension of a lease.
#[derive(Clone, Copy, Debug)]
pub(super) struct Grant {
    pub(super) until_ts: Timestamp,
    /// The index of its entry, or 0 if that is of an earlier term.
    pub(super) index: u64,
}

impl LeaseLocks {
    pub(super) fn new(planted: Planted<TestFault>) -> Self {
        Self { held: BTreeMap::new(), paused: BTreeMap::new(), last_sequence: 0, planted }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    pub(super) fn last_grant(&self, key: &[u8]) -> Option<Grant> {
        self.held.get(key).map(|(_, grant)| *grant)
    }

    /// Returns true if a lease is within the limits, and no writer holds the lock of its key, waits
    /// for it, or has done so recently.
    pub(super) fn admit(&mut self, key: &Bytes, locks: &Locks, now_us: u64) -> bool {
        let is_full = self.held.len() >= MAX_READ_LEASES && !self.held.contains_key(key);
        if is_full || key.len() > MAX_LEASED_KEY_BYTES {
            return false;
        }
        // All waiting requests are older than this one.
        let youngest = Priority { start_ts: Timestamp::MAX, txn: self.new_owner(&locks.table) };
        let is_free = locks.is_free((Span::key(key), Strength::Shared), youngest)
            || self.planted.is(TestFault::LeaseDespiteWriters);
        self.paused.retain(|_, until_us| now_us < *until_us);
        if !is_free && self.paused.len() < MAX_READ_LEASES {
            self.paused.insert(key.clone(), now_us + PAUSE_US);
        }
        is_free && !self.paused.contains_key(key)
    }

    /// Locks a key, or extends its lock.
    pub(super) fn hold(&mut self, key: Bytes, grant: Grant, table: &mut LockTable) {
        if let Some((_, last)) = self.held.get_mut(&key) {
            *last = Grant { until_ts: last.until_ts.max(grant.until_ts), ..grant };
            return;
        }
        let priority = Priority { start_ts: Timestamp::ZERO, txn: self.new_owner(table) };
        let locks = [(Span::key(&key), Strength::Shared)];
        let is_ignored = self.planted.is(TestFault::IgnoreReadLeases);
        table.restore(priority, if is_ignored { &[] } else { &locks }, None);
        self.held.insert(key, (priority.txn, grant));
    }

    /// Releases the locks of the leases whose ends have passed, and returns the last of those ends.
    pub(super) fn release(&mut self, wall: Interval, table: &mut LockTable) -> Timestamp {
        let mut last_ts = Timestamp::ZERO;
        self.held.retain(|_, (owner, Grant { until_ts, .. })| {
            debug_assert!(table.token_of(*owner).is_some(), "no transaction wounds a lease");
            let has_ended = wall.has_passed(*until_ts);
            if has_ended {
                table.resolve(*owner);
                last_ts = last_ts.max(*until_ts);
            }
            !has_ended
        });
        last_ts
    }

    /// Returns an id that no transaction in the table has.
    fn new_owner(&mut self, table: &LockTable) -> TxnId {
        loop {
            self.last_sequence += 1;
            let owner = TxnId { session: SessionId(0), sequence: self.last_sequence };
            if table.token_of(owner).is_none() {
                return owner;
            }
        }
    }
}
