//! The votes about one transaction, and the decision that follows from them.

use std::iter;

use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_wire::{
    Commit, CommitRequest, Evaluation, LockToken, Outcome, Participant as Part, RangeId, RangeIds,
    Rejection, TxnId,
};

use crate::{
    Ballot, CommitRole, Effect, EntryId, Host, PendingCommit, PrepareRequest, Prepared, Priority,
    TxnFault, TxnMessage, View, Vote, resend_timer::ResendTimer,
};

/// How long votes may take, in microseconds. Shorter than a transaction keeps its locks without a
/// request.
const VOTING_US: u64 = 3_000_000;

/// A transaction that waits for votes.
#[derive(Debug)]
pub(super) struct Voting<C> {
    /// `None` if the client has asked an earlier leader.
    pub(super) client: Option<C>,
    pub(super) txn: TxnId,
    pub(super) expires_ts: Timestamp,
    pub(super) ballot: Ballot,
    pub(super) priority: Priority,
    pub(super) own: OwnPart,
    pub(super) voters: Vec<Voter>,
    /// The size of their parts.
    pub(super) participants_bytes: usize,
    /// Why the transaction must be aborted, if it must be.
    pub(super) refusal: Option<Rejection>,
    /// When it began, on the monotonic clock.
    pub(super) since_us: u64,
    pub(super) timer: ResendTimer,
}

/// The part of a transaction in the coordinator's range.
#[derive(Debug)]
pub(super) enum OwnPart {
    /// The entry of the decision will hold it. Until then, this replica keeps its locks.
    Locked { request: CommitRequest, token: LockToken },
    /// It is prepared like the other parts. It has a timestamp once the entry is applied.
    Prepared { prepare_ts: Option<Timestamp> },
    /// It asks for its locks after all votes, and then becomes one of the others: see `hot_rows`.
    Last { request: CommitRequest, token: LockToken, has_asked: bool },
}

/// Another range of a transaction.
#[derive(Debug)]
pub(super) struct Voter {
    range: RangeId,
    /// The part to prepare. `None` if an earlier leader has sent it.
    part: Option<Part>,
    /// `None` until it has voted.
    prepare_ts: Option<Timestamp>,
    /// The end of its vote, if that is read-only.
    until_ts: Option<Timestamp>,
    /// True if only a vote in the log counts: there is one, or a read-only vote was too short.
    must_log: bool,
    /// The result of its conditions and arithmetic, once it has voted.
    evaluation: Evaluation,
    /// The first deadline of the rows that it has read, once it has voted.
    deadline_ts: Timestamp,
}

impl Voter {
    #[inline]
    pub(super) fn new(range: RangeId, part: Option<Part>) -> Self {
        let (prepare_ts, until_ts, must_log) = Default::default();
        let (evaluation, deadline_ts) = (Evaluation::PLAIN, Timestamp::MAX);
        Self { range, part, prepare_ts, until_ts, must_log, evaluation, deadline_ts }
    }

    fn has_only_read(&self) -> bool {
        self.part.as_ref().is_some_and(|part| part.commit.is_empty())
    }
}

/// The steps of a voting.
impl<C: Copy> Voting<C> {
    /// Requests the missing votes.
    pub(super) fn ask(&self, tries: u32, host: &mut impl Host) {
        let Self { txn, expires_ts, ballot, .. } = *self;
        let is_classic = matches!(self.own, OwnPart::Locked { .. });
        for voter in self.voters.iter().filter(|voter| voter.prepare_ts.is_none()) {
            let message = match &voter.part {
                // The client has sent it. If that is lost, the next try helps.
                Some(part) if part.is_sent && tries == 0 => continue,
                Some(part) => TxnMessage::Prepare(Box::new(PrepareRequest {
                    txn,
                    expires_ts,
                    part: part.clone(),
                    ballot,
                    accepts_read_only: is_classic && !voter.must_log && voter.has_only_read(),
                })),
                None => TxnMessage::Prevent { txn, expires_ts },
            };
            host.emit(Effect::Send { to: voter.range, tries, message });
        }
    }

