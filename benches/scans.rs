//! The cost of scans among many deletes, at one and ten times the size, in an embedded database.
#![allow(missing_docs, reason = "a benchmark")]

use std::{cell::LazyCell, hint::black_box, ops::Range, time::Duration};

use criterion::{BenchmarkId, Criterion, SamplingMode, criterion_group, criterion_main};
use palisade::{BlockingClient, Commit, StorageOptions};
use tempfile::TempDir;

/// Rows that one commit writes.
const BATCH_ROWS: usize = 1_000;

/// Of each `STRIDE_ROWS` rows, the first `GAP_ROWS` are deleted.
const STRIDE_ROWS: usize = 20;
const GAP_ROWS: usize = 5;

/// Jobs that one read of a queue's head returns.
const HEAD_ROWS: usize = 10;

/// Memory for rows that keeps most of 100,000 rows on the disk.
const COLD_MEMORY_BYTES: u64 = 4 << 20;

/// Adds the delete of some rows to a commit.
type Delete = fn(Commit, Range<usize>) -> Commit;

const DELETES: [(&str, Delete); 2] = [("by key", delete_keys), ("by span", delete_span)];

fn delete_keys(commit: Commit, rows: Range<usize>) -> Commit {
    rows.map(key).fold(commit, Commit::delete)
}

fn delete_span(commit: Commit, rows: Range<usize>) -> Commit {
    commit.clear_span(key(rows.start)..key(rows.end))
}

fn key(row: usize) -> String {
    format!("job/{row:010}")
}

/// A database in a temporary directory.
struct Database {
    client: BlockingClient,
    directory: TempDir,
}

impl Database {
    fn open(directory: TempDir, storage: StorageOptions) -> Self {
        let path = directory.path().join("db");
        let client = palisade::DatabaseBuilder::new().storage(storage).open_directory(path);
        Self { client: client.expect("the directory is usable").into(), directory }
    }

    fn with_rows(rows: usize) -> Self {
        let directory = tempfile::tempdir().expect("a directory can be created");
        let db = Self::open(directory, StorageOptions::default());
        db.put(0..rows);
        db
    }

    /// Opens the database again, with too little memory for its rows.
    fn cold(self) -> Self {
        self.client.close().expect("the database closes");
        let storage =
            StorageOptions { memory_limit_bytes: COLD_MEMORY_BYTES, ..Default::default() };
        Self::open(self.directory, storage)
    }

    fn commit(&self, commit: Commit) {
        self.client.commit(commit).expect("the disk has room");
    }

    fn put(&self, rows: Range<usize>) {
        for first in rows.step_by(BATCH_ROWS) {
            let put = |commit: Commit, row| commit.put(key(row), vec![7; 100]);
            self.commit((first..first + BATCH_ROWS).fold(Commit::new(), put));
        }
    }

    fn delete_gaps(&self, rows: Range<usize>, delete: Delete) {
        for first in rows.step_by(BATCH_ROWS) {
            let gaps = (first..first + BATCH_ROWS).step_by(STRIDE_ROWS);
            self.commit(gaps.map(|row| row..row + GAP_ROWS).fold(Commit::new(), delete));
        }
    }

    fn read_head(&self) {
        assert_eq!(count(self.client.scan_prefix("job/").limit(HEAD_ROWS)), HEAD_ROWS);
    }
}

fn count<T>(rows: impl IntoIterator<Item = Result<T, palisade::ClientError>>) -> usize {
    rows.into_iter()
        .try_fold(0, |count, row| black_box(row).map(|_| count + 1))
        .expect("the rows are readable")
}

/// Measures `run`. Calls `prepare` once, unless a filter leaves the benchmark out.
fn measure<T>(
    criterion: &mut Criterion,
    (name, size): (&str, usize),
    prepare: impl FnOnce() -> T,
    run: impl Fn(&T),
) {
    let prepared = LazyCell::new(prepare);
    let mut group = criterion.benchmark_group(name);
    // Short, because an idle database soon drops its tombstones.
    group.warm_up_time(Duration::from_millis(100)).measurement_time(Duration::from_millis(500));
    group.sample_size(10).sampling_mode(SamplingMode::Flat);
    group.bench_function(BenchmarkId::from_parameter(size), |bencher| {
        let prepared = &*prepared;
        bencher.iter(|| run(prepared));
    });
    group.finish();
}

/// Scans a snapshot that is older than all range tombstones, or than half of them.
fn old_snapshot(criterion: &mut Criterion) {
    for (name, seen_percent) in [("snapshot before spans", 0), ("snapshot amid spans", 50)] {
        for spans in [2_000, 20_000] {
            let (rows, seen_spans) = (spans * STRIDE_ROWS, spans * seen_percent / 100);
            let prepare = || {
                let db = Database::with_rows(rows);
                db.delete_gaps(0..seen_spans * STRIDE_ROWS, delete_span);
                let snapshot = db.client.snapshot();
                snapshot.get(key(0)).expect("the first read fixes the timestamp");
                db.delete_gaps(seen_spans * STRIDE_ROWS..rows, delete_span);
                (snapshot, db)
            };
            measure(criterion, (name, spans), prepare, |(snapshot, _)| {
                assert_eq!(count(snapshot.scan_prefix("job/")), rows - seen_spans * GAP_ROWS);
            });
        }
    }
}

/// Scans rows on the disk, between many small gaps.
fn cold_rows(criterion: &mut Criterion) {
    for (how, delete) in DELETES {
        for gaps in [5_000, 50_000] {
            let rows = gaps * STRIDE_ROWS;
            let prepare = || {
                let db = Database::with_rows(rows).cold();
                db.delete_gaps(0..rows, delete);
                db.cold()
            };
            measure(criterion, (&format!("cold rows, gaps deleted {how}"), gaps), prepare, |db| {
                assert_eq!(count(db.client.scan_prefix("job/")), rows - gaps * GAP_ROWS);
            });
        }
    }
}

/// Reads the first jobs of a queue that has passed many.
fn queue_head(criterion: &mut Criterion) {
    for (how, delete) in DELETES {
        for jobs in [0, 100_000, 1_000_000] {
            // With so many waiting jobs, the queue has SSTables.
            let waiting = 10 * BATCH_ROWS;
            let prepare = || {
                let db = Database::with_rows(waiting);
                for first in (0..jobs).step_by(BATCH_ROWS) {
                    db.put(first + waiting..first + waiting + BATCH_ROWS);
                    db.read_head();
                    db.commit(delete(Commit::new(), first..first + BATCH_ROWS));
                }
                db
            };
            let name = format!("queue head, jobs deleted {how}");
            measure(criterion, (&name, jobs), prepare, Database::read_head);
        }
    }
}

criterion_group!(benches, old_snapshot, cold_rows, queue_head);
criterion_main!(benches);
