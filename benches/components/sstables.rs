//! Flushes, merges and reads of SSTables, without the time of a disk.

use std::{
    cell::{LazyCell, RefCell},
    iter,
};

use bytes::Bytes;
use criterion::{BatchSize, Criterion, SamplingMode, Throughput};
use palisade_storage::Compression;

use crate::{VALUE, key, scattered, store::Store};

const ROWS: u64 = 50_000;

/// Rows of one flush. Only runs that are small beside all rows are merged.
const CHANGED_ROWS: usize = 250;

const MAX_FLUSHES_PER_MERGE: usize = 100;
const PAGE_ROWS: u32 = 100;

/// Reads with which a benchmark checks that it takes the intended path.
const CHECKED_READS: u64 = 1_000;

/// Returns the numbers of the first stored keys. The odd numbers between them are absent.
fn stored(rows: u64) -> impl Iterator<Item = u64> {
    (0..rows).map(|row| 2 * row)
}

fn unflushed(compression: Compression, memory_bytes: u64) -> Store {
    let mut store = Store::new(compression, memory_bytes);
    store.write(stored(ROWS).map(key));
    store
}

/// Returns a store whose rows are only in SSTables.
fn cold(compression: Compression, memory_bytes: u64) -> Store {
    let mut store = unflushed(compression, memory_bytes);
    store.flush();
    store.evict();
    store
}

pub(crate) fn writes(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("sstable/write");
    group.throughput(Throughput::Elements(ROWS)).sampling_mode(SamplingMode::Flat);
    for (name, compression) in [("plain", Compression::None), ("lz4", Compression::Lz4)] {
        group.bench_function(name, |bencher| {
            let prepare = || unflushed(compression, 0);
            bencher.iter_batched_ref(prepare, Store::flush, BatchSize::PerIteration);
        });
    }
}

/// Overwrites random rows, and measures either the flushes or the merges.
pub(crate) fn compaction(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("sstable");
    group.sampling_mode(SamplingMode::Flat);
    let mut next_key = scattered(stored(ROWS).map(key));
    let mut overwrite = |store: &mut Store| {
        store.merge();
        store.evict();
        store.write(iter::repeat_with(&mut next_key).take(CHANGED_ROWS));
    };
    let new_store = || RefCell::new(cold(Compression::None, 0));
    let store = LazyCell::new(new_store);
    group.bench_function(format!("flush of {CHANGED_ROWS} rows, with compaction"), |bencher| {
        let prepare = || overwrite(&mut store.borrow_mut());
        bencher.iter_batched(prepare, |()| store.borrow_mut().flush(), BatchSize::PerIteration);
    });
    let store = LazyCell::new(new_store);
    group.bench_function("merge of runs", |bencher| {
        let prepare = || {
            let store = &mut *store.borrow_mut();
            let begins_merge = |_| {
                overwrite(store);
                store.flush();
                store.is_merging()
            };
            assert!((0..MAX_FLUSHES_PER_MERGE).any(begins_merge), "no merge began");
        };
        let merge = |()| assert!(store.borrow_mut().merge() > 0);
        bencher.iter_batched(prepare, merge, BatchSize::PerIteration);
    });
}

/// What answers a read.
#[derive(Clone, Copy)]
enum Source {
    File(Compression),
    BlockCache,
    Filter,
}

pub(crate) fn reads(criterion: &mut Criterion) {
    let get = |store: &Store, key: Bytes| assert_eq!(store.get(&key), Some(VALUE));
    let (plain, lz4) = (Source::File(Compression::None), Source::File(Compression::Lz4));
    measure_read(criterion, "get/plain", plain, stored(ROWS), get);
    measure_read(criterion, "get/lz4", lz4, stored(ROWS), get);
    measure_read(criterion, "get/cached block", Source::BlockCache, stored(CHECKED_READS), get);
    let absent = stored(ROWS).map(|number| number + 1);
    measure_read(criterion, "get/absent, filtered", Source::Filter, absent, |store, key| {
        assert_eq!(store.get(&key), None);
    });
    let name = format!("page of {PAGE_ROWS} rows");
    measure_read(criterion, &name, plain, stored(ROWS - u64::from(PAGE_ROWS)), |store, key| {
        assert_eq!(store.scan(key, PAGE_ROWS), PAGE_ROWS as usize);
    });
}

fn measure_read(
    criterion: &mut Criterion,
    name: &str,
    source: Source,
    numbers: impl Iterator<Item = u64>,
    read: fn(&Store, Bytes),
) {
    let mut prepared = LazyCell::new(|| {
        let (store, expected_reads) = match source {
            Source::File(compression) => (cold(compression, 0), CHECKED_READS..u64::MAX),
            Source::BlockCache => (cold(Compression::None, 1 << 30), 0..1),
            Source::Filter => (cold(Compression::None, 0), 0..CHECKED_READS / 20),
        };
        let mut next_key = scattered(numbers.map(key));
        let mut pass = || (0..CHECKED_READS).for_each(|_| read(&store, next_key()));
        // The first pass fills the caches.
        pass();
        let reads = store.count_reads(pass);
        assert!(expected_reads.contains(&reads), "{reads} reads of the file");
        (store, next_key)
    });
    criterion.bench_function(&format!("sstable/{name}"), |bencher| {
        let (store, next_key) = &mut *prepared;
        bencher.iter(|| read(store, next_key()));
    });
}
