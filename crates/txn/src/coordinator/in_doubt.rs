//! Decides the transactions that an earlier leader has left with only their own part prepared.
//!
//! On the parallel path, the client may know that such a transaction is committed. So the new
//! leader asks the participants. One that has prepared its part repeats its vote. One that has not
//! logs a `Prevent`, and replies after that. If all have voted, the transaction commits at the same
//! timestamp as before. Otherwise no leader can have answered the client, and it is aborted.
//!
//! A vote against it does not count here: another copy of the request may still be prepared.
//!
//! Sources: Taft et al., CockroachDB, SIGMOD 2020, §3.1.2; the async commit of TiKV.

use palisade_clock::Timestamp;
use palisade_wire::{Rejection, TxnId};

use super::{
    Coordinator,
    records::Record,
    voting::{OwnPart, Voter, Voting},
};
use crate::{Ballot, Host, Prepared, Priority, TxnFault, View, participant::Participant};

impl<C: Copy> Coordinator<C> {
    /// Begins their votings, once the entries of earlier terms are applied, which may decide them.
    pub(super) fn ask_in_doubt(&mut self, participant: &Participant, host: &mut impl Host) {
        let view = host.view();
        if !self.may_be_in_doubt || !view.is_caught_up {
            return;
        }
        self.may_be_in_doubt = false;
        let is_in_doubt = |Prepared { prepare, .. }: &&Prepared| {
            prepare.is_coordinators()
                && participant.is_undecided(prepare.txn)
                && !self.is_voting(prepare.txn)
        };
        let parts = view.prepared.iter().filter(is_in_doubt);
        for voting in parts.map(|own| inherit(own, view)).collect::<Vec<_>>() {
            // If a client has reused the id, the earlier commit is resent after this decision.
            self.records.remove(voting.txn);
            voting.ask(0, host);
            self.records.insert(voting.txn, Record::Voting(Box::new(voting)));
        }
    }

    /// Aborts a transaction of which a part will never be prepared.
    pub(crate) fn receive_prevented(
        &mut self,
        (txn, expires_ts): (TxnId, Timestamp),
        participant: &mut Participant,
        host: &mut impl Host<Client = C>,
    ) {
        if let Some(voting) = self.records.voting_mut(txn)
            && voting.expires_ts == expires_ts
        {
            voting.refusal = Some(Rejection::Aborted);
            self.decide(txn, participant, host);
        }
    }
}

fn inherit<C>(Prepared { prepare, prepare_ts, .. }: &Prepared, view: View<'_>) -> Voting<C> {
    let skipped = usize::from(view.planted.is(TxnFault::SkipParticipant));
    Voting {
        client: None,
        txn: prepare.txn,
        expires_ts: prepare.expires_ts,
        // It accepts no read-only votes.
        ballot: Ballot::default(),
        priority: Priority { start_ts: prepare.start_ts, txn: prepare.owner },
        own: OwnPart::Prepared { prepare_ts: Some(*prepare_ts) },
        voters: prepare.participants.iter().skip(skipped).map(|it| Voter::new(*it, None)).collect(),
        participants_bytes: 0,
        refusal: view.planted.is(TxnFault::AbortPrepared).then_some(Rejection::Aborted),
        since_us: view.now.monotonic_us,
        timer: view.resend_timer(),
    }
}
