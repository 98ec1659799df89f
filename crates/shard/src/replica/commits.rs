//! Orders commits, and keeps the locks of transactions: the work of the replica that sequences the
//! writes. `transactions` explains the rules.

use palisade_clock::Timestamp;
use palisade_txn::{Attempt, CommitCommand, Priority, Verdict};
use palisade_wire::{CommitRequest, LockClaim, MAX_LIFETIME_US, Outcome, Rejection};

use super::{
    MAX_WAITING, Replica,
    pending_reads::Confirmation,
    transactions::{Claimed, CommitRole, Continued, PendingCommit},
};
use crate::{
    TestFault,
    recovery::last_proposed_ts,
    state::settled,
    turn::{RequestOrigin, Served, Turn},
};

impl Replica {
    /// Orders a commit, now or once it has its locks.
    pub(super) fn commit_readable(
        &mut self,
        origin: RequestOrigin,
        request: CommitRequest,
        claim: Option<LockClaim>,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        if !self.descriptor.holds_all_of(&request.commit) {
            return Err(Rejection::WrongRange);
        }
        self.lead(turn)?;
        let fresh_ts = turn.hlc.tick(turn.now.wall);
        let mut attempt = Attempt::new(&request);
        if self.config.planted.is(TestFault::RunExpired) {
            attempt.expires_ts = Timestamp::MAX;
        } else if turn.now.wall.beyond_us(attempt.expires_ts) > MAX_LIFETIME_US {
            return Err(Rejection::LifetimeTooLong);
        }
        if let Some(outcome) = settled(self.applied.look_up(&attempt, fresh_ts)) {
            return Ok(Served::Done(outcome));
        }
        self.check_commit_restored(origin, turn)?;
        let now_us = turn.now.monotonic_us;
        let owner = claim.map(|claim| claim.owner);
        let role = CommitRole::Alone;
        let commit = PendingCommit { origin: Some(origin), request, owner, role };
        let priority = match claim {
            None if !self.transactions.has_locks() => return self.order(commit, turn),
            None => Priority { start_ts: fresh_ts, txn: commit.request.txn },
            Some(claim) => match self.transactions.claim(claim, commit.request.txn, now_us) {
                Claimed::Held { start_ts } => {
                    if commit.request.commit.is_empty()
                        && let Some(served) = self.commit_reads(claim.owner, turn)
                    {
                        self.continue_locked(turn);
                        return Ok(served);
                    }
                    Priority { start_ts, txn: claim.owner }
                }
                // The first copy of this commit is ordered and has released the locks, so this copy
                // must not run. A retry returns the outcome of the first copy.
                Claimed::Ordered => return Err(Rejection::Unknown),
                Claimed::Lost if self.config.planted.is(TestFault::TrustLostLocks) => {
                    return self.order(PendingCommit { owner: None, ..commit }, turn);
                }
                Claimed::Lost => return self.confirm_abort(origin, attempt),
            },
        };
        let result = match self.transactions.lock_commit(commit, priority, now_us)? {
            Some(commit) => self.order(commit, turn),
            None => Ok(Served::Pending),
        };
        self.continue_locked(turn);
        result
    }

    /// Appends a commit to the log, and releases its owner's locks: the log now defines the order.
    fn order(&mut self, commit: PendingCommit, turn: &mut Turn<'_>) -> Result<Served, Rejection> {
        let PendingCommit { origin, request, owner, .. } = commit;
        if self.proposals.len() >= MAX_WAITING {
            return Err(Rejection::Overloaded);
        }
        let can_grow = self.check_growth(request.commit.writes_values(), turn);
        if can_grow == Err(Rejection::StateTooLarge) {
            // The refusal is final, so the transaction needs its locks no more.
            self.transactions.end(owner);
        }
        can_grow?;
        turn.check_log_room(&request.commit)?;
        let proposed_ts = self.next_commit_ts(turn)?;
        let command = CommitCommand { proposed_ts, request };
        let payload = command.to_payload_through(turn.scratch);
        let at = self.propose_new(payload, turn)?;
        if let Some(origin) = origin {
            self.proposals.push(at, origin, turn);
        }
        self.commit_timestamps.raise(proposed_ts);
        self.transactions.ordered(at.0, &command.request, owner);
        Ok(Served::Pending)
    }

    /// Aborts a transaction whose locks are lost, once its commit certainly took no effect.
    ///
    /// Its commit may have been ordered in an earlier term, or committed by a later leader that
    /// this replica does not know yet. So the abort is final only if all entries of earlier terms
    /// are applied and this replica still leads. A commit that is not applied by then never will
    /// be, because its claim is valid in its own term alone.
    pub(super) fn confirm_abort(
        &mut self,
        origin: RequestOrigin,
        lost: Attempt,
    ) -> Result<Served, Rejection> {
        if self.applied.index < self.transactions.begun_at() {
            return Err(Rejection::NotServing { hint: None });
        }
        if self.config.planted.is(TestFault::UnconfirmedAborts) {
            return Err(Rejection::Aborted);
        }
        self.check_room()?;
        self.confirm(Confirmation::Abort { origin, lost })
    }

