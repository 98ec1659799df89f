//! Tracks the keys that were written since they were last taken, for flushes that write only
//! what has changed.
//!
//! A write adds its key to a list, unless the key is there already: its slot holds the number of
//! the generation in which it was last added. Sorting at each write would cost more than the write
//! itself, so the keys are sorted in steps after they were taken.

use std::{collections::BTreeSet, ops::Bound};

use bytes::Bytes;
use palisade_base::Sequence;
use smallvec::SmallVec;

use super::key::{Key, KeyBounds, MAX_PREFETCHED_KEYS, span_bytes};

/// Keys that were written, and how much their rows take.
#[derive(Debug, Default)]
pub struct ChangedKeys {
    generation: Generation,
    /// In the order of the writes. A key may occur more than once.
    unsorted: Sequence<Key>,
    sorted: BTreeSet<Key>,
    lowest: Option<Key>,
    /// Number of keys that were written without knowing whether an SSTable has them.
    pub(crate) blind_keys: u64,
    /// The spans that were deleted, which the rows of other keys follow.
    range_tombstones: Vec<KeyBounds>,
    /// The last key whose row was read.
    last_read: Option<Key>,
    size: ChangedSize,
    /// The size of the rows that were read, and whether these are all.
    read_size: ChangedSize,
    is_read: bool,
    has_skipped: bool,
    /// True if a range tombstone was unswept when these keys were taken. The size of the rows that
    /// are read then lacks values that are still in their slots.
    may_hide_values: bool,
    /// True if `size` includes the value that each key in `sorted` had when it was taken.
    counts_put_back_values: bool,
}

/// The size of the rows that have changed. It counts a key again that was deleted, collected and
/// written again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChangedSize {
    /// Number of keys, deleted ones included.
    pub keys: u64,
    /// Bytes of these keys and their newest values.
    pub bytes: u64,
}

/// The number of a generation of changes: those between two calls of
/// [`Memtable::take_changes`](crate::Memtable::take_changes). Keys of generation 0 have not
/// changed.
pub type Generation = u32;

/// The changes that a memtable tracks.
#[derive(Debug)]
pub(crate) struct Changes {
    generation: Generation,
    pub(crate) changed: ChangedKeys,
}

impl Default for Changes {
    fn default() -> Self {
        Self { generation: 1, changed: ChangedKeys::default() }
    }
}

impl Changes {
    /// Returns the keys that have changed since the last call, and begins a new generation.
    pub(crate) fn take(&mut self, may_hide_values: bool) -> ChangedKeys {
        let generation = self.generation;
        self.generation += 1;
        ChangedKeys { generation, may_hide_values, ..std::mem::take(&mut self.changed) }
    }

    /// Records the delete of a span. Returns the generation that it belongs to.
    pub(crate) fn delete_span(&mut self, span: KeyBounds) -> Generation {
        self.changed.size.bytes += span_bytes(&span) as u64;
        self.changed.range_tombstones.push(span);
        self.generation
    }

    /// Records a write that replaces a value of `before_bytes` bytes. `slot` is the generation in
    /// which the key was added last.
    #[inline]
    pub(crate) fn record(
        &mut self,
        slot: &mut Generation,
        key: &[u8],
        before_bytes: usize,
        value: Option<&Bytes>,
    ) {
        let value_bytes = value.map_or(0, Bytes::len) as u64;
        let size = &mut self.changed.size;
        if *slot == self.generation {
            size.bytes = size.bytes + value_bytes - before_bytes as u64;
            return;
        }
        *slot = self.generation;
        self.changed.add(key, value_bytes);
        if value.is_none() {
            self.changed.forget_put_back_value(key, before_bytes);
        }
    }

    /// Records that the sweep of a range tombstone removes a value of `value_bytes` bytes. `slot`
    /// is the generation in which the key was added last.
    pub(crate) fn sweep(&mut self, slot: Generation, key: &[u8], value_bytes: usize) {
        if slot == self.generation {
            self.changed.size.bytes -= value_bytes as u64;
        } else {
            self.changed.forget_put_back_value(key, value_bytes);
        }
    }
}

impl ChangedKeys {
    /// Lowers the size by a deleted value, if a flush has put its key back. A full log may have no
    /// room for the next flush otherwise.
    #[inline(never)]
    fn forget_put_back_value(&mut self, key: &[u8], value_bytes: usize) {
        if self.counts_put_back_values && self.sorted.contains(key) {
            self.size.bytes -= value_bytes as u64;
        }
    }

    #[inline(never)]
    fn add(&mut self, key: &[u8], value_bytes: u64) {
        self.size.keys += 1;
        self.size.bytes += key.len() as u64 + value_bytes;
        self.unsorted.push(Key::from(key));
        self.lower_to(key);
    }

    fn lower_to(&mut self, key: &[u8]) {
        if self.lowest().is_none_or(|lowest| key < lowest) {
            self.lowest = Some(Key::from(key));
        }
    }

    /// Returns a key that none of these is below, or `None` if there are none.
    pub(crate) fn lowest(&self) -> Option<&[u8]> {
        self.lowest.as_deref()
    }

