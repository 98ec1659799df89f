//! Computes the answer to a read from the applied state.

use palisade_base::Work;
use palisade_clock::{Now, Timestamp};
use palisade_storage::{Answer, Damaged, FetchedRows, FoundValue, Miss, Wanted, span_of};
use palisade_txn::{Attempt, LockTable, TxnMessage, Until, Verdict};
use palisade_wire::{
    Basis, Operation, Outcome, RangeId, ReadKind, Rejection, ScanRequest, Span, Stage, TxnId,
    program::ProgramScan,
};

use super::pending::{HistoryRequest, Item, Level, Locked, Promise, Read, UnappliedVersion};
use crate::{
    TestFault,
    config::ReplicaConfig,
    metrics::SlowRequest,
    protocol::range_messages::RangeMessage,
    replica::{
        backlog::Backlog, damage::Repair, fetching::Fetches, member::Member,
        restoring::check_restored,
    },
    state::{Applied, RowsAt, settled},
    turn::{RequestOrigin, Turn},
};

/// How long a read at a follower waits for the leader, beyond two round trips, in microseconds.
const FOLLOWER_WAIT_US: u64 = 200_000;

/// The parts of its replica that a read uses.
pub(crate) struct ReadContext<'a> {
    pub(crate) member: Member<'a>,
    pub(crate) repair: &'a mut Repair,
    pub(crate) fetches: &'a Fetches,
    pub(crate) backlog: &'a Backlog,
    /// `None` unless this replica sequences the writes.
    pub(crate) locks: Option<&'a mut LockTable>,
}

