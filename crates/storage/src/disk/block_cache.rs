//! Keeps the blocks in memory that reads of keys have used.
//!
//! The memtable keeps single rows, so it does not help a read of the next key. Without this cache,
//! a client that reads neighbouring keys would read each block from disk once for each of its rows.
//!
//! A new block enters a small queue, and stays longer only if it is used again. So keys that are
//! read once do not evict popular blocks (Yang, Zhang, Qiu, Yue, Rashmi, "FIFO queues are all you
//! need for cache eviction", SOSP 2023, §4).
//!
//! Invariants:
//! - A block is verified and decompressed before it enters.
//! - No two SSTables have the same number, also if they use the same slot one after the other.
//! - The same calls evict the same blocks in each run.
//!
//! Left out: scans, compaction and scrubs bypass the cache.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use foldhash::fast::FixedState;
use parking_lot::Mutex;
use quick_cache::{
    Weighter,
    unsync::{Cache, DefaultLifecycle},
};

/// Memory that a block takes beside its rows, in bytes, about.
const OVERHEAD_BYTES: u64 = 128;

/// The number of an SSTable, and that of one of its blocks.
pub(crate) type BlockId = (u64, usize);

/// The blocks of a shard's SSTables that are in memory.
#[derive(Debug)]
pub(crate) struct BlockCache {
    /// The callers of an embedded database read SSTables on their own threads.
    blocks: Mutex<Cache<BlockId, Bytes, BlockBytes, FixedState>>,
    /// Memory that the blocks take. Each turn reads it, without the lock.
    bytes: AtomicU64,
    hits: AtomicU64,
    next_table: AtomicU64,
}

#[derive(Clone, Copy, Debug)]
struct BlockBytes;

impl Weighter<BlockId, Bytes> for BlockBytes {
    fn weight(&self, _: &BlockId, rows: &Bytes) -> u64 {
        rows.len() as u64 + OVERHEAD_BYTES
    }
}

impl BlockCache {
    /// Creates a cache that takes at most `limit_bytes` bytes.
    pub(crate) fn new(limit_bytes: u64) -> Self {
        let (hasher, lifecycle) = (FixedState::default(), DefaultLifecycle::default());
        Self {
            blocks: Mutex::new(Cache::with(limit_bytes, BlockBytes, hasher, lifecycle)),
            bytes: AtomicU64::new(0),
            hits: AtomicU64::new(0),
            next_table: AtomicU64::new(0),
        }
    }

    /// Returns a number that no SSTable has had.
    pub(crate) fn next_table(&self) -> u64 {
        self.next_table.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the rows of a block, or `None` if they must be read from the file.
    pub(crate) fn get(&self, block: BlockId) -> Option<Bytes> {
        let rows = self.blocks.lock().get(&block).cloned()?;
        self.hits.fetch_add(1, Ordering::Relaxed);
        Some(rows)
    }

    /// Adds the rows of a block, and evicts others if the cache is full.
    pub(crate) fn insert(&self, block: BlockId, rows: Bytes) {
        let mut blocks = self.blocks.lock();
        blocks.insert(block, rows);
        self.bytes.store(blocks.weight(), Ordering::Relaxed);
    }

    /// Returns the memory that the blocks take, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns how many blocks were found here since the start.
    pub(crate) fn hits(&self) -> u64 {
        self.hits.load(Ordering::Relaxed)
    }
}

impl Default for BlockCache {
    /// Returns a cache that keeps nothing.
    fn default() -> Self {
        Self::new(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK_BYTES: usize = 1_000;

    /// Reads a block through the cache. Returns true if it was there.
    fn read(cache: &BlockCache, block: BlockId) -> bool {
        let is_hit = cache.get(block).is_some();
        if !is_hit {
            cache.insert(block, vec![0; BLOCK_BYTES].into());
        }
        is_hit
    }

    #[test]
    fn blocks_that_are_read_once_evict_no_popular_ones() {
        let cache = BlockCache::new(100_000);
        let popular = || (0..40).filter(|block| read(&cache, (0, *block))).count();
        assert_eq!((popular(), popular()), (0, 40));
        assert!((0..1_000).all(|block| !read(&cache, (1, block))));
        assert_eq!(popular(), 40);
        assert!((90_000..=100_000).contains(&cache.bytes()), "{}", cache.bytes());
    }

    #[test]
    fn same_reads_have_same_hits() {
        let hits = || {
            let cache = BlockCache::new(100_000);
            let mut random = fastrand::Rng::with_seed(1);
            Vec::from_iter(
                (0..10_000).map(|_| read(&cache, (random.u64(..20), random.usize(..20)))),
            )
        };
        assert_eq!(hits(), hits());
    }
}
