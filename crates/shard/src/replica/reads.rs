//! Reads of the latest state, and the confirmation that this replica still leads.
//!
//! The problem: a write is ordered at its timestamp long before it is applied. If a read returns
//! the state before that write although a later write of another range is acknowledged, a snapshot
//! at a timestamp between the two writes closes a cycle:
//!
//! ```text
//! put x  |------------------------|      ordered at 10, applied late
//! put y       |-----|                    ordered at 20 in another range, acknowledged
//! get x                |-----|           must not answer the state before 10
//! ```
//!
//! So the read is served by the replica that sequences the writes, because only this replica knows
//! what it has ordered. A read of a key waits for the pending writes of that key; a scan waits for
//! all pending writes. The answer is then valid at a timestamp that is not below true time at the
//! read's arrival, because every commit ordered later gets a higher timestamp (see `commit_wait`).
//!
//! The replica must also prove that it led when the read arrived: in Raft by its lease or a round
//! to the followers, in a chain by its lease.
//!
//! A read that is linearizable for its key alone ([`ReadKind::LatestOfKey`]) does not wait for
//! pending writes. In a chain, every member serves it: see `dirty_keys`.

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_replication::chain::Chain;
use palisade_storage::{Answer, FoundValue, LoadedRows, MAX_PREFETCHED_KEYS, Miss, Wanted};
use palisade_wire::{Basis, MAX_PAGE_ROWS, Outcome, RangeId, ReadKind, Rejection, ScanRequest};

use super::{
    MAX_WAITING, Replica,
    loads::Waiter,
    pending_reads::{Barrier, Confirmation, DecidedVersion, Level, Locked, PendingRead, Read},
    refused,
};
use crate::{
    TestFault,
    metrics::SlowRequest,
    turn::{RequestOrigin, Served, Turn},
};

