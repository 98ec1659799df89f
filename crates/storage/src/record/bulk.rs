//! Stores rows that come in the order of their keys, without a memtable.

use bytes::{Bytes, BytesMut};
use palisade_clock::Timestamp;

use crate::{
    disk::Disk,
    format::{Item, Items, SharedItem, put_row, row_bytes},
    manifest::{Cursor, Manifest, Run},
    memtable::LiveData,
    read::LatestRow,
    sst::{NoSlot, SsTableWriter, TableFormat},
    staged::{ChunkWriter, Staged},
};

/// Writes sorted rows and staged chunks to SSTables, unless they are few enough for a record.
#[derive(Debug)]
pub struct BulkWriter {
    inline_bytes: u64,
    /// The encoded rows, while they are few.
    few_rows: Option<BytesMut>,
    writer: SsTableWriter,
    live: LiveData,
    /// The first chunks, which stay in the record, and the writer of the others.
    staged: Staged,
    chunks: ChunkWriter,
    /// The size of all chunks.
    chunk_bytes: u64,
}

/// The rows of a [`BulkWriter`]. Their slots stay in use as long as this value.
#[derive(Debug, Default)]
pub struct BulkRows {
    /// The encoded rows, if they are in no SSTable.
    pub(crate) inline: Bytes,
    pub(crate) manifest: Manifest,
    pub(crate) live: LiveData,
    pub(crate) staged: Staged,
}

impl BulkWriter {
    /// Creates a writer of SSTables in this format.
    pub fn new(format: TableFormat) -> Self {
        let (few_rows, writer) = (Some(BytesMut::new()), SsTableWriter::new(format));
        Self {
            inline_bytes: format.inline_bytes,
            few_rows,
            writer,
            live: LiveData::default(),
            staged: Staged::default(),
            chunks: ChunkWriter::new(format),
            chunk_bytes: 0,
        }
    }

    /// Returns true if no row was added.
    pub(crate) fn is_empty(&self) -> bool {
        self.few_rows.as_ref().is_some_and(BytesMut::is_empty)
    }

    /// Returns true if the rows fit a record with so many more bytes.
    pub(crate) fn stays_inline(&self, bytes: usize) -> bool {
        self.few_rows.as_ref().is_some_and(|few| (few.len() + bytes) as u64 <= self.inline_bytes)
    }

    /// Adds a row whose key is above all earlier ones.
    ///
    /// # Errors
    ///
    /// [`NoSlot`] if the file is full. The writer must be dropped.
    pub fn push(
        &mut self,
        key: &[u8],
        row: Option<(Timestamp, &Bytes)>,
        disk: &mut Disk,
    ) -> Result<(), NoSlot> {
        self.live.add(key, row.map(|(_, value)| value));
        if self.stays_inline(row_bytes(key, row))
            && let Some(few) = &mut self.few_rows
        {
            put_row(few, key, row);
            return Ok(());
        }
        if let Some(few) = self.few_rows.take() {
            for (key, row) in decoded_rows(few.freeze()) {
                self.writer.push(&key, row.as_ref().map(|(ts, value)| (*ts, value)), disk)?;
            }
        }
        self.writer.push(key, row, disk).map(drop)
    }

    /// Returns true if the chunks fit a record with so many more bytes.
    pub(crate) fn chunks_stay_inline(&self, bytes: usize) -> bool {
        self.chunk_bytes + bytes as u64 <= self.inline_bytes
    }

    /// Adds a [staged](crate::Engine::stage) chunk whose id is above all earlier ones.
    ///
    /// # Errors
    ///
    /// [`NoSlot`] if the file is full. The writer must be dropped.
    pub(crate) fn push_staged(
        &mut self,
        id: u64,
        chunk: &Bytes,
        disk: &mut Disk,
    ) -> Result<(), NoSlot> {
        if self.chunks_stay_inline(chunk.len()) {
            self.staged.add(id, Bytes::copy_from_slice(chunk));
        } else {
            self.chunks.push(id, chunk, disk)?;
        }
        self.chunk_bytes += chunk.len() as u64;
        Ok(())
    }

    /// Writes the last SSTable.
    ///
    /// # Errors
    ///
    /// [`NoSlot`] if the file is full.
    pub fn finish(mut self, disk: &mut Disk) -> Result<BulkRows, NoSlot> {
        let mut rows = BulkRows { live: self.live, staged: self.staged, ..BulkRows::default() };
        self.chunks.finish(disk)?.into_iter().for_each(|table| rows.staged.add_table(table));
        match self.few_rows {
            Some(few) => rows.inline = few.freeze(),
            None => {
                let tables = self.writer.finish(disk)?;
                rows.manifest.add(Run::new(Cursor::default().next_round(), tables));
            }
        }
        Ok(rows)
    }
}

impl BulkRows {
    /// Returns the items of a record with these rows and chunks.
    pub fn to_items(&self) -> Vec<SharedItem> {
        self.row_items().into_iter().chain(self.staged.to_items()).collect()
    }

    pub(crate) fn row_items(&self) -> Vec<SharedItem> {
        if self.manifest.is_empty() {
            return Vec::from_iter((!self.inline.is_empty()).then(|| self.inline.clone().into()));
        }
        self.manifest.to_record(self.live)
    }
}

/// Decodes the rows that a writer has kept inline.
pub(crate) fn decoded_rows(rows: Bytes) -> impl Iterator<Item = LatestRow> {
    Items::new(rows).map(|decoded| match decoded {
        Ok((Item::Row { key, row }, _)) => (key, row),
        other => unreachable!("a row was encoded, not {other:?}"),
    })
}
