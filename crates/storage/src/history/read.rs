//! Reads the history: the segments, then the base.
//!
//! The first segments shrink the window of a scan, or end the search for a key. So few are read at
//! once at first, and then more and more. Nothing that a read uses changes, and the slots of its
//! SSTables stay in use until it ends.

use std::{cmp::Reverse, mem, sync::Arc};

use bytes::Bytes;
use palisade_base::{Planted, Work};
use palisade_clock::Timestamp;
use palisade_wire::{MAX_PAGE_BYTES, Span};

use super::{
    found::Found,
    parts::{Base, Segment},
    segment_read::SegmentRead,
    writes::{Period, SortedWrites},
};
use crate::{
    disk::Part,
    fault::StorageFault,
    manifest::Manifest,
    read::{Answer, Fetch, Fetched, Step, Wanted},
    sst::{Damaged, SsTable},
};

/// Fetches from the base after which a page ends, although it may have no row.
const MAX_BASE_FETCHES: usize = 32;

/// Segments that are read at once, at most.
const MAX_BATCH: usize = 32;

/// The size of a row that a scan assumes, at least, in bytes.
const LEAST_ROW_BYTES: usize = 32;

/// A segment that a read may need.
#[derive(Clone, Debug)]
pub(super) enum Source {
    Memory(Arc<SortedWrites>),
    SsTable(Segment),
}

/// A read of the history.
#[derive(Debug)]
pub(crate) struct HistoryRead {
    found: Found,
    /// The segments in the order in which they are read, and the index of the next one.
    sources: Vec<Source>,
    next_source: usize,
    /// The segments that are being read, and how many of their parts are pending.
    batch: Vec<SegmentRead>,
    pending_parts: usize,
    /// Number of SSTables of segments that this window has begun to read.
    segment_reads: usize,
    base: Arc<Manifest>,
    /// See [`Base::rows_ts`].
    rows_ts: Timestamp,
    base_fetch: Option<Fetch>,
    base_fetches: usize,
    row_bytes: usize,
    planted: Planted<StorageFault>,
}

impl Source {
    pub(super) fn segment(&self) -> Option<&Segment> {
        if let Self::SsTable(segment) = self { Some(segment) } else { None }
    }

    pub(super) fn table(&self) -> Option<&Arc<SsTable>> {
        self.segment().map(|segment| &segment.table)
    }

    pub(super) fn period(&self) -> Period {
        match self {
            Self::Memory(writes) => writes.period,
            Self::SsTable(segment) => segment.period,
        }
    }
}

impl HistoryRead {
    /// Begins a read of `sources`, the oldest first. `row_bytes` is the mean size of a row.
    pub(super) fn new(
        found: Found,
        mut sources: Vec<Source>,
        base: &Base,
        row_bytes: usize,
        planted: Planted<StorageFault>,
    ) -> Self {
        order(&mut sources, &found);
        Self {
            found,
            sources,
            next_source: 0,
            batch: Vec::new(),
            pending_parts: 0,
            segment_reads: 0,
            base: base.tables.clone(),
            rows_ts: base.rows_ts,
            base_fetch: None,
            base_fetches: 0,
            row_bytes: row_bytes.max(LEAST_ROW_BYTES),
            planted,
        }
    }

    /// Continues, at first and when all parts were read.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if the checksum of a block is wrong.
    pub(crate) fn advance(&mut self, work: &mut Work) -> Result<Step<()>, Damaged> {
        let step = self.next_step();
        work.keys(mem::take(&mut self.found.looked_at), 0);
        step
    }

    fn next_step(&mut self) -> Result<Step<()>, Damaged> {
        loop {
            if let Some(fetch) = &mut self.base_fetch {
                match fetch.advance()? {
                    Step::Read(parts) => return Ok(Step::Read(parts)),
                    Step::Done(fetched) => self.base_fetch = self.take_fetched(&fetched),
                }
            } else if let Some(parts) = self.next_parts() {
                return Ok(Step::Read(parts));
            } else if self.found.needs_base() {
                self.base_fetch = self.fetch_base(self.found.window.clone());
            }
            if self.base_fetch.is_none() {
                if !self.found.next_window() {
                    return Ok(Step::Done(()));
                }
                (self.next_source, self.segment_reads, self.base_fetches) = (0, 0, 0);
            }
        }
    }

    /// Returns about how many bytes of one SSTable fill the window.
    fn window_bytes(&self) -> usize {
        (self.found.max_keys * self.row_bytes).min(MAX_PAGE_BYTES)
    }