impl Replica {
    /// Starts a read of a key.
    pub(crate) fn get(
        &mut self,
        origin: RequestOrigin,
        key: &[u8],
        kind: ReadKind,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let read = self.read_of_key(key)?;
        match kind {
            ReadKind::Latest => self.read_latest(origin, read, turn),
            ReadKind::LatestOfKey => self.read_latest_of_key(origin, key, read, turn),
            ReadKind::Locking(locking) => self.locked_get(origin, read, locking, turn),
            _ => self.read_at_timestamp(origin, read, kind, turn),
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
        // An estimate, so that a turn does not accept more scans than it answers.
        turn.work.keys(scan.max_rows.min(MAX_PAGE_ROWS) as usize / 4, 0);
        match kind {
            // A scan covers more than one key, so both kinds mean the same.
            ReadKind::Latest | ReadKind::LatestOfKey => {
                self.read_latest(origin, Read::Span(Box::new(scan)), turn)
            }
            ReadKind::Locking(locking) => self.locked_scan(origin, scan, locking, turn),
            _ => self.read_at_timestamp(origin, Read::Span(Box::new(scan)), kind, turn),
        }
    }

    fn read_latest(
        &mut self,
        origin: RequestOrigin,
        read: Read,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.lead(turn)?;
        self.check_room()?;
        let mut after = self.transactions.ordered_before(&read);
        if self.config.planted.is(TestFault::IgnorePendingWrites) {
            after = 0;
        }
        let read = PendingRead::new(origin, read, Level::Latest);
        self.confirm(Confirmation::Read { after, read })
    }

    fn read_latest_of_key(
        &mut self,
        origin: RequestOrigin,
        key: &[u8],
        read: Read,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.check_room()?;
        let is_planted = self.config.planted.is(TestFault::IgnoreDirtyKeys);
        let dirty_keys = &mut self.dirty_keys;
        let is_dirty = |chain: &Chain| !is_planted && dirty_keys.contains(key, chain, turn.work);
        self.group.read_key(self.reads.next_token(), is_dirty).map_err(refused)?;
        let read = PendingRead::new(origin, read, Level::Latest);
        self.reads.confirm(Confirmation::Read { after: 0, read });
        Ok(Served::Pending)
    }

    /// Returns `Overloaded` if too many reads wait.
    pub(super) fn check_room(&self) -> Result<(), Rejection> {
        if self.reads.len() + self.loads.requests() >= MAX_WAITING {
            return Err(Rejection::Overloaded);
        }
        Ok(())
    }

    /// Checks that a key lies in this range, and copies it: the original keeps the receive buffer
    /// alive.
    fn read_of_key(&self, key: &[u8]) -> Result<Read, Rejection> {
        if !self.descriptor.holds(key) {
            return Err(Rejection::WrongRange);
        }
        Ok(Read::Key(Bytes::copy_from_slice(key)))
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

    /// Queues a request until the protocol confirms that this replica still sequences the writes.
    pub(super) fn confirm(&mut self, confirmation: Confirmation) -> Result<Served, Rejection> {
        self.group.read_at_sequencer(self.reads.next_token()).map_err(refused)?;
        self.reads.confirm(confirmation);
        Ok(Served::Pending)
    }

    /// Continues the requests whose checks have succeeded. Their keys are looked up together.
    pub(super) fn all_confirmed(&mut self, tokens: &[u64], turn: &mut Turn<'_>) {
        for tokens in tokens.chunks(MAX_PREFETCHED_KEYS) {
            self.engine()
                .prefetch_values(tokens.iter().filter_map(|token| self.reads.key_of(*token)));
            tokens.iter().for_each(|token| self.confirmed(*token, turn));
        }
    }

    /// Continues a request whose check has succeeded: this replica still led when it was queued.
    fn confirmed(&mut self, token: u64, turn: &mut Turn<'_>) {
        match self.reads.take(token) {
            Confirmation::Read { after, read } => self.read_once_applied(after, read, turn),
            Confirmation::Abort { origin, lost } => self.answer_aborted(origin, &lost, turn),
            Confirmation::Done { coordinator, txn } => self.answer_done(coordinator, txn, turn),
            Confirmation::SafeTime { to, index, closed_ts } => {
                self.answer_safe_time(to, index, closed_ts);
            }
        }
    }

    /// Rejects a request: this replica no longer leads, and it is unknown since when.
    pub(super) fn not_confirmed(&mut self, token: u64, turn: &mut Turn<'_>) {
        match self.reads.take(token) {
            Confirmation::Read { read: PendingRead { origin, .. }, .. }
            | Confirmation::Abort { origin, .. } => {
                turn.reject(origin, Rejection::NotServing { hint: None });
            }
            // The follower or the coordinator asks again.
            Confirmation::SafeTime { .. } | Confirmation::Done { .. } => {}
        }
    }

    /// Answers a read, now or once the entry `after` is applied, and all others that are known to
    /// be committed.
    pub(super) fn read_once_applied(&mut self, after: u64, read: PendingRead, turn: &mut Turn<'_>) {
        let after = after.max(self.committed.back().map_or(0, |entry| entry.index));
        if after <= self.applied.index && turn.work.is_left() {
            self.answer_read(read, turn);
        } else {
            self.reads.wait(Barrier::Applied(after), read, u64::MAX);
        }
    }

    /// Answers the reads whose entries are applied. If this replica no longer holds proposals,
    /// rejects those whose entries are not committed, because these may never be applied.
    pub(super) fn answer_applied_reads(&mut self, turn: &mut Turn<'_>) {
        while turn.work.is_left()
            && let Some(read) = self.reads.next_applied(self.applied.index)
        {
            self.answer_read(read, turn);
        }
        if !self.group.holds_proposals() {
            for read in self.reads.take_uncommitted(self.group.commit_index()) {
                turn.reject(read.origin, Rejection::NotServing { hint: None });
            }
        }
    }

    /// Answers a read, unless it must wait for decisions.
    pub(super) fn answer_read(&mut self, pending: PendingRead, turn: &mut Turn<'_>) {
        if let Some(pending) = self.wait_for_decisions(pending, turn.now) {
            self.answer_decided_read(pending, turn);
        }
    }

    pub(super) fn answer_decided_read(&mut self, pending: PendingRead, turn: &mut Turn<'_>) {
        let PendingRead { origin, read, level, rows: loaded } = &pending;
        let outcome = match level {
            Level::Latest => self.read_newest(read, loaded, turn.work),
            Level::AsOf(at_ts) => self.read_as_of(read, *at_ts, loaded, turn.work),
            Level::LatestAt(at_ts) => {
                let mut outcome = self.read_as_of(read, *at_ts, loaded, turn.work);
                if let Ok(Outcome::Value { basis, .. } | Outcome::Page { basis, .. }) = &mut outcome
                {
                    *basis = Basis::Latest;
                }
                outcome
            }
            Level::Locked(locked) => self.read_locked_span(read, locked, loaded, turn.work),
        };
        if self.reads_doubtful_key((read, level), outcome.as_ref().ok()) {
            return turn.reject(*origin, Rejection::Damaged);
        }
        match (outcome, level) {
            (Ok(Outcome::Rejected(Rejection::Collected)), Level::AsOf(at_ts))
                if self.read_history(*origin, (read, *at_ts), turn) => {}
            (Ok(outcome), _) => self.reply_to_read(*origin, outcome, turn),
            (Err(wanted), _) => self.load_for_read(wanted, pending, turn),
        }
    }

    pub(super) fn reply_to_read(
        &self,
        origin: RequestOrigin,
        outcome: Outcome,
        turn: &mut Turn<'_>,
    ) {
        let at_ts = match outcome {
            Outcome::Value { basis: Basis::AsOf(at_ts), .. }
            | Outcome::Page { basis: Basis::AsOf(at_ts), .. } => Some(at_ts),
            _ => None,
        };
        if let Err(rejection) = self.check_restored(origin, at_ts, turn) {
            return turn.reject(origin, rejection);
        }
        let waited_us = turn.now.monotonic_us.saturating_sub(origin.since_us);
        turn.metrics.read.record(waited_us);
        turn.metrics
            .done(SlowRequest::Read { range: self.descriptor.range, done_after_us: waited_us });
        turn.reply(origin, outcome);
    }

    /// Loads rows for a read that needs them.
    pub(super) fn load_for_read(
        &mut self,
        wanted: Wanted,
        pending: PendingRead,
        turn: &mut Turn<'_>,
    ) {
        if let Level::AsOf(at_ts) | Level::LatestAt(at_ts) = pending.level {
            // The versions must still be there when the rows are.
            self.protect(at_ts);
        }
        turn.metrics.cold_reads += u64::from(pending.rows.is_empty());
        self.load(wanted, Waiter::Read(pending), turn);
    }

    fn read_locked_span(
        &self,
        read: &Read,
        locked: &Locked,
        loaded: &LoadedRows,
        work: &mut Work,
    ) -> Result<Outcome, Wanted> {
        let Locked { owner, grant, resume, decided } = locked;
        if !self.transactions.is_held(*owner, grant.token) {
            // The locks were lost meanwhile, so what the transaction read before may have changed.
            return Ok(Outcome::Rejected(Rejection::Aborted));
        }
        let mut found = match decided.clone() {
            Some(DecidedVersion { commit_ts, value }) => {
                Outcome::Value { basis: Basis::Locked(*grant), version_ts: commit_ts, value }
            }
            None => self.read_newest(read, loaded, work)?,
        };
        if let Outcome::Page { page, .. } = &mut found {
            page.resume = page.resume.take().or_else(|| resume.clone());
        }
        if let Outcome::Value { basis, .. } | Outcome::Page { basis, .. } = &mut found {
            *basis = Basis::Locked(*grant);
        }
        Ok(found)
    }

    fn read_newest(
        &self,
        read: &Read,
        loaded: &LoadedRows,
        work: &mut Work,
    ) -> Result<Outcome, Wanted> {
        let newest = self.read_rows(read, None, loaded, work);
        if self.config.planted.is(TestFault::StaleReads)
            && let (Read::Key(key), Ok(Outcome::Value { version_ts, .. })) = (read, &newest)
            && let Ok(earlier) = self.engine().get(key, Some(version_ts.previous()), work)
            && earlier.version_ts > Timestamp::ZERO
        {
            return Ok(outcome_of(Answer::Value(earlier), None));
        }
        newest
    }

    /// Reads the latest state, or that as of `as_of`.
    ///
    /// # Errors
    ///
    /// The rows that must be loaded first.
    pub(super) fn read_rows(
        &self,
        read: &Read,
        as_of: Option<Timestamp>,
        loaded: &LoadedRows,
        work: &mut Work,
    ) -> Result<Outcome, Wanted> {
        let answer = match read {
            Read::Key(key) => self.engine().get(key, as_of, work).map(Answer::Value),
            Read::Span(scan) => self.read_page(scan, as_of, loaded, work),
        };
        match answer {
            Ok(answer) => Ok(outcome_of(answer, as_of)),
            Err(Miss::Collected) => Ok(Outcome::Rejected(Rejection::Collected)),
            Err(Miss::Rows { wanted, .. }) => Err(wanted),
        }
    }

    pub(super) fn read_page(
        &self,
        scan: &ScanRequest,
        as_of: Option<Timestamp>,
        loaded: &LoadedRows,
        work: &mut Work,
    ) -> Result<Answer, Miss> {
        let mut page = self.applied.page(scan, as_of, loaded, work)?;
        if self.config.planted.is(TestFault::WholeWatches) {
            page.as_of_ts = as_of.unwrap_or(page.as_of_ts);
        }
        Ok(Answer::Page(page))
    }
}

/// Returns the reply to a read of the latest state, or of that as of `as_of`.
pub(super) fn outcome_of(answer: Answer, as_of: Option<Timestamp>) -> Outcome {
    let basis = as_of.map_or(Basis::Latest, Basis::AsOf);
    match answer {
        Answer::Value(FoundValue { version_ts, value }) => {
            Outcome::Value { basis, version_ts, value }
        }
        Answer::Page(page) => Outcome::Page { basis, page },
    }
}
