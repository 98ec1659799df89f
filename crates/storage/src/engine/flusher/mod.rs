//! Runs a flush: changed rows go to SSTables, and a record describes the result.
//!
//! Few rows go to the record instead. So do all changed rows while the file is full.

mod plan;

use std::mem;

use palisade_clock::{Now, Timestamp};

use super::{
    cloner::Cloner,
    compactor::Compactor,
    fetcher::{Fetcher, Started},
    retention::Retention,
    store::{Health, Store},
};
use crate::{
    clone::CloneError,
    compaction::{Flush, FlushBacklog, Flushed, Progress, RowsPlan, Slice, Stop},
    disk::Disk,
    fault::StorageFault,
    format::SharedItem,
    history::HistoryFlush,
    manifest::{Obsolete, ReadableManifests},
    memtable::{LiveData, WrittenChanges},
    read::{FetchedRows, RowReader, Wanted},
    record::Export,
    sst::Damaged,
    staged::{ChunkWriter, flush::ChunkFlush},
};

/// What the owner of an engine needs of a flush.
#[derive(Clone, Copy, Debug)]
pub struct FlushOptions {
    /// True if even few rows should go to SSTables, for an
    /// [`Engine::export`](crate::Engine::export).
    pub prefers_tables: bool,
    /// Limit of [`record_bytes`](crate::Sizes::record_bytes) for a flush that leaves rows in its
    /// record. `None` if the log has no room at all for that.
    pub max_record_bytes: Option<u64>,
}

/// The result of a step of a flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushStep {
    /// The flush goes on.
    Continues,
    /// The last SSTable is queued.
    Written {
        /// At most how many bytes the manifest, the rows and the chunks take in the record.
        record_bytes: u64,
    },
    /// The file is full, so the flush has ended without a record. Another one is requested.
    Abandoned,
    /// A row is damaged. The owner must [stop compaction](crate::RepairStep::StopCompacting).
    Damaged(Damaged),
}

/// The part of the engine in a record.
#[derive(Debug, Default)]
pub struct FlushRecord {
    /// The manifest, the history and the staged chunks.
    pub items: Vec<SharedItem>,
    /// The rows that follow the items. They are in memory.
    pub rows: RowReader,
    /// True if there are no such rows. The items then describe all data of an
    /// [`Engine::export`](crate::Engine::export).
    pub is_in_tables: bool,
    /// Bytes of the history's items.
    pub history_bytes: u64,
}

/// The flush in progress, and what earlier ones have left for the next.
#[derive(Debug, Default)]
pub(super) struct Flusher {
    current: Option<Box<CurrentFlush>>,
    /// True if the next one is to compact, even if few rows have changed.
    is_compaction_requested: bool,
    /// The rows that compaction has written in this round, if all were counted.
    counted_rows: Option<LiveData>,
    /// The slots that were available when the last one was planned.
    planned_slots: u32,
    /// That number, if the flush has run out of slots.
    exhausted_slots: Option<u32>,
    /// Number of fetches in progress for flushes, also for an abandoned one.
    fetches: usize,
}

/// The other parts of the engine, which a flush reads and changes.
pub(super) struct Parts<'a> {
    pub(super) store: &'a mut Store,
    pub(super) retention: &'a mut Retention,
    pub(super) compactor: &'a mut Compactor,
    pub(super) cloner: &'a mut Cloner,
    pub(super) fetcher: &'a mut Fetcher,
}

/// A decided flush, to be passed to [`Flusher::begin_flush`] before any other change.
#[derive(Debug)]
pub(super) struct FlushPlan {
    rows: RowsPlan,
    chunks: ChunksPlan,
    history: Option<HistoryFlush>,
    is_in_tables: bool,
}

/// Where the dirty chunks of a flush go.
#[derive(Debug)]
enum ChunksPlan {
    /// To the record: they are few, or the file is full.
    Record,
    /// To the slots that this writer has reserved.
    Tables(Box<ChunkWriter>),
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
    /// The GC watermark must not pass this, because rows are left to read.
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

impl Flusher {
    /// Returns true from the beginning of a flush to the end of its record.
    #[inline]
    pub(super) fn is_in_progress(&self) -> bool {
        self.current.is_some()
    }

