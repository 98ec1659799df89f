//! Rebuilds the data of an engine from a record. Rows in SSTables stay there until they are needed.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_wire::{MAX_COUNT, Reader, WireError};
use thiserror::Error;

use super::stored::StoredData;
use crate::{
    disk::Disk,
    fault::StorageFault,
    format::{Item, RecordItem},
    history::{History, HistoryBuilder},
    manifest::{Cursor, Manifest, RangeTombstones, Run},
    memtable::{LiveData, Memtable},
    sst::{SsTable, SsTableList, SsTableRecord},
    staged::{ChunkTable, Staged},
};

/// Why a record can't be decoded. Not retryable.
#[derive(Debug, Error)]
pub enum RecordError {
    /// This build did not write it.
    #[error(transparent)]
    Invalid(#[from] WireError),
    /// The record of another engine lists a different SSTable in this slot.
    #[error("two records list different SSTables in slot {0}")]
    SlotInUse(u32),
}

/// Collects the data of a record, item by item.
#[derive(Debug, Default)]
pub struct RecordDecoder {
    memtable: Box<Memtable>,
    /// By their slots in the record. The manifest and the bases of the history share some.
    tables: BTreeMap<u32, Arc<SsTable>>,
    live: LiveData,
    manifest: Manifest,
    history: HistoryBuilder,
    staged: Box<Staged>,
    /// The key of the last row. Keys come in order, each once.
    last_key: Option<Bytes>,
    /// The highest timestamp of a version.
    newest_ts: Timestamp,
    planted: Planted<StorageFault>,
}

impl RecordDecoder {
    /// Creates a decoder that breaks a rule, in tests.
    pub fn with_fault(planted: Planted<StorageFault>) -> Self {
        Self { planted, ..Self::default() }
    }

    /// Takes the next item, and marks the slots of its SSTables as used. Records that list the same
    /// SSTable share it.
    ///
    /// # Errors
    ///
    /// [`RecordError`].
    pub fn add(&mut self, item: RecordItem, disk: &mut Disk) -> Result<(), RecordError> {
        let counts_one = self.planted.is(StorageFault::CountOneOwner);
        self.add_item(item.0, &mut |listed| {
            let slot = match listed.find_shared(disk) {
                Some(_) if counts_one => disk.claim_again(listed.slot),
                Some(table) => return Ok(table),
                None => listed.claim(disk).ok_or(RecordError::SlotInUse(listed.slot))?,
            };
            let table = Arc::new(listed.into_table(slot));
            table.share(disk);
            Ok(table)
        })
    }

    /// Returns the data after the last item. `last_ts` is the timestamp of the last transaction.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the SSTables are out of order, or if a version is above `last_ts`.
    pub fn finish(self, last_ts: Timestamp) -> Result<StoredData, WireError> {
        let Self { mut memtable, manifest, mut history, staged, newest_ts, .. } = self;
        if !manifest.is_ordered() {
            return Err(WireError::Invalid("the tables of a range are out of order"));
        }
        if newest_ts.max(history.end_items()?) > last_ts {
            return Err(WireError::Invalid("a snapshot has timestamps above its last commit"));
        }
        memtable.restored(last_ts);
        let history = Box::new(History::from_builder(history, &manifest));
        Ok(StoredData { memtable, manifest, history, staged })
    }

