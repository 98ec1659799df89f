//! Checks that a request or a message belongs to this range, and passes it to the leader or to the
//! reads.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_storage::{FetchedRows, Miss};
use palisade_txn::{Ballot, Command, DistributedCommit, PrepareRequest, TxnMessage, Verdict};
use palisade_wire::{
    CommitRequest, LockChange, LockClaim, Locking, MAX_LIFETIME_US, MAX_PAGE_ROWS, Outcome,
    Participant, PeerAddress, RangeId, ReadKind, Rejection, RestoreMark, Role, ScanRequest,
    StageRequest, TxnId, program::ProgramScan,
};

use super::{
    Replica,
    fetching::Waiter,
    proposals::refused,
    reads::pending::Read,
    row_checks::{CheckedCommit, unchecked_rows},
};
use crate::{
    protocol::messages::SafeTimeMessage,
    state::settled,
    turn::{RequestOrigin, Served, Turn},
};

impl Replica {
    /// Proposes a commit once the rows that it reads are known to be readable. May take the commit
    /// out of `request`.
    pub(crate) fn commit(
        &mut self,
        origin: RequestOrigin,
        request: &mut CommitRequest,
        claim: Option<LockClaim>,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let missing = unchecked_rows(request, &self.parts().member)?;
        if missing.is_empty() {
            return self.commit_readable(origin, request, claim, turn);
        }
        self.reads.check_room(&self.fetches)?;
        let (ticket, rows_left) = (self.applied.engine.new_ticket(), missing.len());
        let request = request.take();
        self.checked_commits.insert(ticket, CheckedCommit { origin, request, claim, rows_left });
        missing.into_iter().for_each(|wanted| self.fetch(wanted, Waiter::Commit(ticket), turn));
        Ok(Served::Pending)
    }

    /// Proposes a commit, now or once it has its locks.
    pub(super) fn commit_readable(
        &mut self,
        origin: RequestOrigin,
        request: &mut CommitRequest,
        claim: Option<LockClaim>,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        if !self.descriptor.holds_all_of(&request.commit) {
            return Err(Rejection::WrongRange);
        }
        self.lead(turn)?.commit_alone(origin, request, claim, turn)
    }

    /// Commits a transaction that covers other ranges too, once its locks are held and all
    /// participants have voted for it.
    pub(crate) fn commit_distributed(
        &mut self,
        origin: RequestOrigin,
        commit: DistributedCommit,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let is_here = self.descriptor.holds_all_of(&commit.request.commit);
        if !is_here || self.applied.state.distributed().is_none() {
            return Err(Rejection::WrongRange);
        }
        self.lead(turn)?.coordinate(origin, commit, turn)
    }

    /// Handles a part that the client sends itself. The vote goes to the coordinator.
    pub(crate) fn prepare_for_client(
        &mut self,
        coordinator: RangeId,
        (txn, expires_ts): (TxnId, Timestamp),
        part: Participant,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.lead(turn)?;
        check_expiry(expires_ts, turn)?;
        let ballot = Ballot::default();
        let request = PrepareRequest { txn, expires_ts, part, ballot, accepts_read_only: false };
        self.receive_txn(coordinator, TxnMessage::Prepare(Box::new(request)), turn);
        Ok(Served::Done(Outcome::Kept))
    }

    /// Proposes a chunk of a large transaction.
    pub(crate) fn stage(
        &mut self,
        origin: RequestOrigin,
        request: StageRequest,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        if !self.descriptor.holds_all_of(&request.writes) {
            return Err(Rejection::WrongRange);
        }
        check_expiry(request.expires_ts, turn)?;
        // The room of a follower decides nothing.
        self.lead(turn)?;
        self.check_room_for_chunk(&request, turn)?;
        self.lead(turn)?.stage(origin, request, turn)
    }

    /// Drops the chunks of a transaction, unless it is prepared. If the entry is lost, they expire.
    pub(crate) fn discard(
        &mut self,
        txn: TxnId,
        expires_ts: Timestamp,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.distributed().ok_or(Rejection::WrongRange)?;
        check_expiry(expires_ts, turn)?;
        self.lead(turn)?.discard(txn, expires_ts, turn);
        Ok(Served::Done(Outcome::RolledBack))
    }

    /// Handles a message of another range.
    #[inline(always)]
    pub(crate) fn receive_txn(&mut self, from: RangeId, message: TxnMessage, turn: &mut Turn<'_>) {
        let is_control = self.distributed().is_none() || from == RangeId::CONTROL;
        if !is_control && let Ok(mut leading) = self.lead(turn) {
            leading.receive(from, message, turn);
        }
    }

    /// Returns true if an earlier copy of a request has arrived, so that this one adds no entry.
    pub(crate) fn has_part(&self, request: &PrepareRequest) -> bool {
        self.distributed().is_some_and(|state| state.prepared.get(request.txn).is_some())
            || self.applied.state.outcome_of(request.txn).is_some()
            || self.leader.as_deref().is_some_and(|leader| leader.is_preparing(request))
    }

