//! The locks that make writers wait for read leases.
//!
//! Invariant: from the proposal of a lease until its end has passed or is proposed, its key has a
//! shared lock. The lock counts as prepared, so no transaction can wound it.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_txn::{LockTable, Priority, Strength};
use palisade_wire::{MAX_LEASED_KEY_BYTES, MAX_READ_LEASES, Rejection, SessionId, Span, TxnId};

use super::{lease_holders::LeaseHolders, sequencer::Locks};
use crate::{TestFault, turn::Turn};

/// After a request has met a writer, its key gets no lease for this long, in microseconds. So a
/// writer with several steps, such as the build of an index, does not wait before each of them.
const PAUSE_US: u64 = 1_000_000;

/// The read leases of one term whose ends have not passed.
#[derive(Debug)]
pub(super) struct LeaseLocks {
    held: BTreeMap<Bytes, Lease>,
    /// Until when keys get no lease, on the monotonic clock. At most [`MAX_READ_LEASES`].
    paused: BTreeMap<Bytes, u64>,
    last_sequence: u64,
    planted: Planted<TestFault>,
}

#[derive(Debug)]
struct Lease {
    /// That of its lock.
    owner: TxnId,
    last_grant: Grant,
    holders: LeaseHolders,
    /// True once a writer has waited for it.
    is_recalled: bool,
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

    /// Returns the grant that a further client may share.
    pub(super) fn last_grant(&self, key: &[u8]) -> Option<Grant> {
        self.held.get(key).filter(|lease| !lease.is_recalled).map(|lease| lease.last_grant)
    }

    pub(super) fn holders_of(&mut self, key: &[u8]) -> Option<&mut LeaseHolders> {
        self.held.get_mut(key).map(|lease| &mut lease.holders)
    }

    /// Returns true if a lease is within the limits, and no writer holds the lock of its key, waits
    /// for it, or has done so recently.
    pub(super) fn admit(&mut self, key: &Bytes, locks: &Locks, now_us: u64) -> bool {
        let is_full = self.held.len() >= MAX_READ_LEASES && !self.held.contains_key(key);
        if is_full || key.len() > MAX_LEASED_KEY_BYTES {
            return false;
        }
        if self.has_writer(key, locks) {
            self.pause(key, now_us);
            return false;
        }
        let is_recalled = self.held.get(key).is_some_and(|lease| lease.is_recalled);
        self.paused.retain(|_, until_us| now_us < *until_us);
        !is_recalled && !self.paused.contains_key(key)
    }

    fn has_writer(&mut self, key: &[u8], locks: &Locks) -> bool {
        // All waiting requests are older than this one.
        let youngest = Priority { start_ts: Timestamp::MAX, txn: self.new_owner(&locks.table) };
        !locks.is_free((Span::key(key), Strength::Shared), youngest)
            && !self.planted.is(TestFault::LeaseDespiteWriters)
    }

    fn pause(&mut self, key: &Bytes, now_us: u64) {
        self.paused.retain(|_, until_us| now_us < *until_us);
        if self.paused.len() < MAX_READ_LEASES {
            self.paused.insert(key.clone(), now_us + PAUSE_US);
        }
    }

    /// Locks a key, or extends its lock.
    pub(super) fn hold(&mut self, key: Bytes, grant: Grant, table: &mut LockTable) {
        if let Some(Lease { last_grant, .. }) = self.held.get_mut(&key) {
            *last_grant = Grant { until_ts: last_grant.until_ts.max(grant.until_ts), ..grant };
            return;
        }
        let owner = self.new_owner(table);
        let locks = [(Span::key(&key), Strength::Shared)];
        let is_ignored = self.planted.is(TestFault::IgnoreReadLeases);
        let priority = Priority { start_ts: Timestamp::ZERO, txn: owner };
        table.restore(priority, if is_ignored { &[] } else { &locks }, None);
        let holders = LeaseHolders::default();
        self.held.insert(key, Lease { owner, last_grant: grant, holders, is_recalled: false });
    }

    /// Releases the locks of the leases whose ends have passed, and returns the last of those ends.
    pub(super) fn release_ended(
        &mut self,
        table: &mut LockTable,
        turn: &mut Turn<'_>,
    ) -> Timestamp {
        let mut last_ts = Timestamp::ZERO;
        self.held.retain(|_, Lease { owner, last_grant, holders, .. }| {
            debug_assert!(table.token_of(*owner).is_some(), "no transaction wounds a lease");
            holders.expire(turn);
            let has_ended = turn.now.wall.has_passed(last_grant.until_ts);
            if has_ended {
                table.resolve(*owner);
                last_ts = last_ts.max(last_grant.until_ts);
            }
            !has_ended
        });
        last_ts
    }

    /// Asks for the leases that writers wait for. Returns the keys of those on which no client
    /// relies any more, each with the last timestamp at which one may have done so.
    pub(super) fn recall(&mut self, locks: &Locks, turn: &mut Turn<'_>) -> Vec<(Bytes, Timestamp)> {
        // Most ticks find no waiting request.
        if !locks.is_idle() {
            for key in Vec::from_iter(self.held.keys().cloned()) {
                if self.has_writer(&key, locks) {
                    self.pause(&key, turn.now.monotonic_us);
                    self.held.get_mut(&key).expect("it was listed above").is_recalled = true;
                }
            }
        }
        let mut unused = Vec::new();
        for (key, lease) in self.held.iter_mut().filter(|(_, lease)| lease.is_recalled) {
            lease.holders.reject(Rejection::LockHeld, turn);
            let is_planted = self.planted.is(TestFault::EndLeaseAtRecall);
            let end_ts = if is_planted { Timestamp::ZERO } else { lease.holders.end_ts() };
            if turn.now.wall.has_passed(end_ts) {
                unused.push((key.clone(), end_ts));
            }
        }
        unused
    }

    /// Releases the lock of a lease whose end is proposed.
    pub(super) fn release(&mut self, key: &[u8], table: &mut LockTable) {
        table.resolve(self.held.remove(key).expect("it was recalled").owner);
    }

    /// Sends the holders that wait for a recall to the next leader.
    pub(super) fn end_term(self, turn: &mut Turn<'_>) {
        for mut lease in self.held.into_values() {
            lease.holders.reject(Rejection::NotServing { hint: None }, turn);
        }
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
