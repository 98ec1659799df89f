//! Answers a vote for which this leader does not wait. Its participant has missed the decision, or
//! the commit has not arrived.

use palisade_clock::Timestamp;
use palisade_wire::{Commit, CommitRequest, RangeId, RangeIds, TxnId};

use super::Coordinator;
use crate::{
    Admission, Ballot, Host, Settled, TxnFault, TxnMessage, View, Vote, participant::Participant,
};

impl<C: Copy> Coordinator<C> {
    /// Sends the decision. If there is none and none will follow, proposes an abort.
    pub(super) fn answer_vote(
        &mut self,
        from: RangeId,
        vote: Vote,
        participant: &Participant,
        host: &mut impl Host,
    ) {
        let Vote { txn, expires_ts, .. } = vote;
        if let Some(vote) = vote.read_only {
            return release(from, txn, vote.ballot, host);
        }
        if let Some(commit_ts) = applied_decision(txn, expires_ts, host.view()) {
            return host.send(from, TxnMessage::Decision { txn, expires_ts, commit_ts });
        }
        // An entry may still decide it. The participant asks again.
        if !host.view().is_caught_up
            || self.is_in_progress(txn, participant, host)
            || host.may_have_lost_outcome(txn)
        {
            return;
        }
        // The client may have sent the part itself, and its commit may be in flight.
        let (is_against, now) = (vote.vote.is_err(), host.view().now);
        if self.early_votes.keep(from, vote, now.monotonic_us) || is_against {
            return;
        }
        // The abort of an expired transaction is not recorded.
        if now.wall.has_passed(expires_ts)
            || host.admit(Admission::Outcome { txn, undecided: self.records.votings() }).is_ok()
        {
            let request =
                CommitRequest { txn, settled_below: 0, expires_ts, commit: Commit::new() };
            self.propose_abort(&request, RangeIds::from(&[from]), host);
        }
    }
}

/// Returns the commit timestamp of an attempt, or `Some(None)` if it can't commit any more.
#[inline]
fn applied_decision(
    txn: TxnId,
    expires_ts: Timestamp,
    view: View<'_>,
) -> Option<Option<Timestamp>> {
    match (view.outcomes.outcome_of(txn), view.decided.get(txn), view.prepared.get(txn)) {
        (Some(Settled::Committed(commit_ts)), ..) => Some(Some(commit_ts)),
        (Some(_), ..) => Some(None),
        (None, Some(decided), _) => Some(Some(decided.commit_ts)),
        (None, None, Some(own))
            if own.prepare.is_coordinators() && own.prepare.expires_ts == expires_ts =>
        {
            Some(Some(own.installed?.commit_ts))
        }
        // Another attempt is prepared, or a faulty client has named two coordinators.
        (None, None, Some(_)) => Some(None),
        (None, None, None) => view.planted.is(TxnFault::GuessAborts).then_some(None),
    }
}

/// Ends a read-only vote. A commit may rely on it: one of this leader, or in an entry of an earlier
/// term. The next timestamp is above all of them.
fn release(from: RangeId, txn: TxnId, ballot: Ballot, host: &mut impl Host) {
    if host.view().is_caught_up
        && ballot.term <= host.view().term
        && let Ok(commit_ts) = host.next_commit_ts()
    {
        host.send(from, TxnMessage::Release { txn, ballot, commit_ts });
    }
}