    /// Sorts up to `max_keys` keys. Returns true once all are sorted.
    pub fn sort(&mut self, max_keys: usize) -> bool {
        let next = std::iter::from_fn(|| self.unsorted.pop_front());
        self.sorted.extend(next.take(max_keys));
        self.unsorted.is_empty()
    }

    /// Drops up to `max_keys` keys, which are no longer needed. Returns false once all are dropped.
    pub fn drop_keys(&mut self, max_keys: usize) -> bool {
        let mut pop = || self.sorted.pop_first().or_else(|| self.unsorted.pop_front());
        (0..max_keys).all(|_| pop().is_some())
    }

    /// Returns the spans that were deleted at once, the first time it is called. In SSTables, they
    /// hide what earlier ones have, but not the rows of these changes.
    pub fn take_range_tombstones(&mut self) -> Vec<KeyBounds> {
        std::mem::take(&mut self.range_tombstones)
    }

    pub(crate) fn range_tombstones(&self) -> &[KeyBounds] {
        &self.range_tombstones
    }

    /// Returns the generation of the last changes among these.
    pub fn generation(&self) -> Generation {
        self.generation
    }

    /// Returns the size of the rows, at most.
    pub fn size(&self) -> ChangedSize {
        self.size
    }

    /// Skips the keys below `key`.
    ///
    /// # Panics
    /// Panics if not all keys are sorted.
    pub fn skip_to(&mut self, key: &[u8]) {
        self.has_skipped = true;
        assert!(self.unsorted.is_empty(), "changed keys are read before they are sorted");
        let below = (Bound::Unbounded, Bound::Excluded(key));
        let last = self.sorted.range::<[u8], _>(below).next_back();
        self.last_read = last.cloned().max(self.last_read.take());
    }

    /// Removes the keys from `begin` on and below `end`, whose rows were written to SSTables.
    /// Changes that are put back then count these keys until their rows were read.
    ///
    /// # Panics
    /// Panics if not all keys are sorted.
    pub fn remove_span(&mut self, begin: &[u8], end: Option<&[u8]>) {
        assert!(self.unsorted.is_empty(), "changed keys are removed before they are sorted");
        let mut removed = self.sorted.split_off(begin);
        if let Some(end) = end.filter(|end| begin <= *end) {
            self.sorted.append(&mut removed.split_off(end));
        }
    }

    /// Returns true if a key has changed.
    ///
    /// # Panics
    /// Panics if not all keys are sorted.
    pub fn contains(&self, key: &[u8]) -> bool {
        assert!(self.unsorted.is_empty(), "changed keys are looked up before they are sorted");
        self.sorted.contains(key)
    }

    /// Passes the next keys to `take`, in order, up to `end`. `take` returns the size of the value
    /// that it has read, or `None` if it did not take the key, which is then the next one again.
    /// `prefetch` receives the keys a little earlier. Returns true once there are no more keys.
    ///
    /// # Panics
    /// Panics if not all keys are sorted.
    pub(crate) fn read(
        &mut self,
        end: Option<&[u8]>,
        prefetch: impl Fn(&[&[u8]]),
        mut take: impl FnMut(&[u8]) -> Option<usize>,
    ) -> bool {
        assert!(self.unsorted.is_empty(), "changed keys are read before they are sorted");
        let begin = self.last_read.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let end = end.map_or(Bound::Unbounded, Bound::Excluded);
        // `BTreeSet::range` panics if a span ends before it begins.
        if matches!((begin, end), (Bound::Excluded(begin), Bound::Excluded(end)) if begin >= end) {
            return true;
        }
        let (mut last, mut is_done) = (None, true);
        let keys = self.sorted.range::<[u8], _>((begin, end));
        let mut ahead = keys.clone().map(|key| &key[..]);
        for (number, key) in keys.enumerate() {
            if number.is_multiple_of(MAX_PREFETCHED_KEYS) {
                let next: SmallVec<_, MAX_PREFETCHED_KEYS> =
                    ahead.by_ref().take(MAX_PREFETCHED_KEYS).collect();
                prefetch(&next);
            }
            let Some(value_bytes) = take(key) else {
                is_done = false;
                break;
            };
            self.read_size.keys += 1;
            self.read_size.bytes += (key.len() + value_bytes) as u64;
            last = Some(key);
        }
        self.is_read = is_done && end == Bound::Unbounded && !self.has_skipped;
        if let Some(last) = last.cloned() {
            self.last_read = Some(last);
        }
        is_done
    }

    /// Adds keys that were taken from this list before it began.
    ///
    /// # Panics
    /// Panics if keys were put back since the changes were taken.
    pub(crate) fn put_back(&mut self, mut taken: Self) {
        assert!(self.sorted.is_empty(), "changes are put back twice");
        taken.lowest().into_iter().for_each(|key| self.lower_to(key));
        self.blind_keys += taken.blind_keys;
        self.sorted = taken.sorted;
        self.counts_put_back_values = !taken.may_hide_values;
        self.range_tombstones.append(&mut taken.range_tombstones);
        while let Some(key) = taken.unsorted.pop_front() {
            self.unsorted.push(key);
        }
        let size = if taken.is_read { taken.read_size } else { taken.size };
        self.size.keys += size.keys;
        self.size.bytes += size.bytes;
    }
}
