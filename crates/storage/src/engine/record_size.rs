//! The size of the next record, for an owner that must keep room for it in its log.

use super::{Engine, Health, KeptChanges};
use crate::disk::Disk;

impl Engine {
    /// Returns about how many bytes the rows of all keys take in their encoding.
    pub fn rows_bytes(&self) -> u64 {
        self.memtable.rows_bytes()
    }

    pub(super) fn changed_bytes(&self) -> u64 {
        self.memtable.changed_bytes()
    }

    /// Returns at most how many bytes the rows and chunks take that are in no SSTable or flush.
    pub fn unflushed_bytes(&self) -> u64 {
        self.unflushed_rows_bytes() + self.staged.dirty_bytes()
    }

    fn unflushed_rows_bytes(&self) -> u64 {
        if self.has_rows_in_record() { self.rows_bytes() } else { self.changed_bytes() }
    }

    /// Returns true if some rows are in SSTables.
    pub fn has_tables(&self) -> bool {
        !self.manifest.is_empty()
    }

    /// Returns how many slots the SSTables of the present rows take.
    pub fn manifest_slots(&self) -> u64 {
        self.manifest.slots() as u64
    }

    /// Returns true if the last flush has left many changed rows or chunks in its record.
    pub fn has_kept_changes(&self) -> bool {
        self.flushes.kept_changes.is_some()
    }

    /// Returns at most how many bytes the record takes, even if the file is full.
    pub fn record_bytes(&self) -> u64 {
        let rows_bytes = match self.has_rows_in_record() {
            true => self.rows_bytes(),
            // If the flush in progress is abandoned, its changes are left to the next one.
            false => self.changed_bytes() + self.taken_bytes() + self.manifest.record_bytes(),
        };
        rows_bytes + self.history_record_bytes() + self.staged.record_bytes()
    }

    /// Returns the part of [`Engine::record_bytes`] that another flush can move to SSTables, or
    /// drop.
    pub fn releasable_bytes(&self, disk: &Disk) -> u64 {
        let has_grown = |kept: &KeptChanges| disk.can_grow() && disk.free_slots() > kept.free_slots;
        let takes_rows =
            disk.max_slots() > 0 && self.flushes.kept_changes.as_ref().is_none_or(has_grown);
        let compacts =
            !self.has_rows_in_record() && disk.can_grow() && self.health != Health::CanNotCompact;
        let inline_bytes = self.config.format.inline_bytes;
        let much = |bytes, can_leave| if can_leave && bytes > inline_bytes { bytes } else { 0 };
        much(self.unflushed_rows_bytes(), takes_rows)
            + much(self.staged.dirty_bytes(), takes_rows)
            + much(self.manifest.spans_bytes(), compacts)
    }

    /// Returns the part of [`Engine::record_bytes`] that the flush in progress moves to SSTables.
    pub fn flushing_bytes(&self) -> u64 {
        let keeps_rows = self.has_rows_in_record() || self.has_kept_changes();
        self.staged.flushing_bytes() + if keeps_rows { 0 } else { self.taken_bytes() }
    }

    /// Returns at most how many bytes the lists of all SSTables take in a record, once
    /// compaction has dropped all but a few range tombstones.
    pub fn manifest_bytes(&self) -> u64 {
        let dropped_bytes =
            self.manifest.spans_bytes().saturating_sub(self.config.format.inline_bytes);
        self.manifest.record_bytes() - dropped_bytes
            + self.history_record_bytes()
            + self.staged.list_bytes()
    }

    /// Requests a flush that frees the larger part of [`Engine::releasable_bytes`].
    pub fn request_smaller_record(&mut self) {
        let few_bytes = self
            .changed_bytes()
            .max(self.staged.dirty_bytes())
            .max(self.config.format.inline_bytes);
        self.flushes.is_compaction_requested |= self.manifest.spans_bytes() > few_bytes;
        self.request_flush();
    }

    /// Returns true if no row is in an SSTable, or if the next record takes them all back.
    fn has_rows_in_record(&self) -> bool {
        !self.has_tables()
            || self.rows_bytes() <= self.config.format.inline_bytes && self.is_in_memory()
    }

    /// Returns the bytes of the changed rows that the flush in progress has still to place.
    pub(super) fn taken_bytes(&self) -> u64 {
        self.flushes.current.as_ref().map_or(0, |flush| flush.taken_bytes)
    }
}
