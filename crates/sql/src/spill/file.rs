//! The blocks of one operator.

use std::{collections::BTreeMap, sync::Arc};

use palisade_sql_values::error::{Error, Result, Retry};

use super::{
    directory::SpillDirectory, file_thread::FileThread, protection::TRAILER_BYTES, usage::Share,
};

/// The place of a block in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BlockId {
    offset: u64,
    length: usize,
}

/// The size at which the writers of a file end a block.
pub(crate) const BLOCK_BYTES: usize = 64 << 10;

/// Blocks that can be read in any order. Dropping it frees their space and their share of the
/// limit.
#[derive(Debug)]
pub(crate) struct SpillFile {
    medium: Medium,
    share: Share,
    /// The offset of the next block. An append that fails or is dropped leaves a gap, so no offset
    /// is written twice.
    end: u64,
}

#[derive(Debug)]
enum Medium {
    /// The blocks, by their offsets.
    Memory(BTreeMap<u64, Vec<u8>>),
    Unopened(Arc<SpillDirectory>),
    Open(FileThread),
}

impl SpillFile {
    /// Returns an empty file. Without a directory, it lies in memory.
    pub(super) fn new(directory: Option<Arc<SpillDirectory>>, share: Share) -> Self {
        let medium = directory.map_or(Medium::Memory(BTreeMap::new()), Medium::Unopened);
        Self { medium, share, end: 0 }
    }

    /// Adds a block. The file remains usable if this fails, or if the future is dropped.
    ///
    /// # Errors
    ///
    /// `53400` at the limit of the disk, `53100` if its file system is full, `53000` without a
    /// thread, and `58030` for other errors of the file system. All are retryable once their cause
    /// has ended.
    pub(crate) async fn append(&mut self, block: Vec<u8>) -> Result<BlockId> {
        let id = BlockId { offset: self.end, length: block.len() };
        let sealed_bytes = (block.len() + TRAILER_BYTES) as u64;
        self.share.grow(sealed_bytes).map_err(interrupted)?;
        self.end += sealed_bytes;
        if let Medium::Unopened(directory) = &self.medium {
            self.medium = Medium::Open(FileThread::start(directory.clone()).map_err(interrupted)?);
        }
        match &mut self.medium {
            Medium::Memory(blocks) => _ = blocks.insert(id.offset, block),
            Medium::Open(thread) => thread.write(id.offset, block).await.map_err(interrupted)?,
            Medium::Unopened(_) => unreachable!("the file was opened above"),
        }
        Ok(id)
    }

    /// Returns a block. The future may be dropped.
    ///
    /// # Errors
    ///
    /// `58030` if the block can't be read, or is damaged. The statement may be repeated.
    ///
    /// # Panics
    ///
    /// May panic if the id is that of another file.
    pub(crate) async fn read(&self, id: BlockId) -> Result<Vec<u8>> {
        match &self.medium {
            Medium::Memory(blocks) => Ok(blocks[&id.offset].clone()),
            Medium::Open(thread) => {
                thread.read(id.offset, id.length + TRAILER_BYTES).await.map_err(interrupted)
            }
            Medium::Unopened(_) => panic!("a file without blocks has returned no id"),
        }
    }
}

/// Marks an error as one that does not follow from the data, so a replay does not expect it again.
fn interrupted(error: Error) -> Error {
    error.retried(Retry::Interrupted)
}
