//! Grants read leases, and takes them over in a new term. See `docs/design/read-leases.md`.
//!
//! Invariant: a lease is granted or extended only while no writer holds the lock of its key, or
//! waits for it. So a writer waits for one [`READ_LEASE_US`] at most.

use bytes::Bytes;
use palisade_txn::Command;
use palisade_wire::{READ_LEASE_US, Rejection};

use super::{Leading, lease_locks::Grant, unapplied_commands};
use crate::{
    TestFault,
    replica::reads::pending::{Confirmation, Level, PendingRead, Read},
    turn::{RequestOrigin, Served, Turn},
};

/// Clients share a lease without a new entry while it has this long left, in microseconds.
const SHARED_US: u64 = READ_LEASE_US / 4 * 3;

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
        // The original would keep the receive buffer alive.
        let key = Bytes::copy_from_slice(key);
        let grant = match self.lease_locks.last_grant(&key) {
            Some(grant) if turn.now.wall.beyond_us(grant.until_ts) >= SHARED_US => grant,
            _ => self.propose_lease(key.clone(), turn)?,
        };
        let after = self.sequencer.unapplied.before_key(&key).max(grant.index);
        debug_assert!(self.lease_locks.last_grant(&key).is_some(), "a leased key is locked");
        let read = PendingRead::new(origin, Read::Key(key), Level::Leased);
        self.sequencer.confirm(Confirmation::Read { after, read })
    }

    /// Proposes a lease from now on, and locks its key.
    fn propose_lease(&mut self, key: Bytes, turn: &Turn<'_>) -> Result<Grant, Rejection> {
        let Self { lease_locks, sequencer, .. } = self;
        if sequencer.check_growth(turn).is_err()
            || !lease_locks.admit(&key, sequencer.locks, turn.now.monotonic_us)
        {
            return Err(Rejection::LockHeld);
        }
        let proposed_ts = sequencer.next_commit_ts(turn)?;
        let until_ts = proposed_ts.saturating_add_us(READ_LEASE_US);
        let command = Command::ReadLease { proposed_ts, key: key.clone(), until_ts };
        let (index, _) = sequencer.propose_new(command.to_payload(), turn)?;
        sequencer.commit_timestamps.raise(proposed_ts);
        let grant = Grant { until_ts, index };
        lease_locks.hold(key, grant, &mut sequencer.locks.table);
        Ok(grant)
    }

    /// Returns true if a restore may be in progress, and a read lease from before may not have
    /// ended.
    pub(crate) fn has_read_lease_in_restore(&self) -> bool {
        let applied = &self.sequencer.applied;
        let may_be_restoring =
            applied.state.restored_ts().is_none() || applied.index < self.sequencer.restore_index;
        may_be_restoring && !self.lease_locks.is_empty()
    }

    /// Takes the locks of the leases in the applied state and in the rest of the log.
    pub(super) fn restore_read_leases(&mut self, turn: &Turn<'_>) {
        let Self { lease_locks, sequencer, .. } = self;
        let (applied, group) = (&*sequencer.applied, &*sequencer.group);
        let Some(data) = applied.state.data() else { return };
        let unapplied = unapplied_commands(applied, group).map(|(_, command)| command);
        for command in data.read_leases.commands(applied.engine.last_ts()).chain(unapplied) {
            if let Command::ReadLease { key, until_ts, .. } = command
                && !sequencer.config.planted.is(TestFault::ForgetReadLeases)
            {
                let key = Bytes::copy_from_slice(&key);
                lease_locks.hold(key, Grant { until_ts, index: 0 }, &mut sequencer.locks.table);
            }
        }
        self.release_read_leases(turn);
    }

    /// Releases the locks of the leases whose ends have passed.
    pub(super) fn release_read_leases(&mut self, turn: &Turn<'_>) {
        let ended_ts = self.lease_locks.release(turn.now.wall, &mut self.sequencer.locks.table);
        // A new era of the cluster's time may begin below a reading that no reply has revealed.
        self.sequencer.commit_timestamps.raise(ended_ts);
    }
}
