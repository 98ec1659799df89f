//! Compares what a memtable allocates for its rows with the limit, and with its own estimate.

use std::alloc::System;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_storage::Memtable;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const KEYS: u64 = 120_000;
const KEY_BYTES: u64 = size_of::<u128>() as u64;
const VALUE_BYTES: u64 = 32;

/// The only test of this file, because the allocator counts for all threads.
#[test]
fn row_with_a_short_key_takes_at_most_150_bytes_beyond_its_data() {
    let ascending: Vec<_> = (0..KEYS).collect();
    let mut random = ascending.clone();
    fastrand::Rng::with_seed(1).shuffle(&mut random);
    let descending = ascending.iter().rev().copied().collect();
    let orders = [("ascending", ascending), ("random", random), ("descending", descending)];
    for (order, numbers) in orders {
        let (region, mut store) = (Region::new(ALLOCATOR), Memtable::new());
        for number in &numbers {
            let value = Bytes::from(vec![7; VALUE_BYTES as usize]);
            // The first clone allocates a reference count, as a read of the row does.
            drop(value.clone());
            store.restore(&u128::from(*number).to_be_bytes(), Some((Timestamp::ZERO, value)));
        }
        let change = region.change();
        let bytes = (change.bytes_allocated - change.bytes_deallocated) as u64;
        let beyond_bytes = bytes / KEYS - KEY_BYTES - VALUE_BYTES;
        assert!(beyond_bytes <= 150, "{order}: {beyond_bytes} bytes");
        let estimate = store.memory_bytes();
        assert!((bytes..bytes * 3 / 2).contains(&estimate), "{order}: {estimate} for {bytes}");
    }
}
