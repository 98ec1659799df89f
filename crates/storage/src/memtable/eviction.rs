//! Drops rows from memory that SSTables have.

use std::sync::atomic::Ordering;

use palisade_clock::Timestamp;
use smallvec::SmallVec;

use super::{
    Memtable,
    key::MAX_PREFETCHED_KEYS,
    slots::{Slot, SlotId},
};

/// What [`Memtable::evict`] has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Evicted {
    /// Number of keys that it has dropped from memory.
    pub keys: usize,
    /// Number of keys that it will drop in the next round, unless they are read.
    pub spared_keys: usize,
    /// True if it has come to the end of all keys. The next call begins again.
    pub has_seen_all: bool,
}

impl Memtable {
    /// Drops rows from memory that are in SSTables and were not read lately. Looks at `max_keys`
    /// keys at most, in a circle (the CLOCK algorithm): each read gives a row one more round.
    pub fn evict(&mut self, max_keys: usize) -> Evicted {
        let mut evicted = Evicted::default();
        if self.tables.is_none() {
            return Evicted { has_seen_all: true, ..evicted };
        }
        let mut unused = SmallVec::<SlotId, 128>::new();
        for _ in 0..max_keys {
            let Some(id) = self.slots.id(self.hand) else {
                (self.hand, evicted.has_seen_all) = (0, true);
                break;
            };
            self.hand += 1;
            let Some(slot) = self.slots.get(id).filter(|slot| self.is_evictable(slot)) else {
                continue;
            };
            if slot.is_used.load(Ordering::Relaxed) {
                slot.is_used.store(false, Ordering::Relaxed);
                evicted.spared_keys += 1;
            } else {
                unused.push(id);
            }
        }
        for ids in unused.chunks(MAX_PREFETCHED_KEYS) {
            // Here the waits for the index overlap.
            for id in ids {
                std::hint::black_box(self.index.find(self.slots[*id].hash, |_| true));
            }
            ids.iter().for_each(|id| self.evict_slot(*id));
        }
        Evicted { keys: unused.len(), ..evicted }
    }

    fn evict_slot(&mut self, id: SlotId) {
        let Slot { key, newest: (ts, value), .. } = self.remove(id);
        self.live.remove(&key, value.as_ref());
        if value.is_some() {
            self.coverage.remove(&key);
            let is_deleted = self.is_deleted(&key, ts, Timestamp::MAX);
            let tables = self.tables.as_mut().expect("only rows in tables are evicted");
            tables.live.add(&key, value.as_ref().filter(|_| !is_deleted));
        }
    }

    /// Returns true if reads find the newest version in an SSTable, and need no earlier one.
    fn is_evictable(&self, slot: &Slot) -> bool {
        self.is_written(slot) && slot.newest.0 <= self.watermark_ts
    }
}
