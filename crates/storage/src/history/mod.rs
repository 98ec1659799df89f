//! The versions of a range beyond those in memory, for reads at old timestamps and for watches.
//!
//! The problem: SSTables have one version of each key, so that reads of the present skip nothing.
//! Versions that are kept for hours fit neither there nor in memory. So the history has two parts:
//! - *Segments* hold all writes in the order of the log, about one SSTable each, sorted by key.
//! - A *base* is the set of SSTables of an earlier flush: the state at its timestamp.
//!
//! ```text
//! bases      [10:00]           [10:07]           [10:15]
//! segments      4   5   6   7     8   9   10  11    12  13   sealed in memory   open
//! a read at 10:09 takes the newest version up to 10:09 of segments 9 and 8, else of base 10:07
//! ```
//!
//! Invariants:
//! - A write that a base lacks is in its first segment or in a later one. Its timestamp may be
//!   below that of the base, if its transaction was prepared before.
//! - A record has the history of all entries up to its index. Replay adds the rest.
//! - Nothing is rewritten: the oldest base and its segments are dropped together.
//!
//! See `docs/design/retention.md`.

mod builder;
mod flush;
mod found;
mod parts;
mod read;
mod writes;

pub(crate) use builder::HistoryBuilder;
pub(crate) use flush::HistoryFlush;
pub use found::Query;
pub(crate) use read::{HistoryRead, HistoryStep};

use std::{collections::VecDeque, mem, sync::Arc};

use bytes::Bytes;
use palisade_clock::Timestamp;

use crate::{
    config::EngineConfig, disk::Slot, manifest::Manifest, memtable::AppliedWrite, sst::SsTable,
};
use found::Found;
use parts::{Base, Segment, segment_items};
use read::Source;
use writes::Writes;

/// Between two bases lie the segments of this many times `flush_bytes`. A read may look at
/// each of them.
const CHECKPOINTS_PER_BASE: u64 = 8;

/// Time after which a base is due if few writes have followed the last one, in microseconds: at
/// least this, and the retention.
const LEAST_BASE_US: u64 = 10_000_000;

/// Segments that one page of a watch reads, about.
const WATCH_SEGMENTS: usize = 64;

/// The history of a range.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// The oldest first. Without one, nothing can be read.
    bases: VecDeque<Base>,
    /// Those in SSTables, the oldest first.
    segments: VecDeque<Segment>,
    /// The segments after them, which the next flush writes to SSTables.
    sealed: VecDeque<Arc<Writes>>,
    /// The last segment.
    open: Writes,
    /// Segments whose memory is freed one by one.
    released: Vec<Arc<Writes>>,
    /// Memory of the sealed and the released segments, in bytes.
    sealed_bytes: u64,
    /// The SSTables of all bases and segments, each once.
    tables: Vec<Arc<SsTable>>,
    /// Bytes that naming them takes.
    record_bytes: u64,
    /// What the next flush drops although it is within the retention.
    pub(crate) cut: Option<Cut>,
}

/// Why a history must lose versions.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cut {
    /// The present rows need the room.
    Oldest,
    /// The SSTable in this slot is damaged, and no other replica has it.
    Damaged(u32),
}

impl History {
    /// Returns the history of a range that has applied no entry.
    pub(crate) fn of_empty_range() -> Self {
        let base = Base::new(Timestamp::ZERO, 0, Manifest::default(), None);
        Self { bases: VecDeque::from([base]), ..Self::default() }
    }

    /// Returns the history that a record holds.
    pub(crate) fn from_builder(builder: HistoryBuilder) -> Self {
        let (bases, segments, open) = builder.finish();
        let mut history = Self { bases, segments, open, ..Self::default() };
        history.list_tables();
        history
    }

    /// Returns the lowest timestamp that can be read, or `None` if there is no base yet.
    pub(crate) fn first_ts(&self) -> Option<Timestamp> {
        self.bases.front().map(|base| base.at_ts)
    }

    /// Returns all SSTables. The present state may use some of them too.
    pub(crate) fn tables(&self) -> &[Arc<SsTable>] {
        &self.tables
    }

    /// Returns at most how many bytes the history takes in the record of a flush.
    pub(crate) fn record_bytes(&self, config: &EngineConfig) -> u64 {
        self.record_bytes + self.open.bytes().min(config.format.inline_bytes)
    }

