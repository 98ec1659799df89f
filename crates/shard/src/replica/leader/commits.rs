//! Proposes commits, and keeps the locks of transactions: the work of the replica that sequences
//! the writes. [`LockManager`](palisade_txn::LockManager) has the rules.

use palisade_clock::Timestamp;
use palisade_txn::{
    Admitted, Attempt, Claimed, Command, CommitCommand, CommitRole, DistributedCommit,
    PendingCommit, Priority, Verdict, Waiter, Woken,
};
use palisade_wire::{
    ClusterVersion, CommitRequest, LockChange, LockClaim, MAX_LIFETIME_US, Outcome, Rejection,
    Stage, StageRequest, TxnId,
};

use super::Leading;
use crate::{
    TestFault,
    room::log_room::Removal,
    state::settled,
    turn::{RequestOrigin, Served, Turn},
};

impl Leading<'_> {
    /// Proposes a commit, now or once it has its locks. May take the commit out of `request`.
    pub(crate) fn commit_alone(
        &mut self,
        origin: RequestOrigin,
        request: &mut CommitRequest,
        claim: Option<LockClaim>,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let fresh_ts = turn.hlc.tick(turn.now.wall);
        if let Some(outcome) = self.known_outcome(request, fresh_ts, turn)? {
            return Ok(Served::Done(outcome));
        }
        self.sequencer.check_commit_restored(origin, turn)?;
        let (txn, now_us) = (request.txn, turn.now.monotonic_us);
        // The entry that aborts a late commit would contradict that part.
        if request.commit.has_deadline() && self.two_phase.has_part(txn) {
            return Err(Rejection::Unknown);
        }
        // A patient claim without a token only limits the wait for the locks of others.
        let waiter = claim.map_or(txn, |claim| claim.owner);
        let claim = claim.filter(|claim| claim.token.is_some() || !claim.owner.is_patient());
        let priority = match claim {
            None if self.sequencer.locks.table.is_empty() => {
                return self.sequencer.propose_commit(origin, request, None, turn);
            }
            None => Priority { start_ts: fresh_ts, txn: waiter },
            Some(claim) => match self.sequencer.locks.claim(claim, txn, now_us) {
                Claimed::Held(priority) => {
                    if request.commit.has_deadline() {
                        let deadline_ts = request.commit.deadline_ts;
                        self.sequencer.locks.table.add_deadline(claim.owner, deadline_ts);
                    }
                    if request.commit.is_empty()
                        && let Some(served) = self.commit_reads(claim.owner, turn)
                    {
                        self.continue_locked(turn);
                        return Ok(served);
                    }
                    priority
                }
                // The first copy of this commit is proposed and has released the locks, so this
                // copy must not run. A retry returns the outcome of the first copy.
                Claimed::Proposed => return Err(Rejection::Unknown),
                Claimed::Lost if self.sequencer.config.planted.is(TestFault::TrustLostLocks) => {
                    return self.sequencer.propose_commit(origin, request, None, turn);
                }
                Claimed::Lost => {
                    return self.sequencer.confirm_abort(origin, Attempt::new(request));
                }
            },
        };
        let role = CommitRole::Alone { client: origin, has_locks: claim.is_some() };
        let commit = PendingCommit { request: request.take(), priority, role };
        let result = match self.sequencer.locks.lock_commit(commit, None, now_us)? {
            Some(it) => self.sequencer.propose_commit(origin, &it.request, it.owner(), turn),
            None => Ok(Served::Pending),
        };
        self.continue_locked(turn);
        result
    }

    /// Checks the lifetime of a commit. Returns its answer if it must not run.
    #[inline(always)]
    fn known_outcome(
        &self,
        request: &CommitRequest,
        fresh_ts: Timestamp,
        turn: &Turn<'_>,
    ) -> Result<Option<Outcome>, Rejection> {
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
        Ok(settled(verdict))
    }

    /// Commits a transaction that has only read, in this range alone, without an entry. Returns
    /// `None` if this replica cannot promise that its reads stay true. The outcome is not
    /// remembered: if the client asks again, its locks are gone and the transaction is aborted.
    fn commit_reads(&mut self, owner: TxnId, turn: &Turn<'_>) -> Option<Served> {
        let commit_ts = self.sequencer.next_commit_ts(turn).ok()?;
        if self.sequencer.lease_ts(turn)? < commit_ts
            || self.sequencer.locks.deadline_ts(owner) <= commit_ts
        {
            return None;
        }
        self.sequencer.commit_timestamps.raise(commit_ts);
        self.sequencer.locks.table.release(owner);
        Some(Served::Done(Outcome::Committed { commit_ts, waited_us: 0 }))
    }

    /// Commits a transaction that covers other ranges too, once its locks are held and all
    /// participants have voted for it.
    pub(crate) fn coordinate(
        &mut self,
        origin: RequestOrigin,
        commit: DistributedCommit,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let fresh_ts = turn.hlc.tick(turn.now.wall);
        if let Some(outcome) = self.known_outcome(&commit.request, fresh_ts, turn)? {
            return Ok(Served::Done(outcome));
        }
        self.sequencer.check_commit_restored(origin, turn)?;
        let admitted =
            self.two_phase.commit(origin, commit, fresh_ts, &mut self.sequencer.host(turn));
        self.continue_locked(turn);
        match admitted? {
            Admitted::Pending => Ok(Served::Pending),
            Admitted::LostLocks(attempt) => self.sequencer.confirm_abort(origin, attempt),
        }
    }

    /// Proposes a chunk of a large transaction. It needs no locks, because it has no effect yet.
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
        if request.is_removal() {
            sequencer.check_removal(Removal::Step, turn)?;
        } else {
            sequencer.check_growth(turn)?;
        }
        sequencer.expiry_pacing.admit(&request.writes, turn.now)?;
        sequencer.proposals.check_room()?;
        let has_outline = turn.version >= ClusterVersion::KEY_OUTLINES
            || sequencer.config.planted.is(TestFault::EarlyOutlines);
        let at =
            sequencer.propose_new(Command::Stage { request, has_outline }.to_payload(), turn)?;
        sequencer.proposals.push(at, origin, turn);
        Ok(Served::Pending)
    }

    /// Drops the chunks of a transaction and aborts it, unless it is prepared.
    pub(crate) fn discard(&mut self, txn: TxnId, expires_ts: Timestamp, turn: &mut Turn<'_>) {
        self.two_phase.discard(txn, expires_ts, &mut self.sequencer.host(turn));
        self.continue_locked(turn);
    }

    /// Releases the locks of a transaction that commits nothing.
    pub(crate) fn release_locks(&mut self, claim: LockClaim, turn: &mut Turn<'_>) {
        self.sequencer.locks.roll_back(claim);
        self.continue_locked(turn);
    }

    /// Changes the requests and the locks of a patient transaction.
    pub(crate) fn change_locks(&mut self, owner: TxnId, change: &LockChange, turn: &mut Turn<'_>) {
        self.sequencer.locks.table.change(owner, change);
        self.continue_locked(turn);
    }

    /// Refuses a patient transaction while the next leader has a copy of the locks.
    #[inline]
    pub(crate) fn check_not_handed_over(&self, owner: TxnId) -> Result<(), Rejection> {
        if owner.is_patient() && self.sequencer.locks.is_frozen {
            return Err(Rejection::NotServing { hint: self.sequencer.group.successor() });
        }
        Ok(())
    }

    /// Releases the locks of all transactions that are not prepared.
    pub(crate) fn release_all_locks(&mut self, turn: &mut Turn<'_>) {
        self.sequencer.locks.table.release_all();
        self.continue_locked(turn);
    }

    /// Restarts the idle time of a transaction, if it holds locks under this claim.
    pub(crate) fn renew_locks(&mut self, claim: LockClaim, now_us: u64) {
        self.sequencer.locks.renew(claim, now_us);
    }

    /// Rejects requests that have waited too long, and releases the locks of idle transactions.
    pub(crate) fn expire_locks(&mut self, turn: &mut Turn<'_>) {
        if !self.sequencer.locks.table.is_empty() {
            self.release_read_leases(turn);
            self.recall_read_leases(turn);
            self.sequencer.locks.table.expire(turn.now.monotonic_us);
            self.continue_locked(turn);
        }
    }

    /// Continues the requests that have their locks now, and rejects those that will not get them.
    pub(super) fn continue_locked(&mut self, turn: &mut Turn<'_>) {
        let now_us = turn.now.monotonic_us;
        while let Some(Woken { waiter, result, since_us }) = self.sequencer.locks.next_woken() {
            turn.work.keys(1, 0);
            turn.metrics.stage(Stage::LockWait).record(now_us.saturating_sub(since_us));
            match (waiter, result) {
                (Waiter::Read(read), Ok(())) => self.read_after_wait(read, turn),
                (Waiter::Read(read), Err(rejection)) => turn.reject(read.origin, rejection),
                (Waiter::Commit(commit), _) => {
                    let client = commit.client();
                    if result == Err(Rejection::Locked) {
                        self.two_phase.not_locked(&commit, &mut self.sequencer.host(turn));
                    }
                    let result = result.and_then(|()| self.propose_locked(commit, turn));
                    if let (Some(client), Err(rejection)) = (client, result) {
                        turn.reject(client, rejection);
                    }
                }
            }
        }
    }

    /// Continues a commit that has waited for its locks.
    fn propose_locked(
        &mut self,
        commit: PendingCommit<RequestOrigin>,
        turn: &mut Turn<'_>,
    ) -> Result<(), Rejection> {
        // A restore may have begun meanwhile. Its writes must not wait for these locks.
        if let Some(client) = commit.client()
            && let Err(rejection) = self.sequencer.check_commit_restored(client, turn)
        {
            if let Some(owner) = commit.owner().filter(|_| !commit.may_share_locks()) {
                self.sequencer.locks.table.release(owner);
            }
            return Err(rejection);
        }
        match commit.role {
            CommitRole::Alone { client, .. } => self
                .sequencer
                .propose_commit(client, &commit.request, commit.owner(), turn)
                .map(drop),
            _ => self.two_phase.locked(commit, &mut self.sequencer.host(turn)),
        }
    }
}
