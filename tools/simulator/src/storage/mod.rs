//! Shows that no answer depends on where the rows are.
//!
//! A seed gives a sequence of calls with their answers, from a model that keeps every version. One
//! shard serves these calls twice. Each time has another *physical schedule*: memory, sizes of
//! tables and blocks, checkpoints, retention, the order of reads, a full disk, and power losses,
//! most of them in turns that write tables or a checkpoint. All answers must be those of the model.
//!
//! Left out: other replicas and concurrent callers, which the runs of whole clusters have.

mod calls;
mod machine;
mod model;

use std::collections::BTreeMap;

use palisade_clock::Timestamp;
use palisade_replication::Planted;
use palisade_shard::TestFault;
use palisade_wire::{
    CommitRequest, Operation, Outcome, Page, ReadKind, Rejection, ScanRequest, SessionId, Span,
    TxnId,
};

use crate::{Violation, invariants::RETENTION, panics::catch_panic};
use calls::{Call, draw_calls};
use machine::{Machine, RANGE};
use model::{Answer, Change, Moment};

const SAME_ANSWERS: &str = "answers do not depend on where the rows are";

/// Physical schedules of each seed.
const SCHEDULES: u64 = 2;

/// What runs without a violation have done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StorageSummary {
    /// Answers that were compared with the model.
    pub answers: u64,
    /// Those that were about the past.
    pub past_answers: u64,
    /// Power losses.
    pub crashes: u64,
    /// Bytes written to tables.
    pub table_bytes: u64,
}

impl StorageSummary {
    /// Adds what other runs have done.
    pub fn add(&mut self, other: &Self) {
        self.answers += other.answers;
        self.past_answers += other.past_answers;
        self.crashes += other.crashes;
        self.table_bytes += other.table_bytes;
    }
}

/// Runs the calls of a seed under two physical schedules.
///
/// # Errors
/// The first violation. The same seed fails again.
pub fn simulate_storage(
    seed: u64,
    planted: Planted<TestFault>,
) -> Result<StorageSummary, Violation> {
    let (calls, mut summary) = (draw_calls(seed), StorageSummary::default());
    for schedule in 0..SCHEDULES {
        let run = || {
            Run::new(Machine::start(seed.wrapping_mul(SCHEDULES) + schedule, planted)?).all(&calls)
        };
        let located = |Violation { invariant, detail }| Violation {
            invariant,
            detail: format!("schedule {schedule}: {detail}"),
        };
        summary.add(&catch_panic(run).map_err(located)?);
    }
    Ok(summary)
}

/// The calls under one schedule.
struct Run {
    machine: Machine,
    /// The timestamp of each moment, and the other way round.
    timestamps: Vec<Timestamp>,
    moments: BTreeMap<Timestamp, Moment>,
}

impl Run {
    fn new(machine: Machine) -> Self {
        Self { machine, timestamps: vec![Timestamp::ZERO], moments: BTreeMap::new() }
    }

    fn all(mut self, calls: &[(Call, Answer)]) -> Result<StorageSummary, Violation> {
        let mut summary = StorageSummary::default();
        for (sequence, (call, expected)) in (1..).zip(calls) {
            self.machine.think()?;
            let located = |Violation { invariant, detail }| Violation {
                invariant,
                detail: format!("call {sequence}, {call:?}: {detail}"),
            };
            let Some(found) = self.answer(sequence, call).map_err(located)? else { continue };
            if !expected.accepts(&found) {
                let detail = format!("{found:?} instead of {expected:?}");
                return Err(located(Violation { invariant: SAME_ANSWERS, detail }));
            }
            summary.answers += 1;
            summary.past_answers += u64::from(call.oldest_moment().is_some());
        }
        let (crashes, table_bytes) = (self.machine.crashes, self.machine.table_bytes);
        Ok(StorageSummary { crashes, table_bytes, ..summary })
    }

    /// Returns the answer to a call, or `None` if its versions are gone, and may be.
    fn answer(&mut self, sequence: u64, call: &Call) -> Result<Option<Answer>, Violation> {
        match self.try_to_answer(sequence, call)? {
            Ok(answer) => Ok(Some(answer)),
            Err(Outcome::Rejected(Rejection::Collected)) if call.oldest_moment().is_some() => {
                let at_ts = self.timestamps[call.oldest_moment().unwrap_or_default()];
                let detail = format!("{at_ts} is refused");
                let is_kept = self.machine.must_keep(at_ts);
                if is_kept { Err(Violation { invariant: RETENTION, detail }) } else { Ok(None) }
            }
            Err(other) => Err(Violation { invariant: SAME_ANSWERS, detail: format!("{other:?}") }),
        }
    }

