//! Transactions beyond the size of a log entry, and one-shot commits, through the public client.

use std::{
    env,
    io::{self, Write},
    path::Path,
};

use palisade::{DatabaseBuilder, Index, StorageOptions, Table};
use palisade_client::{
    Arithmetic, Bytes, Client, ClientError, Commit, DataChange, Expected, MAX_COMMIT_PARTS,
    MAX_TRANSACTION_BYTES, MAX_TRANSACTION_PARTS, MAX_VALUE_BYTES, Mode, Rejection, Scan, Span,
    Transaction,
};
use palisade_cluster::{Cluster, ClusterOptions, LogConfig};
use tokio::time::timeout;

use crate::support::{
    PATIENCE, kill_all,
    killed::last_number_before_kill,
    options, run, start_all,
    stopped::{Rows, extract, rows},
};

/// Rows 0 to 3 lie in four ranges, and so on.
const SPLIT_KEYS: [&str; 3] = ["user/1", "user/2", "user/3"];

fn key(row: usize) -> Bytes {
    format!("user/{}/{row:07}", row % 4).into()
}

/// The rows that one commit puts.
#[derive(Clone, Copy)]
struct Batch {
    rows: usize,
    /// A multiple of 16.
    value_bytes: usize,
    version: usize,
}

/// Two chunks in each range.
const THOUSANDS: Batch = Batch { rows: 3_000, value_bytes: 16, version: 1 };

/// Both limits nearly reached by small values, and 256 MiB of the largest values.
const LARGEST: [Batch; 2] = [
    Batch { rows: 1_000_000, value_bytes: 272, version: 1 },
    Batch { rows: 16, value_bytes: MAX_VALUE_BYTES, version: 2 },
];

impl Batch {
    /// Returns the rows in the order of their keys.
    fn sorted(self) -> impl Iterator<Item = (Bytes, Bytes)> {
        (0..4).flat_map(move |first| (first..self.rows).step_by(4)).map(move |row| {
            let value = format!("{row:08}{:08}", self.version).repeat(self.value_bytes / 16);
            (key(row), value.into())
        })
    }

    /// Returns a commit that replaces all users by these rows.
    fn commit(self) -> Commit {
        let deleted = Commit::new().clear_span("user/".."user0");
        self.sorted().fold(deleted, |all, (key, value)| all.put(key, value))
    }

    async fn assert_is_all_of(self, mut scan: Scan) {
        let mut expected = self.sorted();
        while let Some(page) = scan.next_page().await.unwrap() {
            for row in page {
                let key = row.key.clone();
                assert!(expected.next() == Some((row.key, row.value)), "{key:?} is unexpected");
            }
        }
        assert_eq!(expected.count(), 0, "rows are missing");
    }
}

fn open_shards(path: &Path) -> Client {
    let split_keys = vec![SPLIT_KEYS[1].into()];
    let storage = StorageOptions { split_keys, ..Default::default() };
    DatabaseBuilder::new().storage(storage).timeout(PATIENCE).open_directory(path).unwrap()
}

/// Starts three nodes, whose four ranges alternate between the modes.
async fn start(options: ClusterOptions) -> (Cluster, Client) {
    let split_keys = Some(SPLIT_KEYS.map(str::to_owned).into());
    let mut cluster = Cluster::start(ClusterOptions { split_keys, shards: 1, ..options }).unwrap();
    let client = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
    (cluster, client)
}

