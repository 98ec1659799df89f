//! The engine: all data of one replica.

mod damage;
mod export;
mod feed;
mod flush;
mod hold;
mod loads;
mod maintenance;
mod memory;
mod old_readers;
mod reads;
mod record_size;
mod retention;
mod scan;
mod seeding;
mod space;
mod staging;
mod watches;

pub use damage::SlotUse;
pub use flush::{FlushOptions, FlushPlan, FlushStep};
pub use loads::{Completion, Started};
pub use memory::EngineMemory;

use std::{collections::BTreeMap, mem, sync::Arc};

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_wire::Span;

use crate::{
    compaction::{Flush, FlushBacklog, FullCompaction, GarbageSample, Merge, Relocation},
    config::EngineConfig,
    disk::{Disk, Slot, Ticket},
    fault::StorageFault,
    format::SharedItem,
    history::{History, HistoryFlush, HistoryRead, Readers},
    manifest::{Manifest, ReadableManifests},
    memtable::{AppliedWrite, KeyHint, LiveData, Memtable, WriteRef, WrittenChanges},
    read::{Load, RowReader},
    record::StoredData,
    seed::{Feed, SeedError, Seeding},
    sst::Scrub,
    staged::{ChunkLoad, Staged, flush::ChunkFlush},
    watched::WatchedSpans,
};

/// Garbage-collection steps of one tick, at most. Each removes one version or tombstone.
const COLLECT_WRITES: usize = 1024;

/// Keys of a memtable that is no longer needed, dropped in one step.
const DROPPED_KEYS: usize = 64;

/// The data of one span of keys: its memtable, its SSTables and their history.
///
/// No call waits for the disk. A read that lacks rows returns them as [`Wanted`](crate::Wanted):
/// pass them to [`Engine::load`], and retry. For durability, see [`Engine::begin_flush`].
///
/// ```
/// use palisade_base::Work;
/// use palisade_clock::Timestamp;
/// use palisade_storage::{Engine, EngineConfig, StoredData, Ticket};
/// use palisade_wire::Span;
///
/// let (config, all_keys) = (EngineConfig::default(), Span { begin: "".into(), end: None });
/// let data = StoredData::empty(&config);
/// let mut engine = Engine::open(data, all_keys, config, Ticket::first(1, 0));
/// let ts = Timestamp::from_physical_us;
/// for (commit_ts, name) in [(ts(10), "Ann"), (ts(20), "Bob")] {
///     engine.begin(commit_ts);
///     engine.write(commit_ts, b"user/42", Some(name.into()));
///     engine.end_writes();
/// }
/// let found = engine.get(b"user/42", Some(ts(15)), &mut Work::new(100)).unwrap();
/// assert_eq!(found.value.unwrap(), "Ann");
/// ```
#[derive(Debug)]
pub struct Engine {
    config: EngineConfig,
    bounds: Span,
    memtable: Box<Memtable>,
    /// As of the last flush.
    manifest: Manifest,
    readable: ReadableManifests,
    history: Box<History>,
    staged: Box<Staged>,
    readers: Readers,
    watched: WatchedSpans,
    hold: hold::Hold,
    /// Slots of SSTables that the next record does not list.
    obsolete: Vec<Arc<Slot>>,
    flushes: Flushes,
    space: SpaceWork,
    /// The merge whose SSTables no flush has taken yet.
    merge: Option<(Ticket, Box<Merge>)>,
    /// True if a merge waits until the file has grown.
    merge_waits: bool,
    /// True if the last collection has left garbage that it could have dropped.
    has_due_garbage: bool,
    scrub: Option<(Ticket, Box<Scrub>)>,
    last_ticket: Ticket,
    /// By the ticket of their present step, so that late parts of an earlier one are ignored.
    loads: BTreeMap<Ticket, (Load, Loader)>,
    history_reads: BTreeMap<Ticket, Box<HistoryRead>>,
    /// Each with whether it is urgent.
    chunk_loads: BTreeMap<Ticket, (ChunkLoad, bool)>,
    health: Health,
    /// An equal share of the shard's memory for rows, in bytes.
    memory_share_bytes: u64,
    /// The slots that the file can have.
    max_slots: u32,
    /// Number of the SSTable whose index is looked at next to free memory. `None` until all rows
    /// were looked at.
    evicting_table: Option<usize>,
    replaced: Discarded,
    feed: Feed,
    /// Set until the engine has the data of its predecessors.
    seeding: Option<Box<Seeding>>,
}

