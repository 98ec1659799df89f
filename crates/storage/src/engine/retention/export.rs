//! Prepares the data for another replica, with the old versions that its readers will need.
//!
//! A record lists the history of a retention. Without a retention, the old versions are in the
//! memtable or in a volatile history. An export then waits for a spill, and lists that history.

use super::Retention;
use crate::{engine::store::Store, format::SharedItem, record::Export};

/// An export beside rows may always have this many segments of the history in its items.
const UNFLUSHED_SEGMENTS: u64 = 4;

impl Retention {
    pub(in crate::engine) fn await_export(&mut self, is_awaited: bool) {
        self.awaits_export = is_awaited;
    }

    #[inline]
    pub(in crate::engine) fn can_export(&self, store: &Store) -> bool {
        let has_all = match self.keeps_history(store) {
            true => !self.history.is_spilling(),
            false => !store.has_old_versions(),
        };
        has_all || !self.awaits_export
    }

    pub(in crate::engine) fn is_export_due(&self, store: &Store) -> bool {
        self.awaits_export && self.can_export(store)
    }

    pub(in crate::engine) fn export_history(
        &self,
        store: &mut Store,
    ) -> Option<(Export, Vec<SharedItem>)> {
        self.history_ts(store).filter(|_| !self.history.is_volatile())?;
        let table_bytes = store.config.format.table_bytes as u64;
        let max_bytes = store.config.flush_bytes.max(UNFLUSHED_SEGMENTS * table_bytes);
        if self.history.memory_bytes() > max_bytes {
            return None;
        }
        let (ticket, mut items) = (store.new_ticket(), store.staged.to_items());
        items.extend(self.history.to_all_items().into_iter().map(SharedItem::from));
        Some((Export::new(ticket, store.staged.tables().chain(self.history.tables())), items))
    }
}
