//! Counts the memory of a replica, and frees it.

use std::mem;

use super::Replica;
use crate::{throttle::usage::MemoryUse, turn::Turn};

/// A checkpoint that is to free memory keeps this part of the entries.
const KEPT_ENTRIES_PART: usize = 4;

impl Replica {
    /// Corrects the memory of this replica in the total of all.
    pub(crate) fn count_memory(&mut self, total: &mut MemoryUse) {
        let (rows, entries) =
            (self.engine().memory(self.schedule.grown_bytes()), self.memory_of_entries());
        let changed_bytes = if self.can_release() { rows.changed_bytes } else { 0 };
        let counted = MemoryUse {
            all_bytes: rows.all_bytes + entries.all_bytes,
            unflushed_bytes: rows.flushing_bytes + changed_bytes,
            entries_bytes: entries.entries_bytes,
            fixed_bytes: rows.fixed_bytes + entries.fixed_bytes,
        };
        total.replace(mem::replace(&mut self.counted_memory, counted), counted);
    }

    fn memory_of_entries(&self) -> MemoryUse {
        let mut memory =
            MemoryUse { all_bytes: self.group.entries_bytes(), ..MemoryUse::default() };
        let applied_bytes = memory.all_bytes.saturating_sub(self.unapplied_bytes);
        if applied_bytes <= self.engine().least_released_bytes() {
            memory.fixed_bytes = applied_bytes;
        } else if self.can_release() && !self.group.has_surplus_entries() {
            memory.entries_bytes = applied_bytes;
        }
        memory
    }

    /// Returns false if a checkpoint can't begin, or would leave the changes in the log.
    fn can_release(&self) -> bool {
        self.can_take_checkpoint() && !self.engine().has_kept_changes()
    }

    /// Returns the memory of the entries that a checkpoint can drop. A follower needs all of them
    /// after its snapshot.
    pub(crate) fn releasable_entries_bytes(&self, now_us: u64) -> u64 {
        if self.snapshots.has_receiver(now_us) { 0 } else { self.counted_memory.entries_bytes }
    }

    /// Requests a checkpoint, so that the changed rows can leave the memory, and most entries too
    /// if `with_entries`.
    pub(crate) fn release_memory(&mut self, with_entries: bool) {
        self.releases_entries = with_entries;
        self.applied.engine.request_flush();
    }

    /// Returns the bytes of entries that stay in memory after a checkpoint, for followers that lag.
    pub(super) fn kept_entries_bytes(&self, turn: &Turn<'_>) -> usize {
        let has_receiver = self.snapshots.has_receiver(turn.now.monotonic_us);
        if !has_receiver && !self.has_others() {
            return 0;
        }
        let history_bytes =
            (self.engine().history_tables() * self.config.tables.table_bytes) as u64;
        let sent_bytes = if has_receiver { history_bytes } else { 0 };
        // Entries must not take the memory of rows.
        let snapshot_bytes =
            (self.applied.snapshot_bytes() + sent_bytes).min(self.config.memory_bytes / 4);
        let keep_bytes = self.schedule.keep_bytes(snapshot_bytes, has_receiver);
        if self.releases_entries && !has_receiver {
            return keep_bytes.min(self.counted_memory.entries_bytes as usize / KEPT_ENTRIES_PART);
        }
        keep_bytes
    }
}
