//! Reads several ranges side by side at one timestamp, and joins their pages in the order of keys.
//!
//! A watch needs all of its ranges, and reads [`MAX_WAVE`] at once. A scan may fill its page in any
//! range, which wastes the reads after it. So its waves double while the page is mostly empty:
//!
//! ```text
//! ranges   | 3 rows | 0 | 5 | 9 | 1,016 and more | dropped | dropped |
//! waves    |   1    |   2   |                  4                     |
//! page     |     17 rows        | resumes here, because these rows do not fit
//! ```
//!
//! A page with rows also ends before a range that is slow or fails: they may be all that the caller
//! needs.
//!
//! Invariant: the joined page covers the span up to its resume key without a gap, also if ranges
//! split or merge meanwhile. Each read has its own bounds, and an incomplete one ends the page.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::{Basis, MAX_PAGE_BYTES, MAX_PAGE_ROWS, Outcome, Page};

use super::pending::NewCall;
use crate::{
    RouterError,
    calls::{CallId, ReadMode, ScanSpan},
};

/// Ranges that are read at once, at most. A call ends after such a wave.
const MAX_WAVE: usize = 64;

/// Bounds of the time for which a page with rows waits for its next read, in microseconds.
const MIN_PATIENCE_US: u64 = 50_000;
const MAX_PATIENCE_US: u64 = 1_000_000;

type CallResult = Result<Outcome, RouterError>;

/// The scans that wait for reads.
#[derive(Debug, Default)]
pub(super) struct WideScans {
    scans: BTreeMap<CallId, WideScan>,
    /// The scans that have a `due_us`, by that time.
    due: BTreeSet<(u64, CallId)>,
}

impl WideScans {
    pub(super) fn insert(&mut self, id: CallId, scan: WideScan) {
        self.due.extend(scan.due_us.map(|due_us| (due_us, id)));
        self.scans.insert(id, scan);
    }

    pub(super) fn remove(&mut self, id: CallId) -> Option<WideScan> {
        let scan = self.scans.remove(&id)?;
        if let Some(due_us) = scan.due_us {
            self.due.remove(&(due_us, id));
        }
        Some(scan)
    }

    /// Returns when the next page ends without its pending reads, or `u64::MAX`.
    pub(super) fn next_due_us(&self) -> u64 {
        self.due.first().map_or(u64::MAX, |(due_us, _)| *due_us)
    }

    /// Removes a scan whose rows have waited long enough.
    pub(super) fn take_due(&mut self, now_us: u64) -> Option<(CallId, WideScan)> {
        let &(_, id) = self.due.first().filter(|(due_us, _)| *due_us <= now_us)?;
        Some((id, self.remove(id)?))
    }
}

/// A [`WideScan`](super::Call::WideScan) that covers several ranges.
#[derive(Debug)]
pub(super) struct WideScan {
    pub(super) call: NewCall,
    pub(super) mode: ReadMode,
    span: ScanSpan,
    basis: Basis,
    /// The pages so far. It resumes where the first read of `wave` begins.
    page: Page,
    page_bytes: usize,
    /// The reads that are not joined yet, in the order of the scan.
    wave: VecDeque<Read>,
    /// The ranges of the next wave.
    width: usize,
    start_us: u64,
    /// When the page ends without its pending reads. `None` while it may not end early.
    due_us: Option<u64>,
}

#[derive(Debug)]
struct Read {
    request_id: u64,
    /// Where the next read begins, or `None` if this one ends the span.
    bound: Option<Bytes>,
    result: Option<CallResult>,
}

/// What a scan needs after the result of a read.
#[derive(Debug)]
pub(super) enum Needs {
    /// Further results of its wave.
    Results,
    /// The next wave.
    Wave,
    /// Nothing: its page is complete.
    Nothing,
}

impl WideScan {
    /// Returns a scan without reads. `at_ts` is the timestamp of `mode`.
    pub(super) fn new(
        span: ScanSpan,
        mode: ReadMode,
        at_ts: Timestamp,
        call: NewCall,
        now_us: u64,
    ) -> Self {
        let (rows, deletes, deleted_spans) = Default::default();
        let page = Page { as_of_ts: at_ts, rows, deletes, deleted_spans, resume: None };
        let width = if span.after_ts.is_some() { MAX_WAVE } else { 1 };
        let (basis, wave) = (Basis::AsOf(at_ts), VecDeque::new());
        Self {
            call,
            mode,
            span,
            basis,
            page,
            page_bytes: 0,
            wave,
            width,
            start_us: now_us,
            due_us: None,
        }
    }

