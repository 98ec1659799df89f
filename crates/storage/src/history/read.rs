//! Reads the history: one segment after the other, then the base.
//!
//! Nothing that a read uses changes, and the slots of its SSTables stay in use until it ends.

use std::{collections::VecDeque, mem, ops::Range, sync::Arc};

use bytes::Bytes;
use palisade_base::{Planted, Work};
use palisade_wire::Span;

use super::{
    found::Found,
    parts::Segment,
    writes::{Period, Writes},
};
use crate::{
    disk::Part,
    fault::StorageFault,
    format::Item,
    manifest::Manifest,
    memtable::AppliedWrite,
    read::{Answer, Load, Loaded, Step, Wanted},
    sst::{Damaged, SsTableIndex, UNREADABLE},
};

/// Loads from the base after which a page ends, although it may have no row.
const MAX_BASE_LOADS: usize = 32;

/// Bytes that are loaded from each run of the base for each row of a page, about.
const BYTES_PER_ROW: u64 = 128;

/// A segment that a read may need.
#[derive(Debug)]
pub(super) enum Source {
    Memory(Arc<Writes>),
    SsTable(Segment),
}

/// A read of the history.
#[derive(Debug)]
pub(crate) struct HistoryRead {
    found: Found,
    /// The segments that are left, the next one first.
    sources: VecDeque<Source>,
    base: Arc<Manifest>,
    stage: Stage,
    base_loads: usize,
    planted: Planted<StorageFault>,
}

#[derive(Debug)]
enum Stage {
    NextSegment,
    /// The index of the segment is being read.
    Index(Segment),
    /// These blocks of the segment are left. The last ones are being read.
    Blocks(Segment, Arc<SsTableIndex>, Vec<Range<usize>>),
    Base(Box<Load>),
}

/// What a read does next.
#[derive(Debug)]
pub(crate) enum HistoryStep {
    /// It waits for these parts.
    Read(Vec<Part>),
    /// [`HistoryRead::into_answer`] returns the answer.
    Done,
}

impl Source {
    pub(super) fn period(&self) -> Period {
        match self {
            Self::Memory(writes) => writes.period,
            Self::SsTable(segment) => segment.period,
        }
    }
}

impl HistoryRead {
    pub(super) fn new(
        found: Found,
        sources: VecDeque<Source>,
        base: Arc<Manifest>,
        planted: Planted<StorageFault>,
    ) -> Self {
        Self { found, sources, base, stage: Stage::NextSegment, base_loads: 0, planted }
    }

    /// Continues, at first and when all parts were read.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if the checksum of a block is wrong.
    pub(crate) fn advance(&mut self, work: &mut Work) -> Result<HistoryStep, Damaged> {
        let step = self.next_step();
        work.keys(mem::take(&mut self.found.looked_at), 0);
        step
    }

    fn next_step(&mut self) -> Result<HistoryStep, Damaged> {
        loop {
            let part = match &mut self.stage {
                Stage::NextSegment => {
                    match self.sources.pop_front() {
                        Some(source) => self.begin_segment(source),
                        None if self.found.needs_base() => {
                            self.load_base(self.found.window.clone());
                        }
                        None => return Ok(HistoryStep::Done),
                    }
                    continue;
                }
                Stage::Index(segment) => segment.table.index_part(0),
                Stage::Blocks(segment, index, left) => match left.last() {
                    Some(blocks) => segment.table.blocks_part(0, index, blocks),
                    None => {
                        self.found.end_segment(segment.period);
                        self.stage = Stage::NextSegment;
                        continue;
                    }
                },
                Stage::Base(load) => match load.advance()? {
                    Step::Read(parts) => return Ok(HistoryStep::Read(parts)),
                    Step::Done(loaded) if self.take_loaded(&loaded) => {
                        return Ok(HistoryStep::Done);
                    }
                    Step::Done(_) => continue,
                },
            };
            return Ok(HistoryStep::Read(vec![part]));
        }
    }

    fn begin_segment(&mut self, source: Source) {
        match source {
            source if !self.found.needs(source.period()) => {}
            Source::Memory(writes) => {
                self.found.take_all(&writes);
                self.found.end_segment(writes.period);
            }
            Source::SsTable(segment) if !segment.has_spans() && !self.overlaps(&segment) => {}
            Source::SsTable(segment) => match segment.table.index.get() {
                Some(index) => self.choose_blocks(segment, index),
                None => self.stage = Stage::Index(segment),
            },
        }
    }

