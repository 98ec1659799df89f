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
use palisade_wire::{RangeId, Rejection, TxnId};

use super::{Coordinator, OwnPart, Voter, Voting};
use crate::{
    TestFault,
    protocol::range_messages::Ballot,
    replica::leader::{participant::Participation, sequencer::Sequencer},
    turn::Turn,
};

impl Coordinator {
    /// Begins to ask for votes about the transactions that an earlier leader has left. Waits until
    /// the entries of earlier terms are applied, which may decide them.
    pub(super) fn ask_in_doubt(
        &mut self,
        participation: &Participation,
        sequencer: &Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        if sequencer.applied.index < sequencer.transactions.begun_at() {
            return;
        }
        let now_us = turn.now.monotonic_us;
        for txn in std::mem::take(&mut self.in_doubt) {
            let state = sequencer.applied.state.distributed();
            let own = state.and_then(|state| state.coordinated(txn));
            // A client may have reused the id since its part was found without votes.
            let is_left = !participation.is_resolving(txn) && !self.is_voting(txn);
            let Some(own) = own.filter(|_| is_left) else {
                continue;
            };
            let voter = |range: &RangeId| Voter::new(*range, None);
            let aborts = sequencer.config.planted.is(TestFault::AbortPrepared);
            let skipped = usize::from(sequencer.config.planted.is(TestFault::SkipParticipant));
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
                repeat: sequencer.repeat(now_us),
            };
            self.begin(txn, voting);
            self.ask_for_votes(txn, 0, sequencer, turn);
        }
    }

    /// Aborts a transaction of which a part will never be prepared.
    pub(crate) fn receive_prevented(
        &mut self,
        (txn, expires_ts): (TxnId, Timestamp),
        participation: &mut Participation,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        if let Some(voting) = self.voting.get_mut(&txn)
            && voting.expires_ts == expires_ts
        {
            voting.refusal = Some(Rejection::Aborted);
            self.decide(txn, participation, sequencer, turn);
        }
    }
}
