//! Looks up several keys together, before they are read or written.
//!
//! Each lookup waits for several places in memory, one after the other. Here the waits for
//! different keys overlap.

use palisade_base::{prefetch, prefetch_before};

use super::{
    Memtable,
    key::MAX_PREFETCHED_KEYS,
    key_hash::KeyHash,
    slots::{Slot, SlotId},
};

/// Where a prefetch has found a key. It spares a write the search, unless it is wrong by then.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyHint(Option<SlotId>);

impl Memtable {
    /// Loads the index entries and slots of some keys into the processor's caches. Ignores keys
    /// beyond the first [`MAX_PREFETCHED_KEYS`].
    pub fn prefetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        self.likely_slots(keys)
            .iter()
            .filter_map(|it| self.hinted(*it))
            .for_each(|it| prefetch(&it.key));
    }

    /// As [`Memtable::prefetch`], and prefetches the newest values too. Returns a hint for each
    /// key.
    pub fn prefetch_values<'a>(
        &self,
        keys: impl Iterator<Item = &'a [u8]>,
    ) -> [KeyHint; MAX_PREFETCHED_KEYS] {
        let hints = self.likely_slots(keys);
        for slot in hints.iter().filter_map(|hint| self.hinted(*hint)) {
            prefetch(&slot.key);
            if let Some(value) = &slot.newest.1 {
                prefetch_before(value);
                prefetch(value);
            }
        }
        hints
    }

    /// Returns the slot of a key, if a hint of this memtable has it.
    #[inline]
    pub(super) fn find_hinted(&self, hint: KeyHint, key: &[u8]) -> Option<SlotId> {
        hint.0.filter(|_| self.hinted(hint).is_some_and(|slot| slot.key[..] == *key))
    }

    #[inline]
    fn hinted(&self, hint: KeyHint) -> Option<&Slot> {
        self.slots.get(hint.0?)
    }

    /// Returns the slots that have the hashes of some keys. A slot may belong to another key.
    fn likely_slots<'a>(
        &self,
        keys: impl Iterator<Item = &'a [u8]>,
    ) -> [KeyHint; MAX_PREFETCHED_KEYS] {
        let mut hashes = [KeyHash(0); MAX_PREFETCHED_KEYS];
        let mut count = 0;
        for (hash, key) in hashes.iter_mut().zip(keys) {
            *hash = self.index.hash(key);
            count += 1;
        }
        let mut hints = [KeyHint::default(); MAX_PREFETCHED_KEYS];
        for (hint, hash) in hints.iter_mut().zip(&hashes[..count]) {
            hint.0 = self.index.find(*hash, |_| true);
        }
        hints
    }
}
