//! What an engine does about damaged SSTables, and how their intact rows are read.

use std::sync::Arc;

use bytes::Bytes;

use super::{Engine, Health};
use crate::{
    disk::Disk,
    memtable::KeyBounds,
    read::{LoadedRows, ReadTable, SalvagedSpan, SalvagedSpans, Wanted},
    sst::{Damaged, SsTable},
};

/// What the SSTable in a slot is needed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotUse {
    /// The present rows, or staged chunks.
    Rows,
    /// Only the history.
    History,
    /// Nothing that the last record lists.
    Obsolete,
}

impl Engine {
    /// Returns the SSTables of the manifest, the history and the chunks. Some may be there twice.
    pub(super) fn all_tables(&self) -> impl Iterator<Item = &Arc<SsTable>> {
        self.manifest.tables().chain(self.history.tables()).chain(self.staged.tables())
    }

    /// Returns the highest slot that the last record lists.
    pub fn last_slot(&self) -> Option<u32> {
        self.all_tables().map(|table| table.slot.highest_number()).max()
    }

    /// Returns what the SSTable in a slot is needed for.
    pub fn use_of(&self, slot: u32) -> SlotUse {
        if self.manifest.has_slot(slot) || self.staged.has_slot(slot) {
            SlotUse::Rows
        } else if self.history.has_slot(slot) {
            SlotUse::History
        } else {
            SlotUse::Obsolete
        }
    }

    /// Returns true if loads may read the SSTable in a slot.
    pub fn reads_slot(&self, slot: u32) -> bool {
        self.readable.current().has_slot(slot) || self.staged.has_slot(slot)
    }

    /// Keeps a damaged slot from being written again until the next start.
    pub fn retire(&self, slot: u32, disk: &mut Disk) {
        let mut tables = self.all_tables().chain(self.readable.current().tables());
        if let Some(table) = tables.find(|table| table.slot.includes(slot)) {
            disk.retire(&table.slot);
        }
    }

    /// Suspends optional work, and ends the merge and the relocation: an import may need their
    /// slots.
    pub fn begin_repair(&mut self) {
        (self.merge, self.space.relocation) = (None, None);
        self.health = self.health.max(Health::InRepair);
    }

    /// Resumes all work, after the damaged rows were replaced or deleted.
    pub fn end_repair(&mut self) {
        self.health = Health::Sound;
    }

    /// Requests a flush of the changed rows that damage has kept in the record.
    pub fn flush_kept_changes(&mut self) {
        self.flushes.kept_changes = None;
        self.request_flush();
    }

    /// Treats a key whose row is damaged as one that no SSTable has.
    pub fn assume_absent(&mut self, key: &[u8]) {
        self.memtable.load_key(key, None);
    }

    /// Loads the row of a key into the memtable, on the caller's thread.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if an SSTable that may have it is.
    pub fn load_now(&mut self, key: &[u8], read: &ReadTable) -> Result<(), Damaged> {
        let loaded = self.new_load(Wanted::key(key)).carry_out(&**read)?;
        self.keep(&LoadedRows::new(loaded, self.readable.current().clone()));
        Ok(())
    }

    /// Returns the latest rows in consecutive spans, which cover all keys. Reads all SSTables on
    /// the caller's thread, and goes on behind damage.
    pub fn salvage<'a>(&'a self, read: &'a ReadTable) -> impl Iterator<Item = SalvagedSpan> {
        SalvagedSpans::new(self.readable.current(), read).map(|salvaged| {
            let mut rows = Vec::new();
            let take = |key: &[u8], ts, value: &Bytes| {
                rows.push((Bytes::copy_from_slice(key), ts, value.clone()));
                true
            };
            let bounds = (&salvaged.span.begin[..], salvaged.span.end.as_deref());
            let page = self.memtable.page_with(
                bounds,
                &salvaged.rows,
                self.last_ts(),
                false,
                usize::MAX,
                take,
            );
            page.expect("the latest versions are kept");
            SalvagedSpan { rows, ..salvaged }
        })
    }

    /// Returns the range tombstones since the last flush. Damage within them loses no row.
    pub fn unflushed_range_tombstones(&self) -> &[KeyBounds] {
        self.memtable.changed_spans()
    }
}