    /// Returns true while a flush writes SSTables.
    #[inline]
    pub(super) fn is_flushing(&self) -> bool {
        let flush = self.current.as_ref();
        flush.is_some_and(|it| it.rows.is_some() || it.writes_history() || it.chunks.is_writing())
    }

    /// Returns true if [`Engine::advance_flush`](crate::Engine::advance_flush) has something to do,
    /// and waits for no read.
    #[inline]
    pub(super) fn can_flush(&self) -> bool {
        let rows = self.current.as_ref().and_then(|it| it.rows.as_ref());
        self.is_flushing() && !(self.fetches > 0 && rows.is_some_and(|it| it.lacks_rows()))
    }

    /// Returns the timestamp that the GC watermark must not pass.
    #[inline]
    pub(super) fn protected_ts(&self) -> Timestamp {
        self.current.as_ref().map_or(Timestamp::MAX, |flush| flush.protected_ts)
    }

    #[inline]
    pub(super) fn record_rows_ts(&self) -> Option<Timestamp> {
        self.current.as_ref()?.record_rows_ts
    }

    #[inline]
    pub(super) fn record_bytes(&self, store: &Store, retention: &Retention) -> u64 {
        let rows_bytes = match store.has_rows_in_record() {
            true => store.rows_bytes(),
            // If the flush in progress is abandoned, its changes are left to the next one.
            false => store.changed_bytes() + self.taken_bytes() + store.manifest.record_bytes(),
        };
        rows_bytes + retention.history_record_bytes(store) + store.staged.record_bytes()
    }

    #[inline]
    pub(super) fn flushing_bytes(&self, store: &Store) -> u64 {
        let keeps_rows = store.has_rows_in_record() || store.has_kept_changes();
        store.staged.flushing_bytes() + if keeps_rows { 0 } else { self.taken_bytes() }
    }

    /// Returns the bytes of the changed rows that the flush in progress has still to place.
    #[inline]
    pub(super) fn taken_bytes(&self) -> u64 {
        self.current.as_ref().map_or(0, |flush| flush.taken_bytes)
    }

    /// Returns the memory of the rows and chunks that the flush in progress has not written yet.
    pub(super) fn left_bytes(&self) -> u64 {
        self.current.as_ref().map_or(0, |it| it.backlog.left_bytes() + it.chunks.left_bytes())
    }

    /// Takes in that the rows which compaction has counted were replaced.
    pub(super) fn forget_counted_rows(&mut self) {
        self.counted_rows = None;
    }

    /// Takes in that the history which the flush in progress writes was dropped.
    pub(super) fn forget_history(&mut self) {
        if let Some(flush) = &mut self.current {
            flush.history = None;
        }
    }