    /// Records a vote for the transaction.
    pub(super) fn count(
        &mut self,
        from: RangeId,
        prepare_ts: Timestamp,
        vote: Vote,
        planted: Planted<TxnFault>,
    ) {
        let Some(voter) = self.voters.iter_mut().find(|voter| voter.range == from) else { return };
        let until_ts = vote.read_only.map(|vote| vote.until_ts);
        match until_ts {
            // It is late.
            Some(_) if voter.must_log || voter.until_ts > until_ts => return,
            Some(_) => {}
            None => voter.must_log = true,
        }
        (voter.prepare_ts, voter.until_ts) = (Some(prepare_ts), until_ts);
        if !(planted.is(TxnFault::IgnoreFailedParts)
            && matches!(vote.evaluation, Evaluation::Fails(_)))
        {
            voter.evaluation = vote.evaluation;
        }
        if !planted.is(TxnFault::IgnoreVotedDeadlines) {
            voter.deadline_ts = vote.deadline_ts;
        }
    }

    /// Requests the missing votes again, and refuses a transaction that takes too long.
    pub(super) fn tick(&mut self, host: &mut impl Host) {
        let now_us = host.view().now.monotonic_us;
        let tries = self.timer.next(now_us);
        if tries == Some(1) {
            // The parts must not keep their receive buffers alive.
            for part in self.voters.iter_mut().filter_map(|voter| voter.part.as_mut()) {
                part.commit = part.commit.detached();
            }
        }
        // An older transaction that waits here may hold a lock that another part waits for.
        let blocks_older = tries.is_some() && host.locks().table.blocks_older(self.owner());
        if !self.is_inherited() && (self.since_us + VOTING_US <= now_us || blocks_older) {
            self.refusal.get_or_insert(Rejection::Aborted);
        }
        if let Some(tries) = tries {
            self.ask(tries, host);
        }
    }

    /// Requests the locks of a part that comes last, if that is due. Returns true if it has them.
    pub(super) fn lock_last_part(&mut self, host: &mut impl Host) -> bool {
        let OwnPart::Last { request, token, has_asked } = &mut self.own else { return false };
        let is_due = !*has_asked
            && self.refusal.is_none()
            && self.voters.iter().all(|voter| voter.prepare_ts.is_some())
            && host.locks().may_commit(self.priority.txn, *token);
        if !is_due {
            return false;
        }
        *has_asked = true;
        let (request, now_us) = (request.clone(), host.view().now.monotonic_us);
        let commit = PendingCommit { request, priority: self.priority, role: CommitRole::LastPart };
        let locked = host.locks().lock_commit(commit, None, now_us);
        self.refusal = locked.is_err().then_some(Rejection::Aborted);
        matches!(locked, Ok(Some(_)))
    }

    /// Removes the read-only votes that end before `commit_ts`. Returns true if there were any.
    pub(super) fn drop_short_votes(&mut self, commit_ts: Timestamp) -> bool {
        let mut is_any = false;
        for voter in &mut self.voters {
            if voter.until_ts.take_if(|until_ts| *until_ts < commit_ts).is_some() {
                (voter.prepare_ts, voter.must_log, is_any) = (None, true, true);
            }
        }
        is_any
    }

    /// Releases the locks in the ranges that were only read. Their votes may also be in flight, or
    /// have been too short. A range that has voted with an entry ignores this.
    pub(super) fn release_readers(&self, commit_ts: Timestamp, host: &mut impl Host) {
        let Self { txn, ballot, .. } = *self;
        for voter in self.voters.iter().filter(|voter| voter.has_only_read()) {
            host.send(voter.range, TxnMessage::Release { txn, ballot, commit_ts });
        }
    }

    pub(super) fn reply_when_applied(&self, entry: EntryId, host: &mut impl Host<Client = C>) {
        if let Some(client) = self.client {
            host.emit(Effect::ReplyWhenApplied(client, entry));
        }
    }
}

/// The results of the votes.
impl<C> Voting<C> {
    pub(super) fn owner(&self) -> TxnId {
        self.priority.txn
    }

