//! Rows in the order of their arrival: the first ones in memory, and the others in a file.

use std::{
    cell::RefCell,
    ops::Range,
    rc::{Rc, Weak},
};

use palisade_sql_plan::{
    batches::{Batch, BatchBuilder, MAX_BATCH_ROWS},
    expr::Slot,
};
use palisade_sql_values::{
    error::Result,
    vectors::{RowCodec, Vector},
};

use super::{block_file::BlockFile, memory::Memory};
use crate::{
    slices::{VALUE_WORK, spend},
    spill::{BLOCK_BYTES, BlockId},
};

/// A list of blocks, each of which is a batch. It can be read once it is [closed](Spool::close).
#[derive(Debug)]
pub(crate) struct Spool {
    slots: Vec<Slot>,
    blocks: Vec<Block>,
    open: BatchBuilder,
    /// The size that all blocks have in memory.
    bytes: usize,
    memory: Memory,
    /// True if all further blocks go to the file.
    is_spilling: bool,
    file: BlockFile,
    codec: RowCodec,
}

#[derive(Debug)]
struct Block {
    rows: Range<usize>,
    place: Place,
}

#[derive(Debug)]
enum Place {
    Memory(Rc<Batch>),
    /// Readers at the same place share the decoded rows.
    File {
        id: BlockId,
        decoded: RefCell<Weak<Batch>>,
    },
}

impl Spool {
    /// Returns a spool for the values of some slots, which ascend.
    pub(crate) fn new(slots: Vec<Slot>, memory: Memory, file: BlockFile) -> Self {
        let (blocks, open, codec) = Default::default();
        Self { slots, blocks, open, bytes: 0, memory, is_spilling: false, file, codec }
    }

    /// Makes all its blocks go to the file.
    pub(crate) fn spilling(self) -> Self {
        Self { is_spilling: true, ..self }
    }

    pub(crate) fn has_spilled(&self) -> bool {
        self.is_spilling
    }

    /// Returns the number of the rows in its blocks.
    pub(crate) fn len(&self) -> usize {
        self.blocks.last().map_or(0, |last| last.rows.end)
    }

    pub(crate) fn block_count(&self) -> usize {
        self.blocks.len()
    }

    /// Returns the size that its blocks would have if all were in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the size of the blocks that are in memory.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory.own_bytes()
    }

    /// Adds a batch that has at least its slots.
    pub(crate) async fn push(&mut self, batch: Batch) -> Result<()> {
        if self.open.len() + batch.len() > MAX_BATCH_ROWS {
            self.close().await?;
        }
        self.open.push(&self.slots, batch);
        self.close_if_full().await
    }

    /// Adds some rows of such a batch.
    pub(crate) async fn push_rows(&mut self, batch: &Batch, rows: &[u32]) -> Result<()> {
        self.open.push_rows(&self.slots, batch, &rows.iter().map(|row| *row as usize));
        self.close_if_full().await
    }

    async fn close_if_full(&mut self) -> Result<()> {
        if self.open.len() >= MAX_BATCH_ROWS || self.open.memory_bytes() >= BLOCK_BYTES {
            self.close().await?;
        }
        Ok(())
    }

    /// Makes a block of the last rows.
    pub(crate) async fn close(&mut self) -> Result<()> {
        let batch = self.open.take(&self.slots);
        if batch.is_empty() {
            return Ok(());
        }
        let (rows, held_bytes) = (self.len()..self.len() + batch.len(), self.memory.own_bytes());
        self.bytes += size_of::<Block>() + batch.memory_bytes();
        if !self.is_spilling && !self.memory.try_resize(self.bytes) {
            self.memory.try_resize(held_bytes);
            self.is_spilling = true;
        }
        let place = if self.is_spilling {
            let bytes = self.encode(&batch);
            spend(batch.len() * self.slots.len() * VALUE_WORK + bytes.len()).await;
            Place::File { id: self.file.append(bytes).await?, decoded: RefCell::default() }
        } else {
            Place::Memory(Rc::new(batch))
        };
        self.blocks.push(Block { rows, place });
        Ok(())
    }

    fn encode(&mut self, batch: &Batch) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(batch.memory_bytes());
        for row in 0..batch.len() {
            batch.columns().for_each(|column| self.codec.write(column, row, &mut bytes));
        }
        bytes
    }

    /// Returns the rows of a block.
    pub(crate) async fn read(&self, block: usize) -> Result<Rc<Batch>> {
        let Block { rows, place } = &self.blocks[block];
        let (id, decoded) = match place {
            Place::Memory(batch) => return Ok(batch.clone()),
            Place::File { id, decoded } => (*id, decoded),
        };
        if let Some(batch) = decoded.borrow().upgrade() {
            return Ok(batch);
        }
        let bytes = self.file.read(id).await?;
        let (mut rest, mut vectors) = (&bytes[..], vec![Vector::default(); self.slots.len()]);
        rows.clone().for_each(|_| self.codec.read_row(&mut rest, &mut vectors));
        spend(rows.len() * self.slots.len() * VALUE_WORK + bytes.len()).await;
        let batch = Rc::new(Batch::of_vectors(rows.len(), &self.slots, vectors));
        decoded.replace(Rc::downgrade(&batch));
        Ok(batch)
    }
}

/// Reads single rows of a spool. It is fast if each row lies near the one before it.
pub(crate) struct SpoolCursor<'a> {
    spool: &'a Spool,
    present: LoadedBlock,
    /// It keeps a search at the border of two blocks from reading those again and again.
    previous: LoadedBlock,
}

#[derive(Default)]
struct LoadedBlock {
    rows: Range<usize>,
    batch: Option<Rc<Batch>>,
}

impl<'a> SpoolCursor<'a> {
    pub(crate) fn new(spool: &'a Spool) -> Self {
        Self { spool, present: LoadedBlock::default(), previous: LoadedBlock::default() }
    }

    /// Returns the batch that has a row, and the position of the row in it.
    pub(crate) async fn seek(&mut self, row: usize) -> Result<(&Batch, usize)> {
        if !self.present.rows.contains(&row) {
            Box::pin(self.load(row)).await?;
        }
        let batch = self.present.batch.as_deref().expect("the block is loaded");
        Ok((batch, row - self.present.rows.start))
    }

    async fn load(&mut self, row: usize) -> Result<()> {
        std::mem::swap(&mut self.present, &mut self.previous);
        if !self.present.rows.contains(&row) {
            let block = self.spool.blocks.partition_point(|block| block.rows.end <= row);
            let (rows, batch) = (self.spool.blocks[block].rows.clone(), self.spool.read(block));
            self.present = LoadedBlock { rows, batch: Some(batch.await?) };
            spend(self.present.rows.len() * VALUE_WORK).await;
        }
        Ok(())
    }
}