    pub(super) fn begin_flush(&mut self, cx: &mut Parts<'_>, plan: FlushPlan, logged_bytes: u64) {
        let FlushPlan { rows: plan, chunks, history, is_in_tables } = plan;
        let (at_ts, taken_bytes) = (cx.store.last_ts(), cx.store.changed_bytes());
        let backlog = Self::flush_backlog(cx.store, plan, logged_bytes);
        let (memtable, cursor, format) =
            (&mut cx.store.memtable, cx.store.manifest.cursor(), cx.store.config.format);
        let rows = match plan {
            RowsPlan::Tables { slice_bytes: bytes, changed } => {
                let slice = Slice { from: cursor.clone(), bytes, counted: self.counted_rows };
                Some(if plan.is_append() {
                    memtable.count_changes_as_new();
                    Flush::appending(at_ts, memtable.take_changes(), slice, format)
                } else {
                    Flush::new(at_ts, memtable.take_changes(), changed, slice, format)
                })
            }
            RowsPlan::AllToTables => {
                memtable.begin_tables();
                Some(Flush::of_all(at_ts, memtable.take_changes(), cursor.next_round(), format))
            }
            RowsPlan::Record => {
                drop(memtable.take_changes());
                memtable.end_tables();
                cx.store.readable = ReadableManifests::default();
                cx.store.obsolete.extend(cx.store.manifest.take());
                None
            }
            RowsPlan::Wait => unreachable!("a flush that waits has no plan"),
        };
        self.withdraw_flush_request(cx.store);
        if cx.cloner.can_cut_catch_up(cx.retention) {
            cx.cloner.catch_up.cut(at_ts);
        }
        self.current = Some(Box::new(CurrentFlush {
            history,
            chunks: ChunkFlush::begin(&mut cx.store.staged, chunks.into_writer()),
            rows: rows.map(Box::new),
            record: FlushRecord {
                rows: RowReader::all(at_ts),
                is_in_tables,
                ..FlushRecord::default()
            },
            export_items: cx.retention.is_export_due(cx.store).then(Vec::new),
            protected_ts: at_ts,
            record_rows_ts: (!plan.flushes_all()).then_some(at_ts),
            taken_bytes,
            backlog,
            table_writes: 0,
            written: None,
        }));
    }

    pub(super) fn advance_flush(
        &mut self,
        cx: &mut Parts<'_>,
        max_bytes: usize,
        disk: &mut Disk,
    ) -> (usize, FlushStep) {
        if !self.can_flush() {
            return (0, FlushStep::Continues);
        }
        cx.compactor.count_compaction_step(disk);
        let flush = self.current.as_mut().expect("it is in progress");
        if flush.writes_history() {
            let bytes = self.advance_history_flush(cx.store, cx.retention, max_bytes, disk);
            return (bytes, FlushStep::Continues);
        }
        if flush.chunks.is_writing() {
            let bytes = flush.chunks.advance(max_bytes, disk);
            flush.table_writes = disk.last_write();
            return (bytes, FlushStep::Continues);
        }
        let rows = flush.rows.as_mut().expect("they are being written");
        if rows.is_finished() {
            flush.rows.take_if(|rows| !rows.drop_changes(max_bytes));
            return (max_bytes, FlushStep::Continues);
        }
        let readable = cx.store.readable.current();
        let (bytes, wanted) = match rows.advance(&cx.store.memtable, readable, max_bytes, disk) {
            Ok(Progress { bytes, is_done: true }) => {
                let step = match rows.finish(disk) {
                    Ok(flushed) => self.add_run(cx.store, cx.compactor, flushed, disk),
                    Err(_) => self.abandon_flush(cx.store, cx.cloner, CloneError::FlushLacksRoom),
                };
                return (bytes, step);
            }
            Ok(Progress { bytes, .. }) if self.fetches > 0 => (bytes, None),
            Ok(Progress { bytes, .. }) => (bytes, rows.rows_ahead(readable)),
            Err(Stop::Wants(wanted)) => (0, (self.fetches == 0).then_some(wanted)),
            Err(Stop::NoSlot) => {
                return (0, self.abandon_flush(cx.store, cx.cloner, CloneError::FlushLacksRoom));
            }
        };
        flush.backlog.done_bytes += bytes as u64;
        let damaged = wanted
            .and_then(|wanted| self.fetch_for_flush(cx.store, cx.fetcher, wanted, disk).err());
        (bytes, damaged.map_or(FlushStep::Continues, FlushStep::Damaged))
    }

    /// Writes segments to SSTables, about `max_bytes` bytes of them. Returns what that has cost.
    fn advance_history_flush(
        &mut self,
        store: &mut Store,
        retention: &mut Retention,
        max_bytes: usize,
        disk: &mut Disk,
    ) -> usize {
        let flush = self.current.as_mut().expect("it is in progress");
        let written = flush.history.as_mut().expect("segments are left").advance(max_bytes, disk);
        flush.table_writes = disk.last_write();
        if written.is_err() {
            flush.history = None;
            retention.give_up_history(store, disk);
        }
        written.unwrap_or(0)
    }

