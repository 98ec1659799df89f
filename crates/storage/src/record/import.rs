//! Receives the data of another engine: its rows, or its SSTables and their record. Both are
//! written to the file on arrival, and both may come with a history.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::{Reader, WireError};
use thiserror::Error;

use super::{
    bulk::{BulkWriter, decoded_rows},
    decoder::RecordDecoder,
    stored::StoredData,
};
use crate::{
    config::EngineConfig,
    disk::{Disk, MAX_PENDING_TABLES, SlotRoom},
    format::{Item, RecordItem, SharedItem, TABLE},
    sst::{NoSlot, Scrub, SsTable, SsTableRecord, TableFormat},
    staged::ChunkWriter,
};

/// SSTables that are being written, at most: more than a flush may have, so that the flush of
/// another engine does not hold back an import.
const MAX_PENDING_IMPORTED: u64 = 4 * MAX_PENDING_TABLES;

/// Slots that are requested ahead of an import.
const SLOTS_AHEAD: u32 = 64;

/// SSTables that one part of an import may begin, at most.
const PART_TABLES: u32 = 4;

/// Why an import must be dropped.
#[derive(Debug, Error)]
pub enum ImportError {
    /// No engine produces these items. Not retryable.
    #[error(transparent)]
    Invalid(#[from] WireError),
    /// The file has no free slot. Retryable from the beginning.
    #[error("the file of the SSTables is full")]
    Full,
}

/// The data of another engine, as far as it has arrived.
#[derive(Debug)]
pub struct Import {
    format: TableFormat,
    has_retention: bool,
    decoder: RecordDecoder,
    rows: BulkWriter,
    /// The SSTables that no item has listed yet, by their slots at the source.
    tables: BTreeMap<u32, (SsTableRecord, Arc<SsTable>)>,
    /// The id of the last chunk that has arrived outside of SSTables.
    last_chunk: Option<u64>,
}

impl Import {
    /// Begins an import for an engine with these settings. Without a retention, an imported history
    /// is kept only for old readers, and is in no record.
    pub fn new(config: &EngineConfig) -> Self {
        Self {
            format: config.format,
            has_retention: config.history_us > 0,
            decoder: RecordDecoder::default(),
            rows: BulkWriter::new(config.format),
            tables: BTreeMap::new(),
            last_chunk: None,
        }
    }

    /// Makes the record list the imported history also without a retention, because the engine is
    /// going to have a [hold](crate::Request::Hold).
    pub fn hold_history(&mut self) {
        self.has_retention = true;
    }

    /// Returns true if the disk can take the encoded items of `part` now. Makes the file grow.
    ///
    /// # Errors
    ///
    /// [`ImportError::Full`].
    pub fn has_room(&self, part: &[u8], disk: &mut Disk) -> Result<bool, ImportError> {
        let is_inline =
            self.rows.stays_inline(part.len()) && self.rows.chunks_stay_inline(part.len());
        if part.first() != Some(&TABLE) && is_inline {
            return Ok(true);
        }
        has_room_for_tables(part.len(), self.format, disk)
    }

    /// Takes the next item, which may be untrusted.
    ///
    /// # Errors
    ///
    /// [`ImportError`].
    pub fn add(&mut self, item: RecordItem, disk: &mut Disk) -> Result<(), ImportError> {
        match item.0 {
            Item::Row { key, row } => {
                let row = row.as_ref().map(|(ts, value)| (*ts, value));
                self.decoder.check_row(&key, row.map(|(ts, _)| ts))?;
                self.rows.push(&key, row, disk).map_err(|NoSlot| ImportError::Full)
            }
            Item::SsTable(table) => self.add_table(table, disk),
            Item::Chunk(id, chunk) => self.add_chunk(id, &chunk, disk),
            item => self.decoder.add_item(item, &mut |listed| {
                let arrived = self.tables.remove(&listed.slot).filter(|(it, _)| *it == listed);
                Ok(arrived.ok_or(WireError::Invalid("a named table has not arrived"))?.1)
            }),
        }
    }