/// The flush in progress, and what earlier ones have left for the next.
#[derive(Debug, Default)]
struct Flushes {
    current: Option<Box<CurrentFlush>>,
    is_requested: bool,
    /// True if the next one is to compact, even if few rows have changed.
    is_compaction_requested: bool,
    /// See [`Engine::await_export`].
    awaits_export: bool,
    /// The rows that compaction has written in this round, if all were counted.
    counted_rows: Option<LiveData>,
    kept_changes: Option<KeptChanges>,
    /// The slots that were available when the last one was planned.
    planned_slots: u32,
    /// That number, if the flush has run out of slots.
    exhausted_slots: Option<u32>,
    /// True if the history was cut, and no record shows that yet.
    has_cut: bool,
    /// Number of loads in progress for flushes, also for an abandoned one.
    loads: usize,
}

/// The work that returns disk space.
#[derive(Debug, Default)]
struct SpaceWork {
    compaction: FullCompaction,
    sample: Option<(Ticket, Box<GarbageSample>)>,
    /// The relocation whose copies no flush has taken yet. There is no merge meanwhile.
    relocation: Option<(Ticket, Box<Relocation>)>,
}

/// A flush, from its plan to the end of its record.
#[derive(Debug)]
struct CurrentFlush {
    /// The history, whose segments are written before the rows. `None` if none is kept.
    history: Option<HistoryFlush>,
    /// The staged chunks, which are written before the rows too.
    chunks: ChunkFlush,
    /// The rows that are being written to SSTables.
    rows: Option<Box<Flush>>,
    record: FlushRecord,
    /// The items of a volatile history, once the record is taken. `None` if no export awaits them.
    export_items: Option<Vec<SharedItem>>,
    /// The horizon must not pass this, because rows are left to read.
    protected_ts: Timestamp,
    /// The timestamp at which its record reads rows. `None` if all rows go to SSTables.
    record_rows_ts: Option<Timestamp>,
    /// Size of the changed rows that it has taken over, and not written to SSTables.
    taken_bytes: u64,
    backlog: FlushBacklog,
    /// The disk's first this many writes must be durable before the record is.
    table_writes: u64,
    /// What the new manifest has, if it differs from the last one.
    written: Option<WrittenChanges>,
}

/// The part of the engine in a record.
#[derive(Debug, Default)]
pub struct FlushRecord {
    /// The manifest, the history and the staged chunks.
    pub items: Vec<SharedItem>,
    /// The rows that follow the items. They are in memory.
    pub rows: RowReader,
    /// True if there are no such rows. The items then describe all data of an [`Engine::export`].
    pub is_in_tables: bool,
    /// Bytes of the history's items.
    pub history_bytes: u64,
}

/// Changed rows or staged chunks that are in the last record because the file was full.
#[derive(Debug)]
struct KeptChanges {
    /// Number of slots that were free.
    free_slots: u32,
    /// True if compaction was to free some.
    compacts: bool,
    /// Bytes of all rows, without those that were deleted.
    rows_bytes: u64,
    /// True if there are many chunks among them, although the disk has a file.
    has_chunks: bool,
}

/// What a load is for.
#[derive(Clone, Copy, Debug)]
enum Loader {
    /// The owner of the engine. It has a ticket once the load has waited.
    Owner {
        ticket: Option<Ticket>,
        is_urgent: bool,
    },
    Flush,
}

/// How much damage restricts the background work, in rising order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Sound,
    /// Only necessary work reads SSTables.
    InRepair,
    /// A flush has needed a damaged row. Later ones leave the changed rows in their records.
    CanNotCompact,
}

/// Memtables that are no longer needed. Dropping a large one at once would take long.
#[derive(Debug, Default)]
pub struct Discarded(Vec<Memtable>);

impl Discarded {
    /// Drops a few keys. Returns false if nothing was left to do.
    pub fn drop_some(&mut self, work: &mut Work) -> bool {
        let Some(memtable) = self.0.last_mut() else { return false };
        work.keys(DROPPED_KEYS, 0);
        if !memtable.drop_keys(DROPPED_KEYS) {
            self.0.pop();
        }
        true
    }
}

impl Engine {
    /// Opens the data of the keys within `bounds`.
    pub fn open(
        data: StoredData,
        bounds: Span,
        config: EngineConfig,
        first_ticket: Ticket,
    ) -> Self {
        let StoredData { mut memtable, manifest, history, staged } = data;
        if config.planted.is(StorageFault::ForgetHorizon) {
            let last_ts = memtable.last_ts();
            memtable.restored(Timestamp::ZERO);
            memtable.raise(last_ts);
        }
        let mut engine = Self {
            config,
            bounds,
            memtable,
            readable: ReadableManifests::new(manifest.clone()),
            manifest,
            history,
            staged,
            readers: Readers::default(),
            watched: WatchedSpans::default(),
            hold: hold::Hold::default(),
            obsolete: Vec::new(),
            flushes: Flushes::default(),
            space: SpaceWork::default(),
            merge: None,
            merge_waits: false,
            has_due_garbage: false,
            scrub: None,
            last_ticket: first_ticket,
            loads: BTreeMap::new(),
            history_reads: BTreeMap::new(),
            chunk_loads: BTreeMap::new(),
            health: Health::Sound,
            memory_share_bytes: 0,
            max_slots: 0,
            evicting_table: None,
            replaced: Discarded::default(),
            feed: Feed::default(),
            seeding: None,
        };
        engine.begin_history();
        engine
    }

