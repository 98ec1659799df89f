//! The index of an SSTable, which stays in memory while it is used.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use parking_lot::Mutex;

use super::index::SsTableIndex;

/// The place of an SSTable's index in memory.
#[derive(Debug)]
pub(crate) struct CachedIndex {
    index: Mutex<Option<Arc<SsTableIndex>>>,
    /// True if it was used since [`CachedIndex::evict`] last saw it.
    is_used: AtomicBool,
    /// Bytes of all indexes of the shard.
    total_bytes: Arc<AtomicU64>,
}

impl CachedIndex {
    /// Creates an empty place. `total_bytes` counts the indexes of all SSTables.
    pub(crate) fn new(total_bytes: Arc<AtomicU64>) -> Self {
        Self { index: Mutex::default(), is_used: AtomicBool::new(true), total_bytes }
    }

    /// Returns the index, or `None` if it must be read from the file.
    pub(crate) fn get(&self) -> Option<Arc<SsTableIndex>> {
        self.is_used.store(true, Ordering::Relaxed);
        self.peek()
    }

    /// Like [`CachedIndex::get`], but does not delay the eviction.
    pub(crate) fn peek(&self) -> Option<Arc<SsTableIndex>> {
        self.index.lock().clone()
    }

    /// Prefetches the part of the filter that [`CachedIndex::rules_out`] tests.
    pub(crate) fn prefetch(&self, hash: u64) {
        self.index.lock().iter().for_each(|index| index.prefetch_filter(hash));
    }

    /// Returns true if the index is in memory, and its filter has no key with this hash.
    pub(crate) fn rules_out(&self, hash: u64) -> bool {
        self.is_used.store(true, Ordering::Relaxed);
        self.index.lock().as_ref().is_some_and(|index| !index.may_have_hash(hash))
    }

    pub(crate) fn set(&self, index: Arc<SsTableIndex>) {
        self.total_bytes.fetch_add(index.bytes() as u64, Ordering::Relaxed);
        self.replace(Some(index));
    }

    /// Drops the index from memory, unless it was used since the last call.
    pub(crate) fn evict(&self) {
        if !self.is_used.swap(false, Ordering::Relaxed) {
            self.replace(None);
        }
    }

    /// Drops the index from memory.
    pub(crate) fn clear(&self) {
        self.replace(None);
    }

    fn replace(&self, index: Option<Arc<SsTableIndex>>) {
        let before = std::mem::replace(&mut *self.index.lock(), index);
        let before_bytes = before.map_or(0, |before| before.bytes() as u64);
        self.total_bytes.fetch_sub(before_bytes, Ordering::Relaxed);
    }
}

impl Drop for CachedIndex {
    fn drop(&mut self) {
        self.replace(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sst::{filter::KeyBits, index::IndexBuilder};

    #[test]
    fn indexes_are_counted_until_they_are_dropped() {
        let mut builder = IndexBuilder::default();
        builder.begin_block(&[]);
        builder.add_key(b"a", KeyBits::Compacted);
        builder.end_block(0, b"row");
        let index = Arc::new(SsTableIndex::decode(&builder.finish(), 3).unwrap());
        let total_bytes = Arc::default();
        let [first, second] = [0, 1].map(|_| CachedIndex::new(Arc::clone(&total_bytes)));
        let total = || total_bytes.load(Ordering::Relaxed);
        [&first, &first, &second].into_iter().for_each(|cached| cached.set(index.clone()));
        assert_eq!(total(), 2 * index.bytes() as u64);
        first.evict();
        assert!(first.get().is_some(), "it was used");
        first.evict();
        first.evict();
        assert!(first.get().is_none() && total() == index.bytes() as u64);
        drop(second);
        assert_eq!(total(), 0);
    }
}
