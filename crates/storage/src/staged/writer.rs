//! Writes staged chunks to [SSTables](super::table).

use std::sync::Arc;

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::table::{ChunkTable, piece_key};
use crate::{
    disk::Disk,
    sst::{NoSlot, SsTable, SsTableWriter, TableFormat},
};

/// A piece takes at most this part of a slot, and at most this many bytes.
const PIECE_PART: usize = 4;
const MAX_PIECE_BYTES: usize = 32 << 10;

/// Bytes that a piece adds to its SSTable beside its content and padding, at most: the rest of its
/// row, and its share of the index.
const PIECE_OVERHEAD_BYTES: usize = 64;

/// Bytes of an index beside the shares of its pieces, at most.
const INDEX_OVERHEAD_BYTES: usize = 64;

/// Writes chunks, which come in the order of their ids.
#[derive(Debug)]
pub(crate) struct ChunkWriter {
    writer: SsTableWriter,
    piece_bytes: usize,
    ids: Vec<u64>,
}

impl ChunkWriter {
    pub(crate) fn new(format: TableFormat) -> Self {
        let (writer, piece_bytes) = (SsTableWriter::new(format), piece_bytes(format));
        Self { writer, piece_bytes, ids: Vec::new() }
    }

    /// Returns at most how many slots it takes to write chunks of these sizes.
    pub(crate) fn max_slots(sizes: impl Iterator<Item = usize>, format: TableFormat) -> u32 {
        let piece_bytes = piece_bytes(format);
        let overhead_bytes = PIECE_OVERHEAD_BYTES + SsTableWriter::max_padding_bytes(format);
        let (pieces, bytes) = sizes.fold((0, 0), |(pieces, bytes), size| {
            (pieces + size.div_ceil(piece_bytes), bytes + size)
        });
        // An SSTable ends only if a piece that begins the next block would not fit.
        let unused_bytes = format.block_bytes + piece_bytes + overhead_bytes + INDEX_OVERHEAD_BYTES;
        let used_bytes = format.table_bytes.saturating_sub(unused_bytes).max(1);
        let slots = (bytes + pieces * overhead_bytes).div_ceil(used_bytes).min(pieces);
        u32::try_from(slots).unwrap_or(u32::MAX)
    }

    /// Takes free slots now, so that no other writer counts on them.
    pub(crate) fn reserve(&mut self, slots: u32, disk: &mut Disk) {
        self.writer.reserve(slots, disk);
    }

    /// Appends a whole chunk.
    pub(crate) fn push(&mut self, id: u64, chunk: &Bytes, disk: &mut Disk) -> Result<(), NoSlot> {
        let mut offsets = (0..chunk.len()).step_by(self.piece_bytes);
        offsets.try_for_each(|offset| self.push_piece(id, chunk, offset, disk).map(drop))
    }

    /// Appends the piece of a chunk that begins at `offset`, and returns its size.
    pub(super) fn push_piece(
        &mut self,
        id: u64,
        chunk: &Bytes,
        offset: usize,
        disk: &mut Disk,
    ) -> Result<usize, NoSlot> {
        if offset == 0 {
            assert!(self.ids.last() < Some(&id), "chunks are written out of order");
            self.ids.push(id);
        }
        let piece = chunk.slice(offset..chunk.len().min(offset + self.piece_bytes));
        self.writer.push(&piece_key(id, offset as u32), Some((Timestamp::ZERO, &piece)), disk)?;
        Ok(piece.len())
    }

    /// Writes the last SSTable. Returns all SSTables.
    pub(crate) fn finish(mut self, disk: &mut Disk) -> Result<Vec<ChunkTable>, NoSlot> {
        let with_ids = |table: &Arc<SsTable>| {
            let first =
                self.ids.partition_point(|id| table.first_key > piece_key(*id, u32::MAX)[..]);
            let end = self.ids.partition_point(|id| table.last_key >= piece_key(*id, 0)[..]);
            ChunkTable { table: table.clone(), ids: self.ids[first..end].iter().copied().collect() }
        };
        Ok(self.writer.finish(disk)?.iter().map(with_ids).collect())
    }
}

fn piece_bytes(format: TableFormat) -> usize {
    (format.table_bytes / PIECE_PART).min(MAX_PIECE_BYTES)
}
