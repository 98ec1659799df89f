//! Lists how the state at the GC watermark differs from the SSTables that reads use.

use palisade_clock::Timestamp;

use super::{KeyBounds, Memtable, Version};

impl Memtable {
    /// Returns the bytes of all values in memory that were ever replaced or deleted.
    pub(crate) fn replaced_bytes(&self) -> u64 {
        self.replaced.added_bytes()
    }

    /// Returns range tombstones up to the GC watermark. They include all that the SSTables lack.
    pub(crate) fn spans_at_watermark(&self) -> impl Iterator<Item = (Timestamp, &KeyBounds)> {
        self.range_tombstones.iter().filter(|(ts, _)| *ts <= self.watermark_ts)
    }

    /// Returns a number above those of all keys. A key keeps its number while it is in memory.
    pub(crate) fn key_numbers(&self) -> u64 {
        self.slots.len() as u64
    }

    /// Returns the key with a number and its version at the GC watermark, if the SSTables may lack
    /// that. A tombstone whose timestamp is unknown has the timestamp zero.
    pub(crate) fn change_at_watermark(&self, number: u64) -> Option<(&[u8], Version<'_>)> {
        let slot = self.slots.get(self.slots.id(number)?)?;
        if self.tables.is_some() && self.is_written(slot) {
            return None;
        }
        let newest = Some(&slot.newest).filter(|(ts, _)| *ts <= self.watermark_ts);
        let (ts, value) = newest.or_else(|| self.replaced.at(slot.previous, self.watermark_ts))?;
        Some((&slot.key, Version { ts: *ts, value: value.as_ref() }))
    }
}
