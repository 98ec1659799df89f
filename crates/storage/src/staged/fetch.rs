//! Reads the pieces of one staged chunk, from one SSTable after the other.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use bytes::Bytes;
use palisade_base::Planted;

use super::table::piece_key;
use crate::{
    disk::Part,
    sst::{Damaged, SsTable, SsTableIndex, UNREADABLE},
};

/// The fetch of a chunk. The slots of its SSTables stay in use until they are read.
#[derive(Debug)]
pub(crate) struct ChunkFetch {
    id: u64,
    /// The SSTables that are left, and the index of the first one.
    tables: VecDeque<Arc<SsTable>>,
    index: Option<Arc<SsTableIndex>>,
    pieces: Vec<Bytes>,
}

impl ChunkFetch {
    pub(super) fn new(id: u64, tables: VecDeque<Arc<SsTable>>) -> Self {
        Self { id, tables, index: None, pieces: Vec::new() }
    }

    /// Returns the complete fetch of a chunk that is in memory.
    pub(super) fn of_content(id: u64, chunk: &Bytes) -> Self {
        Self { pieces: vec![chunk.clone()], ..Self::new(id, VecDeque::new()) }
    }

    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Returns the next part to read, or `None` after the last one.
    pub(crate) fn next_part(&mut self) -> Option<Part> {
        let table = self.tables.front()?;
        self.index = self.index.take().or_else(|| table.index.get());
        Some(match &self.index {
            Some(index) => table.blocks_part(0, index, &self.blocks(index)),
            None => table.index_part(0),
        })
    }

    fn blocks(&self, index: &SsTableIndex) -> Range<usize> {
        let [first, last] = [0, u32::MAX].map(|offset| index.block_of(&piece_key(self.id, offset)));
        first..last + 1
    }

    /// Takes in the part that was read, or `None` if the disk can't read it.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if it can't be read, or if a checksum is wrong.
    pub(crate) fn read(&mut self, read: Option<Bytes>) -> Result<(), Damaged> {
        let table = self.tables.front().expect("it has requested the part");
        let Some(index) = self.index.take() else {
            table.index.set(self.index.insert(Arc::new(table.decode_index(read)?)).clone());
            return Ok(());
        };
        let (read, blocks) = (read.ok_or(table.damaged(UNREADABLE))?, self.blocks(&index));
        for block in blocks.clone() {
            let block = table.block(&index, (block, blocks.start), &read, Planted::default())?;
            for row in table.rows(&block) {
                let (key, row) = row?;
                let own = row.filter(|_| key.starts_with(&self.id.to_be_bytes()));
                self.pieces.extend(own.map(|(_, piece)| block.slice_ref(piece)));
            }
        }
        self.tables.pop_front();
        Ok(())
    }

    /// Returns the chunk after the last part, or `None` if it was not staged.
    pub(crate) fn into_chunk(self) -> Option<Bytes> {
        (!self.pieces.is_empty()).then(|| self.pieces.concat().into())
    }
}
