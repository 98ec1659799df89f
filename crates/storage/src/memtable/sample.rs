//! Draws a sample of the rows in memory.

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::{Memtable, memory::ROW_OVERHEAD_BYTES, slots::Slot};

/// Slots that are probed for each wanted key, at most. After many deletes, most slots are free.
const MAX_PROBES: u64 = 16;

impl Memtable {
    /// Returns up to about `keys` keys, each with the bytes of the rows that it stands for. Unless
    /// all rows are in memory, only dirty rows count.
    pub(crate) fn sample(&self, keys: usize) -> Vec<(Bytes, u64)> {
        if self.len() <= keys {
            return self.slots_in(&[], None).filter_map(|slot| self.weighed(slot, 1)).collect();
        }
        let stride = (self.len() as u64).max(self.key_numbers() / MAX_PROBES) / keys as u64;
        // A fixed offset would see only one of several writers that alternate.
        let mut random = fastrand::Rng::with_seed(stride);
        let numbers = (0..self.key_numbers()).step_by(stride as usize);
        let ids = numbers.filter_map(|first| self.slots.id(first + random.u64(..stride)));
        ids.filter_map(|id| self.weighed(self.slots.get(id)?, stride)).collect()
    }

    fn weighed(&self, slot: &Slot, rows: u64) -> Option<(Bytes, u64)> {
        let value = self.unless_deleted(&slot.key, &slot.newest, Timestamp::MAX).value?;
        let bytes = (slot.key.len() + value.len()) as u64 + ROW_OVERHEAD_BYTES;
        (self.is_in_memory() || !self.is_written(slot))
            .then(|| (Bytes::copy_from_slice(&slot.key), rows * bytes))
    }
}
