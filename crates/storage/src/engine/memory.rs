//! Counts the memory of an engine, and frees it.

use super::Engine;
use crate::{
    compaction::{Flush, FlushBacklog, RowsPlan},
    disk::Disk,
    memtable::Evicted,
};

/// SSTables that are looked at with each step of an eviction, to drop their indexes.
const EVICTED_TABLES: usize = 8;

/// No flush is requested to free less memory than this part of `flush_bytes`.
const LEAST_RELEASED_PART: u64 = 16;

/// Replaced versions and tombstones that count as few, however small the data is.
const LITTLE_GARBAGE: usize = 100_000;

/// The memory of an engine, in bytes, about.
#[derive(Clone, Copy, Debug, Default)]
pub struct EngineMemory {
    /// The memtable, the history, the staged chunks and the seeds.
    pub all_bytes: u64,
    /// Changed rows and chunks that the flush in progress has not written yet.
    pub flushing_bytes: u64,
    /// Changed rows, their history and chunks that another flush would write.
    pub changed_bytes: u64,
    /// Rows and chunks that are too few for a flush.
    pub fixed_bytes: u64,
}

impl Engine {
    /// Takes in what limits the size of flushes: this engine's share of the memory for rows, and
    /// the size that the file can have.
    pub fn set_room(&mut self, memory_share_bytes: u64, disk: &Disk) {
        (self.memory_share_bytes, self.max_slots) = (memory_share_bytes, disk.max_slots());
    }

    /// Returns the memory in use. The log has grown by `logged_bytes` since the last flush began.
    pub fn memory(&self, logged_bytes: u64) -> EngineMemory {
        let seeded_bytes = self.seeding.as_ref().map_or(0, |it| it.memory_bytes());
        let flush = self.flushes.current.as_ref();
        let mut memory = EngineMemory {
            all_bytes: self.memtable.memory_bytes()
                + self.history.memory_bytes()
                + self.staged.memory_bytes()
                + seeded_bytes,
            flushing_bytes: flush.map_or(0, |it| it.backlog.left_bytes() + it.chunks.left_bytes()),
            ..EngineMemory::default()
        };
        let few_bytes = self.least_released_bytes().max(self.config.format.inline_bytes);
        let (rows_bytes, changed_bytes) = (self.rows_bytes(), self.changed_bytes());
        if rows_bytes <= few_bytes {
            memory.fixed_bytes = self.memtable.newest_memory_bytes();
        } else if changed_bytes <= few_bytes {
            memory.fixed_bytes = self.memtable.changed_memory_bytes();
        }
        // The history grows even if few rows change: by a hot key, or by deletes of empty spans.
        if rows_bytes.min(changed_bytes) > few_bytes || self.history.has_sealed_segments() {
            memory.changed_bytes = self.changes_memory_bytes(logged_bytes);
        }
        match self.staged.dirty_bytes() {
            bytes if bytes <= few_bytes => memory.fixed_bytes += bytes,
            bytes => memory.changed_bytes += bytes,
        }
        memory
    }

    /// Returns the least memory that is worth a flush, in bytes.
    pub fn least_released_bytes(&self) -> u64 {
        self.config.flush_bytes / LEAST_RELEASED_PART
    }

    /// Returns the memory of the changes since the last flush began. A key that is written again
    /// adds no row, but a log entry and a version that stay until a flush ends.
    fn changes_memory_bytes(&self, logged_bytes: u64) -> u64 {
        let of_rows_bytes = logged_bytes.saturating_sub(self.staged.dirty_bytes());
        self.memtable.changed_memory_bytes().max(2 * of_rows_bytes)
    }

    /// Returns the backlog of a flush that begins now.
    pub(super) fn flush_backlog(&self, plan: RowsPlan, logged_bytes: u64) -> FlushBacklog {
        let (changed_bytes, slice_bytes) = match plan {
            _ if !plan.flushes_all() => return FlushBacklog::default(),
            RowsPlan::Tables { slice_bytes, .. } => (self.changed_bytes(), slice_bytes),
            _ => (0, self.rows_bytes()),
        };
        let work_bytes =
            Flush::work_bytes(changed_bytes, slice_bytes, self.memtable.mean_row_bytes());
        FlushBacklog {
            memory_bytes: self.changes_memory_bytes(logged_bytes),
            work_bytes,
            done_bytes: 0,
        }
    }

    /// Returns true if the memtable has more garbage than data, and not little.
    pub fn is_mostly_garbage(&self) -> bool {
        self.memtable.garbage() > LITTLE_GARBAGE.max(self.memtable.live().keys as usize)
    }

    /// Drops rows from memory that are in SSTables. Looks at `max_keys` keys at most.
    pub fn evict(&mut self, max_keys: usize) -> Evicted {
        if let Some(hand) = self.evicting_table {
            self.evicting_table = self.evict_indexes(hand);
        }
        let evicted = self.memtable.evict(max_keys);
        if evicted.has_seen_all {
            // An index serves many reads. So it is looked at only once all rows were.
            self.evicting_table.get_or_insert(0);
        }
        evicted
    }

    /// Drops indexes from memory that were not used lately. Looks at a few SSTables from the one
    /// with number `hand` on. Returns the number after them, or `None` at the end.
    fn evict_indexes(&self, hand: usize) -> Option<usize> {
        let of_history = self.history.tables().iter().chain(self.history.pinned_tables());
        let of_history = of_history.skip(hand.saturating_sub(self.manifest.len()));
        let next = self.manifest.tables_after(hand).chain(of_history);
        let seen = next.take(EVICTED_TABLES).inspect(|table| table.index.evict()).count();
        (seen == EVICTED_TABLES).then_some(hand + seen)
    }
}
