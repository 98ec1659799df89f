//! Looks up the transaction of a vote for which this leader does not wait. Its participant has
//! missed the decision, or the commit has not arrived.

use palisade_clock::Timestamp;
use palisade_txn::Settled;

use crate::{
    TestFault,
    protocol::range_messages::Vote,
    replica::leader::{participant::Participation, sequencer::Sequencer},
    turn::Turn,
};

/// What the coordinator's log holds about an attempt.
pub(super) enum Logged {
    /// Its commit timestamp, or `None` if it can't commit any more.
    Decision(Option<Timestamp>),
    /// An entry may still decide it. The participant asks again.
    Pending,
    /// No entry concerns it.
    Nothing,
}

pub(super) fn look_up(
    &Vote { txn, expires_ts, .. }: &Vote,
    participation: &Participation,
    sequencer: &Sequencer<'_>,
    turn: &Turn<'_>,
) -> Logged {
    const ABORTED: Logged = Logged::Decision(None);
    let committed = |commit_ts| Logged::Decision(Some(commit_ts));
    let Some(state) = sequencer.applied.state.distributed() else { return Logged::Pending };
    match (sequencer.applied.state.outcome_of(txn), state.decided.get(&txn)) {
        (Some(Settled::Committed(commit_ts)), _) => return committed(commit_ts),
        (Some(_), _) => return ABORTED,
        (None, Some(decided)) => return committed(decided.commit_ts),
        (None, None) => {}
    }
    match state.coordinated(txn) {
        // Only the attempt whose own part is prepared can still commit.
        Some(own) if own.prepare.expires_ts != expires_ts => ABORTED,
        Some(own) => own.installed.map_or(Logged::Pending, |it| committed(it.commit_ts)),
        None if sequencer.config.planted.is(TestFault::GuessAborts) => ABORTED,
        // No correct client names two coordinators.
        None if state.prepared.get(txn).is_some() => ABORTED,
        None => {
            let may_be_decided = sequencer.applied.index < sequencer.transactions.begun_at()
                || participation.is_in_doubt(txn, sequencer)
                || sequencer.transactions.is_ordered(txn)
                || participation.is_preparing(txn)
                || sequencer.applied.doubts.hide_outcome_of(txn, turn.hlc.last());
            if may_be_decided { Logged::Pending } else { Logged::Nothing }
        }
    }
}