    /// Answers a commit whose locks are lost, under a confirmed leadership: with the outcome of an
    /// earlier copy, or as aborted.
    pub(super) fn answer_aborted(
        &self,
        origin: RequestOrigin,
        lost: &Attempt,
        turn: &mut Turn<'_>,
    ) {
        let aborted = Outcome::Rejected(Rejection::Aborted);
        let outcome = match self.applied.look_up(lost, self.engine().last_ts()) {
            Verdict::New | Verdict::Full => aborted,
            known => settled(known).unwrap_or(aborted),
        };
        turn.reply(origin, outcome);
    }

    /// Releases the locks of a transaction that commits nothing.
    pub(crate) fn rollback(
        &mut self,
        claim: LockClaim,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.lead(turn)?;
        self.transactions.release(claim);
        self.continue_locked(turn);
        Ok(Served::Done(Outcome::RolledBack))
    }

    /// Keeps the locks of a transaction that is busy in other ranges. It learns with its next
    /// request here if it has lost them.
    pub(crate) fn keep_locks(
        &mut self,
        claim: LockClaim,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.lead(turn)?;
        self.transactions.keep(claim, turn.now.monotonic_us);
        Ok(Served::Done(Outcome::Kept))
    }

    /// Rejects requests that have waited too long, and releases the locks of idle transactions.
    pub(super) fn expire_locks(&mut self, turn: &mut Turn<'_>) {
        self.transactions.expire(turn.now.monotonic_us);
        self.continue_locked(turn);
    }

    /// Continues the requests that have their locks now, and rejects those that will not get them.
    pub(super) fn continue_locked(&mut self, turn: &mut Turn<'_>) {
        let now_us = turn.now.monotonic_us;
        while let Some((continued, since_us)) = self.transactions.next_continued() {
            turn.work.keys(1, 0);
            turn.metrics.lock_wait.record(now_us.saturating_sub(since_us));
            match continued {
                Continued::Read(read) => self.read_locked(read, turn),
                Continued::Commit(commit) => {
                    let origin = commit.origin;
                    if let (Err(rejection), Some(origin)) =
                        (self.order_locked(commit, turn), origin)
                    {
                        turn.reject(origin, rejection);
                    }
                }
                Continued::Rejected(Some(origin), rejection) => turn.reject(origin, rejection),
                Continued::Rejected(None, _) => {}
            }
        }
    }

    /// Continues a commit that has waited for its locks.
    fn order_locked(
        &mut self,
        commit: PendingCommit,
        turn: &mut Turn<'_>,
    ) -> Result<(), Rejection> {
        let (is_alone, owns_locks) = match commit.role {
            CommitRole::Alone => (true, true),
            // Otherwise, another copy of the commit may be voting with the same locks.
            CommitRole::Coordinator { is_fresh, .. } => (false, is_fresh),
            CommitRole::Participant { .. } => return self.order_prepare(commit, turn),
        };
        // A restore may have begun meanwhile. Its writes must not wait for these locks.
        let restored = commit.origin.map_or(Ok(()), |it| self.check_commit_restored(it, turn));
        restored.inspect_err(|_| self.transactions.end(commit.owner.filter(|_| owns_locks)))?;
        if is_alone { self.order(commit, turn).map(drop) } else { self.begin_voting(commit, turn) }
    }

    /// Checks that this replica sequences the writes. Resets the lock table if the term is new.
    pub(super) fn lead(&mut self, turn: &mut Turn<'_>) -> Result<(), Rejection> {
        if !self.group.orders_writes() {
            return Err(Rejection::NotServing { hint: self.group.leader() });
        }
        let term = self.group.term();
        if self.transactions.term() != Some(term) {
            self.stop_leading(turn);
            self.transactions.begin_term(term, self.group.last_index());
            self.commit_timestamps.raise(self.last_ordered_ts());
            self.commit_timestamps.begin_term(self.earlier_promises_end_us());
            self.restore_prepared(turn.now.monotonic_us);
            self.find_unapplied_mark();
        }
        Ok(())
    }

    /// Returns the timestamp for a commit that is ordered now.
    pub(super) fn next_commit_ts(&self, turn: &mut Turn<'_>) -> Result<Timestamp, Rejection> {
        self.commit_timestamps.next(self.applied.engine.last_ts(), turn)
    }

    /// Returns a timestamp that is not below that of any commit in the log.
    fn last_ordered_ts(&self) -> Timestamp {
        let applied_ts = self.applied.engine.last_ts();
        if self.applied.state.distributed().is_none() {
            return applied_ts;
        }
        let unapplied = self.applied.index + 1..=self.group.last_index();
        let entries = unapplied.clone().filter_map(|index| self.group.entry(index));
        let highest_ts = applied_ts.max(last_proposed_ts(entries));
        // An entry that is applied gets at least the next timestamp after that of the one before.
        Timestamp::from_bits(highest_ts.to_bits() + unapplied.count() as u64)
    }

    /// Drops all locks and rejects all waiting requests if leadership has ended.
    pub(super) fn check_leadership(&mut self, turn: &mut Turn<'_>) {
        let Some(term) = self.transactions.term() else { return };
        if term != self.group.term() || !self.group.holds_proposals() {
            self.stop_leading(turn);
        }
    }

    pub(super) fn stop_leading(&mut self, turn: &mut Turn<'_>) {
        self.participation.end_term();
        for origin in self.transactions.end_term() {
            turn.reject(origin, Rejection::NotServing { hint: None });
        }
        for (origin, rejection) in self.coordinator.end_term() {
            turn.reject(origin, rejection);
        }
    }
}
