//! Staged chunks: opaque bytes that the owner of an engine keeps under an id, invisible to reads.
//!
//! ```text
//! stage ──▶ dirty ── a flush begins ──▶ flushing ── it is durable ──▶ in SSTables ◀──▶ fetched
//! ```
//!
//! Invariants:
//! - A record has exactly the chunks that were staged when its flush began.
//! - An SSTable is read only once it is durable.
//! - An SSTable is released with its last chunk. It is obsolete only for a flush that begins later.
//!
//! Left out: compaction. One chunk keeps a whole slot in use.

mod chunks;
mod fetch;
pub(crate) mod flush;
mod table;
mod writer;

pub(crate) use fetch::ChunkFetch;
pub(crate) use table::ChunkTable;
pub(crate) use writer::ChunkWriter;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    ops::RangeInclusive,
    sync::Arc,
};

use bytes::Bytes;

use crate::{
    disk::Slot,
    format::SharedItem,
    sst::{Copies, SsTable, TableFormat},
};
use chunks::Chunks;

/// The staged chunks of an engine.
#[derive(Debug, Default)]
pub(crate) struct Staged {
    /// Those in no SSTable, and those that the flush in progress writes.
    dirty: Chunks,
    flushing: Chunks,
    /// Copies of some that are in SSTables.
    fetched: Chunks,
    /// Numbered in the order of their writes. Each has a piece of a chunk that is still staged.
    tables: BTreeMap<u64, ChunkTable>,
    /// The id of a chunk and the number of an SSTable, for each id that an SSTable lists.
    places: BTreeSet<(u64, u64)>,
    /// Bytes that listing the SSTables takes.
    list_bytes: u64,
    /// Slots without a staged chunk that a record may still list, in the order of their release.
    released: Vec<Arc<Slot>>,
}

impl Staged {
    pub(crate) fn add(&mut self, id: u64, chunk: Bytes) {
        self.dirty.insert(id, chunk);
    }

    pub(crate) fn add_table(&mut self, table: ChunkTable) {
        if table.ids.is_empty() {
            self.released.push(table.table.slot.clone());
        } else {
            self.list_bytes += table.record_bytes();
            let number = self.tables.last_key_value().map_or(0, |(last, _)| last + 1);
            self.places.extend(table.ids.iter().map(|id| (*id, number)));
            self.tables.insert(number, table);
        }
    }

    /// Adds the chunks that a bulk writer has stored.
    pub(crate) fn append(&mut self, other: Self) {
        self.dirty.append(other.dirty);
        other.tables.into_values().for_each(|table| self.add_table(table));
    }

    /// Returns a chunk if it is in memory.
    pub(crate) fn get(&self, id: u64) -> Option<&Bytes> {
        [&self.dirty, &self.flushing, &self.fetched].into_iter().find_map(|chunks| chunks.get(id))
    }

