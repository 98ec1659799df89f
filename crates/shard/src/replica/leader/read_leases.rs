//! Grants read leases, and makes writers wait for them. See `docs/design/read-leases.md`.
//!
//! Invariants:
//! - From the proposal of a lease until its end has passed, its key has a shared lock. The lock
//!   counts as prepared, so no transaction can wound it. Each later leader takes it again.
//! - A lease is granted or extended only while no writer holds that lock or waits for it. So a
//!   writer waits for one [`READ_LEASE_US`] at most.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_txn::{Command, LockTable, Priority, Strength};
use palisade_wire::{
    MAX_LEASED_KEY_BYTES, MAX_READ_LEASES, READ_LEASE_US, Rejection, SessionId, Span, TxnId,
};

use super::Leading;
use crate::{
    TestFault,
    replica::reads::pending::{Confirmation, Level, PendingRead, Read},
    turn::{RequestOrigin, Served, Turn},
};

/// Clients share a lease without a new entry while it has this long left, in microseconds.
const SHARED_US: u64 = READ_LEASE_US / 4 * 3;

/// After a request has met a writer, its key gets no lease for this long, in microseconds. So a
/// writer with several steps, such as the build of an index, does not wait before each of them.
const PAUSE_US: u64 = 1_000_000;

/// The locks of the read leases whose ends have not passed, by key.
#[derive(Debug, Default)]
pub(super) struct LeaseLocks {
    held: BTreeMap<Bytes, LeaseLock>,
    /// Until when keys get no lease, on the monotonic clock. At most [`MAX_READ_LEASES`].
    paused: BTreeMap<Bytes, u64>,
    last_sequence: u64,
}

#[derive(Clone, Copy, Debug)]
struct LeaseLock {
    owner: TxnId,
    until_ts: Timestamp,
    /// The entry of the last grant, or 0 if that is of an earlier term.
    index: u64,
}

impl LeaseLocks {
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

impl Leading<'_> {
    /// Starts a read of a key, and grants or extends its lease. The answer takes both the value
    /// and the lease from the applied state, so it holds even if the entry is lost.
    pub(crate) fn leased_get(
        &mut self,
        origin: RequestOrigin,
        key: &[u8],
        turn: &Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.sequencer.check_read_room()?;
        self.sequencer.check_commit_restored(origin, turn)?;
        let index = match self.lease_locks.held.get(key) {
            Some(lock) if turn.now.wall.beyond_us(lock.until_ts) >= SHARED_US => lock.index,
            _ => self.propose_lease(key, turn)?,
        };
        let read = Read::Key(Bytes::copy_from_slice(key));
        let after = self.sequencer.unapplied.before(&read).max(index);
        let read = PendingRead::new(origin, read, Level::Leased);
        self.sequencer.confirm(Confirmation::Read { after, read })
    }

    /// Orders a lease from now on, and returns the index of its entry.
    fn propose_lease(&mut self, key: &[u8], turn: &Turn<'_>) -> Result<u64, Rejection> {
        let (held, key) = (&self.lease_locks.held, Bytes::copy_from_slice(key));
        let has_room = key.len() <= MAX_LEASED_KEY_BYTES
            && (held.len() < MAX_READ_LEASES || held.contains_key(&key))
            && self.sequencer.check_growth(turn).is_ok();
        if !has_room || self.yields_to_writers(&key, turn.now.monotonic_us) {
            return Err(Rejection::LockHeld);
        }
        let proposed_ts = self.sequencer.next_commit_ts(turn)?;
        let until_ts = proposed_ts.saturating_add_us(READ_LEASE_US);
        let command = Command::ReadLease { proposed_ts, key: key.clone(), until_ts };
        let (index, _) = self.sequencer.propose_new(command.to_payload(), turn)?;
        self.sequencer.commit_timestamps.raise(proposed_ts);
        self.lock_leased(key, until_ts, index);
        Ok(index)
    }

    /// Returns true if a writer holds the lock of a key or waits for it, or has done so recently.
    fn yields_to_writers(&mut self, key: &Bytes, now_us: u64) -> bool {
        let Self { lease_locks, sequencer, .. } = self;
        // All waiting requests are older than this one.
        let txn = lease_locks.new_owner(&sequencer.locks.table);
        let youngest = Priority { start_ts: Timestamp::MAX, txn };
        let has_writer = !sequencer.locks.is_free((Span::key(key), Strength::Shared), youngest)
            && !sequencer.config.planted.is(TestFault::LeaseDespiteWriters);
        lease_locks.paused.retain(|_, until_us| now_us < *until_us);
        if has_writer && lease_locks.paused.len() < MAX_READ_LEASES {
            lease_locks.paused.insert(key.clone(), now_us + PAUSE_US);
        }
        has_writer || lease_locks.paused.contains_key(key)
    }

    /// Locks a key until a timestamp has passed.
    fn lock_leased(&mut self, key: Bytes, until_ts: Timestamp, index: u64) {
        if let Some(lock) = self.lease_locks.held.get_mut(&key) {
            (lock.until_ts, lock.index) = (lock.until_ts.max(until_ts), index);
            return;
        }
        let table = &mut self.sequencer.locks.table;
        let owner = self.lease_locks.new_owner(table);
        let locks = [(Span::key(&key), Strength::Shared)];
        let is_ignored = self.sequencer.config.planted.is(TestFault::IgnoreReadLeases);
        let priority = Priority { start_ts: Timestamp::ZERO, txn: owner };
        table.restore(priority, if is_ignored { &[] } else { &locks }, None);
        self.lease_locks.held.insert(key, LeaseLock { owner, until_ts, index });
    }

    /// Takes the locks of the leases in the applied state and in the rest of the log.
    pub(super) fn restore_read_leases(&mut self, turn: &Turn<'_>) {
        let (applied, group) = (&*self.sequencer.applied, &*self.sequencer.group);
        let Some(data) = applied.state.data() else { return };
        if self.sequencer.config.planted.is(TestFault::ForgetReadLeases) {
            return;
        }
        let unapplied = super::unapplied_commands(applied, group).map(|(_, command)| command);
        let commands: Vec<_> =
            data.read_leases.commands(applied.engine.last_ts()).chain(unapplied).collect();
        for command in commands {
            if let Command::ReadLease { key, until_ts, .. } = command {
                self.lock_leased(key, until_ts, 0);
            }
        }
        self.release_read_leases(turn);
    }

    /// Releases the locks of the leases whose ends have passed.
    pub(super) fn release_read_leases(&mut self, turn: &Turn<'_>) {
        let has_ended = |_: &Bytes, lock: &mut LeaseLock| turn.now.wall.has_passed(lock.until_ts);
        for (_, lock) in self.lease_locks.held.extract_if(.., has_ended) {
            // A new era of the cluster's time may begin below a reading that no reply has revealed.
            self.sequencer.commit_timestamps.raise(lock.until_ts);
            self.sequencer.locks.table.resolve(lock.owner);
        }
    }
}
