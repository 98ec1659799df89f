//! Drops versions that no read can see.

use std::collections::VecDeque;

use palisade_clock::Timestamp;

use super::{Memtable, Tables, slots::Slot};

impl Memtable {
    /// Raises the GC watermark to `watermark_ts`, but not above the last transaction: the next one
    /// may be older than the caller expects, and reads at the GC watermark must not change. Then
    /// drops at most `max_writes` versions and tombstones that no read can see. Returns true if
    /// more can be dropped.
    pub fn collect(&mut self, watermark_ts: Timestamp, max_writes: usize) -> bool {
        self.watermark_ts = self.watermark_ts.max(watermark_ts.min(self.last_ts));
        for _ in 0..max_writes {
            // Versions first: the version that a delete replaced is due no later than the delete.
            let has_dropped_recent = self.recent.collect(self.watermark_ts);
            let collected = self.replaced.collect(self.watermark_ts)
                || self.collect_absent()
                || self.collect_deleted()
                || self.collect_range_tombstone();
            if !collected && !has_dropped_recent {
                return false;
            }
        }
        let is_due = |deletes: &VecDeque<(Timestamp, _)>| {
            deletes.front().is_some_and(|(ts, _)| *ts <= self.watermark_ts)
        };
        let has_due = self.replaced.is_due(self.watermark_ts)
            || is_due(&self.written_deletes)
            || is_due(&self.deleted) && !self.has_unwritten_deletes();
        let has_others = !self.absent.is_empty() || self.has_range_tombstones(self.watermark_ts);
        has_due || self.recent.are_due(self.watermark_ts) || has_others
    }

    /// Removes the oldest absent key, unless it was written since. Returns false if there is none.
    fn collect_absent(&mut self) -> bool {
        let Some(id) = self.absent.pop_front() else { return false };
        let is_absent =
            |slot: &Slot| slot.newest == (Timestamp::ZERO, None) && slot.changed_in == 0;
        if self.slots.get(id).is_some_and(is_absent) {
            self.remove(id);
        }
        true
    }

    /// Takes the oldest tombstone if it is at or below the GC watermark, and removes its key if
    /// that was not written since. Returns true if it took a tombstone.
    fn collect_deleted(&mut self) -> bool {
        let is_due = |(ts, _): &mut (Timestamp, _)| *ts <= self.watermark_ts;
        let mut due = self.written_deletes.pop_front_if(is_due);
        if due.is_none() && !self.has_unwritten_deletes() {
            due = self.deleted.pop_front_if(is_due);
        }
        let Some((ts, id)) = due else { return false };
        // A later step of the same transaction may have reused the slot for another tombstone.
        let is_garbage = |slot: &Slot| slot.newest == (ts, None) && self.is_written(slot);
        if self.slots.get(id).is_some_and(is_garbage) {
            self.remove(id);
        }
        true
    }

    /// Returns true if the oldest tombstone hides a row in an SSTable, until a later SSTable has
    /// the delete.
    fn has_unwritten_deletes(&self) -> bool {
        let Some((ts, id)) = self.deleted.front() else { return false };
        let slot = self.slots.get(*id).filter(|slot| slot.newest == (*ts, None));
        slot.is_some_and(|slot| !self.is_written(slot))
    }

    /// Returns true if the newest version of a key is in an SSTable, or none is needed.
    pub(super) fn is_written(&self, slot: &Slot) -> bool {
        let written = |tables: &Tables| tables.written.map(|written| written.rows);
        self.tables.as_ref().is_none_or(|tables| Some(slot.changed_in) <= written(tables))
    }

    /// Returns the number of replaced versions and tombstones that await collection.
    pub fn garbage(&self) -> usize {
        self.replaced.len() + self.deleted.len() + self.written_deletes.len()
    }

    /// Returns true if something can be collected, now or once its timestamp is old enough.
    pub fn has_garbage(&self) -> bool {
        let has_deleted = !self.deleted.is_empty() && !self.has_unwritten_deletes();
        let has_versions = self.replaced.len() + self.recent.len() + self.written_deletes.len() > 0;
        let has_spans = self.has_range_tombstones(Timestamp::MAX);
        has_versions || !self.absent.is_empty() || has_deleted || has_spans
    }

    /// Drops up to `max_keys` keys and as many replaced versions of a memtable that is no longer
    /// needed. Returns false once all are dropped. Dropping a large memtable at once takes long.
    pub fn drop_keys(&mut self, max_keys: usize) -> bool {
        for _ in 0..max_keys {
            self.replaced.drop_first();
            self.recent.collect(Timestamp::MAX);
            if let Some(id) = self.keys.pop_last() {
                self.slots.remove(id);
            }
        }
        !self.keys.is_empty() || self.replaced.len() > 0
    }
}
