//! Counts the memory of a replica, and frees it.

use std::mem;

use palisade_storage::Evicted;

use super::Replica;
use crate::{
    memory_use::{FlushBacklog, MemoryUse},
    state_machine::StateMachine,
    tables::{Flush, RowsPlan},
    turn::Turn,
};

/// Tables that are looked at with each step of an eviction, to drop their indexes.
const EVICTED_TABLES: usize = 8;

/// A checkpoint is not worth less memory than this part of `checkpoint_bytes`.
const LEAST_RELEASED_PART: u64 = 16;

/// A checkpoint that is to free memory keeps this part of the entries.
const KEPT_ENTRIES_PART: usize = 4;

impl Replica {
    /// Corrects the memory of this replica in the total of all.
    pub(crate) fn count_memory(&mut self, total: &mut MemoryUse) {
        let (rows_bytes, changed_bytes) = match &self.applied.state {
            StateMachine::Keys { store, .. } => {
                (store.memory_bytes(), store.changed_memory_bytes())
            }
            StateMachine::Control(_) => (0, 0),
        };
        let entries_bytes = self.group.entries_bytes();
        let least_bytes = self.config.checkpoint_bytes / LEAST_RELEASED_PART;
        let can_release = self.can_take_checkpoint() && self.kept_changes.is_none();
        let goes_to_tables =
            self.applied.state.changed_bytes() > least_bytes.max(self.config.tables.inline_bytes);
        let checkpoint = self.snapshots.checkpoint.as_ref();
        let flushing_bytes = checkpoint.map_or(0, |checkpoint| checkpoint.backlog.left_bytes());
        let applied_bytes = entries_bytes.saturating_sub(self.unapplied_bytes);
        let has_entries = applied_bytes > least_bytes && !self.group.has_surplus_entries();
        let counted = MemoryUse {
            all_bytes: rows_bytes + entries_bytes + self.history.memory_bytes(),
            unflushed_bytes: flushing_bytes
                + u64::from(can_release && goes_to_tables) * changed_bytes,
            entries_bytes: u64::from(can_release && has_entries) * applied_bytes,
        };
        total.replace(mem::replace(&mut self.counted_memory, counted), counted);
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
        FlushBacklog { memory_bytes: store.changed_memory_bytes(), work_bytes, done_bytes: 0 }
    }

    /// Requests a checkpoint, so that the changed rows can leave the memory.
    pub(crate) fn release_changes(&mut self) {
        self.schedule.request();
    }

    /// Requests a checkpoint that drops most entries from memory, unless a follower needs them
    /// after its snapshot. Returns true if it has.
    pub(crate) fn release_entries(&mut self, now_us: u64) -> bool {
        self.releases_entries = !self.snapshots.has_receiver(now_us);
        if self.releases_entries {
            self.schedule.request();
        }
        self.releases_entries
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
        // Unlike a flat iterator, slices are skipped at once.
        let lists = self.tables.runs().iter().map(|run| &run.tables[..]);
        let mut skipped = hand;
        let next = lists.chain([self.history.tables()]).flat_map(|tables| {
            let first = skipped.min(tables.len());
            skipped -= first;
            &tables[first..]
        });
        let seen = next.take(EVICTED_TABLES).inspect(|table| table.index.evict()).count();
        (seen == EVICTED_TABLES).then_some(hand + seen)
    }
}