    /// Takes the next item of an engine on the same disk, which shares its SSTables.
    pub(crate) fn add_shared(&mut self, item: RecordItem, disk: &Disk) -> Result<(), WireError> {
        self.decoder.add_item(item.0, &mut |listed| {
            listed.find_shared(disk).ok_or(WireError::Invalid("a shared table was released"))
        })
    }

    fn add_chunk(&mut self, id: u64, chunk: &Bytes, disk: &mut Disk) -> Result<(), ImportError> {
        if self.last_chunk.replace(id) >= Some(id) {
            return Err(WireError::Invalid("staged chunks are out of order").into());
        }
        self.rows.push_staged(id, chunk, disk).map_err(|NoSlot| {
            // With small slots, a chunk may need more than were requested ahead.
            disk.request_slots(ChunkWriter::max_slots([chunk.len()].into_iter(), self.format));
            ImportError::Full
        })
    }

    /// Checks all of an SSTable, and writes it to a slot.
    fn add_table(&mut self, item: Bytes, disk: &mut Disk) -> Result<(), ImportError> {
        let mut reader = Reader::new(item);
        let (record, content) = (SsTableRecord::decode(&mut reader)?, reader.rest());
        if content.len() > record.max_bytes(self.format.table_bytes) {
            return Err(WireError::Invalid("a table exceeds its slot").into());
        }
        let slot = disk.take_all(content.len() as u64, self.format.table_bytes as u32);
        let table = Arc::new(record.clone().into_table(slot.ok_or(ImportError::Full)?));
        let newest_ts = Scrub::of_content(table.clone(), &content);
        self.decoder.observe(newest_ts.map_err(|damaged| WireError::Invalid(damaged.what))?);
        disk.write(&table.slot, content);
        self.tables.insert(record.slot, (record, table));
        Ok(())
    }

    /// Returns the data, and the items of its record on this disk. The record may be logged once
    /// the disk's last write is durable. `last_ts` is the timestamp of the last transaction.
    ///
    /// # Errors
    ///
    /// [`ImportError`].
    pub fn finish(
        self,
        last_ts: Timestamp,
        disk: &mut Disk,
    ) -> Result<(StoredData, Vec<SharedItem>), ImportError> {
        let Self { mut decoder, rows, has_retention, .. } = self;
        let has_manifest = decoder.has_manifest();
        if has_manifest && !rows.is_empty() {
            return Err(WireError::Invalid("a snapshot has tables and rows").into());
        }
        let rows = rows.finish(disk).map_err(|NoSlot| ImportError::Full)?;
        let mut items = rows.row_items();
        decoded_rows(rows.inline).for_each(|(key, row)| decoder.add_row(&key, row));
        if !rows.manifest.is_empty() {
            decoder.set_manifest(rows.manifest, rows.live);
        }
        let mut data = decoder.finish(last_ts)?;
        if data.memtable.is_in_memory() != data.manifest.is_empty() {
            return Err(
                WireError::Invalid("a snapshot lacks the position of its compaction").into()
            );
        }
        if has_manifest && !data.manifest.is_empty() {
            items = data.manifest.to_record(data.memtable.live());
        }
        data.staged.append(rows.staged);
        items.extend(data.staged.to_items());
        if has_retention {
            items.extend(data.history.to_all_items().into_iter().map(SharedItem::from));
        } else {
            data.history.make_volatile();
        }
        Ok((data, items))
    }
}

/// Returns true if the disk can take about one SSTable's worth of rows now, and one item of
/// `item_bytes` bytes. Makes the file grow.
///
/// # Errors
///
/// [`ImportError::Full`].
pub(crate) fn has_room_for_tables(
    item_bytes: usize,
    format: TableFormat,
    disk: &mut Disk,
) -> Result<bool, ImportError> {
    disk.room_for(SLOTS_AHEAD);
    match disk.room_for(PART_TABLES + (item_bytes / format.table_bytes) as u32) {
        SlotRoom::Ready => Ok(disk.keeps_up(MAX_PENDING_IMPORTED)),
        SlotRoom::Growing => Ok(false),
        SlotRoom::Full => Err(ImportError::Full),
    }
}