impl ReadContext<'_> {
    /// Reads the latest state, or that as of `as_of`. `rows` hides those that have expired.
    ///
    /// # Errors
    ///
    /// The rows that must be fetched first.
    pub(super) fn read_rows(
        &self,
        read: &Read,
        (as_of, rows): (Option<Timestamp>, &RowsAt),
        fetched: &FetchedRows,
        work: &mut Work,
    ) -> Result<Outcome, Wanted> {
        let answer = match read {
            Read::Key(key) => self.member.applied.engine.get(key, as_of, work).map(Answer::Value),
            Read::Span(scan) => {
                read_page(self.member.applied, self.member.config, scan, as_of, fetched, work)
            }
            Read::Many(_) => unreachable!("its items are read one by one"),
            Read::Program(scan) => return self.run_program(scan, as_of, fetched, work),
        };
        match answer {
            Ok(mut answer) => {
                rows.convert(&mut answer, read.is_of_writes());
                Ok(outcome_of(answer, as_of))
            }
            Err(Miss::Collected) => Ok(Outcome::Rejected(Rejection::Collected)),
            Err(Miss::Rows { wanted, .. }) => Err(wanted),
        }
    }

    #[inline(never)]
    fn run_program(
        &self,
        scan: &ProgramScan,
        as_of: Option<Timestamp>,
        fetched: &FetchedRows,
        work: &mut Work,
    ) -> Result<Outcome, Wanted> {
        let at_ts = as_of.expect("a program runs at a timestamp");
        match self.member.applied.engine.run_program(scan, at_ts, fetched, work) {
            Ok(page) => Ok(Outcome::Packed(page)),
            Err(Miss::Collected) => Ok(Outcome::Rejected(Rejection::Collected)),
            Err(Miss::Rows { wanted, .. }) => Err(wanted),
        }
    }

    /// Returns the time after which a follower redirects a read that waits for the leader.
    pub(super) fn follower_wait_us(&self) -> u64 {
        FOLLOWER_WAIT_US + 2 * self.member.config.round_trip_us
    }

    /// Returns the rows at a timestamp.
    pub(super) fn rows_at(&self, at_ts: Timestamp) -> RowsAt {
        let is_planted = self.member.config.planted.is(TestFault::ReadExpiredRows);
        RowsAt::new(if is_planted { Timestamp::ZERO } else { at_ts })
    }

    /// Returns a timestamp that is below neither true time nor any applied commit.
    pub(super) fn latest_ts(&self, now: Now) -> Timestamp {
        Timestamp::from_physical_us(now.wall.latest_us).max(self.member.applied.engine.last_ts())
    }

    /// Starts a current read again, as a read at the latest timestamp.
    #[cold]
    pub(super) fn restart_read(&self, origin: RequestOrigin, read: &Read, turn: &mut Turn<'_>) {
        let kind = ReadKind::AsOf(self.latest_ts(turn.now));
        let operation = match read {
            Read::Key(key) => {
                Operation::Get { range: self.member.descriptor.range, key: key.clone(), kind }
            }
            Read::Span(scan) => Operation::Scan { scan: (**scan).clone(), kind },
            Read::Many(_) | Read::Program(_) => unreachable!("it has a timestamp or locks"),
        };
        turn.effects.restarted_reads.push((origin, operation));
    }

    pub(super) fn read_newest(
        &self,
        read: &Read,
        rows: &RowsAt,
        fetched: &FetchedRows,
        work: &mut Work,
    ) -> Result<Outcome, Wanted> {
        let newest = self.read_rows(read, (None, rows), fetched, work);
        if self.member.config.planted.is(TestFault::StaleReads)
            && let (Read::Key(key), Ok(Outcome::Value { version_ts, .. })) = (read, &newest)
            && *version_ts > Timestamp::ZERO
            && let Ok(earlier) =
                self.member.applied.engine.get(key, Some(version_ts.previous()), work)
            && earlier.version_ts > Timestamp::ZERO
        {
            return Ok(outcome_of(Answer::Value(earlier), None));
        }
        newest
    }

    /// Reads under the locks of a transaction. They exclude writes, so a row that is hidden stays
    /// absent once the reply has waited for its deadline.
    pub(super) fn read_locked_span(
        &mut self,
        read: &Read,
        locked: &Locked,
        rows: &RowsAt,
        fetched: &FetchedRows,
        work: &mut Work,
    ) -> Result<Outcome, Wanted> {
        let Locked { owner, grant, resume, unapplied, .. } = locked;
        let read_ts =
            rows.at_ts().max(unapplied.as_ref().map_or(Timestamp::ZERO, |it| it.commit_ts));
        let is_valid = |locks: &LockTable| {
            locks.is_held(*owner, grant.token) && read_ts < locks.deadline_ts(*owner)
        };
        if !self.locks.as_deref().is_some_and(is_valid) {
            // What the transaction has read before may have changed, or expired.
            return Ok(Outcome::Rejected(Rejection::Aborted));
        }
        if let Some(UnappliedVersion { commit_ts, value, is_speculative }) = unapplied.clone() {
            let basis =
                if is_speculative { Basis::Speculative(*grant) } else { Basis::Locked(*grant) };
            return Ok(Outcome::Value { basis, version_ts: commit_ts, value });
        }
        let mut found = self.read_newest(read, rows, fetched, work)?;
        if let Some(locks) = self.locks.as_mut().filter(|_| rows.next_ts() < Timestamp::MAX) {
            locks.add_deadline(*owner, rows.next_ts());
        }
        if let Outcome::Page { page, .. } = &mut found {
            page.resume = page.resume.take().or_else(|| resume.clone());
        }
        if let Outcome::Value { basis, .. } | Outcome::Page { basis, .. } = &mut found {
            *basis = Basis::Locked(*grant);
        }
        Ok(found)
    }

    /// Reads a key with its lease. No lock keeps a row from expiring, so the lease ends by then.
    #[cold]
    pub(super) fn read_leased(
        &self,
        read: &Read,
        promise: Promise,
        rows: &RowsAt,
        fetched: &FetchedRows,
        turn: &mut Turn<'_>,
    ) -> Result<Outcome, Wanted> {
        let mut found = self.read_newest(read, rows, fetched, turn.work)?;
        if let (Read::Key(key), Outcome::Value { basis, .. }) = (read, &mut found)
            && let Some(data) = self.member.applied.state.data()
            && let Some(stored_ts) = data.read_leases.until_ts(key)
            && promise.term == self.member.group.term()
        {
            let mut until_ts = stored_ts.min(promise.until_ts);
            if !self.member.config.planted.is(TestFault::LeaseBeyondExpiry) {
                until_ts = until_ts.min(rows.next_ts());
            }
            *basis = Basis::Leased { until_ts, left_us: turn.now.wall.beyond_us(until_ts) };
        }
        Ok(found)
    }

    /// Returns a transaction that a read must wait for.
    pub(super) fn undecided_writer(&self, read: &Read, until: Until) -> Option<TxnId> {
        let prepared = &self.member.applied.state.distributed()?.prepared;
        let planted = self.member.config.planted;
        if planted.is(TestFault::IgnorePrepared)
            || planted.is(TestFault::ReadHalfInstalled)
                && prepared.iter().all(|it| it.installed.is_some())
        {
            return None;
        }
        match read {
            Read::Key(key) => prepared.writer_of(key, until),
            Read::Span(scan) => prepared.writer_within(&scan.begin, scan.end.as_deref(), until),
            Read::Program(scan) => {
                prepared.writer_within(&scan.scan.begin, scan.scan.end.as_deref(), until)
            }
            Read::Many(items) => {
                let checked = if planted.is(TestFault::UndecidedItems) { 1 } else { items.len() };
                let mut reads = items.iter().take(checked).filter_map(Item::read);
                reads.find_map(|read| self.undecided_writer(read, until))
            }
        }
    }

    /// Returns true if the answer to a read may lack a write that is poisoned.
    pub(super) fn reads_poisoned_key(
        &self,
        (read, level): (&Read, &Level),
        answer: Option<&Outcome>,
    ) -> bool {
        let poisoned = &self.member.applied.poisoned;
        if poisoned.were_none() {
            return false;
        }
        let at_ts = match level {
            Level::AsOf(at_ts) | Level::LatestAt(at_ts) => Some(*at_ts),
            Level::Latest | Level::Locked(_) | Level::Leased(_) => None,
        };
        let scan = match read {
            Read::Key(key) => return poisoned.affect(&Span::key(key), at_ts),
            Read::Span(scan) => scan,
            Read::Program(scan) => &scan.scan,
            Read::Many(_) => unreachable!("its items are read one by one"),
        };
        let mut span = span_of(scan);
        let resume = match answer {
            Some(Outcome::Page { page, .. }) if scan.after_ts.is_none() => page.resume.clone(),
            Some(Outcome::Packed(page)) => page.resume.clone(),
            // Rows must be fetched first.
            None => return false,
            Some(_) => None,
        };
        match resume {
            Some(resume) if scan.backward => span.begin = resume,
            Some(resume) => span.end = Some(resume),
            None => {}
        }
        poisoned.affect(&span, scan.after_ts.or(at_ts))
    }

    pub(super) fn check_restored(
        &self,
        origin: RequestOrigin,
        at_ts: Option<Timestamp>,
        turn: &Turn<'_>,
    ) -> Result<(), Rejection> {
        let Member { applied, group, config, .. } = &self.member;
        check_restored(origin, at_ts, applied, group, config, turn)
    }

    pub(super) fn reply_to_read(
        &self,
        origin: RequestOrigin,
        outcome: Outcome,
        turn: &mut Turn<'_>,
    ) {
        let checked = match outcome.basis() {
            Some(Basis::AsOf(at_ts)) => self.check_restored(origin, Some(at_ts), turn),
            // It shows nothing, and the reads of its items are checked by themselves.
            None if matches!(outcome, Outcome::Many(_)) => Ok(()),
            _ => self.check_restored(origin, None, turn),
        };
        if let Err(rejection) = checked {
            return turn.reject(origin, rejection);
        }
        let waited_us = turn.now.monotonic_us.saturating_sub(origin.since_us);
        turn.metrics.stage(Stage::Read).record(waited_us);
        turn.metrics.done(SlowRequest::Read {
            range: self.member.descriptor.range,
            done_after_us: waited_us,
        });
        turn.reply(origin, outcome);
    }

    pub(super) fn answer_from_history(
        &mut self,
        HistoryRequest { origin, at_ts, is_latest, is_of_writes }: HistoryRequest,
        answer: Result<Answer, Damaged>,
        turn: &mut Turn<'_>,
    ) {
        match answer {
            Ok(mut answer) => {
                let rows = self.rows_at(if is_latest { self.latest_ts(turn.now) } else { at_ts });
                rows.convert(&mut answer, is_of_writes);
                if is_latest && rows.passed_ts().is_some() {
                    // The read was not kept, so the client must start it again.
                    return turn.reject(origin, Rejection::Locked);
                }
                self.reply_to_read(origin, outcome_of(answer, (!is_latest).then_some(at_ts)), turn);
            }
            Err(damaged) => {
                self.repair.repair_if_named(damaged, &mut self.member, turn);
                turn.reject(origin, self.member.rejection_for_damage());
            }
        }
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
        let outcome = match self.member.applied.look_up(lost, self.member.applied.engine.last_ts())
        {
            Verdict::New | Verdict::Full => aborted,
            known => settled(known).unwrap_or(aborted),
        };
        turn.reply(origin, outcome);
    }

    /// Answers the coordinator, now that this replica certainly led when it was asked.
    pub(super) fn answer_done(&self, coordinator: RangeId, txn: TxnId, turn: &mut Turn<'_>) {
        let state = self.member.applied.state.distributed();
        if state.is_some_and(|state| state.prepared.get(txn).is_none()) {
            let range = self.member.descriptor.range;
            turn.send_to_range(range, coordinator, 0, RangeMessage::Txn(TxnMessage::Done { txn }));
        }
    }
}

/// Reads a page of the latest state, or of that as of `as_of`.
pub(crate) fn read_page(
    applied: &Applied,
    config: &ReplicaConfig,
    scan: &ScanRequest,
    as_of: Option<Timestamp>,
    fetched: &FetchedRows,
    work: &mut Work,
) -> Result<Answer, Miss> {
    let mut page = applied.page(scan, as_of, fetched, work)?;
    if config.planted.is(TestFault::WholeWatches) {
        page.as_of_ts = as_of.unwrap_or(page.as_of_ts);
    }
    Ok(Answer::Page(page))
}

/// Returns the reply to a read of the latest state, or of that as of `as_of`.
pub(crate) fn outcome_of(answer: Answer, as_of: Option<Timestamp>) -> Outcome {
    let basis = as_of.map_or(Basis::Latest, Basis::AsOf);
    match answer {
        Answer::Value(FoundValue { version_ts, value }) => {
            Outcome::Value { basis, version_ts, value }
        }
        Answer::Page(page) => Outcome::Page { basis, page },
    }
}
