//! The votes about one transaction, and what follows from them.

use std::iter;

use palisade_clock::Timestamp;
use palisade_txn::Priority;
use palisade_wire::{
    Commit, CommitRequest, Evaluation, LockToken, Outcome, Participant, RangeId, Rejection, TxnId,
};

use crate::{
    protocol::range_messages::{Ballot, RangeMessage, Vote},
    replica::leader::{
        repeat::Repeat,
        sequencer::Sequencer,
        transactions::{CommitRole, PendingCommit, Transactions},
    },
    turn::{RequestOrigin, Turn},
};

/// A transaction that waits for votes.
#[derive(Debug)]
pub(super) struct Voting {
    /// The client that waits for it. `None` if it asked an earlier leader.
    pub(super) origin: Option<RequestOrigin>,
    pub(super) expires_ts: Timestamp,
    pub(super) ballot: Ballot,
    /// The owner of its locks.
    pub(super) owner: TxnId,
    pub(super) own: OwnPart,
    pub(super) participants: Vec<Voter>,
    /// Why the transaction must be aborted, if it must be.
    pub(super) refusal: Option<Rejection>,
    /// When it began, on the monotonic clock.
    pub(super) since_us: u64,
    pub(super) repeat: Repeat,
}

/// The part of a transaction in the coordinator's range.
#[derive(Debug)]
pub(super) enum OwnPart {
    /// The entry of the decision will hold it. Until then, this replica keeps its locks.
    Locked { request: CommitRequest, token: LockToken },
    /// It is prepared like those of the participants, at this floor once the entry is applied.
    Prepared { floor_ts: Option<Timestamp> },
    /// It takes its locks after all votes, and then becomes one of the others: see `hot_rows`.
    Last(LastPart),
}

#[derive(Clone, Debug)]
pub(super) struct LastPart {
    pub(super) request: CommitRequest,
    pub(super) token: LockToken,
    pub(super) start_ts: Timestamp,
    /// True once it has requested its locks.
    pub(super) has_asked: bool,
}

/// Another range of a transaction.
#[derive(Debug)]
pub(super) struct Voter {
    pub(super) range: RangeId,
    /// The part to prepare. `None` if an earlier leader has sent it.
    pub(super) part: Option<Box<Participant>>,
    /// The floor of its vote, once it has voted.
    pub(super) floor_ts: Option<Timestamp>,
    /// The end of its promise, if the vote is one: see `promises`.
    pub(super) promised_ts: Option<Timestamp>,
    /// True if only a vote in the log counts: there is one, or a promise was too short.
    must_log: bool,
    /// The result of its conditions and arithmetic, once it has voted.
    evaluation: Evaluation,
    /// The first deadline of the rows that it has read, once it has voted.
    deadline_ts: Timestamp,
}

impl Voter {
    /// Begins to wait for the vote of a range. `part` is what it has to prepare, unless an earlier
    /// leader has sent it.
    pub(super) fn new(range: RangeId, part: Option<Box<Participant>>) -> Self {
        let (floor_ts, promised_ts, must_log) = Default::default();
        let (evaluation, deadline_ts) = (Evaluation::PLAIN, Timestamp::MAX);
        Self { range, part, floor_ts, promised_ts, must_log, evaluation, deadline_ts }
    }

    /// Returns true if the vote may be a promise.
    pub(super) fn may_promise(&self) -> bool {
        !self.must_log && self.has_only_read()
    }

    /// Returns true if the transaction has written nothing there.
    pub(super) fn has_only_read(&self) -> bool {
        self.part.as_ref().is_some_and(|part| part.commit.is_empty())
    }

    /// Records a vote.
    pub(super) fn count(&mut self, floor_ts: Timestamp, vote: Vote) {
        let Vote { promise, evaluation, deadline_ts, .. } = vote;
        let promised_ts = promise.map(|promise| promise.until_ts);
        match promised_ts {
            // It is late.
            Some(_) if self.must_log || self.promised_ts > promised_ts => return,
            Some(_) => {}
            None => self.must_log = true,
        }
        (self.floor_ts, self.promised_ts) = (Some(floor_ts), promised_ts);
        (self.evaluation, self.deadline_ts) = (evaluation, deadline_ts);
    }
}

impl Voting {
    /// Returns the highest floor of all parts, or `None` if one is not prepared.
    pub(super) fn commit_floor_ts(&self) -> Option<Timestamp> {
        let own_ts = match self.own {
            OwnPart::Locked { .. } => Timestamp::ZERO,
            OwnPart::Prepared { floor_ts } => floor_ts?,
            OwnPart::Last(_) => return None,
        };
        self.participants.iter().try_fold(own_ts, |ts, voter| Some(ts.max(voter.floor_ts?)))
    }

    /// Returns true if a row that the transaction has read has expired at `commit_ts`. `own_ts` is
    /// the first deadline in the coordinator's range.
    pub(super) fn misses_deadline(&self, own_ts: Timestamp, commit_ts: Timestamp) -> bool {
        let others = self.participants.iter().map(|voter| voter.deadline_ts);
        others.fold(own_ts, Timestamp::min) <= commit_ts
    }