    /// Returns how much memory the writes take that are in no SSTable, in bytes, about.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.sealed_bytes + self.open.memory_bytes()
    }

    /// Adds the next write of the log.
    pub(crate) fn record(&mut self, write: AppliedWrite, config: &EngineConfig) {
        // The rest of a slot is for the index, and for what blocks leave unused.
        if !self.open.has_room(&write, config.format.table_bytes as u64 / 16 * 15) {
            self.seal();
        }
        self.open.add(write);
    }

    fn seal(&mut self) {
        let next = Writes::new(self.open.number + 1);
        self.sealed_bytes += self.open.memory_bytes();
        self.sealed.push_back(Arc::new(mem::replace(&mut self.open, next)));
        self.free_released();
    }

    /// Returns true if [`History::free_released`] has something to do.
    pub(crate) fn has_released(&self) -> bool {
        !self.released.is_empty()
    }

    /// Frees the memory of one segment that is no longer needed. All at once would take long.
    pub(crate) fn free_released(&mut self) {
        self.sealed_bytes -= self.released.pop().map_or(0, |writes| writes.memory_bytes());
    }

    /// Returns true if the next flush should be a base, of a state whose last commit has the
    /// timestamp `last_ts`.
    pub(crate) fn needs_base(
        &self,
        last_ts: Timestamp,
        now_ts: Timestamp,
        config: &EngineConfig,
    ) -> bool {
        let base_bytes = config.flush_bytes.saturating_mul(CHECKPOINTS_PER_BASE);
        let segments = (base_bytes / config.format.table_bytes as u64).max(1);
        self.bases.back().is_none_or(|last| self.open.number - last.first_segment >= segments)
            || self.has_old_base(last_ts, now_ts, config)
    }

    /// Returns true if only another base lets the writes after the last one expire.
    pub(crate) fn has_old_base(
        &self,
        last_ts: Timestamp,
        now_ts: Timestamp,
        config: &EngineConfig,
    ) -> bool {
        let old_ts = now_ts.saturating_sub_us(config.history_us.max(LEAST_BASE_US));
        let is_old = |last: &Base| last.at_ts < last_ts.min(old_ts);
        !self.tables.is_empty() && self.bases.back().is_some_and(is_old)
    }

    /// Returns true if [`History::expire`] would drop something.
    pub(crate) fn can_expire(&self, oldest_ts: Timestamp) -> bool {
        self.bases.get(1).is_some_and(|second| second.at_ts <= oldest_ts)
    }

    /// Returns about how many slots the next flush needs for segments.
    pub(crate) fn needed_slots(&self, config: &EngineConfig) -> u64 {
        if self.bases.is_empty() {
            return 0;
        }
        // With long keys or large values, a segment may need a second SSTable.
        let has_many = self.open.bytes() > config.format.inline_bytes;
        2 * (self.sealed.len() as u64 + u64::from(has_many))
    }

    /// Begins to write the history as it is now. `base_ts` is the timestamp of the flush, if
    /// that is to be a base.
    pub(crate) fn begin_flush(
        &mut self,
        base_ts: Option<Timestamp>,
        config: &EngineConfig,
    ) -> HistoryFlush {
        if self.bases.is_empty() {
            // No base will lack these writes.
            self.clear();
        } else if self.open.bytes() > config.format.inline_bytes {
            self.seal();
        }
        HistoryFlush::new(self.sealed.clone(), &self.open, base_ts, config.format)
    }

    /// Takes in a flush whose SSTables are durable. `state` is its manifest.
    pub(crate) fn end_flush(&mut self, flush: &mut HistoryFlush, state: &Manifest) {
        let (segments, base_ts) = flush.take_written();
        self.segments.extend(segments);
        let is_written = |writes: &mut Arc<Writes>| writes.number < flush.open_number();
        while let Some(writes) = self.sealed.pop_front_if(is_written) {
            self.released.push(writes);
        }
        if let Some(at_ts) = base_ts {
            let last = self.bases.back();
            let tables = last.map_or_else(|| state.clone(), |last| state.sharing(&last.tables));
            self.bases.push_back(Base::new(at_ts, flush.open_number(), tables, last));
        }
        self.list_tables();
    }

    /// Returns the items for the record of a flush that has ended.
    pub(crate) fn to_items(&self, flush: &HistoryFlush) -> Vec<Bytes> {
        self.items_with(flush.open_items())
    }

    /// Returns the items of a history that has no sealed segments.
    pub(crate) fn to_all_items(&self) -> Vec<Bytes> {
        assert!(self.sealed.is_empty(), "a record leaves out segments");
        self.items_with(self.open.to_items())
    }

    fn items_with(&self, open: Vec<Bytes>) -> Vec<Bytes> {
        if self.bases.is_empty() {
            return Vec::new();
        }
        let bases = self.bases.iter().flat_map(|base| base.items.iter().cloned());
        bases.chain(segment_items(&self.segments)).chain(open).collect()
    }

    /// Drops what no read at `oldest_ts` or later needs. Returns the slots that may be unused now.
    pub(crate) fn expire(&mut self, oldest_ts: Timestamp) -> Vec<Arc<Slot>> {
        let needed = self.bases.partition_point(|base| base.at_ts <= oldest_ts);
        self.drop_bases(needed.saturating_sub(1))
    }

    /// Drops the oldest eighth of the bases, or everything if there is one. Returns the slots that
    /// may be unused now.
    pub(crate) fn shorten(&mut self) -> Vec<Arc<Slot>> {
        match self.bases.len() {
            0 | 1 => self.clear(),
            bases => self.drop_bases((bases - 1).div_ceil(8)),
        }
    }

    /// Returns true if there are segments in SSTables, or several bases.
    pub(crate) fn has_more_than_a_base(&self) -> bool {
        !self.segments.is_empty() || self.bases.len() > 1
    }

    /// Returns true if a slot holds one of the SSTables.
    pub(crate) fn has_slot(&self, number: u32) -> bool {
        self.tables.iter().any(|table| table.slot.number() == number)
    }

    fn drop_bases(&mut self, count: usize) -> Vec<Arc<Slot>> {
        if count == 0 {
            return Vec::new();
        }
        let slots = self.slots();
        self.bases.drain(..count);
        let first = self.bases.front_mut().expect("the last base stays");
        *first = Base::new(first.at_ts, first.first_segment, (*first.tables).clone(), None);
        let first_segment = first.first_segment;
        while self.segments.pop_front_if(|segment| segment.number < first_segment).is_some() {}
        self.list_tables();
        slots
    }

    /// Drops everything. The history begins again with the next base. Returns its slots.
    pub(crate) fn clear(&mut self) -> Vec<Arc<Slot>> {
        let slots = self.slots();
        self.released.extend(self.sealed.drain(..));
        (self.bases, self.segments) = Default::default();
        self.open = Writes::new(self.open.number + 1);
        self.list_tables();
        slots
    }

    fn slots(&self) -> Vec<Arc<Slot>> {
        self.tables.iter().map(|table| table.slot.clone()).collect()
    }

    fn list_tables(&mut self) {
        let of_segments = self.segments.iter().map(|segment| &segment.table);
        let of_bases = self.bases.iter().flat_map(|base| &base.new_tables);
        self.tables = of_bases.chain(of_segments).cloned().collect();
        let of_bases = self.bases.iter().flat_map(|base| &base.items).map(|item| item.len() as u64);
        self.record_bytes = of_bases.chain(self.segments.iter().map(Segment::record_bytes)).sum();
    }

    /// Begins a read, or returns `None` if the history does not reach back so far. All writes up to
    /// the timestamp of the read must have been recorded.
    pub(crate) fn read(&self, query: Query, config: &EngineConfig) -> Option<HistoryRead> {
        let mut found = Found::new(query);
        let later = self.bases.partition_point(|base| base.at_ts <= found.oldest_ts());
        let base = self.bases.get(later.checked_sub(1)?)?;
        let first = self.segments.partition_point(|segment| segment.number < base.first_segment);
        let in_tables = self.segments.range(first..).filter(|segment| found.needs(segment.period));
        let sealed = self.sealed.iter().filter(|writes| found.needs(writes.period));
        let sources =
            in_tables.cloned().map(Source::SsTable).chain(sealed.cloned().map(Source::Memory));
        let mut sources: VecDeque<_> = sources.collect();
        if let Some(last) = sources.get(WATCH_SEGMENTS) {
            found.end_watch_at(last.period().last_ts);
        }
        if !found.is_watch() {
            // The newest first, because these make older ones unnecessary.
            sources.make_contiguous().reverse();
        }
        if found.needs(self.open.period) {
            found.take_all(&self.open);
        }
        Some(HistoryRead::new(found, sources, base.tables.clone(), config.planted))
    }
}