    /// The inner error is an outcome that is no answer to the call.
    fn try_to_answer(
        &mut self,
        sequence: u64,
        call: &Call,
    ) -> Result<Result<Answer, Outcome>, Violation> {
        let kind = |at: Option<Moment>| {
            at.map_or(ReadKind::Latest, |at| ReadKind::AsOf(self.timestamps[at]))
        };
        let operation = match call {
            Call::Commit(commit) => {
                let txn = TxnId { session: SessionId(1), sequence };
                let (expires_ts, commit) = (self.machine.expiry_ts(), commit.clone());
                let request = CommitRequest { txn, settled_below: sequence, expires_ts, commit };
                Operation::Commit { range: RANGE, request, claim: None }
            }
            Call::Get { key, at } => {
                Operation::Get { range: RANGE, key: key.clone(), kind: kind(*at) }
            }
            Call::Scan { span, backward, max_rows, at } => {
                let scan = ScanRequest { backward: *backward, ..scan_of(span, *max_rows) };
                return self.scan(scan, kind(*at));
            }
            Call::Watch { span, max_rows, after, up_to } => {
                let period = [*after, *up_to].map(|moment| self.timestamps[moment]);
                return self.watch(&scan_of(span, *max_rows), period);
            }
        };
        Ok(match self.machine.request(&operation)? {
            Outcome::Committed { commit_ts, .. } => {
                self.moments.insert(commit_ts, self.timestamps.len());
                self.timestamps.push(commit_ts);
                Ok(Answer::Committed)
            }
            Outcome::ConditionFailed { .. } => Ok(Answer::Refused),
            Outcome::Value { version_ts, value, .. } => {
                Ok(Answer::Value(value.map(|value| (self.moment(version_ts), value))))
            }
            other => Err(other),
        })
    }

    /// Returns the moment of a commit, or one that no model has.
    fn moment(&self, ts: Timestamp) -> Moment {
        self.moments.get(&ts).copied().unwrap_or(Moment::MAX)
    }

    fn page(
        &mut self,
        scan: &ScanRequest,
        kind: ReadKind,
    ) -> Result<Result<Page, Outcome>, Violation> {
        Ok(match self.machine.request(&Operation::Scan { scan: scan.clone(), kind })? {
            Outcome::Page { page, .. } => Ok(*page),
            other => Err(other),
        })
    }

    fn scan(
        &mut self,
        mut scan: ScanRequest,
        kind: ReadKind,
    ) -> Result<Result<Answer, Outcome>, Violation> {
        let mut rows = Vec::new();
        loop {
            let page = match self.page(&scan, kind)? {
                Ok(page) => page,
                Err(other) => return Ok(Err(other)),
            };
            assert!(page.rows.len() <= scan.max_rows as usize, "a page has too many rows");
            rows.extend(
                page.rows.into_iter().map(|row| (row.key, self.moment(row.version_ts), row.value)),
            );
            let before = (scan.begin.clone(), scan.end.clone());
            match page.resume {
                Some(resume) if scan.backward => scan.end = Some(resume),
                Some(resume) => scan.begin = resume,
                None => return Ok(Ok(Answer::Rows(rows))),
            }
            assert_ne!(before, (scan.begin.clone(), scan.end.clone()), "a scan makes no progress");
            if scan.end.as_ref().is_some_and(|end| *end <= scan.begin) {
                return Ok(Ok(Answer::Rows(rows)));
            }
        }
    }

    /// Returns a page of a watch, with all parts of a transaction that exceeds it.
    fn joined_parts(
        &mut self,
        mut scan: ScanRequest,
        up_to_ts: Timestamp,
    ) -> Result<Result<Page, Outcome>, Violation> {
        let mut joined = match self.page(&scan, ReadKind::AsOf(up_to_ts))? {
            Ok(page) => page,
            Err(other) => return Ok(Err(other)),
        };
        while let Some(resume) = joined.resume {
            assert!(resume > scan.begin, "a watch makes no progress");
            scan.begin = resume;
            let part = match self.page(&scan, ReadKind::AsOf(joined.as_of_ts))? {
                Ok(part) => part,
                Err(other) => return Ok(Err(other)),
            };
            joined.rows.extend(part.rows);
            joined.deletes.extend(part.deletes);
            joined.deleted_spans.extend(part.deleted_spans);
            joined.resume = part.resume;
        }
        Ok(Ok(joined))
    }

    fn watch(
        &mut self,
        scan: &ScanRequest,
        [mut after_ts, up_to_ts]: [Timestamp; 2],
    ) -> Result<Result<Answer, Outcome>, Violation> {
        let mut changes = Vec::new();
        while after_ts < up_to_ts {
            let scan = ScanRequest { after_ts: Some(after_ts), ..scan.clone() };
            let page = match self.joined_parts(scan, up_to_ts)? {
                Ok(page) => page,
                Err(other) => return Ok(Err(other)),
            };
            let puts =
                page.rows.into_iter().map(|row| (row.version_ts, Change::Put(row.key, row.value)));
            let deletes = page.deletes.into_iter().map(|(key, ts)| (ts, Change::Delete(key)));
            let spans = page
                .deleted_spans
                .into_iter()
                .map(|(span, ts)| (ts, Change::DeleteSpan(span.begin, span.end)));
            changes.extend(
                puts.chain(deletes).chain(spans).map(|(ts, change)| (self.moment(ts), change)),
            );
            assert!(page.as_of_ts > after_ts, "a watch makes no progress");
            after_ts = page.as_of_ts;
        }
        model::sort_and_join(&mut changes);
        Ok(Ok(Answer::Changes { required: changes, optional: Vec::new() }))
    }
}

fn scan_of(Span { begin, end }: &Span, max_rows: u32) -> ScanRequest {
    let (begin, end) = (begin.clone(), end.clone());
    ScanRequest { range: RANGE, begin, end, backward: false, max_rows, after_ts: None }
}
