//! The rows of a cursor or a portal, as messages `DataRow`: some in memory, and the others in a
//! file.

use std::{cell::Cell, mem, rc::Rc};

use palisade_sql_values::{
    error::Result,
    limits::MAX_SESSION_BYTES,
    memory::{check_growth, has_spare_room},
};

use super::{
    answer::{Header, Output},
    messages::Messages,
};
use crate::spill::{BLOCK_BYTES, BlockId, SpillFile};

/// Rows that are numbered from 0 on.
#[derive(Debug)]
pub(super) struct KeptRows {
    blocks: Vec<Block>,
    /// The rows after those of the blocks.
    open: Messages,
    /// The block of the file that was read last.
    loaded: Messages,
    /// The blocks before this one are forgotten.
    first_block: usize,
    file: SpillFile,
    /// The memory of the rows of all cursors and portals of the session, and the size of that
    /// beyond which blocks go to the file.
    session_bytes: Rc<Cell<usize>>,
    limit_bytes: usize,
}

#[derive(Debug)]
enum Block {
    Memory(Messages),
    File { first_row: u64, id: BlockId },
}

impl Block {
    fn first_row(&self) -> u64 {
        match self {
            Self::Memory(messages) => messages.first_row(),
            Self::File { first_row, .. } => *first_row,
        }
    }
}

impl KeptRows {
    pub(super) fn new(file: SpillFile, session_bytes: Rc<Cell<usize>>, limit_bytes: usize) -> Self {
        let (blocks, open, loaded) = Default::default();
        Self { blocks, open, loaded, first_block: 0, file, session_bytes, limit_bytes }
    }

    /// Returns the number of its rows, with the forgotten ones.
    pub(super) fn len(&self) -> u64 {
        self.open.end_row()
    }

    /// Adds whole messages. After an error, it has them too, and should take no more.
    pub(super) async fn push(&mut self, messages: &[u8]) -> Result<()> {
        let earlier_bytes = self.open.memory_bytes();
        self.open.extend(messages);
        let bytes = self.open.memory_bytes();
        let total_bytes = self.session_bytes.get() + bytes - earlier_bytes;
        self.session_bytes.set(total_bytes);
        if bytes < BLOCK_BYTES.min(self.limit_bytes) {
            check_cursor_bytes(total_bytes)?;
            return check_growth(total_bytes, bytes - earlier_bytes);
        }
        let next = Messages::starting_at(self.len());
        if total_bytes <= self.limit_bytes && has_spare_room(total_bytes, bytes) {
            self.blocks.push(Block::Memory(mem::replace(&mut self.open, next)));
        } else {
            let id = self.file.append(self.open.as_bytes().to_vec()).await?;
            self.blocks.push(Block::File { first_row: self.open.first_row(), id });
            self.session_bytes.update(|total| total - bytes);
            self.open = next;
        }
        Ok(())
    }

    /// Returns the message of a row that it has not forgotten.
    pub(super) async fn message(&mut self, row: u64) -> Result<&[u8]> {
        let position = self.blocks.partition_point(|block| block.first_row() <= row);
        let messages = match self.blocks[..position].last() {
            _ if row >= self.open.first_row() => &self.open,
            Some(Block::Memory(messages)) => messages,
            Some(&Block::File { first_row, id }) => {
                if self.loaded.get(row).is_none() {
                    let bytes = self.file.read(id).await?;
                    check_growth(bytes.len(), bytes.len())?;
                    self.loaded = Messages::starting_at(first_row);
                    self.loaded.extend(&bytes);
                }
                &self.loaded
            }
            None => unreachable!("the first block begins with the first row"),
        };
        Ok(messages.get(row).expect("it has the row"))
    }

    /// Frees the memory of the blocks that end before a row.
    pub(super) fn forget_before(&mut self, row: u64) {
        while self.first_block < self.blocks.len()
            && self.blocks.get(self.first_block + 1).map_or(self.open.first_row(), Block::first_row)
                <= row
        {
            if let Block::Memory(messages) = &mut self.blocks[self.first_block] {
                self.session_bytes.update(|bytes| bytes - messages.memory_bytes());
                *messages = Messages::starting_at(messages.first_row());
            }
            self.first_block += 1;
        }
    }
}

/// Checks the memory of all cursors of a session: that of their statements, or that of their rows.
pub(super) fn check_cursor_bytes(bytes: usize) -> Result<()> {
    if bytes > MAX_SESSION_BYTES {
        fail!(OutOfMemory, "the cursors of a session may hold {} MiB", MAX_SESSION_BYTES >> 20);
    }
    Ok(())
}

impl Drop for KeptRows {
    fn drop(&mut self) {
        self.session_bytes.update(|bytes| bytes - self.open.memory_bytes());
        for block in &self.blocks {
            if let Block::Memory(messages) = block {
                self.session_bytes.update(|bytes| bytes - messages.memory_bytes());
            }
        }
    }
}

impl Output for KeptRows {
    async fn send(&mut self, _: Option<Header<'_>>, messages: &[u8], _: u64) -> Result<bool> {
        self.push(messages).await.map(|()| true)
    }
}
