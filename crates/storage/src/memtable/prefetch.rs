//! Looks up several keys together, before they are read or written.
//!
//! Each lookup waits for several places in memory, one after the other. Here the waits for
//! different keys overlap.

use palisade_base::{prefetch, prefetch_before};

use super::{Memtable, key::MAX_PREFETCHED_KEYS, key_hash::KeyHash, slots::Slot};

impl Memtable {
    /// Loads the index entries and slots of some keys into the processor's caches. Ignores keys
    /// beyond the first [`MAX_PREFETCHED_KEYS`].
    pub fn prefetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        self.likely_slots(keys).for_each(|slot| prefetch(&slot.key));
    }

    /// As [`Memtable::prefetch`], and loads the newest values too.
    pub fn prefetch_values<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        for slot in self.likely_slots(keys) {
            prefetch(&slot.key);
            if let Some(value) = &slot.newest.1 {
                prefetch_before(value);
                prefetch(value);
            }
        }
    }

    /// Returns the slots that have the hashes of some keys. A slot may belong to another key.
    fn likely_slots<'a>(
        &self,
        keys: impl Iterator<Item = &'a [u8]>,
    ) -> impl Iterator<Item = &Slot> {
        let mut hashes = [KeyHash(0); MAX_PREFETCHED_KEYS];
        let mut count = 0;
        for (hash, key) in hashes.iter_mut().zip(keys) {
            *hash = self.index.hash(key);
            count += 1;
        }
        let mut ids = [None; MAX_PREFETCHED_KEYS];
        for (id, hash) in ids.iter_mut().zip(&hashes[..count]) {
            *id = self.index.find(*hash, |_| true);
        }
        ids.into_iter().filter_map(|id| self.slots.get(id?))
    }
}