/// Replaces a few rows of an empty database by thousands, under a snapshot and a watch.
async fn assert_commit_is_seen_whole(client: &Client) {
    // The commit overwrites the first row, and deletes the others.
    let old: Rows = [0, 5_000, 5_003].map(|row| (key(row), "old".into())).into();
    for (key, value) in old.clone() {
        client.put(key, value).await.unwrap();
    }
    let (mut watch, before) = (client.watch(..).await.unwrap(), client.snapshot());
    let read_before = async || -> Rows {
        let rows = before.scan(..).all().await.unwrap();
        rows.into_iter().map(|row| (row.key, row.value)).collect()
    };
    assert_eq!(read_before().await, old);

    let new: Rows = THOUSANDS.sorted().collect();
    let (committed, meanwhile) = tokio::join!(client.commit(THOUSANDS.commit()), rows(client));
    let commit_ts = committed.unwrap().commit_ts;
    assert!(meanwhile == old || meanwhile == new, "a scan saw {} rows", meanwhile.len());
    THOUSANDS.assert_is_all_of(client.snapshot_at(commit_ts).scan(..)).await;
    assert_eq!(read_before().await, old);

    let mut mirror = old;
    for event in timeout(PATIENCE, watch.next_changes()).await.unwrap().unwrap() {
        assert_eq!(event.commit_ts, commit_ts);
        match event.change {
            DataChange::Put { key, value } => assert_eq!(mirror.insert(key, value), None),
            DataChange::DeleteSpan(Span { begin, end }) => {
                mirror.retain(|key, _| *key < begin || end.as_ref().is_some_and(|end| key >= end));
            }
            DataChange::Delete { key } => panic!("the commit has no delete of {key:?}"),
        }
    }
    assert!(mirror == new, "the watch left {} rows", mirror.len());
}

#[test]
fn one_transaction_writes_513_users_with_an_index() {
    const EMAIL: Index<String, u64, String> = Index::unique("email", |_, email| email.clone());
    let db = palisade::open_blocking("mem:").unwrap();
    let users = Table::open_with(&db, "users", &[&EMAIL]).unwrap();
    let all: Vec<_> = (0..513_u64).map(|id| (id, format!("{id:03}@example.org"))).collect();
    db.run(|tx| all.iter().try_for_each(|(id, email)| users.put_in(tx, *id, email))).unwrap();
    assert_eq!(users.rows(EMAIL.range(..)).all().unwrap(), all);
}

#[test]
fn large_commit_is_whole_in_memory() {
    run(async { assert_commit_is_seen_whole(&palisade::open("mem:").await.unwrap()).await });
}

#[test]
fn large_commit_is_whole_over_shards_and_after_an_immediate_close() {
    run(async {
        let dir = tempfile::tempdir().unwrap();
        let client = open_shards(dir.path());
        assert_commit_is_seen_whole(&client).await;
        let fewer = Batch { rows: 2_500, version: 2, ..THOUSANDS };
        client.commit(fewer.commit()).await.unwrap();
        client.close().unwrap();
        fewer.assert_is_all_of(open_shards(dir.path()).scan(..)).await;
    });
}

#[test]
fn large_commit_is_whole_in_a_cluster() {
    run(async {
        let (mut cluster, client) = start(options()).await;
        assert_commit_is_seen_whole(&client).await;
        cluster.check_running().unwrap();
    });
}

#[test]
fn additions_and_conditions_may_exceed_a_log_entry() {
    const ROWS: usize = MAX_COMMIT_PARTS + 100;
    run(async {
        let client = palisade::open("mem:").await.unwrap();
        let additions =
            (0..ROWS).fold(Commit::new(), |all, row| all.compute(key(row), Arithmetic::Add(2)));
        let if_absent =
            (0..ROWS).fold(additions, |all, row| all.expect(key(row), Expected::Absent));
        client.add(key(ROWS - 1), 1).await.unwrap();
        let refused = client.commit(if_absent.clone()).await;
        assert_eq!(refused, Err(ClientError::ConditionFailed { condition: ROWS - 1 }));

        client.delete(key(ROWS - 1)).await.unwrap();
        let results = client.commit_returning(if_absent).await.unwrap();
        assert!((0..ROWS).all(|row| results.get(key(row)) == Some(2)));

        let mut tx = client.begin();
        (0..ROWS).try_for_each(|row| tx.add(key(row), 3)).unwrap();
        tx.commit().await.unwrap();
        let sums = rows(&client).await.into_values();
        assert_eq!(sums.filter(|sum| sum[..] == 5_i64.to_be_bytes()).count(), ROWS);
    });
}