    /// Returns `None` if a part is not prepared.
    pub(super) fn highest_prepare_ts(&self) -> Option<Timestamp> {
        let own_ts = match self.own {
            OwnPart::Locked { .. } => Timestamp::ZERO,
            OwnPart::Prepared { prepare_ts } => prepare_ts?,
            OwnPart::Last { .. } => return None,
        };
        self.voters.iter().try_fold(own_ts, |ts, voter| Some(ts.max(voter.prepare_ts?)))
    }

    /// Returns true if a row that the transaction has read has expired at `commit_ts`. `own_ts` is
    /// the first deadline in the coordinator's range.
    pub(super) fn misses_deadline(&self, own_ts: Timestamp, commit_ts: Timestamp) -> bool {
        self.voters.iter().map(|voter| voter.deadline_ts).fold(own_ts, Timestamp::min) <= commit_ts
    }

    /// Returns the decision and the client's answer, if the own part is prepared too. Returns
    /// `None` if the transaction must stay undecided.
    #[inline]
    pub(super) fn conclude(
        &self,
        votes: Result<Timestamp, Rejection>,
        view: View<'_>,
    ) -> Option<(Option<Timestamp>, Outcome)> {
        let commit_ts = match votes {
            Ok(commit_ts) => commit_ts,
            Err(refusal) => return Some((None, Outcome::Rejected(refusal))),
        };
        let Prepared { prepare, evaluation, prepare_ts, .. } = view.prepared.get(self.txn)?;
        if self.misses_deadline(prepare.deadline_ts, commit_ts) {
            return Some((None, Outcome::Rejected(Rejection::Aborted)));
        }
        let answered_ts =
            if view.planted.is(TxnFault::AnswerPrepareTs) { *prepare_ts } else { commit_ts };
        match self.failure((view.range, evaluation), commit_ts) {
            // Its rows may have been readable when an earlier leader answered the client.
            Some(Outcome::Rejected(_)) if self.is_inherited() => None,
            Some(failure) => Some((None, failure)),
            None => {
                Some((Some(commit_ts), self.success((&prepare.writes, evaluation), answered_ts)))
            }
        }
    }

    /// Returns the coordinator's part, unless a `Prepare` entry has it.
    pub(super) fn unlogged_part(&self) -> Option<&Commit> {
        match &self.own {
            OwnPart::Locked { request, .. } | OwnPart::Last { request, .. } => {
                Some(&request.commit)
            }
            OwnPart::Prepared { .. } => None,
        }
    }

    /// Returns true if the conditions of all participants that have voted hold.
    pub(super) fn do_others_hold(&self) -> bool {
        self.voters.iter().all(|voter| voter.evaluation.is_success())
    }

    /// Returns why a transaction whose parts are all evaluated can't commit at `commit_ts`, if so.
    pub(super) fn failure(
        &self,
        own: (RangeId, &Evaluation),
        commit_ts: Timestamp,
    ) -> Option<Outcome> {
        let others = self.voters.iter().map(|voter| (voter.range, &voter.evaluation));
        let (mut conditions, mut is_unknown) = (Vec::new(), false);
        for (range, evaluation) in iter::once(own).chain(others) {
            match *evaluation {
                Evaluation::Holds(_) | Evaluation::HoldsWithValues(_) => {}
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
        let others = self.voters.iter().filter_map(results_of).flatten();
        let results = others.chain(evaluation.results(own)).collect();
        Outcome::Computed { commit_ts, waited_us: 0, results }
    }

    /// Returns the participants that need the decision: all but those with read-only votes.
    pub(super) fn logging_ranges(&self) -> RangeIds {
        self.voters.iter().filter(|it| it.until_ts.is_none()).map(|it| it.range).collect()
    }

    /// Returns true if the transaction writes nothing, and each vote is read-only.
    pub(super) fn has_only_read(&self) -> bool {
        let is_own_empty = self.unlogged_part().is_some_and(Commit::is_empty);
        is_own_empty && self.voters.iter().all(|voter| voter.until_ts.is_some())
    }

    /// Returns true if an earlier leader has begun it. That one may have answered the client.
    pub(super) fn is_inherited(&self) -> bool {
        self.client.is_none()
    }

    pub(super) fn unlogged_bytes(&self) -> usize {
        self.unlogged_part().map_or(0, Commit::bytes)
    }
}
