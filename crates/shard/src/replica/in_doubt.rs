//! Transactions that an earlier leader of the coordinator's range has left without a decision.
//!
//! The problem: in the parallel protocol, a transaction is committed once all of its parts are
//! prepared, and its client may know that. Then the leader fails before the decision is in the log.
//! The next leader finds only the part of its own range.
//!
//! So it asks the participants. One that has prepared its part answers with the floor, which is the
//! same for every leader that asks. One that has not orders an entry that keeps it from preparing
//! the part later, and says so after that. If all have, the transaction commits at the highest
//! floor. If one has not, no leader can have answered the client, and the transaction is aborted.
//!
//! An ordinary refusal does not count here: another copy of the request may still be prepared.

use palisade_clock::Timestamp;
use palisade_txn::{Command, Settled};
use palisade_wire::{RangeId, Rejection, TxnId};

use super::{
    Replica,
    voting::{OwnPart, Voter, Voting},
};
use crate::{
    TestFault,
    protocol::range_messages::{Ballot, RangeMessage},
    turn::Turn,
};

impl Replica {
    /// Returns true if this range has prepared its own part of a transaction that it decides, or
    /// has ordered that, and has not applied the decision.
    pub(super) fn is_in_doubt(&self, txn: TxnId) -> bool {
        let state = self.applied.state.distributed();
        self.participation.preparing.contains(&txn)
            || state.is_some_and(|state| state.coordinated(txn).is_some())
    }

    /// Handles the part of this range, which is prepared now.
    pub(super) fn own_part_prepared(&mut self, txn: TxnId, floor_ts: Timestamp) {
        let Some(voting) = self.coordinator.voting.get_mut(&txn) else {
            self.coordinator.in_doubt.insert(txn);
            return;
        };
        voting.own = OwnPart::Prepared { floor_ts: Some(floor_ts) };
        if voting.commit_floor_ts().is_some() {
            self.coordinator.ready.push(txn);
        }
    }

    /// Begins to ask for votes about the transactions that an earlier leader has left. Waits until
    /// the entries of earlier terms are applied, which may decide them.
    pub(super) fn ask_in_doubt(&mut self, turn: &mut Turn<'_>) {
        if self.applied.index < self.transactions.begun_at() {
            return;
        }
        let now_us = turn.now.monotonic_us;
        for txn in std::mem::take(&mut self.coordinator.in_doubt) {
            let state = self.applied.state.distributed();
            let own = state.and_then(|state| state.coordinated(txn));
            let Some(own) = own.filter(|_| !self.participation.resolving.contains_key(&txn)) else {
                continue;
            };
            let voter = |range: &RangeId| Voter::new(*range, None);
            let aborts = self.config.planted.is(TestFault::AbortPrepared);
            let skipped = usize::from(self.config.planted.is(TestFault::SkipParticipant));
            let voting = Voting {
                origin: None,
                expires_ts: own.prepare.expires_ts,
                // It asks for no promises.
                ballot: Ballot::default(),
                owner: own.prepare.owner,
                own: OwnPart::Prepared { floor_ts: Some(own.floor_ts) },
                participants: own.prepare.participants.iter().skip(skipped).map(voter).collect(),
                refusal: aborts.then_some(Rejection::Aborted),
                since_us: now_us,
                repeat: self.repeat(now_us),
            };
            self.coordinator.begin(txn, voting);
            self.ask_for_votes(txn, 0, turn);
        }
    }

    /// Answers the leader of a coordinator's range if a part is prepared here, or makes sure that
    /// it never will be.
    pub(super) fn receive_prevent(
        &mut self,
        coordinator: RangeId,
        (txn, expires_ts): (TxnId, Timestamp),
        turn: &mut Turn<'_>,
    ) {
        let Some(state) = self.applied.state.distributed() else { return };
        let applied_index = self.applied.index;
        self.participation.preventing.retain(|_, index| *index > applied_index);
        if let Some(prepared) = state.prepared.get(txn) {
            let (expires_ts, floor_ts) = (prepared.prepare.expires_ts, prepared.floor_ts);
            return self.vote(coordinator, txn, expires_ts, Ok(floor_ts), turn);
        }
        match self.applied.state.outcome_of(txn) {
            // The coordinator's range has lost its decision. That timestamp is the highest floor.
            Some(Settled::Committed(commit_ts)) if self.descriptor.was_recovered() => {
                self.vote(coordinator, txn, expires_ts, Ok(commit_ts), turn);
            }
            Some(Settled::Committed(_)) => {}
            Some(_) => {
                let message = RangeMessage::Prevented { txn, expires_ts };
                self.send_to_range(coordinator, 0, message, turn);
            }
            // It votes once the entry is applied.
            None if self.participation.preparing.contains(&txn) => {}
            // It answers once the entry is applied.
            None if self.participation.preventing.contains_key(&txn) => {}
            None => {
                let Ok(proposed_ts) = self.next_commit_ts(turn) else { return };
                let prevent = Command::Prevent { proposed_ts, txn, expires_ts, coordinator };
                // If that fails, the question is sent again.
                if let Ok((index, _)) = self.group.propose(prevent.to_payload(), turn.context()) {
                    self.commit_timestamps.raise(proposed_ts);
                    self.participation.preventing.insert(txn, index);
                }
            }
        }
    }

    /// Aborts a transaction of which a part will never be prepared.
    pub(super) fn receive_prevented(
        &mut self,
        (txn, expires_ts): (TxnId, Timestamp),
        turn: &mut Turn<'_>,
    ) {
        if let Some(voting) = self.coordinator.voting.get_mut(&txn)
            && voting.expires_ts == expires_ts
        {
            voting.refusal = Some(Rejection::Aborted);
            self.decide(txn, turn);
        }
    }
}
