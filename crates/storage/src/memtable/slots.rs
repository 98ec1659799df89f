//! Stores each key with its newest version.

use std::{
    ops::{Index, IndexMut},
    sync::atomic::{AtomicBool, Ordering},
};

use super::{
    changes::Generation,
    key::Key,
    key_hash::KeyHash,
    versions::{Dated, LastReplaced},
};

/// Identifies a key until the key is removed. The id may then be reused for another key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SlotId(u32);

/// A key with its newest version.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) key: Key,
    pub(crate) hash: KeyHash,
    /// When the key was last added to the list of changes.
    pub(crate) changed_in: Generation,
    /// False if an SSTable may have a version before those here.
    pub(crate) is_based: bool,
    /// True if the key was read since eviction passed it. Reads may share the memtable.
    pub(crate) is_used: AtomicBool,
    pub(crate) newest: Dated,
    /// The version before `newest`.
    pub(crate) previous: LastReplaced,
}

const _: () = assert!(size_of::<Option<Slot>>() <= 96, "each key in memory takes a slot");

impl Slot {
    /// Keeps the row in memory until eviction has passed it twice.
    pub(crate) fn mark_used(&self) {
        // Without the check, each read would take the line from the other processors' caches.
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
    }
}

/// Slots that are allocated together. So many that the list of chunks stays in the processor's
/// caches. The operating system provides the memory of a chunk as the slots are used.
const CHUNK_SLOTS: usize = 8192;

/// The slots of all keys. They never move. A slot is reused after its key was removed.
#[derive(Debug, Default)]
pub(crate) struct Slots {
    /// All chunks but the last are full.
    chunks: Vec<Vec<Option<Slot>>>,
    free: Vec<SlotId>,
}

impl Slots {
    pub(crate) fn insert(&mut self, slot: Slot) -> SlotId {
        if let Some(id) = self.free.pop() {
            *self.at_mut(id) = Some(slot);
            return id;
        }
        let number = self.len();
        match self.chunks.last_mut().filter(|last| last.len() < CHUNK_SLOTS) {
            // The first chunk grows as needed, since most stores stay small.
            Some(last) => last.push(Some(slot)),
            None if number == 0 => self.chunks.push(vec![Some(slot)]),
            None => {
                let mut chunk = Vec::with_capacity(CHUNK_SLOTS);
                chunk.push(Some(slot));
                self.chunks.push(chunk);
            }
        }
        SlotId(u32::try_from(number).expect("four billion keys fit no memory"))
    }

    /// Returns the number of slots, including free ones.
    pub(crate) fn len(&self) -> usize {
        self.chunks.last().map_or(0, |last| (self.chunks.len() - 1) * CHUNK_SLOTS + last.len())
    }

    fn at(&self, id: SlotId) -> &Option<Slot> {
        let number = id.0 as usize;
        &self.chunks[number / CHUNK_SLOTS][number % CHUNK_SLOTS]
    }

    fn at_mut(&mut self, id: SlotId) -> &mut Option<Slot> {
        let number = id.0 as usize;
        &mut self.chunks[number / CHUNK_SLOTS][number % CHUNK_SLOTS]
    }

    /// Returns the id with a number, or `None` if it is too high.
    pub(crate) fn id(&self, number: u64) -> Option<SlotId> {
        let id = u32::try_from(number).ok().filter(|_| number < self.len() as u64)?;
        Some(SlotId(id))
    }

    /// Returns a slot, or `None` if its key was removed.
    pub(crate) fn get(&self, id: SlotId) -> Option<&Slot> {
        self.at(id).as_ref()
    }

    pub(crate) fn remove(&mut self, id: SlotId) -> Slot {
        let removed = self.at_mut(id).take().expect("a key is removed once");
        self.free.push(id);
        removed
    }
}

impl Index<SlotId> for Slots {
    type Output = Slot;

    fn index(&self, id: SlotId) -> &Slot {
        self.get(id).expect("only slots of keys that are there are named")
    }
}

impl IndexMut<SlotId> for Slots {
    fn index_mut(&mut self, id: SlotId) -> &mut Slot {
        self.at_mut(id).as_mut().expect("only slots of keys that are there are named")
    }
}

#[cfg(test)]
impl SlotId {
    pub(crate) fn for_test(id: u32) -> Self {
        Self(id)
    }
}

#[cfg(test)]
impl Slot {
    pub(crate) fn for_test(key: &[u8]) -> Self {
        Self {
            key: Key::from(key),
            hash: KeyHash(0),
            changed_in: 0,
            is_based: true,
            is_used: AtomicBool::new(false),
            newest: (palisade_clock::Timestamp::ZERO, None),
            previous: LastReplaced::default(),
        }
    }
}