    /// Replaces all data by that of an import, whose record is in the log. Tickets stay valid.
    /// `held_ts` is the [hold](Engine::hold_versions) of the imported state.
    ///
    /// # Panics
    ///
    /// If a flush is in progress.
    pub fn replace(&mut self, data: StoredData, held_ts: Option<Timestamp>, disk: &mut Disk) {
        let replaced = self.install(data);
        self.resume_hold(held_ts);
        self.replaced.0.push(replaced);
        self.readers.await_renewals();
        self.history.await_readers(true);
        if self.has_tables() {
            disk.count().flushed_bytes += self.rows_bytes();
        }
        let lacks_history =
            (self.keeps_history() || self.is_held()) && self.history.first_ts().is_none();
        disk.count().shortened_histories += u64::from(lacks_history);
    }

    /// Changes to other data, and returns the memtable before.
    fn install(&mut self, data: StoredData) -> Memtable {
        assert!(self.flushes.current.is_none(), "the data of a flush is replaced");
        let StoredData { memtable, manifest, history, staged } = data;
        let replaced = mem::replace(&mut self.memtable, memtable);
        self.readable = ReadableManifests::new(manifest.clone());
        self.obsolete.extend(mem::replace(&mut self.manifest, manifest).take());
        self.obsolete.extend(mem::replace(&mut self.history, history).clear());
        self.obsolete.extend(mem::replace(&mut self.staged, staged).clear());
        (self.merge, self.flushes.counted_rows) = (None, None);
        self.health = self.health.min(Health::InRepair);
        (self.space.sample, self.space.relocation) = (None, None);
        self.space.compaction.reset();
        self.feed.fail(SeedError::Replaced);
        self.watched.data_was_replaced(self.memtable.last_ts());
        self.hold.restart();
        self.discard_seeding();
        self.begin_history();
        *replaced
    }

    fn discard_seeding(&mut self) {
        self.replaced.0.extend(self.seeding.take().and_then(|seeding| seeding.into_memtable()));
    }

    /// Drops the data. The slots stay in use until [`Disk::free_closed_after`].
    pub fn close(mut self, disk: &mut Disk, discarded: &mut Discarded) {
        self.discard_seeding();
        self.obsolete.extend(self.manifest.take());
        self.obsolete.extend(self.history.clear());
        self.obsolete.extend(self.staged.clear());
        disk.close(self.obsolete);
        discarded.0.extend(self.replaced.0.into_iter().chain([*self.memtable]));
    }

    /// Returns the settings.
    pub fn config(&self) -> &EngineConfig {
        &self.config
    }

    /// Returns the timestamp of the last transaction, even if it changed nothing.
    #[inline]
    pub fn last_ts(&self) -> Timestamp {
        self.memtable.last_ts()
    }

    /// Returns the lowest timestamp that the memtable serves.
    pub fn horizon_ts(&self) -> Timestamp {
        self.memtable.horizon_ts()
    }

    /// Begins a transaction.
    ///
    /// # Panics
    ///
    /// If `ts` is not above [`Engine::last_ts`].
    #[inline]
    pub fn begin(&mut self, ts: Timestamp) {
        self.memtable.begin(ts);
    }

    /// Raises [`Engine::last_ts`] to `ts`, if that is higher.
    pub fn raise(&mut self, ts: Timestamp) {
        self.memtable.raise(ts);
    }

    /// Writes a version of a key, or a tombstone if `value` is `None`.
    ///
    /// # Panics
    ///
    /// As [`Memtable::write_at`].
    #[inline]
    pub fn write(&mut self, ts: Timestamp, key: &[u8], value: Option<Bytes>) {
        self.record_key(ts, key, value.as_deref());
        if self.is_feeding() {
            self.feed.add_write(AppliedWrite::Key(ts, Bytes::copy_from_slice(key), value.clone()));
        }
        self.memtable.write_at(ts, key, value);
    }

    /// Like [`Engine::write`], with a copy of a value. It often needs no allocation. `hint` is
    /// from [`Engine::prefetch_values`], or the default.
    ///
    /// # Panics
    ///
    /// As [`Memtable::write_at`].
    #[inline]
    pub fn write_copy(&mut self, ts: Timestamp, key: &[u8], value: &[u8], hint: KeyHint) {
        if self.is_feeding() {
            return self.write(ts, key, Some(Bytes::copy_from_slice(value)));
        }
        self.record_key(ts, key, Some(value));
        self.memtable.write_copy(ts, key, value, hint);
    }

