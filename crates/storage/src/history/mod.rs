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
mod inherit;
mod large_transactions;
mod parts;
mod read;
mod segment_read;
mod span_index;
mod spill;
mod union;
mod write_log;
mod writes;

pub(crate) use builder::HistoryBuilder;
pub(crate) use flush::HistoryFlush;
pub use found::Query;
pub(crate) use read::HistoryRead;
pub(crate) use spill::Readers;
pub(crate) use union::HistoryUnion;

use std::{collections::VecDeque, mem, sync::Arc};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::Span;

use crate::{
    config::EngineConfig,
    disk::Slot,
    fault::StorageFault,
    manifest::{Manifest, SHARED_PART},
    memtable::{Memtable, WriteRef},
    sst::{Copies, SsTable},
};
use found::Found;
use parts::{Base, Segment, SlotSet, segment_items};
use read::Source;
use spill::Spill;
use write_log::WriteLog;
use writes::{Period, Writes};

/// Between two bases lie the segments of this many times `flush_bytes`. A read may look at
/// each of them.
const FLUSHES_PER_BASE: u64 = 8;

/// Time after which a base is due if few writes have followed the last one, in microseconds: at
/// least this, and the retention.
const LEAST_BASE_US: u64 = 10_000_000;

/// With a limit on its SSTables, the segments between two bases take at most this part of it. A
/// base may keep three times as many.
const BASE_PART: usize = 16;

/// The owner of an engine may round the timestamp of a reader down by this, in microseconds.
pub const READER_ROUNDING_US: u64 = 100_000;

/// Segments that one page of a watch reads, about.
const WATCH_SEGMENTS: usize = 64;

/// Searching this many bytes of the open segment costs as much as reading a key.
const SEARCHED_BYTES: usize = 1024;

/// The history of a range.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// The oldest first. Without one, nothing can be read.
    bases: VecDeque<Base>,
    /// Those in SSTables, the oldest first.
    segments: VecDeque<Segment>,
    /// The segments after them.
    log: WriteLog,
    /// True if it exists only for old readers. It is then in no record.
    is_volatile: bool,
    /// Set while the memtable has writes that the history lacks.
    spill: Option<Spill>,
    pin: Option<Box<Pin>>,
    /// True while the reader of an imported pin may be unknown.
    awaits_readers: bool,
    /// Number of SSTables that the last manifest does not have, and its limit if there is one.
    own_tables: usize,
    max_own_tables: Option<usize>,
    /// The SSTables of all bases and segments, each once.
    tables: Vec<Arc<SsTable>>,
    /// Bytes that naming them takes.
    record_bytes: u64,
    /// What the next flush drops although it is within the retention.
    pub(crate) cut: Option<Cut>,
}

/// What one reader needs of a history that has lost its beginning. It is in no record.
#[derive(Debug)]
struct Pin {
    base: Base,
    /// The segments with all writes from the base up to `until_ts`. Those in memory are also in
    /// the log of the history.
    sources: Vec<Source>,
    until_ts: Timestamp,
    tables: Vec<Arc<SsTable>>,
}

impl Pin {
    /// Replaces the segments in memory below `open_number` by the SSTables of a flush.
    fn use_written(&mut self, written: &[Segment], open_number: u64) {
        let needed = written.iter().filter(|it| it.period.first_ts <= self.until_ts);
        self.tables.extend(needed.clone().map(|it| it.table.clone()));
        self.sources.retain(|it| !matches!(it, Source::Memory(it) if it.number < open_number));
        let end = self.sources.partition_point(|it| it.table().is_some());
        self.sources.splice(end..end, needed.cloned().map(Source::SsTable));
    }
}