#[test]
fn refusal_beyond_a_limit_is_immediate_and_names_it() {
    let assert_names = |error: ClientError, limit: usize| {
        assert!(matches!(error, ClientError::Rejected(Rejection::CommitSize { .. })), "{error}");
        assert!(!error.is_retryable() && !error.is_outcome_unknown(), "{error}");
        assert!(error.to_string().contains(&format!(" {limit} ")), "{error}");
    };
    run(async {
        let client = palisade::open("mem:").await.unwrap();
        let value = Bytes::from(vec![0; MAX_VALUE_BYTES]);
        let mut keys = (0..=MAX_TRANSACTION_BYTES / MAX_VALUE_BYTES).map(key);
        let bytes = keys.clone().fold(Commit::new(), |all, key| all.put(key, value.clone()));
        let parts = (0..=MAX_TRANSACTION_PARTS)
            .fold(Commit::new(), |all, _| all.delete(Bytes::from_static(b"key")));
        let bounds =
            (0..=MAX_COMMIT_PARTS).fold(Commit::new(), |all, row| all.add_bounded(key(row), 1, 0));
        for (commit, limit) in [
            (bytes, MAX_TRANSACTION_BYTES),
            (parts, MAX_TRANSACTION_PARTS),
            (bounds, MAX_COMMIT_PARTS),
        ] {
            let result = futures_lite::future::poll_once(client.commit(commit)).await;
            assert_names(result.expect("the refusal does not wait").unwrap_err(), limit);
        }
        let mut tx = client.begin();
        let refused = keys.try_for_each(|key| tx.put(key, value.clone()));
        assert_names(refused.unwrap_err(), MAX_TRANSACTION_BYTES);
        assert!(rows(&client).await.is_empty());
    });
}

#[test]
fn one_shot_transfers_keep_their_bounds_over_both_modes() {
    run(async {
        let (_cluster, client) = start(options()).await;
        let map = client.topology().await.unwrap().ranges;
        let modes: Vec<_> = (0..4).map(|row| map.find(&key(row)).mode).collect();
        assert_eq!(modes, [Mode::Raft, Mode::Chain].repeat(2));
        // Each pair of modes, and then one range of each mode.
        for pair in [[0, 1], [5, 4], [8, 10], [15, 13], [16, 20], [17, 21]] {
            let [from, to] = pair.map(key);
            client.add(from.clone(), 100).await.unwrap();
            let transfer = async || {
                let debit = Commit::new().add_bounded(from.clone(), -50, 0);
                match client.commit_returning(debit.compute(to.clone(), Arithmetic::Add(50))).await
                {
                    Ok(results) => Some([&from, &to].map(|key| results.get(key).unwrap())),
                    Err(ClientError::ConditionFailed { condition: 0 }) => None,
                    Err(error) => panic!("{pair:?}: {error}"),
                }
            };
            let mut results = <[_; 3]>::from(tokio::join!(transfer(), transfer(), transfer()));
            results.sort_unstable();
            assert_eq!(results, [None, Some([0, 100]), Some([50, 50])], "{pair:?}");
            let stored = rows(&client).await;
            assert_eq!([&stored[&from][..], &stored[&to][..]], [0, 100].map(i64::to_be_bytes));
        }
    });
}