    /// Requests the locks of a part that comes last, if that is due. Returns true if it has them.
    pub(super) fn lock_last_part(&mut self, transactions: &mut Transactions, now_us: u64) -> bool {
        let OwnPart::Last(last) = &mut self.own else { return false };
        let is_due = !last.has_asked
            && self.refusal.is_none()
            && self.participants.iter().all(|voter| voter.floor_ts.is_some())
            && transactions.is_held(self.owner, last.token);
        if !is_due {
            return false;
        }
        // No correct client uses the owner for another commit meanwhile.
        if transactions.locks().is_prepared(self.owner) {
            self.refusal = Some(Rejection::Aborted);
            return false;
        }
        last.has_asked = true;
        let priority = Priority { start_ts: last.start_ts, txn: self.owner };
        let (request, owner) = (last.request.clone(), Some(self.owner));
        let commit = PendingCommit { origin: None, request, owner, role: CommitRole::LastPart };
        let locked = transactions.lock_commit(commit, None, priority, now_us);
        self.refusal = locked.is_err().then_some(Rejection::Aborted);
        matches!(locked, Ok(Some(_)))
    }

    /// Returns the part that comes last, if it has requested its locks for `owner`.
    pub(super) fn last_part(&self, owner: TxnId) -> Option<&LastPart> {
        let OwnPart::Last(last) = &self.own else { return None };
        (last.has_asked && self.owner == owner).then_some(last)
    }

    /// Returns the coordinator's part, unless a `Prepare` entry has it.
    pub(super) fn unlogged_part(&self) -> Option<&Commit> {
        match &self.own {
            OwnPart::Locked { request, .. } | OwnPart::Last(LastPart { request, .. }) => {
                Some(&request.commit)
            }
            OwnPart::Prepared { .. } => None,
        }
    }

    /// Returns true if the conditions of all participants that have voted hold.
    pub(super) fn do_others_hold(&self) -> bool {
        self.participants.iter().all(|voter| matches!(voter.evaluation, Evaluation::Holds(_)))
    }

    /// Returns why a transaction whose parts are all evaluated can't commit at `commit_ts`, if so.
    pub(super) fn failure(
        &self,
        own: (RangeId, &Evaluation),
        commit_ts: Timestamp,
    ) -> Option<Outcome> {
        let others = self.participants.iter().map(|voter| (voter.range, &voter.evaluation));
        let (mut conditions, mut is_unknown) = (Vec::new(), false);
        for (range, evaluation) in iter::once(own).chain(others) {
            match *evaluation {
                Evaluation::Holds(_) => {}
                Evaluation::Fails(condition) => conditions.push((range, condition)),
                Evaluation::Unknown => is_unknown = true,
            }
        }
        if conditions.is_empty() {
            return is_unknown.then_some(Outcome::Rejected(Rejection::Damaged));
        }
        Some(Outcome::PartsFailed { conditions, as_of_ts: commit_ts })
    }

    /// Returns the answer to the client of a transaction that has committed.
    pub(super) fn success(
        &self,
        (own, evaluation): (&Commit, &Evaluation),
        commit_ts: Timestamp,
    ) -> Outcome {
        if !own.wants_results {
            return Outcome::Committed { commit_ts, waited_us: 0 };
        }
        let results_of = |it: &Voter| Some(it.evaluation.results(&it.part.as_ref()?.commit));
        let others = self.participants.iter().filter_map(results_of).flatten();
        let results = others.chain(evaluation.results(own)).collect();
        Outcome::Computed { commit_ts, waited_us: 0, results }
    }

    /// Removes the promises that end before `commit_ts`. Returns true if there were any.
    pub(super) fn drop_short_promises(&mut self, commit_ts: Timestamp) -> bool {
        let promises = self.participants.iter_mut();
        let mut short = promises
            .filter(|voter| voter.promised_ts.is_some_and(|promised_ts| promised_ts < commit_ts))
            .peekable();
        let is_any = short.peek().is_some();
        for voter in short {
            (voter.floor_ts, voter.promised_ts, voter.must_log) = (None, None, true);
        }
        is_any
    }

    /// Returns true if the transaction writes nothing, and each vote is a promise.
    pub(super) fn has_only_read(&self) -> bool {
        let is_own_empty = self.unlogged_part().is_some_and(Commit::is_empty);
        is_own_empty && self.participants.iter().all(|voter| voter.promised_ts.is_some())
    }

    /// Returns true if an earlier leader has begun it. That one may have answered the client.
    pub(super) fn is_inherited(&self) -> bool {
        self.origin.is_none()
    }

    pub(super) fn bytes(&self) -> usize {
        let parts = self.participants.iter().filter_map(|voter| voter.part.as_ref());
        parts.map(|part| part.commit.bytes()).sum()
    }

    pub(super) fn locked_bytes(&self) -> usize {
        self.unlogged_part().map_or(0, Commit::bytes)
    }

    /// Copies the writes for the participants out of the receive buffers that hold them.
    pub(super) fn detach(&mut self) {
        for part in self.participants.iter_mut().filter_map(|voter| voter.part.as_mut()) {
            part.commit = part.commit.detached();
        }
    }

    /// Returns why the client gets no answer from this leader.
    pub(super) fn left(&self) -> Rejection {
        match self.own {
            OwnPart::Locked { .. } | OwnPart::Last(_) => Rejection::NotServing { hint: None },
            // The next leader may commit it.
            OwnPart::Prepared { .. } => Rejection::Unknown,
        }
    }

    /// Lets participants release the locks of a transaction that has only read there.
    pub(super) fn release_promises(
        &self,
        txn: TxnId,
        commit_ts: Timestamp,
        sequencer: &Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        let ballot = self.ballot;
        // A promise may also be under way, or have been too short. Others ignore the release.
        for voter in self.participants.iter().filter(|voter| voter.has_only_read()) {
            let release = RangeMessage::Release { txn, ballot, commit_ts };
            sequencer.send_to_range(voter.range, 0, release, turn);
        }
    }
}
