//! Orders commits, and keeps the locks of transactions: the work of the replica that sequences the
//! writes. `transactions` explains the rules.

use palisade_clock::Timestamp;
use palisade_txn::{Attempt, Command, CommitCommand, Priority, Verdict};
use palisade_wire::{
    CommitProtocol, CommitRequest, LockClaim, MAX_LIFETIME_US, Outcome, Participant, Rejection,
    StageRequest, TxnId,
};

use super::{
    Leading,
    coordinator::Admitted,
    promises::keeps_reads_until,
    transactions::{Claimed, CommitRole, Continued, PendingCommit},
};
use crate::{
    TestFault,
    state::settled,
    turn::{RequestOrigin, Served, Turn},
};

impl Leading<'_> {
    /// Orders a commit, now or once it has its locks. May take the commit out of `request`.
    pub(crate) fn commit_alone(
        &mut self,
        origin: RequestOrigin,
        request: &mut CommitRequest,
        claim: Option<LockClaim>,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let fresh_ts = turn.hlc.tick(turn.now.wall);
        let CommitRequest { txn, settled_below, expires_ts, .. } = *request;
        let mut attempt = Attempt { txn, fingerprint: 0, settled_below, expires_ts };
        if self.sequencer.config.planted.is(TestFault::RunExpired) {
            attempt.expires_ts = Timestamp::MAX;
        } else if turn.now.wall.beyond_us(attempt.expires_ts) > MAX_LIFETIME_US {
            return Err(Rejection::LifetimeTooLong);
        }
        let mut verdict = self.sequencer.applied.look_up(&attempt, fresh_ts);
        // The fingerprint reads all values, and is compared only with a known outcome.
        if matches!(verdict, Verdict::Settled(_) | Verdict::Reused) {
            attempt.fingerprint = CommitCommand::fingerprint(&request.commit);
            verdict = self.sequencer.applied.look_up(&attempt, fresh_ts);
        }
        if let Some(outcome) = settled(verdict) {
            return Ok(Served::Done(outcome));
        }
        self.sequencer.check_commit_restored(origin, turn)?;
        let now_us = turn.now.monotonic_us;
        let priority = match claim {
            None if !self.sequencer.transactions.has_locks() => {
                return self.sequencer.order(Some(origin), request, None, turn);
            }
            None => Priority { start_ts: fresh_ts, txn },
            Some(claim) => match self.sequencer.transactions.claim(claim, txn, now_us) {
                Claimed::Held { start_ts } => {
                    if request.commit.is_empty()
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
                Claimed::Lost if self.sequencer.config.planted.is(TestFault::TrustLostLocks) => {
                    return self.sequencer.order(Some(origin), request, None, turn);
                }
                Claimed::Lost => {
                    attempt.fingerprint = CommitCommand::fingerprint(&request.commit);
                    return self.sequencer.confirm_abort(origin, attempt);
                }
            },
        };
        let (owner, role) = (claim.map(|claim| claim.owner), CommitRole::Alone);
        let commit = PendingCommit { origin: Some(origin), request: request.take(), owner, role };
        let result =
            match self.sequencer.transactions.lock_commit(commit, None, priority, now_us)? {
                Some(it) => self.sequencer.order(it.origin, &it.request, it.owner, turn),
                None => Ok(Served::Pending),
            };
        self.continue_locked(turn);
        result
    }

    /// Commits a transaction that has only read, in this range alone, without an entry. Returns
    /// `None` if this replica cannot promise that its reads stay true. The outcome is not
    /// remembered: if the client asks again, its locks are gone and the transaction is aborted.
    fn commit_reads(&mut self, owner: TxnId, turn: &mut Turn<'_>) -> Option<Served> {
        let commit_ts = self.sequencer.next_commit_ts(turn).ok()?;
        if !keeps_reads_until(commit_ts, &self.sequencer, turn)
            || self.sequencer.transactions.deadline_ts(owner) <= commit_ts
        {
            return None;
        }
        self.sequencer.commit_timestamps.raise(commit_ts);
        self.sequencer.transactions.end(Some(owner));
        Some(Served::Done(Outcome::Committed { commit_ts, waited_us: 0 }))
    }

    /// Commits a transaction that covers other ranges too, once its locks are held and all
    /// participants have voted for it.
    pub(crate) fn coordinate(
        &mut self,
        origin: RequestOrigin,
        request: CommitRequest,
        claim: LockClaim,
        others: (Vec<Participant>, CommitProtocol),
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let Self { coordinator, participation, sequencer } = self;
        let admitted =
            coordinator.admit(origin, (request, claim), others, participation, sequencer, turn)?;
        let begun = match admitted {
            Admitted::Served(served) => return Ok(served),
            Admitted::Ready(commit) => {
                coordinator.begin_voting(commit, participation, sequencer, turn)
            }
            Admitted::Waiting => Ok(()),
        };
        self.continue_locked(turn);
        begun.map(|()| Served::Pending)
    }

    /// Orders a chunk of a large transaction. It needs no locks, because it has no effect yet.
    pub(crate) fn stage(
        &mut self,
        origin: RequestOrigin,
        request: StageRequest,
        turn: &Turn<'_>,
    ) -> Result<Served, Rejection> {
        let sequencer = &mut self.sequencer;
        let state = sequencer.applied.state.distributed().ok_or(Rejection::WrongRange)?;
        state.stages.check_room(request.txn)?;
        sequencer.check_outcome_room(request.txn, 0, turn)?;
        sequencer.check_commit_restored(origin, turn)?;
        sequencer.check_not_retiring()?;
        sequencer.check_growth(turn)?;
        sequencer.expiry_pacing.admit(&request.writes, turn.now)?;
        sequencer.proposals.check_room()?;
        let at = sequencer.propose_new(Command::Stage(request).to_payload(), turn)?;
        sequencer.proposals.push(at, origin, turn);
        Ok(Served::Pending)
    }

    /// Drops the chunks of a transaction and aborts it, unless it is prepared.
    pub(crate) fn discard(&mut self, txn: TxnId, expires_ts: Timestamp, turn: &mut Turn<'_>) {
        // Otherwise the chunks expire.
        if self.sequencer.check_outcome_room(txn, 0, turn).is_ok() {
            self.participation.discard((txn, expires_ts), &mut self.sequencer, turn);
        }
    }

    /// Releases the locks of a transaction that commits nothing.
    pub(crate) fn release_locks(&mut self, claim: LockClaim, turn: &mut Turn<'_>) {
        self.sequencer.transactions.release(claim);
        self.continue_locked(turn);
    }

    /// Restarts the idle time of a transaction, if it holds locks under this claim.
    pub(crate) fn renew_locks(&mut self, claim: LockClaim, now_us: u64) {
        self.sequencer.transactions.keep(claim, now_us);
    }

    /// Rejects requests that have waited too long, and releases the locks of idle transactions.
    pub(crate) fn expire_locks(&mut self, turn: &mut Turn<'_>) {
        self.sequencer.transactions.expire(turn.now.monotonic_us);
        self.continue_locked(turn);
    }

    /// Continues the requests that have their locks now, and rejects those that will not get them.
    pub(super) fn continue_locked(&mut self, turn: &mut Turn<'_>) {
        let now_us = turn.now.monotonic_us;
        while let Some((continued, since_us)) = self.sequencer.transactions.next_continued() {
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
        // A faulty client may have used the owner or the id for another commit meanwhile.
        let locks = self.sequencer.transactions.locks();
        let is_owner_taken = commit.owner.is_some_and(|owner| locks.is_prepared(owner));
        let (is_alone, owns_locks) = match commit.role {
            CommitRole::Alone | CommitRole::Coordinator { .. } | CommitRole::Participant { .. }
                if is_owner_taken =>
            {
                return Err(Rejection::Unknown);
            }
            CommitRole::Participant { .. } if self.coordinator.is_voting(commit.request.txn) => {
                return Err(Rejection::Aborted);
            }
            CommitRole::Alone => (true, true),
            // Otherwise, another copy of the commit may be voting with the same locks.
            CommitRole::Coordinator { is_fresh, .. } => (false, is_fresh),
            CommitRole::LastPart => {
                let names = (commit.request.txn, commit.owner.expect("it keeps its locks"));
                self.coordinator.last_part_locked(
                    names,
                    self.participation,
                    &mut self.sequencer,
                    turn,
                );
                return Ok(());
            }
            CommitRole::Participant { .. } => {
                return self.participation.order_prepare(commit, &mut self.sequencer, turn);
            }
        };
        // A restore may have begun meanwhile. Its writes must not wait for these locks.
        let restored =
            commit.origin.map_or(Ok(()), |it| self.sequencer.check_commit_restored(it, turn));
        restored.inspect_err(|_| {
            self.sequencer.transactions.end(commit.owner.filter(|_| owns_locks));
        })?;
        if is_alone {
            self.sequencer.order(commit.origin, &commit.request, commit.owner, turn).map(drop)
        } else {
            self.coordinator.begin_voting(commit, self.participation, &mut self.sequencer, turn)
        }
    }
}