#[test]
#[ignore = "nightly"]
fn each_kind_of_commit_covers_1023_ranges() {
    run(async {
        let keys: Vec<_> = (0..1_023).map(|range| format!("user/{range:04}")).collect();
        let split_keys = Some(keys[1..].to_vec());
        let mut cluster =
            Cluster::start(ClusterOptions { split_keys, shards: 1, ..options() }).unwrap();
        let client = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
        assert_eq!(client.topology().await.unwrap().ranges.ranges().len(), keys.len() + 1);
        let assert_all_are = async |value: &[u8]| {
            let stored = rows(&client).await;
            assert!(stored.len() == keys.len() && stored.values().all(|it| it == value));
        };
        // The first of these commits is staged.
        for value in [&[1; 4_096][..], &[0; 8]] {
            let puts = keys.iter().fold(Commit::new(), |all, key| all.put(key, value));
            client.commit(puts).await.unwrap();
            assert_all_are(value).await;
        }
        let add = |all: Commit, key| all.compute(key, Arithmetic::Add(7));
        client.commit(keys.iter().fold(Commit::new(), add)).await.unwrap();
        assert_all_are(&7_i64.to_be_bytes()).await;

        let read_and_write = async |tx: &mut Transaction| {
            tx.get_many_for_update(&keys).await?;
            keys.iter().try_for_each(|key| tx.put(key, "read"))
        };
        client.run(read_and_write).await.unwrap();
        assert_all_are(b"read").await;
    });
}

#[test]
#[ignore = "nightly"]
fn largest_commits_fit_an_embedded_database_with_little_memory() {
    run(async {
        let dir = tempfile::tempdir().unwrap();
        let storage = StorageOptions { memory_limit_bytes: 64 << 20, ..Default::default() };
        let builder = DatabaseBuilder::new().storage(storage).timeout(PATIENCE);
        for batch in LARGEST {
            let client = builder.open_directory(&dir).unwrap();
            client.commit(batch.commit()).await.unwrap();
            batch.assert_is_all_of(client.scan(..)).await;
            client.close().unwrap();
            batch.assert_is_all_of(builder.open_directory(&dir).unwrap().scan(..)).await;
        }
    });
}

#[test]
#[ignore = "nightly"]
fn largest_commits_survive_the_kill_of_a_cluster() {
    run(async {
        let defaults = ClusterOptions { log: LogConfig::default(), ..options() };
        let (mut cluster, client) = start(defaults).await;
        for batch in LARGEST {
            client.commit(batch.commit()).await.unwrap();
            cluster.check_running().unwrap();
            kill_all(&mut cluster, 3);
            start_all(&mut cluster, 3);
            batch.assert_is_all_of(client.scan(..)).await;
        }
        cluster.check_running().unwrap();
    });
}

/// Runs itself in child processes, which commit one version after the other until they are killed.
#[test]
#[ignore = "nightly"]
fn killed_process_leaves_all_or_nothing() {
    const DIRECTORY: &str = "PALISADE_TEST_LARGE_DIRECTORY";
    // The sizes differ, so that a lost delete of the span shows.
    let batch = |version| Batch { rows: 30_000 - version % 3 * 100, value_bytes: 256, version };
    if let Some(path) = env::var_os(DIRECTORY) {
        let (client, mut parent) = (open_shards(path.as_ref()), io::stdout());
        for version in fastrand::usize(..10_000_000)..usize::MAX {
            run(client.commit(batch(version).commit())).unwrap();
            writeln!(parent, "{version}").unwrap();
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    for _ in 0..20 {
        let acknowledged = last_number_before_kill(DIRECTORY, &path, 800) as usize;
        let extracted = run(extract(dir.path(), "db", &[]));
        let reopened = run(rows(&open_shards(&path)));
        // A kill between two segments of the log looks like the loss of the second one.
        let extracted = match extracted {
            Err(error) if error.contains("the segment that follows") => None,
            extracted => Some(("extracted", extracted.unwrap())),
        };
        for (how, found) in extracted.into_iter().chain([("reopened", reopened)]) {
            let is_version = |version| batch(version).sorted().eq(found.clone());
            let is_whole = is_version(acknowledged) || is_version(acknowledged + 1);
            assert!(is_whole, "{} rows were {how} after version {acknowledged}", found.len());
        }
    }
}