    /// Returns the outcome of a commit that was sent to an ancestor of this range. That outcome
    /// can't change any more, so the leadership needs no confirmation.
    pub(crate) fn find_outcome(
        &mut self,
        txn: TxnId,
        expires_ts: Timestamp,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.lead(turn)?;
        let found = self.applied.state.outcome_of(txn).map(Verdict::Settled).and_then(settled);
        let may_be_forgotten = expires_ts < self.engine().last_ts();
        found.map(Served::Done).ok_or(if may_be_forgotten {
            Rejection::Expired
        } else {
            Rejection::Aborted
        })
    }

    /// Releases the locks of a transaction that commits nothing.
    pub(crate) fn rollback(
        &mut self,
        claim: LockClaim,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let mut leading = self.lead(turn)?;
        leading.check_not_handed_over(claim.owner)?;
        leading.release_locks(claim, turn);
        Ok(Served::Done(Outcome::RolledBack))
    }

    /// Changes the requests and the locks of a patient transaction.
    pub(crate) fn change_locks(
        &mut self,
        owner: TxnId,
        change: &LockChange,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let mut leading = self.lead(turn)?;
        leading.check_not_handed_over(owner)?;
        leading.change_locks(owner, change, turn);
        Ok(Served::Done(Outcome::Kept))
    }

    /// Keeps the locks of a transaction that is busy in other ranges. It learns with its next
    /// request here if it has lost them.
    pub(crate) fn keep_locks(
        &mut self,
        claim: LockClaim,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.lead(turn)?.renew_locks(claim, turn.now.monotonic_us);
        Ok(Served::Done(Outcome::Kept))
    }

    /// Starts a read of a key.
    pub(crate) fn get(
        &mut self,
        origin: RequestOrigin,
        key: &[u8],
        kind: ReadKind,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        if !self.descriptor.holds(key) {
            return Err(Rejection::WrongRange);
        }
        // The original would keep the receive buffer alive.
        let read = || Read::Key(Bytes::copy_from_slice(key));
        match kind {
            ReadKind::Latest => self.lead(turn)?.read_latest(origin, read()),
            ReadKind::LatestOfKey => {
                let (reads, mut cx) = self.reading();
                reads.read_latest_of_key(origin, key, read(), &mut cx, turn)
            }
            ReadKind::Locking(locking) => self.lead(turn)?.locked_get(origin, key, locking, turn),
            ReadKind::Leased => self.lead(turn)?.leased_get(origin, key, None, turn),
            ReadKind::RecallableLease { holder, step } => {
                self.lead(turn)?.serve_lease_holder(origin, key, holder, step, turn)
            }
            // Only a scan has changes.
            ReadKind::NextChange { .. } => Ok(Served::Done(Outcome::Kept)),
            _ => {
                let (reads, mut cx) = self.reading();
                reads.read_at_timestamp(origin, read(), kind, &mut cx, turn)
            }
        }
    }

    /// Starts a scan.
    pub(crate) fn scan(
        &mut self,
        origin: RequestOrigin,
        scan: ScanRequest,
        kind: ReadKind,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let scan = self.check_scan(scan)?;
        // An estimate, so that a turn does not accept more scans than it answers. A page of
        // changes is counted when it is read, and most are empty.
        if scan.after_ts.is_none() {
            turn.work.keys(scan.max_rows.min(MAX_PAGE_ROWS) as usize / 4, 0);
        }
        match kind {
            // A scan covers more than one key, so these kinds mean the same.
            ReadKind::Latest
            | ReadKind::LatestOfKey
            | ReadKind::Leased
            | ReadKind::RecallableLease { .. } => {
                self.lead(turn)?.read_latest(origin, Read::Span(Box::new(scan)))
            }
            ReadKind::Locking(locking) => self.locked_scan(origin, scan, locking, turn),
            ReadKind::NextChange { max_hold_us } => {
                let (reads, mut cx) = self.reading();
                reads.read_next_change(origin, scan, max_hold_us, &mut cx, turn)
            }
            _ => {
                if scan.after_ts.is_some() {
                    self.applied.engine.request(palisade_storage::Request::KeepFollowing(&scan));
                }
                let (reads, mut cx) = self.reading();
                reads.read_at_timestamp(origin, Read::Span(Box::new(scan)), kind, &mut cx, turn)
            }
        }
    }

    /// Starts a scan with a program.
    #[inline(never)]
    pub(crate) fn run_program(
        &mut self,
        origin: RequestOrigin,
        ProgramScan { scan, program }: ProgramScan,
        kind: ReadKind,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let scan = self.check_scan(scan)?;
        // An estimate, as for a plain page.
        turn.work.keys(scan.max_rows.min(MAX_PAGE_ROWS) as usize / 4, program.bytes());
        let read = Read::Program(Box::new(ProgramScan { scan, program }));
        let (reads, mut cx) = self.reading();
        reads.read_at_timestamp(origin, read, kind, &mut cx, turn)
    }