    /// Takes the next item. `claim` returns an SSTable that the item lists.
    ///
    /// # Errors
    ///
    /// That of `claim`, or [`WireError`] if this build did not write the item.
    pub(crate) fn add_item<E: From<WireError>>(
        &mut self,
        item: Item,
        claim: &mut impl FnMut(SsTableRecord) -> Result<Arc<SsTable>, E>,
    ) -> Result<(), E> {
        match item {
            Item::Live(live) => self.live = live,
            Item::Cursor(cursor) => {
                if self.history.last_base().is_none() {
                    self.set_in_tables(self.live);
                }
                *self.target() = Manifest::at(Cursor::decode(&mut Reader::new(cursor))?);
            }
            Item::Tables(run) => {
                let (written, mut reader) = with_position(run)?;
                let mut tables = Vec::new();
                while reader.remaining() > 0 {
                    tables.push(self.table(&mut reader, claim)?);
                }
                self.push(written, RangeTombstones::default(), SsTableList::new(tables));
            }
            Item::RangeTombstones(run) => {
                let (written, mut reader) = with_position(run)?;
                self.push(written, RangeTombstones::decode(&mut reader)?, SsTableList::default());
            }
            Item::SharedRun(run) => {
                let (written, _) = with_position(run)?;
                let shared =
                    self.history.previous_base().and_then(|base| base.written_at(&written));
                let shared = shared.ok_or(WireError::Invalid("a base shares a missing run"))?;
                self.push(written, RangeTombstones::default(), shared.clone());
            }
            Item::Base { at_ts, first_segment } => self.history.add_base(at_ts, first_segment),
            Item::Segments(segments) => {
                let mut reader = Reader::new(segments);
                while reader.remaining() > 0 {
                    let number = reader.u64()?;
                    let period = [reader.u64()?, reader.u64()?].map(Timestamp::from_bits);
                    let table = self.table(&mut reader, claim)?;
                    self.history.add_segment(number, period, table);
                }
            }
            Item::Pin(until_ts) => self.history.begin_pin(until_ts),
            Item::OpenSegment(number) => self.history.begin_open_segment(number),
            Item::Write(write) => self.history.add_write(&write),
            Item::Row { key, row } => {
                self.check_row(&key, row.as_ref().map(|(ts, _)| *ts))?;
                self.add_row(&key, row);
            }
            Item::Chunk(id, chunk) => self.staged.add(id, Bytes::copy_from_slice(&chunk)),
            Item::ChunkTable(listed) => {
                let mut reader = Reader::new(listed);
                let table = claim(SsTableRecord::decode(&mut reader)?)?;
                self.staged.add_table(ChunkTable::decode(table, &mut reader)?);
            }
            Item::SsTable(_) => return Err(WireError::Invalid("a table is out of place").into()),
        }
        Ok(())
    }

    /// Returns true if an item has described the SSTables of the state.
    pub(crate) fn has_manifest(&self) -> bool {
        !self.memtable.is_in_memory() || !self.manifest.is_empty()
    }

    /// Takes the SSTables with all rows.
    pub(crate) fn set_manifest(&mut self, manifest: Manifest, live: LiveData) {
        self.manifest = manifest;
        self.set_in_tables(live);
    }

    /// Takes in that the rows are in SSTables, except for those that are added later. `live` says
    /// how many rows there are, about.
    fn set_in_tables(&mut self, live: LiveData) {
        *self.memtable = Memtable::in_tables(live);
    }

    /// Checks a row that comes after the last one.
    ///
    /// # Errors
    ///
    /// [`WireError`] if it does not.
    pub(crate) fn check_row(
        &mut self,
        key: &Bytes,
        ts: Option<Timestamp>,
    ) -> Result<(), WireError> {
        if self.last_key.as_ref().is_some_and(|last| *last >= *key) {
            return Err(WireError::Invalid("the keys of a snapshot are not in order"));
        }
        self.newest_ts = self.newest_ts.max(ts.unwrap_or_default());
        self.last_key = Some(key.clone());
        Ok(())
    }

    /// Adds a row that was checked. Copies the value: a part of the message would keep all of it in
    /// memory.
    pub(crate) fn add_row(&mut self, key: &[u8], row: Option<(Timestamp, Bytes)>) {
        let row = row.map(|(ts, value)| (ts, Bytes::copy_from_slice(&value)));
        self.memtable.restore(key, row);
    }

    /// Takes in that an SSTable or the history has a version at a timestamp.
    pub(crate) fn observe(&mut self, ts: Timestamp) {
        self.newest_ts = self.newest_ts.max(ts);
    }

    /// Returns the SSTables that the next items belong to. Those of the state come first.
    fn target(&mut self) -> &mut Manifest {
        self.history.last_base().unwrap_or(&mut self.manifest)
    }

    fn push(&mut self, written: Cursor, range_tombstones: RangeTombstones, tables: SsTableList) {
        self.target().push(Run { written, range_tombstones, tables });
    }

    fn table<E: From<WireError>>(
        &mut self,
        reader: &mut Reader,
        claim: &mut impl FnMut(SsTableRecord) -> Result<Arc<SsTable>, E>,
    ) -> Result<Arc<SsTable>, E> {
        let record = SsTableRecord::decode(reader)?;
        if let Some(known) = self.tables.get(&record.slot) {
            return Ok(known.clone());
        }
        let (number, table) = (record.slot, claim(record)?);
        self.tables.insert(number, table.clone());
        Ok(table)
    }
}

/// Decodes the position of compaction with which an item begins.
fn with_position(item: Bytes) -> Result<(Cursor, Reader), WireError> {
    let mut reader = Reader::new(item);
    let position = Cursor::decode(&mut reader)?;
    if position.round >= MAX_COUNT {
        return Err(WireError::Invalid("a round of compaction is too high"));
    }
    Ok((position, reader))
}
