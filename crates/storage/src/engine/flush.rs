//! Runs a flush: changed rows go to SSTables, and a record describes the result.
//!
//! Few rows go to the record instead. So do all changed rows while the file is full.

use std::mem;

use palisade_clock::{Now, Timestamp};

use super::{CurrentFlush, Engine, FlushRecord, Health, KeptChanges, staging::ChunksPlan};
use crate::{
    compaction::{
        COMPACTION_FACTOR, ChangedRows, Flush, FlushBacklog, Flushed, Overlap, Progress, RowsPlan,
        RowsToPlace, Slice, Stop,
    },
    disk::Disk,
    fault::StorageFault,
    format::SharedItem,
    history::HistoryFlush,
    manifest::{Obsolete, ReadableManifests},
    read::RowReader,
    seed::SeedError,
    sst::Damaged,
    staged::flush::ChunkFlush,
};

/// A flush writes all rows at most. So if the log grows by this many times their size in between,
/// flushes write at most half as much as the log.
const LOG_PER_ROWS: u64 = 2;

/// The changes of a flush may take this part of the memory for rows.
const MEMORY_PART: u64 = 32;

/// They may take this part of the file. A flush needs about five times their size, and the history
/// leaves an eighth of the file free.
const FILE_PART: u64 = 48;

/// A flush of a large range waits for this part of its rows in any case. Without changes, it
/// compacts as if that part had changed.
const ROWS_PART: u64 = 32;

/// The log grows by up to this many times `flush_bytes` between flushes.
const MAX_FLUSH_FACTOR: u64 = 8;

/// A flush that is to drop range tombstones compacts this part of all rows.
const COMPACTED_PART: u64 = 8;

/// With more runs, compaction does not wait: a read searches the SSTables of each.
const FEW_RUNS: usize = 32;

/// With a retention, flushes append to a run only until it has this many SSTables. Each base in the
/// record lists a run again that has changed.
const APPENDED_TABLES: usize = 256;

/// What the owner of an engine needs of a flush.
#[derive(Clone, Copy, Debug)]
pub struct FlushOptions {
    /// True if even few rows should go to SSTables, for an [`Engine::export`].
    pub prefers_tables: bool,
    /// Limit of [`Engine::record_bytes`] for a flush that leaves rows in its record. `None` if the
    /// log has no room at all for that.
    pub max_record_bytes: Option<u64>,
}

/// A decided flush, to be passed to [`Engine::begin_flush`] before any other change.
#[derive(Debug)]
pub struct FlushPlan {
    rows: RowsPlan,
    chunks: ChunksPlan,
    history: Option<HistoryFlush>,
    is_in_tables: bool,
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
    /// A row is damaged. Call [`Engine::stop_compacting`].
    Damaged(Damaged),
}

impl Engine {
    /// Returns the growth of the log after which a flush is due, in bytes. The later a flush comes,
    /// the more of the changes have replaced each other, and the fewer SSTables a read looks at.
    pub fn flush_bytes(&self) -> u64 {
        let table_bytes = self.config.format.table_bytes as u64;
        // A range that grows from nothing begins with short intervals.
        let flushed_bytes = self.rows_bytes().min(self.manifest.slots() as u64 * table_bytes);
        // Each record describes all chunks, so a large transaction should take few.
        let flushed_bytes = flushed_bytes + self.staged.tables().len() as u64 * table_bytes;
        let history_bytes = self.history.max_base_segments().saturating_mul(table_bytes);
        let room_bytes = history_bytes.min(u64::from(self.max_slots) * table_bytes / FILE_PART);
        self.limit_flush_bytes((LOG_PER_ROWS * flushed_bytes).min(room_bytes))
    }

    /// Returns true if `bytes` are at least [`Engine::flush_bytes`], mostly without computing that.
    #[inline]
    pub fn reaches_flush_bytes(&self, bytes: u64) -> bool {
        bytes >= self.config.flush_bytes && bytes >= self.flush_bytes()
    }

    /// Raises an interval to a part of the rows, and then applies the configuration and the memory.
    fn limit_flush_bytes(&self, bytes: u64) -> u64 {
        let most_bytes = self.config.flush_bytes.saturating_mul(MAX_FLUSH_FACTOR);
        let bytes = bytes.max(self.rows_bytes() / ROWS_PART);
        bytes.min(self.memory_share_bytes / MEMORY_PART).clamp(self.config.flush_bytes, most_bytes)
    }