    /// Starts a scan for a transaction, and locks the span of the page.
    pub(super) fn locked_scan(
        &mut self,
        origin: RequestOrigin,
        scan: ScanRequest,
        locking: Locking,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        if scan.max_rows == 0 && locking.claim.owner.is_patient() {
            return self.lead(turn)?.lock_span(origin, scan, locking, turn);
        }
        // Find where the page ends now. Only that span is locked, and then read under the lock.
        let page = match self.applied.page(&scan, None, &FetchedRows::default(), turn.work) {
            Ok(page) | Err(Miss::Rows { short_page: Some(page), .. }) => page,
            Err(Miss::Collected) => return Err(Rejection::WrongRange),
            Err(Miss::Rows { wanted, .. }) => {
                self.reads.check_room(&self.fetches)?;
                self.fetch(wanted, Waiter::LockedScan(origin, Box::new(scan), locking), turn);
                return Ok(Served::Pending);
            }
        };
        self.lead(turn)?.lock_page(origin, scan, page.resume, locking, turn)
    }

    /// Returns true if the first key of a scan belongs to this range, or the last one of a backward
    /// scan.
    pub(super) fn begins_here(&self, scan: &ScanRequest) -> bool {
        let (start, end) = (&self.descriptor.start, &self.descriptor.end);
        match (&scan.end, end) {
            _ if self.descriptor.range == RangeId::CONTROL => false,
            _ if !scan.backward => self.descriptor.holds(&scan.begin),
            (None, None) => true,
            (None, Some(_)) => false,
            (Some(before), None) => **before > **start,
            (Some(before), Some(end)) => **before > **start && **before <= **end,
        }
    }

    /// Checks that a scan begins in this range, and copies its bounds: the originals keep the
    /// receive buffer alive.
    fn check_scan(&self, mut scan: ScanRequest) -> Result<ScanRequest, Rejection> {
        if !self.begins_here(&scan) {
            return Err(Rejection::WrongRange);
        }
        scan.begin = Bytes::copy_from_slice(&scan.begin);
        scan.end = scan.end.map(|end| Bytes::copy_from_slice(&end));
        Ok(scan)
    }

    /// Handles a follower's request for the safe time, or the leader's answer.
    pub(crate) fn receive_safe_time(
        &mut self,
        from: PeerAddress,
        message: SafeTimeMessage,
        turn: &mut Turn<'_>,
    ) {
        let (reads, mut cx) = self.reading();
        reads.exchange_safe_time(from, message, &mut cx, turn);
    }

    /// Proposes a payload.
    pub(crate) fn propose(
        &mut self,
        origin: RequestOrigin,
        payload: Bytes,
        turn: &Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.repair.check_not_stopped()?;
        self.proposals.check_room()?;
        let at = self.group.propose(payload, turn.context()).map_err(refused)?;
        self.proposals.push(at, origin, turn);
        Ok(Served::Pending)
    }

    /// Proposes the beginning or the end of a restore.
    pub(crate) fn mark_restore(
        &mut self,
        origin: RequestOrigin,
        mark: RestoreMark,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        if self.descriptor.range == RangeId::CONTROL {
            return Err(Rejection::WrongRange);
        }
        // No later restore could replace a mark of the future.
        if !mark.ended_ts.iter().chain([&mark.begun_ts]).all(|ts| turn.now.wall.has_passed(*ts)) {
            return Err(Rejection::NotYet);
        }
        let leading = self.lead(turn)?;
        if mark.ended_ts.is_some() && leading.has_read_lease_in_restore() {
            return Err(Rejection::Locked);
        }
        let served = self.propose(origin, Command::MarkRestore(mark).to_payload(), turn)?;
        if let Some(leader) = &mut self.leader {
            leader.proposed_mark(self.group.last_index());
        }
        if mark.ended_ts.is_none()
            && let Ok(mut leading) = self.lead(turn)
        {
            leading.release_all_locks(turn);
        }
        Ok(served)
    }

    /// Starts a transfer of the leadership, unless `to` has it.
    pub(crate) fn transfer(
        &mut self,
        to: PeerAddress,
        turn: &Turn<'_>,
    ) -> Result<Served, Rejection> {
        if to != self.config.me || self.group.role() != Role::Leader {
            self.group.transfer(to, turn.context()).map_err(refused)?;
        }
        Ok(Served::Done(Outcome::ControlDone))
    }
}

/// Checks that a request has not expired, and will within the longest lifetime.
fn check_expiry(expires_ts: Timestamp, turn: &mut Turn<'_>) -> Result<(), Rejection> {
    if turn.now.wall.beyond_us(expires_ts) > MAX_LIFETIME_US {
        return Err(Rejection::LifetimeTooLong);
    }
    if turn.hlc.tick(turn.now.wall) >= expires_ts {
        return Err(Rejection::Expired);
    }
    Ok(())
}
