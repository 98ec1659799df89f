//! Counts the memory of a replica, and frees it.

use std::mem;

use palisade_storage::{Evicted, Store};

use super::Replica;
use crate::{
    memory_use::{FlushBacklog, MemoryUse},
    state_machine::StateMachine,
    tables::{Flush, RowsPlan},
    turn::Turn,
};

/// Tables that are looked at with each step of an eviction, to drop their indexes.
const EVICTED_TABLES: usize = 8;

/// No checkpoint is requested to free less memory than this part of `checkpoint_bytes`.
const LEAST_RELEASED_PART: u64 = 16;

/// A checkpoint that is to free memory keeps this part of the entries.
const KEPT_ENTRIES_PART: usize = 4;

impl Replica {
    /// Corrects the memory of this replica in the total of all.
    pub(crate) fn count_memory(&mut self, total: &mut MemoryUse) {
        let (rows, entries) = (self.memory_of_rows(), self.memory_of_entries());
        let counted = MemoryUse {
            all_bytes: rows.all_bytes + entries.all_bytes + self.history.memory_bytes(),
            unflushed_bytes: rows.unflushed_bytes,
            entries_bytes: entries.entries_bytes,
            fixed_bytes: rows.fixed_bytes + entries.fixed_bytes,
        };
        total.replace(mem::replace(&mut self.counted_memory, counted), counted);
    }

    fn memory_of_rows(&self) -> MemoryUse {
        let state = &self.applied.state;
        let StateMachine::Keys { store, .. } = state else { return MemoryUse::default() };
        let checkpoint = self.snapshots.checkpoint.as_ref();
        let mut memory = MemoryUse {
            all_bytes: store.memory_bytes(),
            unflushed_bytes: checkpoint.map_or(0, |checkpoint| checkpoint.backlog.left_bytes()),
            ..MemoryUse::default()
        };
        let few_bytes = self.least_released_bytes().max(self.config.tables.inline_bytes);
        if state.rows_bytes() <= few_bytes {
            memory.fixed_bytes = store.newest_memory_bytes();
        } else if state.changed_bytes() <= few_bytes {
            memory.fixed_bytes = store.changed_memory_bytes();
        } else if self.can_release() {
            memory.unflushed_bytes += self.changes_memory_bytes(store);
        }
        memory
    }

    /// Returns the memory of the changes since the last checkpoint began. A key that is written
    /// again adds no row, but an entry and a version that stay until a checkpoint ends.
    fn changes_memory_bytes(&self, store: &Store) -> u64 {
        store.changed_memory_bytes().max(2 * self.schedule.grown_bytes())
    }

    fn memory_of_entries(&self) -> MemoryUse {
        let mut memory =
            MemoryUse { all_bytes: self.group.entries_bytes(), ..MemoryUse::default() };
        let applied_bytes = memory.all_bytes.saturating_sub(self.unapplied_bytes);
        if applied_bytes <= self.least_released_bytes() {
            memory.fixed_bytes = applied_bytes;
        } else if self.can_release() && !self.group.has_surplus_entries() {
            memory.entries_bytes = applied_bytes;
        }
        memory
    }

    fn least_released_bytes(&self) -> u64 {
        self.config.checkpoint_bytes / LEAST_RELEASED_PART
    }

    /// Returns false if a checkpoint can't begin, or would leave the changes in the log.
    fn can_release(&self) -> bool {
        self.can_take_checkpoint() && self.kept_changes.is_none()
    }

    /// Returns the backlog of a checkpoint that begins now, and writes all changes to tables.
    pub(super) fn flush_backlog(&self, plan: RowsPlan) -> FlushBacklog {
        let state = &self.applied.state;
        let StateMachine::Keys { store, .. } = state else { return FlushBacklog::default() };
        let (changed_bytes, slice_bytes) = match plan {
            RowsPlan::Tables { slice_bytes, .. } => (state.changed_bytes(), slice_bytes),
            _ => (0, state.rows_bytes()),
        };
        let work_bytes = Flush::work_bytes(changed_bytes, slice_bytes, state.mean_row_bytes());
        FlushBacklog { memory_bytes: self.changes_memory_bytes(store), work_bytes, done_bytes: 0 }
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
        self.schedule.request();
    }

    /// Returns the bytes of entries that stay in memory after a checkpoint, for followers that lag.
    pub(super) fn kept_entries_bytes(&self, turn: &Turn<'_>) -> usize {
        let has_receiver = self.snapshots.has_receiver(turn.now.monotonic_us);
        if !has_receiver && !self.has_others() {
            return 0;
        }
        let history_bytes = (self.history_tables() * self.config.tables.table_bytes) as u64;
        let sent_bytes = if has_receiver { history_bytes } else { 0 };
        // Entries must not take the memory of rows.
        let snapshot_bytes =
            (self.applied.state.snapshot_bytes() + sent_bytes).min(self.config.memory_bytes / 4);
        let keep_bytes = self.schedule.keep_bytes(snapshot_bytes, has_receiver);
        if self.releases_entries && !has_receiver {
            return keep_bytes.min(self.counted_memory.entries_bytes as usize / KEPT_ENTRIES_PART);
        }
        keep_bytes
    }

    /// Drops rows from memory that are in tables. Looks at `max_keys` keys at most.
    pub(crate) fn evict(&mut self, max_keys: usize) -> Evicted {
        if let Some(hand) = self.evicting_table {
            self.evicting_table = self.evict_indexes(hand);
        }
        let evicted = match &mut self.applied.state {
            StateMachine::Keys { store, .. } => store.evict(max_keys),
            StateMachine::Control(_) => Evicted { has_seen_all: true, ..Evicted::default() },
        };
        if evicted.has_seen_all {
            // An index serves many reads. So it is looked at only once all rows were.
            self.evicting_table.get_or_insert(0);
        }
        evicted
    }

    /// Drops indexes from memory that were not used lately. Looks at a few tables from the one with
    /// number `hand` on. Returns the number after them, or `None` at the end.
    fn evict_indexes(&self, hand: usize) -> Option<usize> {
        let of_history = self.history.tables().iter().skip(hand.saturating_sub(self.tables.len()));
        let next = self.tables.tables_after(hand).chain(of_history);
        let seen = next.take(EVICTED_TABLES).inspect(|table| table.index.evict()).count();
        (seen == EVICTED_TABLES).then_some(hand + seen)
    }
}
