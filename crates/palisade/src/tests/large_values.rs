//! Values beyond an entry and a slot, in databases on a directory.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::Duration,
};

use futures_lite::future::block_on;
use tempfile::TempDir;

use crate::{
    Bytes, Client, ClientError, Commit, DataChange, DatabaseBuilder, Expected, MAX_VALUE_BYTES,
    Prefix, Rejection, ShardId, StorageOptions,
};

const MIB: usize = 1 << 20;

/// Returns a value whose period is a prime, so that pieces in another order differ from it.
fn value(seed: u8, bytes: usize) -> Bytes {
    let period: Vec<_> = (0..251).map(|byte| byte ^ seed).collect();
    Bytes::from(period.repeat(bytes / period.len() + 1)).slice(..bytes)
}

async fn open(dir: &TempDir, shards: u16, storage: StorageOptions) -> Client {
    let builder = DatabaseBuilder::new().storage(storage).shards(shards);
    let address = format!("file:{}", dir.path().display());
    builder.timeout(Duration::from_secs(60)).open(&address).await.unwrap()
}

fn little_memory() -> StorageOptions {
    StorageOptions { memory_limit_bytes: 16 << 20, ..StorageOptions::default() }
}

/// Checks all values in the order of their keys, by a scan and by gets.
async fn assert_values(db: &Client, expected: &[&Bytes]) {
    let rows = db.scan(..).all().await.unwrap();
    assert!(rows.iter().map(|row| &row.value).eq(expected.iter().copied()));
    for row in rows {
        assert!(db.get(row.key).await.unwrap().is_some_and(|found| found.value == row.value));
    }
}

#[test]
fn large_value_is_written_watched_compared_and_recovered() {
    block_on(async {
        let dir = TempDir::new().unwrap();
        let db = open(&dir, 1, StorageOptions::default()).await;
        let (small, old, new) = (value(0, 9), value(1, MIB + 1), value(2, 5 * MIB / 2));
        let mut watch = db.watch(Prefix("b")).await.unwrap();
        let around = Commit::new().put("a", small.clone()).put("c", small.clone());
        db.commit(around.put("b", old.clone())).await.unwrap();
        let put = DataChange::Put { key: "b".into(), value: old.clone() };
        assert!(watch.next_changes().await.unwrap().iter().map(|it| &it.change).eq([&put]));

        let swap = || db.compare_and_set("b", Expected::Value(old.clone()), new.clone());
        swap().await.unwrap();
        assert_eq!(swap().await, Err(ClientError::ConditionFailed { condition: 0 }));
        let refused = db.put("b", vec![0; MAX_VALUE_BYTES + 1]).await.unwrap_err();
        assert!(refused.to_string().contains("over the limit of 16777216"), "{refused}");
        drop((watch, db));
        let db = open(&dir, 1, StorageOptions::default()).await;
        assert_values(&db, &[&small, &new, &small]).await;
    });
}

#[test]
#[ignore = "nightly"]
fn largest_values_keep_their_history_and_return_their_space() {
    block_on(async {
        let dir = TempDir::new().unwrap();
        let with_history = || StorageOptions { retention_s: 3_600, ..little_memory() };
        let (db, mut versions) = (open(&dir, 1, with_history()).await, Vec::new());
        for new in (0..4).map(|seed| value(seed, MAX_VALUE_BYTES)) {
            versions.push((db.put("key", new.clone()).await.unwrap().commit_ts, new));
        }
        let full_bytes = db.compact().await.unwrap().after_bytes();
        drop(db);
        let db = open(&dir, 1, with_history()).await;
        assert_values(&db, &[&versions[3].1]).await;
        for (ts, old) in versions {
            assert!(db.snapshot_at(ts).get("key").await.unwrap().is_some_and(|it| it.value == old));
        }
        drop(db);
        let db = open(&dir, 1, little_memory()).await;
        db.delete("key").await.unwrap();
        let empty_bytes = db.compact().await.unwrap().after_bytes();
        assert!(
            empty_bytes + 4 * MAX_VALUE_BYTES as u64 <= full_bytes,
            "{empty_bytes} of {full_bytes}"
        );
    });
}

#[test]
#[ignore = "nightly"]
fn ranges_split_move_and_merge_while_large_values_are_written() {
    let (dir, is_done) = (TempDir::new().unwrap(), AtomicBool::new(false));
    let db = block_on(open(&dir, 2, StorageOptions::default()));
    let largest = value(0, MAX_VALUE_BYTES);
    block_on(db.put("x", largest.clone())).unwrap();
    let write = async |side: &str| {
        let mut written = Vec::new();
        for seed in (1..40).take_while(|_| !is_done.load(Relaxed)) {
            let new = value(seed, 3 * MIB);
            db.put(format!("{side}{seed:02}"), new.clone()).await.unwrap();
            written.push(new);
        }
        written
    };
    let written = thread::scope(|scope| {
        let writers = ["a", "n"].map(|side| scope.spawn(move || block_on(write(side))));
        block_on(db.split_range("m")).unwrap();
        block_on(db.move_to_shard("m".., ShardId(1))).unwrap();
        block_on(db.merge_ranges("m")).unwrap();
        is_done.store(true, Relaxed);
        writers.map(|writer| writer.join().unwrap()).concat()
    });
    drop(db);
    let db = block_on(open(&dir, 2, StorageOptions::default()));
    block_on(assert_values(&db, &Vec::from_iter(written.iter().chain([&largest]))));
}

#[test]
#[ignore = "nightly"]
fn small_log_refuses_a_large_value_and_names_a_sufficient_limit() {
    block_on(async {
        let (dir, largest) = (TempDir::new().unwrap(), value(0, MAX_VALUE_BYTES));
        let with_log = |mib: u64| StorageOptions { log_limit_bytes: mib << 20, ..little_memory() };
        let db = open(&dir, 1, with_log(80)).await;
        let refused = db.put("a", largest.clone()).await.unwrap_err();
        assert!(refused.to_string().contains("the log to 103 MiB"), "{refused}");
        db.put("a", value(1, 2 * MIB)).await.unwrap();
        drop(db);
        let db = open(&dir, 1, with_log(103)).await;
        db.commit(Commit::new().put("a", largest.clone()).put("b", largest.clone())).await.unwrap();
        assert_values(&db, &[&largest, &largest]).await;
    });
}

#[test]
#[ignore = "nightly"]
fn database_that_large_values_have_filled_takes_writes_after_deletes() {
    block_on(async {
        let (dir, largest) = (TempDir::new().unwrap(), value(0, MAX_VALUE_BYTES));
        let (log_limit_bytes, data_limit_bytes) = (128 << 20, 80 << 20);
        let db =
            open(&dir, 1, StorageOptions { log_limit_bytes, data_limit_bytes, ..little_memory() })
                .await;
        let mut count = 0;
        let refused = loop {
            match db.put(count.to_string(), largest.clone()).await {
                Ok(_) => count += 1,
                Err(error) => break error,
            }
        };
        assert_eq!(refused, ClientError::Rejected(Rejection::StateTooLarge));
        assert_values(&db, &vec![&largest; count]).await;
        for key in 1..count {
            db.delete(key.to_string()).await.unwrap();
        }
        db.compact().await.unwrap();
        db.put("1", largest.clone()).await.unwrap();
        assert_values(&db, &[&largest, &largest]).await;
    });
}