    /// Fetches rows for the flush in progress.
    fn fetch_for_flush(
        &mut self,
        store: &mut Store,
        fetcher: &mut Fetcher,
        wanted: Wanted,
        disk: &mut Disk,
    ) -> Result<(), Damaged> {
        self.fetches += 1;
        match fetcher.fetch_for_flush(store, wanted, disk) {
            Started::Done(rows) => self.end_fetch_for_flush(rows),
            Started::Pending(_) => Ok(()),
        }
    }

    pub(super) fn end_fetch_for_flush(
        &mut self,
        rows: Result<FetchedRows, Damaged>,
    ) -> Result<(), Damaged> {
        self.fetches -= 1;
        let rows = rows?;
        if let Some(flush) = self.current.as_mut().and_then(|it| it.rows.as_mut()) {
            flush.take_in(rows);
        }
        Ok(())
    }

    /// Adds the SSTables of a flush, and those of a merge that is done, to the manifest.
    fn add_run(
        &mut self,
        store: &mut Store,
        compactor: &mut Compactor,
        flushed: Flushed,
        disk: &mut Disk,
    ) -> FlushStep {
        let Flushed { written, run, changed, counted, has_ended_round } = flushed;
        (self.exhausted_slots, self.counted_rows) = (None, counted);
        let has_merged = compactor.install_merge(store);
        // Also without a new SSTable, others may be obsolete.
        let has_moved = run.written != *store.manifest.cursor();
        let differs =
            written.rows > 0 || has_merged || has_moved || !run.range_tombstones.is_empty();
        let Obsolete { slots, deleted_bytes, all_bytes } = store.manifest.add(run);
        if !compactor.has_merge() {
            store.manifest.join_slices();
        }
        if deleted_bytes > 0 {
            store.memtable.forget_deleted(deleted_bytes, all_bytes);
            // Some of the rows that were counted in this round are gone.
            self.counted_rows = None;
        } else if let Some(counted) = counted.filter(|_| has_ended_round) {
            store.memtable.recount(counted);
        }
        if store.config.planted.is(StorageFault::ReuseNamedSlots) {
            slots.iter().for_each(|slot| slot.free_early());
        }
        store.obsolete.extend(slots);

        let flush = self.current.as_mut().expect("it is in progress");
        if changed.is_none() {
            disk.count().flushed_bytes += mem::take(&mut flush.taken_bytes);
        }
        flush.record.items = match store.config.planted.is(StorageFault::SwapRuns) {
            true => store.manifest.with_swapped_runs().to_record(store.memtable.live()),
            false => store.manifest.to_record(store.memtable.live()),
        };
        flush.record.rows =
            changed.map(|keys| RowReader::changed(written.at_ts, keys)).unwrap_or_default();
        flush.protected_ts = flush.record.rows.protected_ts();
        (flush.written, flush.backlog) = (differs.then_some(written), FlushBacklog::default());
        flush.table_writes = disk.last_write();
        let other_bytes = store.manifest.record_bytes() + flush.chunks.record_bytes();
        FlushStep::Written { record_bytes: flush.taken_bytes + other_bytes }
    }

    /// Leaves the changes to the next flush. A clone that waits for this one fails with `error`.
    fn abandon_flush(
        &mut self,
        store: &mut Store,
        cloner: &mut Cloner,
        error: CloneError,
    ) -> FlushStep {
        if matches!(error, CloneError::FlushLacksRoom) {
            self.exhausted_slots = Some(self.planned_slots);
        }
        if cloner.catch_up.flushing().is_some() {
            cloner.catch_up.fail(error);
        }
        let CurrentFlush { rows, chunks, .. } = *self.current.take().expect("it is in progress");
        chunks.abandon(&mut store.staged);
        store.memtable.put_back(rows.expect("they are being written").abandon());
        store.request_flush();
        FlushStep::Abandoned
    }

