//! The place of one SSTable in the file.

use std::sync::{Arc, atomic::AtomicU64};

use parking_lot::Mutex;

use super::block_cache::BlockCache;

/// A place for one SSTable in the file. It is free again once all its users have dropped it: the
/// records that name the SSTable, and reads of it.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(super) number: u32,
    pub(super) returned: Arc<Mutex<Vec<u32>>>,
    pub(super) index_bytes: Arc<AtomicU64>,
    pub(crate) blocks: Arc<BlockCache>,
}

impl Slot {
    pub(crate) fn number(&self) -> u32 {
        self.number
    }

    /// Returns the counter of the memory that the indexes of all SSTables take.
    pub(crate) fn index_bytes(&self) -> Arc<AtomicU64> {
        self.index_bytes.clone()
    }

    /// Frees the slot while it is in use: a planted fault.
    pub(crate) fn free_early(&self) {
        self.returned.lock().push(self.number);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.returned.lock().push(self.number);
    }
}