    /// Returns the next parts of segments, or `None` after the last segment.
    fn next_parts(&mut self) -> Option<Vec<Part>> {
        let (mut parts, max_bytes) = (Vec::new(), self.window_bytes());
        let mut request = |read: &mut SegmentRead, found: &mut Found| {
            let part = read.next_part(parts.len() as u32, found, max_bytes);
            part.map(|part| parts.push(part)).is_some()
        };
        self.batch.retain_mut(|read| request(read, &mut self.found));
        // A watch reads whole segments, and one usually fills its page.
        let ended = if self.found.is_watch() { 0 } else { self.segment_reads - self.batch.len() };
        while self.batch.len() < ended.clamp(1, MAX_BATCH)
            && let Some(source) = self.sources.get(self.next_source)
        {
            self.next_source += 1;
            match source {
                _ if !self.found.needs(source.period()) => {}
                Source::Memory(writes) => {
                    self.found.take_all(writes);
                    self.found.end_segment(writes.period);
                }
                Source::SsTable(segment) => {
                    let mut read = SegmentRead::new(segment.clone(), self.planted);
                    if request(&mut read, &mut self.found) {
                        self.batch.push(read);
                        self.segment_reads += 1;
                        if segment.table.slot.count() > 1 {
                            // A batch of large rows would fill the memory.
                            break;
                        }
                    }
                }
            }
        }
        self.pending_parts = parts.len();
        (!parts.is_empty()).then_some(parts)
    }

    /// Returns the fetch of the first rows of a span, or `None` if range tombstones hide all of it.
    fn fetch_base(&mut self, span: Span) -> Option<Fetch> {
        let wanted = match self.found.key() {
            Some(key) => Wanted::Key(key.clone()),
            None => {
                let Span { begin, end } = self.found.skip_deleted(span, self.rows_ts)?;
                let (backward, bytes) = (self.found.is_backward(), self.window_bytes() as u64);
                Wanted::Span { begin, end, backward, bytes }
            }
        };
        self.base_fetches += 1;
        Some(Fetch::new(self.base.clone(), wanted, self.planted))
    }

    /// Takes rows of the base. Returns the next fetch, unless they are the last ones of the window.
    fn take_fetched(&mut self, fetched: &Fetched) -> Option<Fetch> {
        let (begin, end, rows) = match fetched {
            Fetched::Key { key, row } => {
                row.iter().for_each(|(ts, value)| self.found.take_row(*ts, key, value));
                return None;
            }
            Fetched::Span { begin, end, rows } => (begin, end, rows),
        };
        rows.iter().for_each(|(key, ts, value)| self.found.take_row(*ts, key, value));
        let window = self.found.window.clone();
        let (bound, rest) = match self.found.is_backward() {
            true => (begin, Span { end: Some(begin.clone()), ..window }),
            false => (end.as_ref()?, Span { begin: end.clone()?, ..window }),
        };
        if !rest.is_empty() && self.base_fetches >= MAX_BASE_FETCHES {
            self.found.cut_at(bound.clone());
            return None;
        }
        self.fetch_base(rest)
    }

    /// Takes in a part that was read, or `None` if the disk can't read it. Returns true once all
    /// parts were read.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if it can't be read, or if a checksum is wrong.
    pub(crate) fn read(&mut self, table: u32, read: Option<Bytes>) -> Result<bool, Damaged> {
        if let Some(fetch) = &mut self.base_fetch {
            return fetch.read(table, read);
        }
        self.batch[table as usize].read(read, &mut self.found)?;
        self.pending_parts -= 1;
        Ok(self.pending_parts == 0)
    }

    /// Returns the answer of a read that is done.
    pub(crate) fn into_answer(self, range: &Span, work: &mut Work) -> Answer {
        self.found.into_answer(range, work)
    }
}

/// Puts the segments first that are most likely to make others unnecessary.
fn order(sources: &mut [Source], found: &Found) {
    if found.key().is_some() {
        sources.reverse();
    } else if found.is_backward() {
        sources.sort_by_cached_key(|it| it.table().map(|table| Reverse(table.last_key.clone())));
    } else {
        // The segments that can't shrink the window of a watch come last, the oldest first.
        sources.sort_by_cached_key(|it| {
            let can_cut = found.can_cut(it.period().last_ts);
            (!can_cut, it.table().filter(|_| can_cut).map(|table| table.first_key.clone()))
        });
    }
}