    pub(super) fn stop_compacting(&mut self, store: &mut Store, cloner: &mut Cloner) {
        store.health = Health::CanNotCompact;
        let rows = self.current.as_ref().and_then(|flush| flush.rows.as_ref());
        if rows.is_some_and(|rows| !rows.is_finished()) {
            self.abandon_flush(store, cloner, CloneError::FlushDamaged);
        }
    }

    /// Returns true if all SSTables of the flush in progress are durable. Requests a sync for that.
    fn is_flush_durable(&self, store: &Store, disk: &mut Disk) -> bool {
        let is_planted = store.config.planted.is(StorageFault::NameUnsyncedTables);
        let flush = self.current.as_ref().filter(|_| !self.is_flushing());
        flush.is_some_and(|flush| is_planted || disk.is_durable(flush.table_writes))
    }

    pub(super) fn take_record(
        &mut self,
        cx: &mut Parts<'_>,
        protected_ts: Timestamp,
        now: Now,
        disk: &mut Disk,
    ) -> Option<FlushRecord> {
        if !self.is_flush_durable(cx.store, disk) {
            return None;
        }
        let flush = self.current.as_mut().expect("a flush is in progress");
        let (mut record, mut history) = (mem::take(&mut flush.record), flush.history.take());
        record.items.extend(flush.chunks.take_items(&mut cx.store.staged));
        if let Some(written) = flush.written.take() {
            cx.store.readable.add(written, cx.store.manifest.clone());
            cx.compactor.begin_merge(cx.store, disk);
        }
        if let Some(history) = &mut history {
            cx.retention.end_history_flush(cx.store, history, protected_ts, now);
            let flush = self.current.as_mut().expect("it is still in progress");
            if !cx.retention.history.is_volatile() {
                let items = cx.retention.history.to_items(history);
                record.history_bytes = items.iter().map(|item| item.len() as u64).sum();
                record.items.extend(items.into_iter().map(SharedItem::from));
            } else if let Some(items) = &mut flush.export_items {
                items.extend(
                    cx.retention.history.to_items(history).into_iter().map(SharedItem::from),
                );
            }
        }
        cx.cloner.begin_clones(cx.store, cx.retention, history.as_ref(), disk);
        Some(record)
    }

    pub(super) fn export(
        &self,
        store: &mut Store,
        retention: &Retention,
    ) -> (Export, Vec<SharedItem>) {
        let ticket = store.new_ticket();
        let flush = self.current.as_ref();
        // The record also lists chunks that were dropped during its flush.
        let chunks = flush.into_iter().flat_map(|it| it.chunks.tables());
        let tables = store.manifest.tables().chain(chunks);
        let items = flush.and_then(|it| it.export_items.clone());
        if retention.history.is_volatile() && items.as_ref().is_none_or(Vec::is_empty) {
            return (Export::new(ticket, tables), Vec::new());
        }
        let (pin_items, pinned) =
            if items.is_some() { retention.history.export_pin() } else { Default::default() };
        let items = items.into_iter().flatten().chain(pin_items.into_iter().map(SharedItem::from));
        let tables = tables.chain(retention.history.tables()).chain(&pinned);
        (Export::new(ticket, tables), items.collect())
    }

    pub(super) fn end_flush(&mut self, cx: &mut Parts<'_>, rows: RowReader) {
        if let Some(flush) = self.current.take() {
            cx.store.obsolete.extend(flush.chunks.end(&mut cx.store.staged));
        }
        cx.retention.end_cut();
        self.request_release_of_chunks(cx.store);
        cx.compactor.full.flushed();
        if let Some(changed) = rows.into_changed() {
            cx.store.memtable.put_back(changed);
        }
        if cx.store.config.planted.is(StorageFault::ForgetChanges) {
            drop(cx.store.memtable.take_changes());
        }
    }
}

impl CurrentFlush {
    fn writes_history(&self) -> bool {
        self.history.as_ref().is_some_and(|history| !history.is_done())
    }
}

impl ChunksPlan {
    fn into_writer(self) -> Option<ChunkWriter> {
        if let Self::Tables(writer) = self { Some(*writer) } else { None }
    }
}