    /// Returns true if a segment may have keys of the window.
    fn overlaps(&self, Segment { table, .. }: &Segment) -> bool {
        let Span { begin, end } = &self.found.window;
        *begin <= table.last_key && end.as_ref().is_none_or(|end| table.first_key < *end)
    }

    fn choose_blocks(&mut self, segment: Segment, index: Arc<SsTableIndex>) {
        let Span { begin, end } = &self.found.window;
        let mut left = Vec::new();
        if self.overlaps(&segment) && self.found.key().is_none_or(|key| index.may_contain(key)) {
            let last = end.as_ref().map_or(index.blocks(), |end| index.blocks_before(end));
            left.push(index.block_of(begin)..last);
            left.retain(|blocks| !blocks.is_empty());
        }
        let has_spans = segment.has_spans() && !self.planted.is(StorageFault::IgnorePastSpans);
        if has_spans && left.first().is_none_or(|blocks| blocks.start > 0) {
            left.push(0..1);
        }
        self.stage = Stage::Blocks(segment, index, left);
    }

    fn load_base(&mut self, Span { begin, end }: Span) {
        let wanted = match self.found.key() {
            Some(key) => Wanted::Key(key.clone()),
            None => {
                let bytes = BYTES_PER_ROW * self.found.max_rows() as u64;
                Wanted::Span { begin, end, backward: self.found.is_backward(), bytes }
            }
        };
        self.base_loads += 1;
        self.stage = Stage::Base(Box::new(Load::new(self.base.clone(), wanted, self.planted)));
    }

    /// Takes rows of the base. Returns true if they are the last ones, or loads the next.
    fn take_loaded(&mut self, loaded: &Loaded) -> bool {
        let (begin, end, rows) = match loaded {
            Loaded::Key { key, row } => {
                row.iter().for_each(|(ts, value)| self.found.take_key(*ts, key, Some(value)));
                return true;
            }
            Loaded::Span { begin, end, rows } => (begin, end, rows),
        };
        rows.iter().for_each(|(key, ts, value)| self.found.take_key(*ts, key, Some(value)));
        let Span { begin: first, end: last } = self.found.window.clone();
        let (bound, rest) = if self.found.is_backward() {
            let bound = Some(begin.clone()).filter(|begin| first < *begin);
            (bound, Span { begin: first, end: Some(begin.clone()) })
        } else {
            let is_within = |end: &Bytes| last.as_ref().is_none_or(|last| end < last);
            let bound = end.clone().filter(is_within);
            (bound, Span { begin: end.clone().unwrap_or_default(), end: last })
        };
        match bound {
            Some(bound) if self.base_loads >= MAX_BASE_LOADS => self.found.cut_at(bound),
            Some(_) => {
                self.load_base(rest);
                return false;
            }
            None => {}
        }
        true
    }

    /// Takes in a part that was read, or `None` if the disk can't read it. Returns true once all
    /// parts were read.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if it can't be read, or if a checksum is wrong.
    pub(crate) fn read(&mut self, table: u32, read: Option<Bytes>) -> Result<bool, Damaged> {
        match &mut self.stage {
            Stage::NextSegment => unreachable!("nothing was requested"),
            Stage::Base(load) => return load.read(table, read),
            Stage::Index(segment) => {
                let (index, segment) =
                    (Arc::new(segment.table.decode_index(read)?), segment.clone());
                segment.table.index.set(index.clone());
                self.choose_blocks(segment, index);
            }
            Stage::Blocks(Segment { table, .. }, index, left) => {
                let blocks = left.pop().expect("they were requested");
                let read = read.ok_or(table.damaged(UNREADABLE))?;
                table.items(index, blocks, &read, self.planted, |item| {
                    match &item {
                        Item::Write(AppliedWrite::Key(ts, key, value)) => {
                            self.found.take_key(*ts, key, value.as_ref());
                        }
                        Item::Write(AppliedWrite::DeletedSpan(ts, bounds)) => {
                            self.found.take_span(*ts, bounds);
                        }
                        _ => return false,
                    }
                    true
                })?;
            }
        }
        Ok(true)
    }

    /// Returns the answer of a read that is done.
    pub(crate) fn into_answer(self, range: &Span, work: &mut Work) -> Answer {
        self.found.into_answer(range, work)
    }
}
