//! Decides when a flush is due, and where its rows and chunks go.

use palisade_clock::Now;

use super::{ChunksPlan, FlushOptions, FlushPlan, Flusher, Parts};
use crate::{
    compaction::{
        COMPACTION_FACTOR, ChangedRows, Flush, FlushBacklog, Overlap, RowsPlan, RowsToPlace,
    },
    disk::{Disk, SPARE_SLOTS, SlotRoom},
    engine::{
        compactor::Compactor,
        retention::Retention,
        store::{Health, KeptChanges, Store},
    },
    staged::ChunkWriter,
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

impl Flusher {
    /// Returns the growth of the log after which a flush is due, in bytes. The later a flush comes,
    /// the more of the changes have replaced each other, and the fewer SSTables a read looks at.
    fn flush_bytes(store: &Store, retention: &Retention) -> u64 {
        let table_bytes = store.config.format.table_bytes as u64;
        // A range that grows from nothing begins with short intervals.
        let flushed_bytes = store.rows_bytes().min(store.manifest.slots() as u64 * table_bytes);
        // Each record describes all chunks, so a large transaction should take few.
        let flushed_bytes = flushed_bytes + store.staged.tables().len() as u64 * table_bytes;
        let history_bytes = retention.history.max_base_segments().saturating_mul(table_bytes);
        let room_bytes = history_bytes.min(u64::from(store.max_slots) * table_bytes / FILE_PART);
        Self::limit_flush_bytes(store, (LOG_PER_ROWS * flushed_bytes).min(room_bytes))
    }

    /// Returns true if `bytes` are at least [`Flusher::flush_bytes`], mostly without computing
    /// that.
    #[inline]
    pub(in crate::engine) fn reaches_flush_bytes(
        store: &Store,
        retention: &Retention,
        bytes: u64,
    ) -> bool {
        bytes >= store.config.flush_bytes && bytes >= Self::flush_bytes(store, retention)
    }

    /// Raises an interval to a part of the rows, and then applies the configuration and the memory.
    fn limit_flush_bytes(store: &Store, bytes: u64) -> u64 {
        let most_bytes = store.config.flush_bytes.saturating_mul(MAX_FLUSH_FACTOR);
        let bytes = bytes.max(store.rows_bytes() / ROWS_PART);
        bytes
            .min(store.memory_share_bytes / MEMORY_PART)
            .clamp(store.config.flush_bytes, most_bytes)
    }

    pub(in crate::engine) fn has_many_changes(store: &Store, retention: &Retention) -> bool {
        let rows_bytes = match store.has_tables() {
            true => store.changed_bytes(),
            false if store.has_staged() => store.rows_bytes(),
            false => 0,
        };
        let bytes = rows_bytes + store.flushable_chunk_bytes();
        bytes > store.config.format.inline_bytes
            && Self::reaches_flush_bytes(store, retention, bytes)
            && !store.has_kept_changes()
    }

    pub(in crate::engine) fn may_flush_kept_changes(store: &Store, disk: &Disk) -> bool {
        let table_bytes = store.config.format.table_bytes as u64;
        store.kept_changes.as_ref().is_some_and(|kept| {
            kept.compacts
                || !store.memtable.changed_spans().is_empty()
                || disk.free_slots() > kept.free_slots
                || store.memtable.kept_rows_bytes() + table_bytes <= kept.rows_bytes
        })
    }

    pub(in crate::engine) fn withdraw_flush_request(&mut self, store: &mut Store) {
        (store.is_flush_requested, self.is_compaction_requested) = (false, false);
    }

    pub(in crate::engine) fn request_smaller_record(&mut self, store: &mut Store) {
        let few_bytes = store
            .changed_bytes()
            .max(store.staged.dirty_bytes())
            .max(store.config.format.inline_bytes);
        self.is_compaction_requested |= store.manifest.spans_bytes() > few_bytes;
        store.request_flush();
    }

    /// Requests a flush if dropped chunks still take many slots, or much of the last record.
    pub(in crate::engine) fn request_release_of_chunks(&self, store: &mut Store) {
        let were_kept = store.kept_changes.as_ref().is_some_and(|kept| kept.has_chunks);
        let is_due =
            store.staged.is_mostly_released() || were_kept && store.flushable_chunk_bytes() == 0;
        store.is_flush_requested |= is_due && self.current.is_none();
    }

    /// Decides the next flush, or returns `None` if it must wait.
    pub(in crate::engine) fn plan_flush(
        &mut self,
        cx: &mut Parts<'_>,
        options: FlushOptions,
        now: Now,
        disk: &mut Disk,
    ) -> Option<FlushPlan> {
        assert!(self.current.is_none(), "a flush begins during another");
        if cx.cloner.is_cloning() {
            return None;
        }
        cx.retention.follow_hold(cx.store, disk);
        if cx.retention.awaits_hold(cx.store, disk) {
            return None;
        }
        let chunks = Self::plan_chunks(cx.store, disk)?;
        let history_slots = cx.retention.reserve_for_history(cx.store, disk)?;
        // A base consists of SSTables.
        let wants_base = cx.compactor.full.wants_base();
        let needs_tables =
            options.prefers_tables || cx.retention.needs_base(cx.store, wants_base, now);
        let rows =
            self.plan_rows(cx.store, cx.retention, cx.compactor, history_slots, needs_tables, disk);
        if rows == RowsPlan::Wait
            || !self.fits_record(cx.store, cx.retention, rows, &chunks, options.max_record_bytes)
        {
            return None;
        }
        // The memtable would forget how it differs from the SSTables that reads use.
        let drops_tables = rows == RowsPlan::Record && !cx.store.readable.current().is_empty();
        if drops_tables && cx.cloner.catch_up.reads_memtable() {
            return None;
        }
        let is_much = cx.store.changed_bytes() > cx.store.config.format.inline_bytes;
        if is_much && !rows.flushes_all() || !matches!(rows, RowsPlan::Tables { .. }) {
            // Its slots are needed, or its SSTables are replaced anyway.
            cx.compactor.cancel_merge();
        }
        let record_bytes = match rows {
            _ if rows.flushes_all() => 0,
            RowsPlan::Record => cx.store.rows_bytes(),
            _ => cx.store.changed_bytes(),
        };
        if drops_tables && cx.retention.history.is_spilling() {
            // The next spill needs no base.
            cx.retention.end_volatile_history();
        }
        cx.compactor.install_relocation(cx.store, cx.retention, disk);
        let is_base = record_bytes == 0 && cx.retention.needs_base(cx.store, wants_base, now);
        let history = cx.retention.begin_history_flush(cx.store, is_base);
        let keeps_much = record_bytes > cx.store.config.format.inline_bytes;
        let keeps_chunks = Self::keeps_many_chunks(cx.store, &chunks);
        cx.store.kept_changes = (keeps_much || keeps_chunks).then(|| KeptChanges {
            free_slots: disk.free_slots(),
            compacts: keeps_much && matches!(rows, RowsPlan::Tables { slice_bytes: 1.., .. }),
            rows_bytes: cx.store.memtable.kept_rows_bytes(),
            has_chunks: keeps_chunks && disk.max_slots() > 0,
        });
        self.planned_slots = disk.available();
        Some(FlushPlan { rows, chunks, history, is_in_tables: record_bytes == 0 })
    }

    /// Decides where the dirty chunks go, or returns `None` if the file must grow first. They
    /// leave the spare slots to compaction.
    fn plan_chunks(store: &Store, disk: &mut Disk) -> Option<ChunksPlan> {
        if store.flushable_chunk_bytes() == 0 {
            return Some(ChunksPlan::Record);
        }
        let slots = store.staged.needed_slots(store.config.format);
        match disk.room_for(slots.saturating_add(SPARE_SLOTS + disk.overflow_slots())) {
            SlotRoom::Ready => {
                let mut writer = Box::new(ChunkWriter::new(store.config.format));
                writer.reserve(slots, disk);
                Some(ChunksPlan::Tables(writer))
            }
            SlotRoom::Growing => None,
            SlotRoom::Full => Some(ChunksPlan::Record),
        }
    }

    fn keeps_many_chunks(store: &Store, chunks: &ChunksPlan) -> bool {
        matches!(chunks, ChunksPlan::Record) && store.flushable_chunk_bytes() > 0
    }

    /// Returns false if the rows and the chunks that a flush leaves in its record exceed a limit.
    fn fits_record(
        &self,
        store: &Store,
        retention: &Retention,
        rows: RowsPlan,
        chunks: &ChunksPlan,
        max_bytes: Option<u64>,
    ) -> bool {
        let record_bytes = match (rows.flushes_all(), Self::keeps_many_chunks(store, chunks)) {
            (true, false) => return true,
            (true, true) => retention.manifest_bytes(store) + store.flushable_chunk_bytes(),
            (false, false) => self.record_bytes(store, retention) - store.flushable_chunk_bytes(),
            (false, true) => self.record_bytes(store, retention),
        };
        max_bytes.is_some_and(|max_bytes| record_bytes <= max_bytes)
    }

    /// Decides where the rows of a flush go.
    fn plan_rows(
        &self,
        store: &Store,
        retention: &Retention,
        compactor: &Compactor,
        history_slots: u64,
        needs_tables: bool,
        disk: &mut Disk,
    ) -> RowsPlan {
        if store.health == Health::CanNotCompact {
            return RowsPlan::Tables { slice_bytes: 0, changed: ChangedRows::Record };
        }
        let (memtable, sizes) = (&store.memtable, store.config.format);
        let slice_bytes = COMPACTION_FACTOR.saturating_mul(Self::limit_flush_bytes(store, 0));
        let idle_slice_bytes = match self.is_compaction_requested {
            true => slice_bytes.max(memtable.rows_bytes() / COMPACTED_PART).max(1),
            false if compactor.full.is_compacting() => slice_bytes,
            false => 0,
        };
        let rows = RowsToPlace {
            all_bytes: memtable.rows_bytes(),
            changed_bytes: memtable.changed_bytes(),
            mean_bytes: memtable.mean_row_bytes(),
            tables: store.manifest.slots() as u64,
            overflow_slots: disk.overflow_slots().into(),
            table_bytes: sizes.table_bytes as u64,
            inline_bytes: if needs_tables { 0 } else { sizes.inline_bytes },
            is_in_memory: memtable.is_in_memory(),
            deleted_bytes: memtable.rows_bytes() - memtable.kept_rows_bytes(),
            exhausted_slots: self.exhausted_slots,
            history_slots,
            idle_slice_bytes,
            overlap: Self::overlap(store, retention, compactor),
        };
        rows.plan(disk)
    }

    fn overlap(store: &Store, retention: &Retention, compactor: &Compactor) -> Overlap {
        let Store { memtable, manifest, .. } = store;
        let is_short = manifest.runs().last().is_none_or(|it| it.tables.len() < APPENDED_TABLES);
        // The SSTables of a merge may join the last run too.
        let may_append = !compactor.has_merge() && (is_short || !retention.is_recorded(store));
        let lowest = memtable.lowest_changed_key().filter(|_| memtable.changed_spans().is_empty());
        if may_append && lowest.is_some_and(|lowest| manifest.can_append(lowest)) {
            Overlap::None
        } else if manifest.runs().len() > FEW_RUNS {
            Overlap::ManyRuns
        } else if store.has_staged() {
            Overlap::Staged
        } else {
            Overlap::Bytes(manifest.changes_bytes())
        }
    }

    /// Returns the backlog of a flush that begins now.
    pub(super) fn flush_backlog(store: &Store, plan: RowsPlan, logged_bytes: u64) -> FlushBacklog {
        let (changed_bytes, slice_bytes) = match plan {
            _ if !plan.flushes_all() => return FlushBacklog::default(),
            RowsPlan::Tables { slice_bytes, .. } => (store.changed_bytes(), slice_bytes),
            _ => (0, store.rows_bytes()),
        };
        let work_bytes =
            Flush::work_bytes(changed_bytes, slice_bytes, store.memtable.mean_row_bytes());
        FlushBacklog {
            memory_bytes: store.changes_memory_bytes(logged_bytes),
            work_bytes,
            done_bytes: 0,
        }
    }
}
