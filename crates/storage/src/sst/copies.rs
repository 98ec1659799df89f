//! Replaces SSTables by their copies in other slots.

use std::{collections::BTreeMap, sync::Arc};

use super::{table::SsTable, table_list::SsTableList};
use crate::disk::Slot;

/// Copies of some SSTables.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    /// By the slots of their originals.
    tables: BTreeMap<u32, Arc<SsTable>>,
    /// While these are held, no other SSTable has one of their slots.
    originals: Vec<Arc<SsTable>>,
    /// Lists before and after their change, by their first slot. Many bases of a history share one.
    lists: BTreeMap<u32, [SsTableList; 2]>,
}

impl Copies {
    /// Adds the copy of an SSTable in a slot.
    pub(crate) fn add(&mut self, original: &Arc<SsTable>, slot: Slot) {
        let keys = (original.first_key.clone(), original.last_key.clone());
        self.insert(original, Arc::new(SsTable::new(slot, original.extent, keys)));
    }

    /// Adds the copy that another engine has made below `kept_slots`. Returns false if none has.
    pub(crate) fn add_shared(&mut self, original: &Arc<SsTable>, kept_slots: u32) -> bool {
        let copy =
            original.copy.lock().upgrade().filter(|it| it.slot.highest_number() < kept_slots);
        copy.map(|copy| self.insert(original, copy)).is_some()
    }

    fn insert(&mut self, original: &Arc<SsTable>, copy: Arc<SsTable>) {
        self.tables.insert(original.slot.number(), copy);
        self.originals.push(original.clone());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// Offers the copies to the other engines that have the originals. They must be durable.
    pub(crate) fn share(&self) {
        for original in &self.originals {
            *original.copy.lock() = Arc::downgrade(&self.of_table(original));
        }
    }

    /// Returns the copy of an SSTable, or the SSTable itself if it has none.
    pub(crate) fn of_table(&self, table: &Arc<SsTable>) -> Arc<SsTable> {
        self.tables.get(&table.slot.number()).unwrap_or(table).clone()
    }

    /// Replaces the originals in a list.
    pub(crate) fn replace_in(&mut self, list: &mut SsTableList) {
        let Some(first) = list.get(0).map(|table| table.slot.number()) else { return };
        if let Some([_, after]) = self.lists.get(&first).filter(|[it, _]| it.is_clone_of(list)) {
            return list.clone_from(after);
        }
        let before = list.clone();
        for (at, table) in before.iter().enumerate() {
            if let Some(copy) = self.tables.get(&table.slot.number()) {
                list.splice(at..at + 1, vec![copy.clone()]);
            }
        }
        self.lists.insert(first, [before, list.clone()]);
    }

    /// Returns the slots of the originals.
    pub(crate) fn into_originals(self) -> Vec<Arc<Slot>> {
        self.originals.iter().map(|table| table.slot.clone()).collect()
    }
}