    /// Begins a wave. Returns the span that is left, and how many of its ranges are to be read.
    pub(super) fn begin_wave(&mut self) -> (ScanSpan, usize) {
        let width = self.width;
        self.width *= 2;
        (self.left(), width)
    }

    /// Adds the next read of the wave, which ends at `bound` or with the span.
    pub(super) fn sent(&mut self, request_id: u64, bound: Option<Bytes>) {
        debug_assert!(
            self.wave.back().is_none_or(|it| it.bound.is_some()),
            "a read begins at the bound of the one before it"
        );
        self.wave.push_back(Read { request_id, bound, result: None });
    }

    /// Takes in the result of a read. An error ends the scan.
    pub(super) fn ended(
        &mut self,
        request_id: u64,
        result: CallResult,
        now_us: u64,
    ) -> Result<Needs, RouterError> {
        if let Some(read) = self.wave.iter_mut().find(|read| read.request_id == request_id) {
            read.result = Some(result);
        }
        let goes_on = self.join()?;
        // The time so far includes a round trip, so a distant cluster does not count as slow.
        let patience_us =
            (2 * now_us.saturating_sub(self.start_us)).clamp(MIN_PATIENCE_US, MAX_PATIENCE_US);
        self.due_us = self.may_end_early().then_some(now_us + patience_us);
        Ok(match goes_on {
            true if !self.wave.is_empty() => Needs::Results,
            true if self.wants_wave() => Needs::Wave,
            _ => Needs::Nothing,
        })
    }

    /// Returns the requests of the reads that are not joined.
    pub(super) fn requests(&self) -> impl Iterator<Item = u64> {
        self.wave.iter().map(|read| read.request_id)
    }

    pub(super) fn into_outcome(self) -> Outcome {
        Outcome::Page { basis: self.basis, page: Box::new(self.page) }
    }

    /// Returns the part of the span that the page does not cover, with the rows that still fit.
    fn left(&self) -> ScanSpan {
        let max_rows = (self.max_rows() - self.page.rows.len()) as u32;
        let span = ScanSpan { max_rows, ..self.span.clone() };
        match self.page.resume.clone() {
            Some(resume) => span.split(resume).1,
            None => span,
        }
    }

    fn max_rows(&self) -> usize {
        self.span.max_rows.clamp(1, MAX_PAGE_ROWS) as usize
    }

    /// Returns true if the page has rows, and is not that of a watch.
    fn may_end_early(&self) -> bool {
        self.span.after_ts.is_none() && !self.page.rows.is_empty()
    }

    fn wants_wave(&self) -> bool {
        self.width <= MAX_WAVE
            && 2 * self.page.rows.len() < self.max_rows()
            && 2 * self.page_bytes < MAX_PAGE_BYTES
    }

    /// Joins the wave up to its first pending read. Returns false if the page ends.
    fn join(&mut self) -> Result<bool, RouterError> {
        while let Some(Read { bound, result: Some(result), .. }) =
            self.wave.pop_front_if(|read| read.result.is_some())
        {
            let goes_on = match result {
                Ok(Outcome::Page { page, .. }) => self.add(*page, bound.as_ref()),
                Ok(other) => return Err(RouterError::unexpected(&other)),
                Err(_) if self.may_end_early() => false,
                Err(error) => return Err(error),
            };
            if !goes_on {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Adds the page of a read that ends at `bound`, if it fits. Returns true if more may follow.
    fn add(&mut self, next: Page, bound: Option<&Bytes>) -> bool {
        // A watch collects the changes of all ranges anyway.
        let is_watch = self.span.after_ts.is_some();
        let rows = self.page.rows.len() + next.rows.len();
        let sizes = next.rows.iter().map(|row| row.key.len() + row.value.len());
        let bytes = self.page_bytes + sizes.sum::<usize>();
        let fits = self.page.rows.is_empty() || rows <= self.max_rows() && bytes <= MAX_PAGE_BYTES;
        if !is_watch && !fits {
            return false;
        }
        self.page_bytes = bytes;
        let page = &mut self.page;
        page.as_of_ts = page.as_of_ts.min(next.as_of_ts);
        page.rows.extend(next.rows);
        page.deletes.extend(next.deletes);
        page.deleted_spans.extend(next.deleted_spans);
        page.resume = next.resume.or_else(|| bound.cloned());
        bound.is_some() && page.resume.as_ref() == bound && (is_watch || rows < self.max_rows())
    }
}