    /// Drops a chunk. It visits only the SSTables with a piece of it.
    pub(crate) fn remove(&mut self, id: u64) {
        for chunks in [&mut self.dirty, &mut self.flushing, &mut self.fetched] {
            chunks.remove(id);
        }
        for (_, number) in self.places.extract_if(places_of(id), |_| true) {
            let table = self.tables.get_mut(&number).expect("each place has an SSTable");
            self.list_bytes -= table.record_bytes();
            table.ids.remove(&id);
            if table.ids.is_empty() {
                self.released.push(table.table.slot.clone());
                self.tables.remove(&number);
                debug_assert_eq!(
                    self.tables.is_empty(),
                    self.list_bytes == 0,
                    "a record lists only SSTables with chunks"
                );
            } else {
                self.list_bytes += table.record_bytes();
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.dirty.is_empty() && self.flushing.is_empty() && self.tables.is_empty()
    }

    /// Returns the ids of all chunks, in no order. Some may be there several times.
    pub(crate) fn ids(&self) -> impl Iterator<Item = u64> {
        let in_memory = self.dirty.iter().chain(self.flushing.iter()).map(|(id, _)| id);
        in_memory.chain(self.places.iter().map(|(id, _)| *id))
    }

    pub(crate) fn tables(&self) -> impl ExactSizeIterator<Item = &Arc<SsTable>> {
        self.tables.values().map(|it| &it.table)
    }

    /// Returns the SSTables with the pieces of a chunk, in their order.
    pub(crate) fn tables_of(&self, id: u64) -> impl Iterator<Item = &Arc<SsTable>> {
        self.places.range(places_of(id)).map(|(_, number)| &self.tables[number].table)
    }

    pub(crate) fn begin_fetch(&self, id: u64) -> ChunkFetch {
        match self.get(id) {
            Some(chunk) => ChunkFetch::of_content(id, chunk),
            None => ChunkFetch::new(id, self.tables_of(id).cloned().collect()),
        }
    }

    /// Keeps a fetched chunk in memory, unless it was dropped meanwhile.
    pub(crate) fn keep(&mut self, id: u64, chunk: &Bytes) {
        if self.tables_of(id).next().is_some() {
            self.fetched.insert(id, chunk.clone());
        }
    }

    /// Returns the size of the chunks that are in no SSTable, and in no flush.
    pub(crate) fn dirty_bytes(&self) -> u64 {
        self.dirty.bytes()
    }

    /// Returns the size of the chunks that the flush in progress moves to SSTables.
    pub(crate) fn flushing_bytes(&self) -> u64 {
        self.flushing.bytes()
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.record_bytes() + self.fetched.bytes()
    }

    /// Returns how many bytes the list of the SSTables takes in a record.
    pub(crate) fn list_bytes(&self) -> u64 {
        self.list_bytes
    }

    /// Returns the size of [`Staged::to_items`].
    pub(crate) fn record_bytes(&self) -> u64 {
        self.list_bytes + self.dirty.bytes() + self.flushing.bytes()
    }

    /// Returns the items that list the SSTables, and those with the other chunks.
    pub(crate) fn to_items(&self) -> Vec<SharedItem> {
        let mut in_memory = self.flushing.clone();
        in_memory.append(self.dirty.clone());
        self.tables.values().map(ChunkTable::to_item).chain(in_memory.to_items()).collect()
    }

    /// Returns at most how many slots the dirty chunks take.
    pub(crate) fn needed_slots(&self, format: TableFormat) -> u32 {
        ChunkWriter::max_slots(self.dirty.iter().map(|(_, chunk)| chunk.len()), format)
    }

    /// Returns true if a flush would free at least half of the slots.
    pub(crate) fn is_mostly_released(&self) -> bool {
        self.released.len() >= self.tables.len().max(1)
    }

    /// Replaces SSTables by their copies, which must be durable. No flush may be in progress.
    pub(crate) fn use_copies(&mut self, copies: &Copies) {
        self.tables.values_mut().for_each(|it| it.table = copies.of_table(&it.table));
    }

    /// Drops everything, and returns the slots.
    pub(crate) fn clear(&mut self) -> Vec<Arc<Slot>> {
        let Self { tables, released, .. } = mem::take(self);
        tables.values().map(|it| it.table.slot.clone()).chain(released).collect()
    }
}

fn places_of(id: u64) -> RangeInclusive<(u64, u64)> {
    (id, 0)..=(id, u64::MAX)
}

#[cfg(test)]
mod tests {
    use palisade_wire::MAX_CHUNKS;

    use super::*;
    use crate::disk::{Disk, TableProgress};

    #[test]
    fn sstables_of_the_largest_transaction_are_released_with_their_last_chunks() {
        let (mut disk, mut staged) = (Disk::default(), Staged::default());
        disk.set_file(TableProgress { slots: u32::MAX, ..TableProgress::default() });
        let format = TableFormat { table_bytes: 2_000, block_bytes: 400, ..TableFormat::default() };
        let (mut writer, ids) = (ChunkWriter::new(format), 0..u64::from(MAX_CHUNKS));
        ids.clone().for_each(|id| writer.push(id, &vec![7; 900].into(), &mut disk).unwrap());
        writer.finish(&mut disk).unwrap().into_iter().for_each(|table| staged.add_table(table));
        assert!(ids.clone().any(|id| staged.tables_of(id).count() > 1));

        let (kept, dropped): (BTreeSet<_>, _) = ids.partition(|id| id % 7 == 0);
        dropped.into_iter().for_each(|id| staged.remove(id));
        assert_eq!(staged.ids().collect::<BTreeSet<_>>(), kept);
        assert_eq!(staged.list_bytes(), staged.tables.values().map(ChunkTable::record_bytes).sum());
        kept.into_iter().for_each(|id| staged.remove(id));
        assert!(staged.is_empty());
        assert_eq!((staged.list_bytes(), staged.released.len()), (0, disk.used() as usize));
    }
}
