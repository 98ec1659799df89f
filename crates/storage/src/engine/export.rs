//! Prepares the data for another replica, with the old versions that its readers will need.
//!
//! A record lists the history of a retention. Without a retention, the old versions are in the
//! memtable or in a volatile history. An export then waits for a spill, and lists that history.

use super::Engine;
use crate::{disk::Disk, format::SharedItem, record::Export};

/// An export beside rows may always have this many segments of the history in its items.
const UNFLUSHED_SEGMENTS: u64 = 4;

impl Engine {
    /// Returns true if the memtable serves reads below the last transaction.
    pub fn has_old_versions(&self) -> bool {
        self.horizon_ts() < self.last_ts()
    }

    /// Sets whether an export with all old versions is awaited, and requests its flush once the
    /// engine [can export](Engine::can_export). Repeat the call with each tick.
    pub fn await_export(&mut self, is_awaited: bool, disk: &Disk) {
        self.flushes.awaits_export = is_awaited && disk.max_slots() > 0;
        self.flushes.is_requested |= self.is_export_due() && self.flushes.current.is_none();
    }

    /// Returns false while a flush that begins now would lack versions for the awaited export.
    pub fn can_export(&self) -> bool {
        let has_all = match self.keeps_history() {
            true => !self.history.is_spilling(),
            false => !self.has_old_versions(),
        };
        has_all || !self.flushes.awaits_export
    }

    pub(super) fn is_export_due(&self) -> bool {
        self.flushes.awaits_export && self.can_export()
    }

    /// Returns the SSTables of the record that was just taken, and the items that must follow those
    /// of the record. These list a volatile history and a pin, if the export was awaited.
    pub fn export(&mut self) -> (Export, Vec<SharedItem>) {
        let ticket = self.new_ticket();
        let flush = self.flushes.current.as_ref();
        // The record also lists chunks that were dropped during its flush.
        let chunks = flush.into_iter().flat_map(|it| it.chunks.tables());
        let tables = self.manifest.tables().chain(chunks);
        let items = flush.and_then(|it| it.export_items.clone());
        if self.history.is_volatile() && items.as_ref().is_none_or(Vec::is_empty) {
            return (Export::new(ticket, tables), Vec::new());
        }
        let (pin_items, pinned) =
            if items.is_some() { self.history.export_pin() } else { Default::default() };
        let items = items.into_iter().flatten().chain(pin_items.into_iter().map(SharedItem::from));
        (Export::new(ticket, tables.chain(self.history.tables()).chain(&pinned)), items.collect())
    }

    /// Like [`Engine::export_staged`], with the present history. It needs no flush, and so no free
    /// slot. Returns `None` if records list no history, or if so much of it is in no SSTable that
    /// the receiver's log may lack the room.
    pub fn export_history(&mut self, disk: &mut Disk) -> Option<(Export, Vec<SharedItem>)> {
        self.history_ts().filter(|_| !self.history.is_volatile())?;
        let table_bytes = self.config.format.table_bytes as u64;
        let max_bytes = self.config.flush_bytes.max(UNFLUSHED_SEGMENTS * table_bytes);
        if self.history.memory_bytes() > max_bytes {
            disk.count_abandoned_history();
            return None;
        }
        let (ticket, mut items) = (self.new_ticket(), self.staged.to_items());
        items.extend(self.history.to_all_items().into_iter().map(SharedItem::from));
        Some((Export::new(ticket, self.staged.tables().chain(self.history.tables())), items))
    }
}