    #[inline]
    fn record_key(&mut self, ts: Timestamp, key: &[u8], value: Option<&[u8]>) {
        self.record(WriteRef { ts, is_span: false, key, value });
        if ts == self.last_ts() || !self.config.planted.is(StorageFault::WatchNoLateWrites) {
            self.watched.key_was_written(ts, key);
        }
    }

    /// Writes a range tombstone, before or after the other writes of its transaction. Those stay.
    /// The range tombstones of one transaction must not overlap.
    pub fn delete_span(&mut self, ts: Timestamp, span: Span) {
        if !span.is_empty() {
            if !self.config.planted.is(StorageFault::WatchNoDeletedSpans) {
                self.watched.span_was_deleted(ts, &span);
            }
            let bounds = (span.begin, span.end);
            self.record(WriteRef::span(ts, &bounds));
            if self.is_feeding() {
                self.feed.add_write(AppliedWrite::DeletedSpan(ts, bounds.clone()));
            }
            self.memtable.delete_span_at(ts, bounds);
        }
    }

    #[inline]
    fn record(&mut self, write: WriteRef<'_>) {
        self.space.compaction.wrote(write.key.len().max(1) + write.value.map_or(0, <[u8]>::len));
        self.readers.count(write);
        if self.keeps_history() {
            self.history.record(write);
        }
    }

    /// Ends the writes of a transaction.
    #[inline]
    pub fn end_writes(&mut self) {
        if self.keeps_history() {
            self.history.end_transaction(&self.config);
            if self.history.is_spilling() {
                self.advance_spill(0);
            }
        }
    }

    /// Raises the horizon towards `oldest_ts`, and drops up to `max_steps` versions below it.
    #[inline]
    pub fn collect(&mut self, oldest_ts: Timestamp, max_steps: usize) {
        let oldest_ts = if self.history.is_spilling() { Timestamp::ZERO } else { oldest_ts };
        let oldest_ts =
            if self.hold.is_starting() { self.hold.limit(oldest_ts) } else { oldest_ts };
        let flush = self.flushes.current.as_ref();
        let horizon_ts = flush.map_or(oldest_ts, |flush| flush.protected_ts.min(oldest_ts));
        self.has_due_garbage =
            self.memtable.collect(horizon_ts.min(self.feed.protected_ts()), max_steps);
    }

    /// Frees what no read at `oldest_ts` or later needs. Call it periodically while the engine
    /// [wants ticks](Engine::wants_ticks).
    pub fn tick(&mut self, oldest_ts: Timestamp, work: &mut Work) {
        if work.is_left() {
            let before = self.memtable.garbage();
            self.collect(oldest_ts, COLLECT_WRITES);
            // Range tombstones become garbage, key by key.
            work.keys(before.abs_diff(self.memtable.garbage()), 0);
        }
        if !self.history.is_spilling() && !self.feed.reads_memtable() {
            self.renew_readable_tables();
        }
        self.history.await_readers(self.readers.are_awaited());
        self.request_cut();
    }

    /// Returns true if each tick advances some work. Otherwise an engine that
    /// [wants ticks](Engine::wants_ticks) waits for a later time, and can do with fewer.
    pub fn uses_each_tick(&self) -> bool {
        self.has_due_garbage
            || self.history.is_spilling()
            || self.is_relocating()
            || self.is_compaction_requested()
    }

    /// Returns true if time alone gives the engine work.
    pub fn wants_ticks(&self) -> bool {
        self.memtable.has_garbage()
            || self.readable.has_later()
            || self.history.is_volatile()
            || self.is_hold_changing()
            || !self.history.pinned_tables().is_empty()
            || self.merge_waits
            || self.feed.awaits_cut()
            || self.has_space_work()
            || !self.watched.is_empty()
    }

    /// Returns true if [`Engine::drop_replaced`] has something to do.
    pub fn has_replaced(&self) -> bool {
        !self.replaced.0.is_empty()
    }

    /// Frees the memory of data that was replaced, while work is left.
    pub fn drop_replaced(&mut self, work: &mut Work) {
        while work.is_left() && self.replaced.drop_some(work) {}
    }

    /// Changes to a later manifest once no read can be below its timestamp.
    fn renew_readable_tables(&mut self) {
        let is_early = self.config.planted.is(StorageFault::ReadTablesEarly);
        let horizon_ts =
            if is_early { self.memtable.last_ts() } else { self.memtable.horizon_ts() };
        while let Some(written) = self.readable.advance(horizon_ts) {
            self.memtable.set_written(written);
            if self.readable.current().is_empty() {
                self.memtable.set_tables_empty();
            }
        }
    }
}
