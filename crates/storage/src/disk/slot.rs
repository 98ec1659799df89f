//! The place of one SSTable in the file.

use std::{
    iter,
    sync::{Arc, atomic::AtomicU64},
};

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
    pub(crate) overflow: Option<Box<Overflow<Self>>>,
}

/// The slots in which an SSTable continues whose last row exceeds a slot, or their numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Overflow<S> {
    /// The bytes of the SSTable in each slot but the last. Not 0.
    pub(crate) slot_bytes: u32,
    /// In the order of their content. Not empty.
    pub(crate) slots: Vec<S>,
}

impl Slot {
    /// Makes the first of some slots the owner of the others.
    pub(crate) fn join(mut slots: Vec<Self>, slot_bytes: u32) -> Self {
        let mut first = slots.remove(0);
        first.overflow = (!slots.is_empty()).then(|| Box::new(Overflow { slot_bytes, slots }));
        first
    }

    /// Returns the number of this slot, and then those of its overflow.
    pub(crate) fn numbers(&self) -> impl Iterator<Item = u32> {
        iter::once(self).chain(self.overflow.iter().flat_map(|it| &it.slots)).map(Self::number)
    }

    /// Returns the number of slots with the overflow.
    pub(crate) fn count(&self) -> usize {
        1 + self.overflow.as_ref().map_or(0, |it| it.slots.len())
    }

    pub(crate) fn highest_number(&self) -> u32 {
        self.numbers().fold(0, u32::max)
    }

    pub(crate) fn includes(&self, number: u32) -> bool {
        self.numbers().any(|own| own == number)
    }

    /// Returns at most how many bytes of the SSTable each of its slots has.
    pub(crate) fn piece_bytes(&self) -> u32 {
        self.overflow.as_ref().map_or(u32::MAX, |it| it.slot_bytes)
    }

    /// Returns the number that identifies the SSTable.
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
