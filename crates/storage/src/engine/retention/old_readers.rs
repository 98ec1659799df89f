//! Keeps open snapshots, watches and backups from holding memory that writers need.

use palisade_base::Work;
use palisade_clock::Timestamp;

use super::{Busy, Retention};
use crate::{disk::Disk, engine::store::Store, history::History};

/// Old readers may hold this part of an engine's memory. Their reads are faster there than in the
/// history.
const HELD_PART: u64 = 8;

/// A tick gives a spill this part of its work.
const SPILL_PART: u64 = 4;

impl Retention {
    /// Moves what old readers need to the history once they hold much memory or an export is
    /// awaited, and drops it after the last one. No reader is below `readers_ts`. Versions above
    /// `recent_ts` stay in memory for readers that are not known yet. Returns true if it has
    /// dropped the history.
    pub(in crate::engine) fn serve_readers(
        &mut self,
        store: &mut Store,
        (readers_ts, recent_ts): (Timestamp, Timestamp),
        busy: Busy,
        disk: &Disk,
        work: &mut Work,
    ) -> bool {
        let budget_bytes = (store.memory_share_bytes / HELD_PART).max(store.least_released_bytes());
        self.readers.update(readers_ts, &store.memtable, budget_bytes);
        if !busy.defers_hold {
            self.follow_hold(store, disk);
        }
        self.history.release_pin(readers_ts);
        let are_known = self.readers.are_known(recent_ts);
        if !are_known && self.history.is_volatile() {
            // The GC watermark does not wait for unknown readers.
            self.readers.release(store.watermark_ts());
        }
        let is_needed =
            !are_known || self.readers.are_passed() || self.awaits_export || self.is_held();
        let hold_much = disk.max_slots() > 0 && self.readers.held_bytes(recent_ts) > budget_bytes;
        if self.history.is_spilling() {
            let bytes = (work.left_bytes() / SPILL_PART) as usize;
            work.keys(0, bytes);
            self.advance_spill(store, bytes);
        } else if hold_much && self.keeps_history(store) {
            self.readers.release(recent_ts.min(store.last_ts()));
        } else if (hold_much || !self.can_export(store)) && !busy.flushes_clone {
            // A clone could not inherit a history that begins during its flush.
            self.begin_spill(store);
        } else if self.history.is_volatile() && !is_needed {
            self.end_volatile_history();
            return true;
        }
        false
    }

    pub(super) fn advance_spill(&mut self, store: &mut Store, bytes: usize) {
        // The copy leaves the memory with the next flush.
        store.is_flush_requested |=
            self.history.advance_spill(&store.memtable, bytes, &store.config);
    }

    /// Drops the history at once. No record lists its own SSTables, and those that it shares with a
    /// record are in the manifest, or among the obsolete ones.
    pub(in crate::engine) fn end_volatile_history(&mut self) {
        *self.history = History::default();
    }
}