    /// Returns true if so many rows have changed that a flush is due. After a restart, these may be
    /// more than the log has grown by. So may the rows that come from staged chunks.
    pub fn has_many_changes(&self) -> bool {
        let rows_bytes = match self.has_tables() {
            true => self.changed_bytes(),
            false if self.has_staged() => self.rows_bytes(),
            false => 0,
        };
        let bytes = rows_bytes + self.flushable_chunk_bytes();
        bytes > self.config.format.inline_bytes
            && self.reaches_flush_bytes(bytes)
            && !self.has_kept_changes()
    }

    /// Requests a flush, even if none is due.
    pub fn request_flush(&mut self) {
        self.flushes.is_requested = true;
    }

    /// Returns true if the engine or its owner has requested a flush.
    pub fn is_flush_requested(&self) -> bool {
        self.flushes.is_requested
    }

    /// Withdraws the request for a flush.
    pub fn withdraw_flush_request(&mut self) {
        (self.flushes.is_requested, self.flushes.is_compaction_requested) = (false, false);
    }

    /// Returns true if the last flush has left changed rows in its record, and the file may have
    /// room for them by now, or compaction may make some.
    pub fn may_flush_kept_changes(&self, disk: &Disk) -> bool {
        let table_bytes = self.config.format.table_bytes as u64;
        self.flushes.kept_changes.as_ref().is_some_and(|kept| {
            kept.compacts
                || !self.memtable.changed_spans().is_empty()
                || disk.free_slots() > kept.free_slots
                || self.memtable.kept_rows_bytes() + table_bytes <= kept.rows_bytes
        })
    }

    /// Decides the next flush. Returns `None` if it must wait until the file grows, until deletes
    /// have made its record small enough, for a seed, or for the history of a hold.
    ///
    /// # Panics
    ///
    /// If a flush is in progress.
    pub fn plan_flush(
        &mut self,
        options: FlushOptions,
        now: Now,
        disk: &mut Disk,
    ) -> Option<FlushPlan> {
        assert!(self.flushes.current.is_none(), "a flush begins during another");
        self.follow_hold(disk);
        if self.seeding.is_some() || self.awaits_hold(disk) {
            return None;
        }
        let chunks = self.plan_chunks(disk)?;
        let history_slots = self.reserve_for_history(disk)?;
        // A base consists of SSTables.
        let rows =
            self.plan_rows(history_slots, options.prefers_tables || self.needs_base(now), disk);
        if rows == RowsPlan::Wait || !self.fits_record(rows, &chunks, options.max_record_bytes) {
            return None;
        }
        // The memtable would forget how it differs from the SSTables that reads use.
        let drops_tables = rows == RowsPlan::Record && !self.readable.current().is_empty();
        if drops_tables && self.feed.reads_memtable() {
            return None;
        }
        let is_much = self.changed_bytes() > self.config.format.inline_bytes;
        if is_much && !rows.flushes_all() || !matches!(rows, RowsPlan::Tables { .. }) {
            // Its slots are needed, or its SSTables are replaced anyway.
            self.merge = None;
        }
        let record_bytes = match rows {
            _ if rows.flushes_all() => 0,
            RowsPlan::Record => self.rows_bytes(),
            _ => self.changed_bytes(),
        };
        if drops_tables && self.history.is_spilling() {
            // The next spill needs no base.
            self.end_volatile_history();
        }
        self.install_relocation(disk);
        let history = self.begin_history_flush(record_bytes == 0, now);
        let keeps_much = record_bytes > self.config.format.inline_bytes;
        let keeps_chunks = self.keeps_many_chunks(&chunks);
        self.flushes.kept_changes = (keeps_much || keeps_chunks).then(|| KeptChanges {
            free_slots: disk.free_slots(),
            compacts: keeps_much && matches!(rows, RowsPlan::Tables { slice_bytes: 1.., .. }),
            rows_bytes: self.memtable.kept_rows_bytes(),
            has_chunks: keeps_chunks && disk.max_slots() > 0,
        });
        self.flushes.planned_slots = disk.available();
        Some(FlushPlan { rows, chunks, history, is_in_tables: record_bytes == 0 })
    }

    fn keeps_many_chunks(&self, chunks: &ChunksPlan) -> bool {
        matches!(chunks, ChunksPlan::Record) && self.flushable_chunk_bytes() > 0
    }

