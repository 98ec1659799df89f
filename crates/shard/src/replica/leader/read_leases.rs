//! Grants and recalls read leases, and takes them over in a new term. See
//! `docs/design/read-leases.md`.
//!
//! Invariant: a lease is granted or extended only while no writer holds the lock of its key, or
//! waits for it. So a writer waits for one [`READ_LEASE_US`] at most.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_txn::Command;
use palisade_wire::{ClusterVersion, LeaseStep, Outcome, READ_LEASE_US, Rejection, TxnId};

use super::{Leading, lease_locks::Grant, unapplied_commands};
use crate::{
    TestFault,
    replica::reads::pending::{Confirmation, Level, PendingRead, Promise, Read},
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
        holder: Option<TxnId>,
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
        let promise = Promise { until_ts: grant.until_ts, term: self.sequencer.group.term() };
        let holders = self.lease_locks.holders_of(&key).expect("a leased key is locked");
        holders.add(holder, promise.until_ts);
        let read = PendingRead::new(origin, Read::Key(key), Level::Leased(promise));
        self.sequencer.confirm(Confirmation::Read { after, read })
    }

    /// Serves a client that gives its lease back when a writer waits.
    pub(crate) fn serve_lease_holder(
        &mut self,
        origin: RequestOrigin,
        key: &[u8],
        holder: TxnId,
        step: LeaseStep,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        match (step, self.lease_locks.holders_of(key)) {
            (LeaseStep::Take, _) => return self.leased_get(origin, key, Some(holder), turn),
            (LeaseStep::AwaitRecall, Some(holders)) => {
                if holders.await_recall(holder, origin, turn) {
                    return Ok(Served::Pending);
                }
            }
            (LeaseStep::GiveBack { used_ts }, Some(holders)) => {
                holders.give_back(holder, used_ts, turn);
            }
            (_, None) => {}
        }
        Ok(Served::Done(Outcome::Kept))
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

    /// Takes the locks of the leases in the applied state and in the rest of the log. Their holders
    /// are unknown, so they last until their ends.
    pub(super) fn restore_read_leases(&mut self, turn: &mut Turn<'_>) {
        let Self { lease_locks, sequencer, .. } = self;
        let (applied, group) = (&*sequencer.applied, &*sequencer.group);
        let is_planted = sequencer.config.planted.is(TestFault::ForgetReadLeases);
        let Some(data) = applied.state.data().filter(|_| !is_planted) else { return };
        let unapplied = unapplied_commands(applied, group).map(|(_, command)| command);
        let mut ends = BTreeMap::new();
        for command in data.read_leases.commands(applied.engine.last_ts()).chain(unapplied) {
            match command {
                Command::ReadLease { key, until_ts, .. } => {
                    let known_ts = ends.entry(Bytes::copy_from_slice(&key)).or_default();
                    *known_ts = until_ts.max(*known_ts);
                }
                Command::EndReadLease { key, .. } => _ = ends.remove(&key),
                _ => {}
            }
        }
        for (key, until_ts) in ends {
            lease_locks.hold(key.clone(), Grant { until_ts, index: 0 }, &mut sequencer.locks.table);
            lease_locks.holders_of(&key).expect("it is held").add(None, until_ts);
        }
        self.release_read_leases(turn);
    }

    /// Releases the locks of the leases whose ends have passed.
    pub(super) fn release_read_leases(&mut self, turn: &mut Turn<'_>) {
        let ended_ts = self.lease_locks.release_ended(&mut self.sequencer.locks.table, turn);
        // A new era of the cluster's time may begin below a reading that no reply has revealed.
        self.sequencer.commit_timestamps.raise(ended_ts);
    }

    /// Asks for the leases that writers wait for, and ends those that were given back. If the entry
    /// can't be proposed, the next tick tries again.
    pub(super) fn recall_read_leases(&mut self, turn: &mut Turn<'_>) {
        let Self { lease_locks, sequencer, .. } = self;
        if turn.version < ClusterVersion::RECALLED_LEASES {
            return;
        }
        for (key, used_ts) in lease_locks.recall(sequencer.locks, turn) {
            sequencer.commit_timestamps.raise(used_ts);
            let Ok(proposed_ts) = sequencer.next_commit_ts(turn) else { return };
            let command = Command::EndReadLease { proposed_ts, key: key.clone() };
            if sequencer.propose_new(command.to_payload(), turn).is_ok() {
                sequencer.commit_timestamps.raise(proposed_ts);
                lease_locks.release(&key, &mut sequencer.locks.table);
            }
        }
    }
}