/// Why a history must lose versions.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cut {
    /// The present rows need the room. The oldest backup in progress reads at `backup_ts`.
    Oldest { backup_ts: Option<Timestamp> },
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
    pub(crate) fn from_builder(builder: HistoryBuilder, manifest: &Manifest) -> Self {
        let pinned_ts = builder.pinned_ts();
        let (bases, segments, open) = builder.finish();
        let mut history = Self { bases, segments, log: WriteLog::new(open), ..Self::default() };
        history.list_tables();
        if let Some(until_ts) = pinned_ts {
            history.pin_first_base(until_ts);
        }
        history.count_own_tables(manifest);
        history
    }

    /// Returns a volatile history that reaches back to the GC watermark once its spill has ended.
    /// `readable` is the manifest that reads use.
    pub(crate) fn for_readers(
        memtable: &Memtable,
        readable: &Manifest,
        config: &EngineConfig,
    ) -> Self {
        let base = Base::new(memtable.watermark_ts(), 0, readable.clone(), None);
        let bases = VecDeque::from([Base { rows_ts: memtable.tables_ts(), ..base }]);
        let mut history = Self { bases, is_volatile: true, ..Self::default() };
        history.spill = Some(Spill::begin(memtable, &mut history.log, config));
        history.list_tables();
        history
    }

    #[inline]
    pub(crate) fn is_volatile(&self) -> bool {
        self.is_volatile
    }

    #[inline]
    pub(crate) fn is_spilling(&self) -> bool {
        self.spill.is_some()
    }

    /// Continues the spill: see [`Spill::advance`]. Returns true if this has ended it.
    pub(crate) fn advance_spill(
        &mut self,
        memtable: &Memtable,
        bytes: usize,
        config: &EngineConfig,
    ) -> bool {
        self.spill.take_if(|spill| spill.advance(memtable, &mut self.log, bytes, config)).is_some()
    }

    /// Adds the next write of the log.
    #[inline]
    pub(crate) fn record(&mut self, write: WriteRef<'_>) {
        // The outcome of a transaction that was prepared for that long.
        if self.pin.as_ref().is_some_and(|pin| write.ts <= pin.until_ts) {
            self.pin = None;
        }
        if !self.spill.as_mut().is_some_and(|spill| spill.takes_over(write)) {
            self.log.add(write);
        }
    }

    /// Ends the writes of a transaction.
    #[inline]
    pub(crate) fn end_transaction(&mut self, config: &EngineConfig) {
        self.log.end_transaction(config);
    }

    /// Returns at most how many bytes the history takes in the record of a flush.
    pub(crate) fn record_bytes(&self, config: &EngineConfig) -> u64 {
        let open_bytes = config.format.inline_bytes.min(self.log.open().bytes() as u64);
        if self.is_volatile { 0 } else { self.record_bytes + open_bytes }
    }

    /// Returns how much memory the writes take that are in no SSTable, in bytes, about.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.log.bytes() + self.log.bytes() / 8
    }

    /// Returns true if a full segment is in memory, where it stays until a flush ends.
    pub(crate) fn has_sealed_segments(&self) -> bool {
        !self.log.sealed().is_empty()
    }

    /// Returns the lowest timestamp that can be read, or `None` if there is no base yet.
    pub(crate) fn first_ts(&self) -> Option<Timestamp> {
        self.bases.front().map(|base| base.at_ts)
    }

    /// Returns all SSTables. The present state may use some of them too.
    pub(crate) fn tables(&self) -> &[Arc<SsTable>] {
        &self.tables
    }

    /// Returns true if there is no base, or if many segments follow the last one.
    pub(crate) fn needs_base(&self, config: &EngineConfig) -> bool {
        let base_bytes = config.flush_bytes.saturating_mul(FLUSHES_PER_BASE);
        let segments = base_bytes / config.format.table_bytes as u64;
        let segments = segments.min(self.max_base_segments()).max(1);
        self.bases.back().is_none_or(|last| self.log.open().number - last.first_segment >= segments)
    }

    /// Returns how many segments the limit on the SSTables allows between two bases.
    pub(crate) fn max_base_segments(&self) -> u64 {
        self.max_own_tables.map_or(u64::MAX, |max| (max / BASE_PART) as u64)
    }

    /// Returns true if only another base lets the writes after the last one expire. Only writes
    /// up to `last_ts` count.
    pub(crate) fn has_old_base(
        &self,
        last_ts: Timestamp,
        now_ts: Timestamp,
        config: &EngineConfig,
    ) -> bool {
        let old_ts = now_ts.saturating_sub_us(config.history_us.max(LEAST_BASE_US));
        let is_old = |last: &Base| last.at_ts < last_ts.min(old_ts);
        !self.tables.is_empty() && self.bases.back().is_some_and(is_old) && self.gains_by_base()
    }

    /// Returns true if SSTables would expire after another base, which takes a slot even for one
    /// row. A base may share a few obsolete SSTables with the one before it.
    fn gains_by_base(&self) -> bool {
        let (base_tables, later_segments) = self.since_last_base();
        later_segments > 0 || self.bases.len() == 1 && self.own_tables > base_tables / SHARED_PART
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
        let open = Some(self.log.open().bytes());
        let open = open.filter(|bytes| *bytes as u64 > config.format.inline_bytes);
        let segments = self.log.sealed().iter().map(|it| it.bytes()).chain(open);
        segments.map(|bytes| 2 + bytes / config.format.table_bytes).sum::<usize>() as u64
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
        } else if self.log.open().bytes() as u64 > config.format.inline_bytes {
            self.log.seal(0);
        }
        HistoryFlush::new(self.log.sealed().clone(), self.log.open(), base_ts, config.format)
    }

    /// Takes in a flush whose SSTables are durable. `state` is its manifest.
    pub(crate) fn end_flush(&mut self, flush: &mut HistoryFlush, state: &Manifest) {
        let (segments, base_ts) = flush.take_written();
        if let Some(pin) = &mut self.pin {
            pin.use_written(&segments, flush.open_number());
        }
        self.segments.extend(segments);
        self.log.release_below(flush.open_number());
        // This bounds the memory of the range tombstones that reads have decoded.
        let decoded =
            self.segments.iter_mut().filter(|it| it.has_spans() && it.spans.get().is_some());
        decoded.for_each(|segment| segment.spans = Arc::default());
        if let Some(at_ts) = base_ts {
            let last = self.bases.back();
            let tables = last.map_or_else(|| state.clone(), |last| state.sharing(&last.tables));
            self.bases.push_back(Base::new(at_ts, flush.open_number(), tables, last));
        }
        self.list_tables();
    }

    /// Returns the items that list the history as of a flush that has ended.
    pub(crate) fn to_items(&self, flush: &HistoryFlush) -> Vec<Bytes> {
        self.items_with(flush.open_items())
    }

    /// Returns the items of the present history. Their open segment has all writes that are in no
    /// SSTable.
    pub(crate) fn to_all_items(&self) -> Vec<Bytes> {
        self.items_with(self.log.joined().to_items())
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

    /// Returns the number of SSTables that the last manifest does not have.
    pub(crate) fn own_tables(&self) -> usize {
        self.own_tables
    }

    fn count_own_tables(&mut self, manifest: &Manifest) {
        let current = SlotSet::of(manifest.tables());
        let own = self.tables.iter().filter(|table| !current.contains(table));
        self.own_tables = own.map(|table| table.slot.count()).sum();
    }

    /// Sets the limit of [`History::own_tables`].
    pub(crate) fn set_limit(&mut self, max_tables: usize) {
        self.max_own_tables = Some(max_tables);
    }

    /// Returns true if [`History::enforce_limit`] would drop something.
    pub(crate) fn can_enforce_limit(&self, readers_ts: Timestamp) -> bool {
        self.max_own_tables.is_some_and(|max| self.own_tables > max) && self.can_expire(readers_ts)
    }

    /// Drops the oldest bases beyond the limit, unless a read at `readers_ts` needs them. Returns
    /// the slots that may be unused now.
    pub(crate) fn enforce_limit(
        &mut self,
        readers_ts: Timestamp,
        manifest: &Manifest,
    ) -> Vec<Arc<Slot>> {
        let mut slots = None;
        self.count_own_tables(manifest);
        while self.can_enforce_limit(readers_ts) {
            let unused = self.bases.partition_point(|base| base.at_ts <= readers_ts) - 1;
            let all = self.drop_bases(unused.div_ceil(8));
            slots.get_or_insert(all);
            self.count_own_tables(manifest);
        }
        slots.unwrap_or_default()
    }

    /// Drops the oldest eighth of the bases, or everything if there is one. Until then, the state
    /// at one timestamp stays readable: that of the first of `readers` that would lose it.
    /// Returns the slots that may be unused now.
    pub(crate) fn shorten(
        &mut self,
        readers: impl IntoIterator<Item = Timestamp>,
    ) -> Vec<Arc<Slot>> {
        if !self.has_several_bases() {
            return self.clear();
        }
        let count = (self.bases.len() - 1).div_ceil(8);
        for reader_ts in readers {
            let until_ts = reader_ts.saturating_add_us(READER_ROUNDING_US);
            if self.pin.as_ref().is_some_and(|pin| pin.until_ts == until_ts) {
                break;
            }
            if reader_ts < self.bases[count].at_ts && self.bases[0].at_ts <= until_ts {
                let base = self.base_of(reader_ts).unwrap_or(&self.bases[0]);
                self.pin = Some(Box::new(self.pin_of(base.clone(), until_ts)));
                break;
            }
        }
        self.drop_bases(count)
    }

    fn pin_of(&self, base: Base, until_ts: Timestamp) -> Pin {
        let sources = self.sources(&base, |it| it.first_ts <= until_ts, |it| it.ts <= until_ts);
        let tables = sources.iter().filter_map(Source::table).chain(base.tables.tables());
        Pin { tables: tables.cloned().collect(), base, sources, until_ts }
    }

    /// Returns the SSTables that [`History::shorten`] has kept for a reader.
    pub(crate) fn pinned_tables(&self) -> &[Arc<SsTable>] {
        self.pin.as_ref().map_or(&[], |pin| &pin.tables)
    }

    /// Drops them if no reader is below `readers_ts`, and none above needs them.
    pub(crate) fn release_pin(&mut self, readers_ts: Timestamp) {
        self.pin.take_if(|pin| pin.until_ts <= readers_ts && !self.awaits_readers);
    }

    /// Sets whether some readers may be unknown. The pin is not released meanwhile.
    pub(crate) fn await_readers(&mut self, are_awaited: bool) {
        self.awaits_readers = are_awaited;
    }

    /// Returns true if a slot holds one of the SSTables.
    pub(crate) fn has_slot(&self, number: u32) -> bool {
        self.tables.iter().any(|table| table.slot.includes(number))
    }

    /// Returns true if there are segments in SSTables, several bases, or a pin.
    pub(crate) fn has_more_than_a_base(&self) -> bool {
        !self.segments.is_empty() || self.has_several_bases() || self.pin.is_some()
    }

    pub(crate) fn has_several_bases(&self) -> bool {
        self.bases.len() > 1
    }

    /// Returns the numbers of the last base's slots, and of the complete segments since. They
    /// expire only after another base.
    pub(crate) fn since_last_base(&self) -> (usize, usize) {
        let count =
            |it: &Base| (it.tables.slots(), (self.log.open().number - it.first_segment) as usize);
        self.bases.back().map(count).unwrap_or_default()
    }

    /// Replaces SSTables by their copies, which must be durable. No flush may be in progress.
    pub(crate) fn use_copies(&mut self, copies: &mut Copies) {
        for Base { at_ts, rows_ts, first_segment, tables, .. } in mem::take(&mut self.bases) {
            let tables = tables.with_copies(copies);
            let base = Base::new(at_ts, first_segment, tables, self.bases.back());
            self.bases.push_back(Base { rows_ts, ..base });
        }
        self.segments.iter_mut().for_each(|it| it.table = copies.of_table(&it.table));
        self.list_tables();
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
        (self.spill, self.pin, self.own_tables) = (None, None, 0);
        (self.bases, self.segments) = Default::default();
        self.log = WriteLog::new(Writes::new(self.log.open().number + 1, 0));
        self.list_tables();
        slots
    }

    /// Returns the slots of all SSTables.
    pub(crate) fn slots(&self) -> Vec<Arc<Slot>> {
        self.tables.iter().map(|table| table.slot.clone()).collect()
    }

    fn list_tables(&mut self) {
        let of_segments = self.segments.iter().map(|segment| &segment.table);
        let of_bases = self.bases.iter().flat_map(|base| &base.new_tables);
        self.tables = of_bases.chain(of_segments).cloned().collect();
        let of_bases = self.bases.iter().flat_map(|base| &base.items).map(|item| item.len() as u64);
        self.record_bytes = of_bases.chain(self.segments.iter().map(Segment::record_bytes)).sum();
    }

    /// Returns the last base that is not above a timestamp.
    fn base_of(&self, ts: Timestamp) -> Option<&Base> {
        self.bases.get(self.bases.partition_point(|base| base.at_ts <= ts).checked_sub(1)?)
    }

    /// Returns the needed segments after a base, the oldest first. Copies the wanted writes of the
    /// open one.
    fn sources(
        &self,
        base: &Base,
        is_needed: impl Fn(Period) -> bool,
        is_wanted: impl Fn(WriteRef<'_>) -> bool,
    ) -> Vec<Source> {
        let first = self.segments.partition_point(|segment| segment.number < base.first_segment);
        let in_tables = self.segments.range(first..).filter(|segment| is_needed(segment.period));
        let sealed = self.log.sealed().iter().filter(|writes| is_needed(writes.period)).cloned();
        let open =
            is_needed(self.log.open().period).then(|| Arc::new(self.log.open().select(is_wanted)));
        in_tables
            .cloned()
            .map(Source::SsTable)
            .chain(sealed.chain(open).map(Source::Memory))
            .collect()
    }

    /// Begins a read, or returns `None` if the history does not reach back so far. All writes up to
    /// the timestamp of the read must have been recorded. `row_bytes` is the mean size of a row.
    /// The read finds no key outside `bounds`, although inherited SSTables have some.
    pub(crate) fn read(
        &self,
        query: Query,
        bounds: &Span,
        row_bytes: usize,
        config: &EngineConfig,
    ) -> Option<HistoryRead> {
        let mut found = Found::new(query);
        let is_foreign =
            !config.planted.is(StorageFault::ReadForeignHistory) && !found.clip(bounds);
        let (base, sources) = match self.base_of(found.oldest_ts()) {
            _ if self.is_spilling() => return None,
            Some(base) => (base, self.sources(base, |it| found.needs(it), |it| found.wants(it))),
            None if found.is_watch() => return None,
            None => {
                let has_it =
                    |pin: &&Pin| (pin.base.at_ts..=pin.until_ts).contains(&found.oldest_ts());
                let pin = self.pin.as_deref().filter(has_it)?;
                (&pin.base, pin.sources.clone())
            }
        };
        if is_foreign {
            let empty = Base::new(base.at_ts, 0, Manifest::default(), None);
            return Some(HistoryRead::new(found, Vec::new(), &empty, row_bytes, config.planted));
        }
        if found.needs(self.log.open().period) {
            found.looked_at += self.log.open().bytes() / SEARCHED_BYTES;
        }
        if let Some(Source::SsTable(last)) = sources.get(WATCH_SEGMENTS) {
            found.end_watch_at(last.period.last_ts);
        }
        Some(HistoryRead::new(found, sources, base, row_bytes, config.planted))
    }
}
