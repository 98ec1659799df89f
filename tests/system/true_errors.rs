//! The errors of calls name their true cause, and are retryable only if a retry can succeed.

use std::time::Duration;

use palisade::{
    BlockingClient, ClientError, Commit, DatabaseBuilder, Expected, Prefix, Rejection,
    StorageOptions, Timestamp, open_blocking,
};
use palisade_cluster::{Cluster, ClusterOptions};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::{
    embedded_time::on_faulty_machine,
    support::{options, run},
};

#[test]
fn span_may_begin_or_end_at_the_zero_byte() {
    let db = open_blocking("mem:").unwrap();
    let count = |rows: Result<Vec<_>, _>| rows.unwrap().len();
    for key in [&[0][..], &[0, 7], &[1]] {
        db.put(key.to_vec(), "value").unwrap();
    }
    assert_eq!(count(db.scan_prefix([0]).all()), 2);
    assert_eq!(count(db.scan([0]..[1]).all()), 2);
    assert_eq!(count(db.scan(..[0]).all()), 0);
    assert_eq!(db.run(|tx| tx.scan_prefix([0]).all()).unwrap().len(), 2);
    let mut watch = db.watch(Prefix([0])).unwrap();
    db.commit(Commit::new().clear_span(..[0]).put([0, 8], "value")).unwrap();
    assert_eq!(watch.next_changes().unwrap().len(), 1);
    db.clear_span([0]..[1]).unwrap();
    assert_eq!(count(db.scan(..).all()), 1);
    db.put([0], "value").unwrap();
    db.commit(Commit::new().clear_span(Prefix([0]))).unwrap();
    assert_eq!(count(db.scan(..).all()), 1);
}

#[test]
fn span_may_cross_a_split_key_that_is_the_zero_byte() {
    let dir = tempfile::tempdir().unwrap();
    let split_keys = vec!["\0".into(), "m".into()];
    let builder =
        DatabaseBuilder::new().storage(StorageOptions { split_keys, ..Default::default() });
    let db = BlockingClient::from(builder.open_directory(dir.path()).unwrap());
    let fill = || db.commit(Commit::new().put([0], "1").put("a", "1").put("z", "1")).unwrap();
    for (end, left) in [("a", 2), ("n", 1)] {
        fill();
        let mut watch = db.watch(..).unwrap();
        db.clear_span(..end).unwrap();
        assert!(!watch.next_changes().unwrap().is_empty());
        assert_eq!(db.scan(..).all().unwrap().len(), left);
        fill();
        db.commit(Commit::new().expect("z", Expected::Value("1".into())).clear_span("\0"..end))
            .unwrap();
        assert_eq!(db.run(|tx| tx.scan(..).all()).unwrap().len(), left);
    }
    db.close().unwrap();
    let db = BlockingClient::from(builder.open_directory(dir.path()).unwrap());
    assert_eq!(db.scan(..).all().unwrap().len(), 1);
}

#[test]
fn transaction_is_not_limited_by_the_lock_table() {
    let db = open_blocking("mem:").unwrap().with_timeout(Duration::from_secs(30));
    let mut tx = db.begin();
    assert_eq!(tx.get_many((0..17_000).map(u32::to_be_bytes)).unwrap().len(), 17_000);
    tx.put("key", "value").unwrap();
    tx.commit().unwrap();
}

#[test]
fn commit_over_too_many_ranges_names_the_ranges() {
    run(async {
        let alone = ClusterOptions { nodes: 1, shards: 1, ranges_per_mode: 513, ..options() };
        let mut cluster = Cluster::start(alone).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let keys = (0..=u16::MAX / 2).step_by(60).map(u16::to_be_bytes);
        let spread = keys.fold(Commit::new().clear_span([128]..), |all, key| all.put(key, "value"));
        for result in [client.commit(spread).await, client.clear_span(..).await] {
            let error = result.unwrap_err();
            assert!(error.to_string().contains("more than 1024 ranges"), "{error}");
            // Programs split a commit that fails with this variant.
            assert!(matches!(error, ClientError::Rejected(Rejection::CommitSize { .. })));
        }
        let empty = client.commit(Commit::new()).await.unwrap_err();
        assert!(empty.to_string().contains("is empty"), "{empty}");
    });
}

#[test]
fn snapshot_beyond_the_retention_names_the_retention() {
    let db = open_blocking("mem:").unwrap();
    db.put("key", "value").unwrap();
    let error = db.snapshot_at(Timestamp::from_physical_us(1)).get("key").unwrap_err().to_string();
    assert!(error.contains("kept for `retention_s`") && !error.contains("60 s"), "{error}");
}

#[test]
fn error_for_damaged_rows_names_the_repair() {
    assert!(Rejection::Damaged.to_string().contains("`palisade storage repair`"));
}

/// Checks that the error of a call names a cause. Repeats a call that blames a stalled node.
async fn assert_cause(cause: &str, call: impl AsyncFn() -> ClientError) {
    for _ in 0..10 {
        let error = call().await.to_string();
        if error.contains(cause) {
            return;
        }
        assert!(error.contains("does not answer") || error.contains("no connection"), "{error}");
    }
    panic!("no error names {cause:?}");
}

#[test]
fn time_limit_at_a_lock_names_the_lock() {
    run(async {
        let mut cluster = Cluster::start(ClusterOptions { nodes: 1, ..options() }).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let mut holder = client.begin();
        holder.get_for_update("user/42").await.unwrap();
        let hasty = client.with_timeout(Duration::from_secs(2));
        let read = async || hasty.begin().get_for_update("user/42").await.unwrap_err();
        assert_cause("holds the lock", read).await;
        assert_cause("waits for a lock", async || hasty.put("user/42", "Ann").await.unwrap_err())
            .await;
    });
}

#[test]
fn log_that_can_open_no_file_is_not_called_full() {
    // The limit applies to the whole process.
    on_faulty_machine(|_, dir| {
        let db = open_blocking(&format!("file:{}", dir.display())).unwrap();
        let (limit, hasty) = (getrlimit(Resource::Nofile), db.with_timeout(Duration::from_secs(3)));
        let put = |db: &BlockingClient| db.put("user/42", vec![7; 100_000]);
        put(&db).unwrap();
        setrlimit(Resource::Nofile, Rlimit { current: Some(0), ..limit }).unwrap();
        let names_files = |error: ClientError| {
            assert!(!error.to_string().contains("full"), "{error}");
            error.to_string().contains("open files")
        };
        assert!((0..10_000).any(|_| put(&hasty).is_err_and(names_files)));
        setrlimit(Resource::Nofile, limit).unwrap();
        put(&db.with_timeout(Duration::from_secs(120))).unwrap();
    });
}
