//! The data of a record, before an engine serves it.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;

use crate::{
    config::EngineConfig,
    format::Item,
    history::History,
    manifest::Manifest,
    memtable::Memtable,
    sst::{Scrub, SsTable},
    staged::Staged,
};

/// The data that a record describes.
#[derive(Debug, Default)]
pub struct StoredData {
    pub(crate) memtable: Box<Memtable>,
    pub(crate) manifest: Manifest,
    pub(crate) history: Box<History>,
    pub(crate) staged: Box<Staged>,
}

/// An SSTable of a range.
#[derive(Debug)]
pub struct StoredTable(Arc<SsTable>);

impl StoredData {
    /// Returns the data before the first write.
    pub fn empty(config: &EngineConfig) -> Self {
        let history =
            if config.history_us > 0 { History::of_empty_range() } else { History::default() };
        Self { history: Box::new(history), ..Self::default() }
    }

    /// Returns about how many bytes all rows take in their encoding.
    pub fn rows_bytes(&self) -> u64 {
        self.memtable.rows_bytes()
    }

    /// Returns the bytes of the rows that have changed since the SSTables were written.
    pub fn changed_bytes(&self) -> u64 {
        self.memtable.changed_bytes()
    }

    /// Returns at most how many bytes the manifest, the history and the chunks take in a record.
    pub fn manifest_bytes(&self, config: &EngineConfig) -> u64 {
        self.manifest.record_bytes()
            + self.history.record_bytes(config)
            + self.staged.record_bytes()
    }

    /// Returns the number of sorted runs.
    pub fn runs(&self) -> usize {
        self.manifest.runs().len()
    }

    /// Returns the SSTables of the manifest, the oldest first.
    pub fn tables(&self) -> Vec<StoredTable> {
        self.manifest.tables().cloned().map(StoredTable).collect()
    }

    /// Returns the SSTables that only the history has.
    pub fn history_tables(&self) -> Vec<StoredTable> {
        let current: BTreeSet<_> = self.manifest.tables().map(|it| it.slot.number()).collect();
        let all = self.history.tables().iter().cloned().map(StoredTable);
        all.filter(|table| !current.contains(&table.slot())).collect()
    }

    /// Returns the ids of the staged chunks.
    pub fn staged_ids(&self) -> impl Iterator<Item = u64> {
        self.staged.ids()
    }

    /// Returns the SSTables with staged chunks.
    pub fn staged_tables(&self) -> Vec<StoredTable> {
        self.staged.tables().cloned().map(StoredTable).collect()
    }

    /// Returns the timestamp from which on the history has all versions, if there is one.
    pub fn history_ts(&self) -> Option<Timestamp> {
        self.history.first_ts()
    }
}

impl StoredTable {
    /// Returns the highest of its slots. It has several if it ends with a large row.
    pub fn highest_slot(&self) -> u32 {
        self.0.slot.highest_number()
    }

    /// Returns the number of its first slot in the file of the SSTables.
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

    /// Returns the keys of an SSTable of the state, each with the timestamp of its row, or `None`
    /// for a deleted key. `read` works as for [`Self::verify`].
    ///
    /// # Errors
    ///
    /// The check that fails, if the SSTable is damaged.
    pub fn versions(
        &self,
        read: impl FnMut(u32, Range<u32>) -> Option<Bytes>,
    ) -> Result<Vec<(Bytes, Option<Timestamp>)>, &'static str> {
        let content = &self.0.whole_part(0).read_now(read).ok_or("it can't be read")?;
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

    /// Compares the SSTable with its checksums. `read` returns a part of a slot, given in bytes, or
    /// `None` if the disk can't read it.
    ///
    /// # Errors
    ///
    /// The check that fails, if the SSTable is damaged.
    pub fn verify(
        &self,
        mut read: impl FnMut(u32, Range<u32>) -> Option<Bytes>,
    ) -> Result<(), &'static str> {
        let mut scrub = Scrub::new(self.0.clone());
        while let Some(part) = scrub.next_part() {
            scrub.read(part.read_now(&mut read)).map_err(|damaged| damaged.what)?;
        }
        Ok(())
    }
}
