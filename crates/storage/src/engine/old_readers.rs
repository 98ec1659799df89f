//! Keeps open snapshots, watches and backups from holding memory that writers need.

use palisade_base::Work;
use palisade_clock::Timestamp;

use super::Engine;
use crate::{disk::Disk, history::History};

/// Old readers may hold this part of an engine's memory. Their reads are faster there than in the
/// history.
const HELD_PART: u64 = 8;

/// A tick gives a spill this part of its work.
const SPILL_PART: u64 = 4;

impl Engine {
    /// Returns the lowest timestamp that the memtable must serve if no reader is below
    /// `readers_ts`. The history serves earlier ones.
    #[inline]
    pub fn memory_ts(&self, readers_ts: Timestamp) -> Timestamp {
        readers_ts.max(self.readers.released_ts())
    }

    /// Moves what old readers need to the history once they hold much memory or an export is
    /// awaited, and drops it after the last one. No reader is below `readers_ts`. Versions above
    /// `recent_ts` stay in memory for readers that are not known yet. Call it before each
    /// [`Engine::tick`].
    pub fn serve_readers(
        &mut self,
        (readers_ts, recent_ts): (Timestamp, Timestamp),
        disk: &Disk,
        work: &mut Work,
    ) {
        let budget_bytes = (self.memory_share_bytes / HELD_PART).max(self.least_released_bytes());
        self.readers.update(readers_ts, &self.memtable, budget_bytes);
        self.follow_hold(disk);
        self.history.release_pin(readers_ts);
        let are_known = self.readers.are_known(recent_ts);
        if !are_known && self.history.is_volatile() {
            // The horizon does not wait for unknown readers.
            self.readers.release(self.horizon_ts());
        }
        let is_needed =
            !are_known || self.readers.are_passed() || self.flushes.awaits_export || self.is_held();
        let hold_much = disk.max_slots() > 0 && self.readers.held_bytes(recent_ts) > budget_bytes;
        if self.history.is_spilling() {
            let bytes = (work.left_bytes() / SPILL_PART) as usize;
            work.keys(0, bytes);
            self.advance_spill(bytes);
        } else if hold_much && self.keeps_history() {
            self.readers.release(recent_ts.min(self.last_ts()));
        } else if (hold_much || !self.can_export()) && self.feed.flushing().is_none() {
            // A seed could not inherit a history that begins during its flush.
            self.begin_spill();
        } else if self.history.is_volatile() && !is_needed {
            self.end_volatile_history();
        }
    }

    pub(super) fn advance_spill(&mut self, bytes: usize) {
        // The copy leaves the memory with the next flush.
        self.flushes.is_requested |=
            self.history.advance_spill(&self.memtable, bytes, &self.config);
    }

    /// Drops the history at once. No record lists its own SSTables, and those that it shares with a
    /// record are in the manifest, or among the obsolete ones.
    pub(super) fn end_volatile_history(&mut self) {
        *self.history = History::default();
        if let Some(flush) = &mut self.flushes.current {
            flush.history = None;
        }
    }
}
