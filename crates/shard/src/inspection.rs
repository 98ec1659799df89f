//! What a shard has on disk, read without starting it.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_replication::Planted;
use palisade_wire::RangeId;

use crate::{
    Recovered, ShardError,
    snapshot_items::Item,
    stored_tables::{self, StoredTables},
    tables::{Scrub, Table, TableSlots},
};

/// The data of a range on disk. The log has entries that it does not hold.
#[derive(Debug)]
pub struct StoredRange {
    /// The range.
    pub range: RangeId,
    /// Index of the last entry that its checkpoint covers.
    pub checkpoint_index: u64,
    /// Number of entries after it.
    pub entries: u64,
    /// Bytes of the checkpoint's record in the log.
    pub record_bytes: u64,
    /// Bytes of all keys and their newest values, as of the checkpoint, about.
    pub data_bytes: u64,
    /// Bytes of changed rows that are in the record, and in no table.
    pub changed_bytes: u64,
    /// Number of sorted runs that its tables form.
    pub runs: usize,
    /// Its tables, the oldest first.
    pub tables: Vec<StoredTable>,
    /// The tables that only its history has.
    pub history_tables: Vec<StoredTable>,
    /// The timestamp from which on the history has all versions. `None` if there is no history.
    pub history_ts: Option<Timestamp>,
    /// The timestamp of the checkpoint. Without a history, earlier ones can't be read.
    pub checkpoint_ts: Timestamp,
}

/// A table of a range.
#[derive(Debug)]
pub struct StoredTable(Arc<Table>);

/// Returns the ranges of a shard, from what its log held.
///
/// # Errors
///
/// [`ShardError`] if this build can't read a checkpoint, or if two name the same table.
pub fn stored_ranges(recovered: Recovered) -> Result<Vec<StoredRange>, ShardError> {
    let mut slots = TableSlots::default();
    let groups = recovered.groups.into_iter();
    let ranges = groups.map(|(range, mut group)| {
        let mut stored = StoredRange {
            range,
            checkpoint_index: 0,
            entries: group.entries.len() as u64,
            record_bytes: 0,
            data_bytes: 0,
            changed_bytes: 0,
            runs: 0,
            tables: Vec::new(),
            history_tables: Vec::new(),
            history_ts: None,
            checkpoint_ts: Timestamp::ZERO,
        };
        if let Some(snapshot) = &mut group.snapshot {
            let (built, StoredTables { state: tables, history }) =
                stored_tables::restore(range, snapshot, &mut slots)?;
            (stored.checkpoint_index, stored.record_bytes) = (snapshot.index, built.bytes);
            (stored.data_bytes, stored.runs) = (built.state.rows_bytes(), tables.runs().len());
            stored.changed_bytes = built.state.changed_bytes();
            stored.tables = tables.tables().cloned().map(StoredTable).collect();
            let of_state: BTreeSet<_> = stored.tables.iter().map(StoredTable::slot).collect();
            let others = history.tables().iter().cloned().map(StoredTable);
            stored.history_tables = others.filter(|it| !of_state.contains(&it.slot())).collect();
            (stored.history_ts, stored.checkpoint_ts) = (history.first_ts(), built.last_ts);
        }
        Ok(stored)
    });
    ranges.collect()
}

impl StoredTable {
    /// Returns the number of its slot in the file of the tables.
    pub fn slot(&self) -> u32 {
        self.0.slot.number()
    }

    /// Returns its size in bytes, with its index.
    pub fn bytes(&self) -> u64 {
        self.0.extent.bytes()
    }

    /// Returns the size of its index, which is its last part, in bytes.
    pub fn index_bytes(&self) -> u64 {
        self.0.extent.index_bytes.into()
    }

    /// Returns its first and its last key.
    pub fn keys(&self) -> [&Bytes; 2] {
        [&self.0.first_key, &self.0.last_key]
    }

    /// Returns the keys of a table of the state, each with the timestamp of its row, or `None` for
    /// a deleted key. `content` is the whole table.
    ///
    /// # Errors
    ///
    /// The check that fails, if the table is damaged.
    pub fn versions(
        &self,
        content: &Bytes,
    ) -> Result<Vec<(Bytes, Option<Timestamp>)>, &'static str> {
        let mut versions = Vec::new();
        let index = content.get(self.0.extent.data_bytes as usize..).map(Bytes::copy_from_slice);
        let index = self.0.decode_index(index).map_err(|damaged| damaged.what)?;
        let read = self.0.items(&index, 0..index.blocks(), content, Planted::default(), |item| {
            let Item::Row { key, row } = item else { return false };
            versions.push((key, row.map(|(ts, _)| ts)));
            true
        });
        read.map(|()| versions).map_err(|damaged| damaged.what)
    }

    /// Compares the table with its checksums. `read` returns a part of a slot, given in bytes, or
    /// `None` if the disk can't read it.
    ///
    /// # Errors
    ///
    /// The check that fails, if the table is damaged.
    pub fn verify(
        &self,
        mut read: impl FnMut(u32, Range<u32>) -> Option<Bytes>,
    ) -> Result<(), &'static str> {
        let mut scrub = Scrub::new(self.0.clone());
        while let Some(part) = scrub.next_part() {
            let bytes = read(part.slot, part.offset..part.offset + part.bytes);
            scrub.read(bytes).map_err(|damaged| damaged.what)?;
        }
        Ok(())
    }
}