    /// Returns false if the rows and the chunks that a flush leaves in its record exceed a limit.
    fn fits_record(&self, rows: RowsPlan, chunks: &ChunksPlan, max_bytes: Option<u64>) -> bool {
        let record_bytes = match (rows.flushes_all(), self.keeps_many_chunks(chunks)) {
            (true, false) => return true,
            (true, true) => self.manifest_bytes() + self.flushable_chunk_bytes(),
            (false, false) => self.record_bytes() - self.flushable_chunk_bytes(),
            (false, true) => self.record_bytes(),
        };
        max_bytes.is_some_and(|max_bytes| record_bytes <= max_bytes)
    }

    /// Begins to flush the present state, for which the log has grown by `logged_bytes`.
    /// Writes may go on meanwhile. The steps are:
    ///
    /// 1. [`Engine::advance_flush`], until [`Engine::is_flush_durable`].
    /// 2. [`Engine::take_record`]. The owner writes the record to its log.
    /// 3. [`Engine::end_flush`], and [`Engine::free_obsolete_after`].
    pub fn begin_flush(&mut self, plan: FlushPlan, logged_bytes: u64) {
        let FlushPlan { rows: plan, chunks, history, is_in_tables } = plan;
        let (at_ts, taken_bytes) = (self.last_ts(), self.changed_bytes());
        let backlog = self.flush_backlog(plan, logged_bytes);
        let (memtable, cursor, format) =
            (&mut self.memtable, self.manifest.cursor(), self.config.format);
        let rows = match plan {
            RowsPlan::Tables { slice_bytes: bytes, changed } => {
                let slice =
                    Slice { from: cursor.clone(), bytes, counted: self.flushes.counted_rows };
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
                self.readable = ReadableManifests::default();
                self.obsolete.extend(self.manifest.take());
                None
            }
            RowsPlan::Wait => unreachable!("a flush that waits has no plan"),
        };
        self.withdraw_flush_request();
        if self.can_cut_feed() {
            self.feed.cut(at_ts);
        }
        self.flushes.current = Some(Box::new(CurrentFlush {
            history,
            chunks: ChunkFlush::begin(&mut self.staged, chunks.into_writer()),
            rows: rows.map(Box::new),
            record: FlushRecord {
                rows: RowReader::all(at_ts),
                is_in_tables,
                ..FlushRecord::default()
            },
            export_items: self.is_export_due().then(Vec::new),
            protected_ts: at_ts,
            record_rows_ts: (!plan.flushes_all()).then_some(at_ts),
            taken_bytes,
            backlog,
            table_writes: 0,
            written: None,
        }));
    }

    /// Decides where the rows of a flush go.
    fn plan_rows(&self, history_slots: u64, needs_tables: bool, disk: &mut Disk) -> RowsPlan {
        if self.health == Health::CanNotCompact {
            return RowsPlan::Tables { slice_bytes: 0, changed: ChangedRows::Record };
        }
        let (memtable, sizes) = (&self.memtable, self.config.format);
        let slice_bytes = COMPACTION_FACTOR.saturating_mul(self.limit_flush_bytes(0));
        let idle_slice_bytes = match self.flushes.is_compaction_requested {
            true => slice_bytes.max(memtable.rows_bytes() / COMPACTED_PART).max(1),
            false if self.space.compaction.is_compacting() => slice_bytes,
            false => 0,
        };
        let rows = RowsToPlace {
            all_bytes: memtable.rows_bytes(),
            changed_bytes: memtable.changed_bytes(),
            mean_bytes: memtable.mean_row_bytes(),
            tables: self.manifest.slots() as u64,
            overflow_slots: disk.overflow_slots().into(),
            table_bytes: sizes.table_bytes as u64,
            inline_bytes: if needs_tables { 0 } else { sizes.inline_bytes },
            is_in_memory: memtable.is_in_memory(),
            deleted_bytes: memtable.rows_bytes() - memtable.kept_rows_bytes(),
            exhausted_slots: self.flushes.exhausted_slots,
            history_slots,
            idle_slice_bytes,
            overlap: self.overlap(),
        };
        rows.plan(disk)
    }

    fn overlap(&self) -> Overlap {
        // The SSTables of a merge may join the last run too.
        let may_append = self.merge.is_none()
            && (self.config.history_us == 0 && !self.hold.is_durable()
                || self
                    .manifest
                    .runs()
                    .last()
                    .is_none_or(|last| last.tables.len() < APPENDED_TABLES));
        let lowest =
            self.memtable.lowest_changed_key().filter(|_| self.memtable.changed_spans().is_empty());
        if may_append && lowest.is_some_and(|lowest| self.manifest.can_append(lowest)) {
            Overlap::None
        } else if self.manifest.runs().len() > FEW_RUNS {
            Overlap::ManyRuns
        } else if self.has_staged() {
            Overlap::Staged
        } else {
            Overlap::Bytes(self.manifest.changes_bytes())
        }
    }

