//! Overwrites a small value in place, if the new one has the same size.
//!
//! The replaced value is copied to an undo buffer. Replaced versions are collected in their order,
//! so that buffer is freed whole, and the write takes no allocation of its own.

use bytes::{Bytes, BytesMut};
use palisade_clock::Timestamp;

use super::{KeyHint, Memtable, slots::SlotId};

/// A larger value takes longer to copy than to allocate, in bytes.
const MAX_VALUE_BYTES: usize = 1024;

impl Memtable {
    /// Like [`Memtable::write_at`], with a copy of a value. `hint` is from
    /// [`Memtable::prefetch_values`], or the default.
    ///
    /// # Panics
    /// As [`Memtable::write_at`].
    pub fn write_copy(&mut self, ts: Timestamp, key: &[u8], value: &[u8], hint: KeyHint) {
        let found = self.find_hinted(hint, key).or_else(|| self.find(self.index.hash(key), key));
        if !found.is_some_and(|id| self.overwrite(id, ts, key, value)) {
            self.write_found(ts, key, found, Some(Bytes::copy_from_slice(value)));
        }
    }

    /// Returns false and changes nothing unless the value can be overwritten.
    #[inline]
    fn overwrite(&mut self, id: SlotId, ts: Timestamp, key: &[u8], value: &[u8]) -> bool {
        let slot = &mut self.slots[id];
        // Until its sweep, a range tombstone may hide the value in a slot.
        if slot.newest.0 >= ts
            || value.len() > MAX_VALUE_BYTES
            || self.range_tombstones.are_unswept()
        {
            return false;
        }
        // A reply or a reader may share the value.
        let is_reusable = |old: &mut Bytes| old.len() == value.len() && old.is_unique();
        let Some(mut buffer) = slot.newest.1.take_if(is_reusable).map(BytesMut::from) else {
            return false;
        };
        slot.previous = self.replaced.push_copy((slot.newest.0, &buffer), ts, slot.previous);
        buffer.copy_from_slice(value);
        slot.newest = (ts, Some(buffer.freeze()));
        self.changes.record(&mut slot.changed_in, key, value.len(), slot.newest.1.as_ref());
        self.add_recent(ts, key, id);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ts(us: u64) -> Timestamp {
        Timestamp::from_physical_us(us)
    }

    fn value_at(memtable: &Memtable, key: &[u8], us: u64) -> Option<Bytes> {
        let version = memtable.version_at(memtable.slot(key)?, ts(us)).unwrap()?;
        version.value.cloned()
    }

    #[test]
    fn value_of_the_same_size_keeps_its_place_unless_it_is_shared() {
        let mut memtable = Memtable::new();
        let mut write = |us, value: &str| {
            memtable.begin(ts(us));
            memtable.write_copy(ts(us), b"key", value.as_bytes(), KeyHint::default());
            value_at(&memtable, b"key", us).unwrap()
        };
        let first = write(1, "one").as_ptr();
        let shared = write(2, "two");
        assert_eq!(shared.as_ptr(), first);
        assert_ne!(write(3, "six").as_ptr(), first);
        assert_eq!((write(4, "seven"), shared), ("seven".into(), "two".into()));
        let versions = [1, 2, 3, 4].map(|us| value_at(&memtable, b"key", us).unwrap());
        assert_eq!(versions, ["one", "two", "six", "seven"]);
    }

    #[test]
    fn copies_have_the_effect_of_other_writes() {
        let (mut copied, mut moved) = (Memtable::new(), Memtable::new());
        let mut random = fastrand::Rng::with_seed(1);
        for us in 1..5_000 {
            let writes = (0..random.u8(1..4)).map(|_| ([random.u8(0..8)], random.usize(0..3)));
            let writes: Vec<_> =
                writes.map(|(key, len)| (key, vec![us as u8; 500 * len])).collect();
            let deletes_span = random.u8(0..16) == 0;
            for (memtable, is_copied) in [(&mut copied, true), (&mut moved, false)] {
                memtable.begin(ts(us));
                // The hints are right for some keys, and belong to others for the rest.
                let hints = memtable.prefetch_values(writes.iter().rev().map(|(key, _)| &key[..]));
                for ((key, value), hint) in writes.iter().zip(hints) {
                    match is_copied {
                        true => memtable.write_copy(ts(us), key, value, hint),
                        false => memtable.write(key, Some(value.clone().into())),
                    }
                }
                if deletes_span {
                    memtable.delete_span_at(ts(us), (vec![2].into(), Some(vec![5].into())));
                }
                memtable.collect(ts(us.saturating_sub(50)), 4);
            }
            let (key, at_us) = ([random.u8(0..8)], us - random.u64(0..us.min(50)));
            assert_eq!(value_at(&copied, &key, at_us), value_at(&moved, &key, at_us));
            let summary =
                |it: &Memtable| (it.live(), it.changed(), it.garbage(), it.memory_bytes());
            assert_eq!(summary(&copied), summary(&moved));
        }
    }
}
