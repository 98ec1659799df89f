//! Answers the proposers of entries once these are applied.

use std::collections::VecDeque;

use palisade_replication::Refusal;
use palisade_wire::{Outcome, RangeId, Rejection, Stage};

use crate::{
    metrics::SlowRequest,
    turn::{RequestOrigin, Turn},
};

/// Limit of each queue of pending requests at one replica: proposals, and reads of all kinds.
pub(super) const MAX_WAITING: usize = 64 * 1024;

/// Requests whose entries are proposed but not applied.
#[derive(Debug, Default)]
pub(super) struct Proposals {
    /// In the order of the log. A batch has one for each of its commands, or none.
    pending: VecDeque<Proposal>,
}

#[derive(Debug)]
struct Proposal {
    index: u64,
    term: u64,
    origin: RequestOrigin,
    /// When the entry was proposed, on the monotonic clock.
    since_us: u64,
}

impl Proposals {
    /// Returns `Overloaded` if too many requests wait.
    pub(super) fn check_room(&self) -> Result<(), Rejection> {
        if self.pending.len() >= MAX_WAITING { Err(Rejection::Overloaded) } else { Ok(()) }
    }

    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Returns true if a request waits for an entry up to `index`.
    #[inline]
    pub(super) fn wait_for(&self, index: u64) -> bool {
        self.pending.front().is_some_and(|proposal| proposal.index <= index)
    }

    /// Returns when the oldest request was proposed, on the monotonic clock.
    pub(super) fn oldest_us(&self) -> Option<u64> {
        Some(self.pending.front()?.since_us)
    }

    /// Adds a request whose entry was proposed at an index and term.
    pub(super) fn push(&mut self, at: (u64, u64), origin: RequestOrigin, turn: &Turn<'_>) {
        let ((index, term), since_us) = (at, turn.now.monotonic_us);
        self.pending.push_back(Proposal { index, term, origin, since_us });
    }

    /// Answers the proposer of the next command of the entry that is being applied. Proposals that
    /// were replaced by that entry, or by an earlier one, have an unknown outcome.
    #[inline]
    pub(super) fn answer(
        &mut self,
        range: RangeId,
        (index, term): (u64, u64),
        outcome: Outcome,
        turn: &mut Turn<'_>,
    ) {
        while let Some(proposal) = self.pending.pop_front_if(|proposal| proposal.index <= index) {
            if (proposal.index, proposal.term) == (index, term) {
                return proposal.reply(range, outcome, turn);
            }
            proposal.reply(range, Outcome::Rejected(Rejection::Unknown), turn);
        }
    }

    /// Ends the proposals up to an applied entry that it has not answered.
    #[inline]
    pub(super) fn applied(&mut self, range: RangeId, index: u64, turn: &mut Turn<'_>) {
        while let Some(proposal) = self.pending.pop_front_if(|proposal| proposal.index <= index) {
            proposal.reply(range, Outcome::Rejected(Rejection::Unknown), turn);
        }
    }

    /// Answers all proposers: this replica can no longer commit their entries.
    pub(super) fn lost(&mut self, turn: &mut Turn<'_>) {
        for proposal in self.pending.drain(..) {
            turn.reject(proposal.origin, Rejection::Unknown);
        }
    }
}

impl Proposal {
    fn reply(self, range: RangeId, outcome: Outcome, turn: &mut Turn<'_>) {
        let (Self { origin, since_us, .. }, now_us) = (self, turn.now.monotonic_us);
        turn.metrics.stage(Stage::Replicate).record(now_us.saturating_sub(since_us));
        turn.metrics.done(SlowRequest::Commit {
            range,
            ordered_after_us: since_us.saturating_sub(origin.since_us),
            done_after_us: now_us.saturating_sub(origin.since_us),
        });
        turn.reply(origin, outcome);
    }
}

/// Returns the answer to a request that the group has refused.
pub(super) fn refused(refusal: Refusal) -> Rejection {
    match refusal {
        Refusal::NotServing { hint } => Rejection::NotServing { hint },
        Refusal::Overloaded => Rejection::Overloaded,
        Refusal::NotNow => Rejection::NotNow,
    }
}