    /// Returns true while a flush writes SSTables.
    pub fn is_flushing(&self) -> bool {
        let flush = self.flushes.current.as_ref();
        flush.is_some_and(|it| it.rows.is_some() || it.writes_history() || it.chunks.is_writing())
    }

    /// Returns true if a write at `ts` may still enter the record of the flush in progress, beyond
    /// the size that was planned: the record reads its rows as of the beginning of the flush.
    pub fn may_enter_record(&self, ts: Timestamp) -> bool {
        self.flushes.current.as_ref().is_some_and(|flush| Some(ts) <= flush.record_rows_ts)
    }

    /// Returns true if [`Engine::advance_flush`] has something to do, and waits for no read.
    pub fn can_flush(&self) -> bool {
        let rows = self.flushes.current.as_ref().and_then(|it| it.rows.as_ref());
        self.is_flushing() && !(self.flushes.loads > 0 && rows.is_some_and(|it| it.lacks_rows()))
    }

    /// Writes the next rows to SSTables. The step costs about as much as copying `max_bytes` bytes.
    /// Returns what it has cost, and its result.
    pub fn advance_flush(&mut self, max_bytes: usize, disk: &mut Disk) -> (usize, FlushStep) {
        if !self.can_flush() {
            return (0, FlushStep::Continues);
        }
        self.count_compaction_step(disk);
        let flush = self.flushes.current.as_mut().expect("it is in progress");
        if flush.writes_history() {
            return (self.advance_history_flush(max_bytes, disk), FlushStep::Continues);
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
        let readable = self.readable.current();
        let (bytes, wanted) = match rows.advance(&self.memtable, readable, max_bytes, disk) {
            Ok(Progress { bytes, is_done: true }) => {
                let Ok(flushed) = rows.finish(disk) else {
                    return (bytes, self.abandon_flush(SeedError::FlushLacksRoom));
                };
                return (bytes, self.add_run(flushed, disk));
            }
            Ok(Progress { bytes, .. }) if self.flushes.loads > 0 => (bytes, None),
            Ok(Progress { bytes, .. }) => (bytes, rows.rows_ahead(readable)),
            Err(Stop::Wants(wanted)) => (0, (self.flushes.loads == 0).then_some(wanted)),
            Err(Stop::NoSlot) => return (0, self.abandon_flush(SeedError::FlushLacksRoom)),
        };
        flush.backlog.done_bytes += bytes as u64;
        let damaged = wanted.and_then(|wanted| self.load_for_flush(wanted, disk).err());
        (bytes, damaged.map_or(FlushStep::Continues, FlushStep::Damaged))
    }

    /// Adds the SSTables of a flush, and those of a merge that is done, to the manifest.
    fn add_run(&mut self, flushed: Flushed, disk: &mut Disk) -> FlushStep {
        let Flushed { written, run, changed, counted, has_ended_round } = flushed;
        (self.flushes.exhausted_slots, self.flushes.counted_rows) = (None, counted);
        let has_merged = self.install_merge();
        // Also without a new SSTable, others may be obsolete.
        let has_moved = run.written != *self.manifest.cursor();
        let differs =
            written.rows > 0 || has_merged || has_moved || !run.range_tombstones.is_empty();
        let Obsolete { slots, deleted_bytes, all_bytes } = self.manifest.add(run);
        if self.merge.is_none() {
            self.manifest.join_slices();
        }
        if deleted_bytes > 0 {
            self.memtable.forget_deleted(deleted_bytes, all_bytes);
            // Some of the rows that were counted in this round are gone.
            self.flushes.counted_rows = None;
        } else if let Some(counted) = counted.filter(|_| has_ended_round) {
            self.memtable.recount(counted);
        }
        if self.config.planted.is(StorageFault::ReuseNamedSlots) {
            slots.iter().for_each(|slot| slot.free_early());
        }
        self.obsolete.extend(slots);

        let flush = self.flushes.current.as_mut().expect("it is in progress");
        if changed.is_none() {
            disk.count().flushed_bytes += mem::take(&mut flush.taken_bytes);
        }
        flush.record.items = match self.config.planted.is(StorageFault::SwapRuns) {
            true => self.manifest.with_swapped_runs().to_record(self.memtable.live()),
            false => self.manifest.to_record(self.memtable.live()),
        };
        flush.record.rows =
            changed.map(|keys| RowReader::changed(written.at_ts, keys)).unwrap_or_default();
        flush.protected_ts = flush.record.rows.protected_ts();
        (flush.written, flush.backlog) = (differs.then_some(written), FlushBacklog::default());
        flush.table_writes = disk.last_write();
        let other_bytes = self.manifest.record_bytes() + flush.chunks.record_bytes();
        FlushStep::Written { record_bytes: flush.taken_bytes + other_bytes }
    }

    /// Leaves the changes to the next flush. A seed that waits for this one fails with `error`.
    fn abandon_flush(&mut self, error: SeedError) -> FlushStep {
        if matches!(error, SeedError::FlushLacksRoom) {
            self.flushes.exhausted_slots = Some(self.flushes.planned_slots);
        }
        if self.feed.flushing().is_some() {
            self.feed.fail(error);
        }
        let CurrentFlush { rows, chunks, .. } =
            *self.flushes.current.take().expect("it is in progress");
        chunks.abandon(&mut self.staged);
        self.memtable.put_back(rows.expect("they are being written").abandon());
        self.request_flush();
        FlushStep::Abandoned
    }

    /// Keeps flushes from reading SSTables until the repair ends. Returns true if this has
    /// abandoned the flush in progress.
    pub fn stop_compacting(&mut self) -> bool {
        self.health = Health::CanNotCompact;
        let rows = self.flushes.current.as_ref().and_then(|flush| flush.rows.as_ref());
        let is_writing = rows.is_some_and(|rows| !rows.is_finished());
        if is_writing {
            self.abandon_flush(SeedError::FlushDamaged);
        }
        is_writing
    }

    /// Returns true if all SSTables of the flush in progress are durable. Requests a sync for that.
    pub fn is_flush_durable(&self, disk: &mut Disk) -> bool {
        let is_planted = self.config.planted.is(StorageFault::NameUnsyncedTables);
        let flush = self.flushes.current.as_ref().filter(|_| !self.is_flushing());
        flush.is_some_and(|flush| is_planted || disk.is_durable(flush.table_writes))
    }

    /// Returns the record of a durable flush, once. The history drops what is older than its
    /// retention, unless a read at `protected_ts` needs it.
    ///
    /// # Panics
    ///
    /// If no flush is in progress.
    pub fn take_record(
        &mut self,
        protected_ts: Timestamp,
        now: Now,
        disk: &mut Disk,
    ) -> FlushRecord {
        let flush = self.flushes.current.as_mut().expect("a flush is in progress");
        let (mut record, mut history) = (mem::take(&mut flush.record), flush.history.take());
        record.items.extend(flush.chunks.take_items(&mut self.staged));
        if let Some(written) = flush.written.take() {
            self.readable.add(written, self.manifest.clone());
            self.begin_merge(disk);
        }
        if let Some(history) = &mut history {
            self.end_history_flush(history, protected_ts, now);
            let flush = self.flushes.current.as_mut().expect("it is still in progress");
            if !self.history.is_volatile() {
                let items = self.history.to_items(history);
                record.history_bytes = items.iter().map(|item| item.len() as u64).sum();
                record.items.extend(items.into_iter().map(SharedItem::from));
            } else if let Some(items) = &mut flush.export_items {
                items.extend(self.history.to_items(history).into_iter().map(SharedItem::from));
            }
        }
        self.begin_seeds(history.as_ref(), disk);
        record
    }

    /// Ends a flush whose record is in the log. `rows` are those of the record.
    pub fn end_flush(&mut self, rows: RowReader) {
        if let Some(flush) = self.flushes.current.take() {
            self.obsolete.extend(flush.chunks.end(&mut self.staged));
        }
        self.flushes.has_cut = false;
        self.request_release_of_chunks();
        self.space.compaction.flushed();
        if let Some(changed) = rows.into_changed() {
            self.memtable.put_back(changed);
        }
        if self.config.planted.is(StorageFault::ForgetChanges) {
            drop(self.memtable.take_changes());
        }
    }

    /// Frees the slots that the last record does not list, once the first `appends` writes to the
    /// log are [durable](Disk::log_durable). These must include that record.
    pub fn free_obsolete_after(&mut self, appends: u64, disk: &mut Disk) {
        disk.free_after(appends, mem::take(&mut self.obsolete));
    }
}

impl CurrentFlush {
    fn writes_history(&self) -> bool {
        self.history.as_ref().is_some_and(|history| !history.is_done())
    }
}
