//! One suite for all kinds of database: in memory, in a directory, and a cluster of processes.

#[path = "../../crates/palisade/examples/cluster.rs"]
#[expect(dead_code, reason = "its main function is not called here")]
mod example;

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use palisade::{
    Arithmetic, BlockingClient, BlockingTransaction, Bytes, Client, ClientError, Commit,
    DataChange, Error, Expected, Index, Prefix, Rejection, Rows, StorageOptions, Table,
    Transaction, WatchEvent,
};
use palisade_cluster::ClusterOptions;

use crate::support::{options, run, without_failovers};

type Result<T> = std::result::Result<T, ClientError>;

/// Returns a key of the suite. All keys share a prefix, so they lie in one range of any cluster.
fn key(name: &str) -> Vec<u8> {
    format!("suite/{name}").into()
}

fn span() -> std::ops::Range<Vec<u8>> {
    key("").."suite0".into()
}

async fn value(db: &Client, name: &str) -> Option<Bytes> {
    db.get(key(name)).await.unwrap().map(|found| found.value)
}

/// Checks the behaviour of a new database of any kind.
async fn suite(db: &Client) {
    single_keys(db).await;
    commits(db).await;
    transactions(db).await;
    snapshots(db).await;
    spans(db).await;
    spans_over_ranges(db).await;
    rows(db).await;
    counters(db).await;
    integers(db).await;
    watches(db).await;
    indexes(db).await;
    let db = BlockingClient::from(db.clone());
    tokio::task::spawn_blocking(move || blocking_calls(&db)).await.unwrap();
}

/// Adds a unique index to more rows than one commit holds. Then tasks race for one of its keys.
async fn indexes(db: &Client) {
    const GUEST: Index<u32, u32, u32> = Index::unique("guest", |_, guest| *guest);
    let earlier: Table<u32, u32> = Table::open(db, "seats").await.unwrap();
    for first in [0, 600] {
        let fill = db.transact(async |tx| -> Result<()> {
            for seat in first..first + 600 {
                earlier.put_in(tx, seat, &seat).await?;
            }
            Ok(())
        });
        fill.await.unwrap();
    }
    let seats = Table::open_with(db, "seats", &[&GUEST]).await.unwrap();
    assert!(matches!(earlier.delete(0).await, Err(ClientError::SchemaMismatch { .. })));

    let mut tasks = tokio::task::JoinSet::new();
    for seat in 0..8 {
        let seats = seats.clone();
        tasks.spawn(async move { seats.put(seat, &5_000).await });
    }
    let errors: Vec<_> = tasks.join_all().await.into_iter().filter_map(Result::err).collect();
    let (table, index) = ("seats".into(), Some("guest".into()));
    assert_eq!(errors, vec![ClientError::DuplicateKey { table, index, key: "5000".into() }; 7]);
    let mut rows = seats.rows(..).all().await.unwrap();
    rows.sort_by_key(|(_, guest)| *guest);
    assert_eq!(seats.rows(GUEST.range(..)).all().await.unwrap(), rows);
    seats.drop_table().await.unwrap();
}

/// The first call of a transaction requests its row while the read of the schema still waits. It
/// fails all the same if the schema has changed.
async fn schema_and_row_share_a_round_trip(db: &Client) {
    for row in 0..3 {
        let table: Table<u32, u32> = Table::open(db, "shared").await.unwrap();
        let (mut older, mut tx) = (db.begin(), db.begin());
        older.priority();
        older.get_for_update("shared\0\x02").await.unwrap();
        let call = async {
            match row {
                0 => table.get_in(&mut tx, row).await.map(drop),
                1 => table.get_for_update(&mut tx, row).await.map(drop),
                _ => table.insert_in(&mut tx, row, &0).await,
            }
        };
        let change = async {
            // The older transaction's deadline ends this loop if the row is never locked.
            while db.begin().try_get_for_update(table.key(row)).await.is_ok() {
                older.get("shared\0\x02").await.unwrap();
            }
            older.put("shared\0\x02", "no schema").unwrap();
            older.commit().await.unwrap();
        };
        let (result, ()) = tokio::join!(call, change);
        assert!(matches!(result, Err(ClientError::SchemaMismatch { .. })), "{result:?}");
        tx.rollback();
        db.delete("shared\0\x02").await.unwrap();
    }
}

/// Takes jobs from a typed table, in transactions that the caller ends.
fn blocking_calls(db: &BlockingClient) {
    let jobs: Table<(String, i32), u64, _> = Table::unchecked(db, "jobs");
    for number in [1, -1] {
        jobs.put(("mail", number), &7).unwrap();
    }
    let take = || {
        let mut tx = db.begin();
        let free = tx.scan(jobs.starting_with(("mail",))).skip_locked().limit(1).next_page();
        let (key, _) = free.unwrap().unwrap().remove(0);
        tx.delete(key).unwrap();
        tx
    };
    let (first, second) = (take(), take());
    first.rollback();
    second.commit().unwrap();
    assert_eq!(jobs.rows(..).all().unwrap(), [(("mail".to_owned(), -1), 7)]);

    let ((), committed) = db.run_committed(|tx| tx.put(key("stamp"), "1")).unwrap();
    let found = db.snapshot().get_many([key("stamp")]).unwrap().remove(0);
    assert_eq!(found.unwrap().version_ts, committed.unwrap().commit_ts);
    let mut shards = db.status().unwrap().into_iter().flat_map(|node| node.shards);
    assert!(shards.any(|shard| shard.applied_entries > 0));

    let db = db.inner().clone();
    let read = async |tx: &mut Transaction| tx.get(key("stamp")).await;
    let read = smol::spawn(async move { db.run(read).await });
    assert_eq!(smol::block_on(read), Ok(Some("1".into())));
}

async fn single_keys(db: &Client) {
    assert_eq!(db.get(key("a")).await.unwrap(), None);
    let first = db.put(key("a"), "1").await.unwrap();
    let found = db.get(key("a")).await.unwrap().unwrap();
    assert_eq!((&found.value[..], found.version_ts), (&b"1"[..], first.commit_ts));
    let taken = db.insert(key("a"), "2").await.unwrap_err();
    assert_eq!(taken, ClientError::ConditionFailed { condition: 0 });
    let set = Expected::Version(first.commit_ts);
    let second = db.compare_and_set(key("a"), set.clone(), "2").await.unwrap();
    assert!(second.commit_ts > first.commit_ts);
    db.compare_and_set(key("a"), set, "3").await.unwrap_err();
    db.delete(key("a")).await.unwrap();
    assert_eq!(value(db, "a").await, None);
    db.insert(key("a"), "4").await.unwrap();
    db.delete(key("a")).await.unwrap();
    assert!(matches!(db.put("", "no key").await, Err(ClientError::Rejected(_))));
}

async fn commits(db: &Client) {
    let both = Commit::new().put(key("b"), "1").put(key("c"), "1");
    db.commit(both.clone().expect(key("b"), Expected::Absent)).await.unwrap();
    let again = db.commit(both.put(key("d"), "1").expect(key("b"), Expected::Absent)).await;
    assert_eq!(again, Err(ClientError::ConditionFailed { condition: 0 }));
    assert_eq!(value(db, "d").await, None);
    let rows = db.scan(span()).all().await.unwrap();
    let names: Vec<_> = rows.iter().map(|row| row.key.to_vec()).collect();
    assert_eq!(names, [key("b"), key("c")]);
    let rows = db.scan(span()).backward().page_rows(1).all().await.unwrap();
    assert_eq!(rows[0].key, key("c"));
}

async fn transactions(db: &Client) {
    let failed: Result<()> = db
        .run(async |tx: &mut Transaction| {
            tx.put(key("b"), "9")?;
            tx.delete(key("c"))?;
            assert_eq!(tx.get(key("b")).await?.as_deref(), Some(&b"9"[..]));
            let rows = tx.scan(span()).all().await?;
            assert_eq!(rows, [(Bytes::from(key("b")), Bytes::from("9"))]);
            Err(ClientError::NodeDown)
        })
        .await;
    assert_eq!(failed, Err(ClientError::NodeDown));
    assert_eq!(value(db, "b").await.as_deref(), Some(&b"1"[..]));
    let read = db
        .run(async |tx: &mut Transaction| {
            let read = tx.get_for_update(key("b")).await?;
            tx.insert(key("e"), "new").await?;
            tx.delete(key("c"))?;
            Ok::<_, ClientError>(read)
        })
        .await;
    assert_eq!(read.unwrap().as_deref(), Some(&b"1"[..]));
    assert_eq!((value(db, "c").await, value(db, "e").await), (None, Some("new".into())));
}

async fn snapshots(db: &Client) {
    let before = db.snapshot();
    let rows = before.scan(span()).all().await.unwrap();
    db.put(key("b"), "2").await.unwrap();
    db.delete(key("e")).await.unwrap();
    assert_eq!(before.scan(span()).all().await.unwrap(), rows);
    assert_eq!(before.get(key("b")).await.unwrap().unwrap().value, "1");
    assert_eq!(db.snapshot().get(key("e")).await.unwrap(), None);
    let past = db.snapshot_at(before.at_ts().unwrap());
    assert_eq!(past.scan(span()).all().await.unwrap(), rows);
    let stale = db.stale_snapshot(Duration::from_secs(1));
    let found = stale.get(key("b")).await.unwrap().unwrap().value;
    assert!(found == "1" || found == "2");
}

async fn spans(db: &Client) {
    let put = (0..20).fold(Commit::new(), |commit, at| commit.put(key(&format!("s/{at:02}")), "1"));
    db.commit(put).await.unwrap();
    let begin = |at: &str| key(&format!("s/{at}"));
    let deleted = db
        .run(async |tx: &mut Transaction| {
            tx.put(begin("03x"), "own")?;
            let deleted = tx.delete_span(begin("03")..begin("05")).await?;
            let left = tx.scan_prefix(key("s/0")).all().await?;
            assert_eq!(left.len(), 8);
            Ok::<_, ClientError>(deleted)
        })
        .await;
    assert_eq!(deleted, Ok(3));
    assert_eq!(db.scan_prefix(key("s/")).all().await.unwrap().len(), 18);
    let before = db.snapshot();
    let rows = before.scan_prefix(key("s/")).all().await.unwrap();
    let deleted = db.clear_span(begin("1")..begin("15")).await.unwrap();
    assert_eq!((rows.len(), before.scan_prefix(key("s/")).all().await), (18, Ok(rows)));
    assert_eq!(db.scan_prefix(key("s/")).all().await.unwrap().len(), 13);
    assert_eq!(value(db, "s/12").await, None);
    // What the same commit writes stays.
    let replace = Commit::new().clear_span(Prefix(key("s/"))).put(key("s/12"), "new");
    assert!(db.commit(replace).await.unwrap().commit_ts > deleted.commit_ts);
    let left = db.snapshot().scan_prefix(key("s/")).all().await.unwrap();
    assert_eq!((left.len(), value(db, "s/12").await), (1, Some("new".into())));
    let empty = db.clear_span(begin("5")..begin("5")).await;
    assert!(matches!(empty, Err(ClientError::Rejected(Rejection::CommitSize { .. }))), "{empty:?}");
}

/// Deletes spans with keys of several ranges of a cluster, while others write and read them.
async fn spans_over_ranges(db: &Client) {
    let name = |first: u8, at: u8| [first, b'd', at];
    let firsts = [0x10, 0x50, 0x90, 0xe0];
    let all = || firsts.into_iter().flat_map(|first| (0..40).map(move |at| name(first, at)));
    let fill = || all().fold(Commit::new(), |commit, key| commit.put(key, "1"));
    let count = async || {
        let rows = db.snapshot().scan(..).all().await.unwrap();
        rows.iter().filter(|row| row.key.len() == 3 && row.key[1] == b'd').count()
    };
    let is_over = AtomicBool::new(false);
    let write = async {
        for _ in 0..20 {
            db.commit(fill()).await.unwrap();
            let delete = firsts.iter().fold(Commit::new(), |commit, first| {
                commit.clear_span(name(*first, 0)..=name(*first, 39))
            });
            db.commit(delete).await.unwrap();
        }
        is_over.store(true, Ordering::Relaxed);
    };
    let read = async {
        while !is_over.load(Ordering::Relaxed) {
            let found = count().await;
            assert!(found == 0 || found == 160, "{found} of 160 keys are there");
            futures_lite::future::yield_now().await;
        }
    };
    futures_lite::future::zip(write, read).await;
    // One span over two ranges, on a condition.
    db.commit(fill().put([0xff, b'd'], "last")).await.unwrap();
    let delete = Commit::new().clear_span([0x90, b'd', 0]..[0xff, b'd', 0]);
    let failed = db.commit(delete.clone().expect([0x10, b'd', 1], Expected::Absent)).await;
    assert_eq!(failed, Err(ClientError::ConditionFailed { condition: 0 }));
    assert_eq!(count().await, 160);
    db.commit(delete.expect([0x10, b'd', 1], Expected::Value("1".into()))).await.unwrap();
    assert_eq!(count().await, 80);
    assert_eq!(db.get([0xff, b'd']).await.unwrap(), None);
}

/// Reads many pages, as a stream and with limits.
async fn rows(db: &Client) {
    const ROWS: usize = 2_500;
    let name = |at: usize| format!("r/{at:04}");
    let numbers: Vec<_> = (0..ROWS).collect();
    for part in numbers.chunks(1_000) {
        let put = |commit: Commit, at: &usize| commit.put(key(&name(*at)), at.to_string());
        db.commit(part.iter().fold(Commit::new(), put)).await.unwrap();
    }
    let scan = || db.scan_prefix(key("r/"));
    let expected: Vec<_> = (0..ROWS).map(|at| Bytes::from(key(&name(at)))).collect();
    let keys = async |mut rows: Rows| {
        let mut keys = Vec::new();
        while let Some(row) = rows.next().await {
            keys.push(row.unwrap().key);
        }
        keys
    };
    assert_eq!(keys(scan().rows()).await, expected);
    assert_eq!(keys(scan().page_rows(900).limit(1_000).rows()).await, expected[..1_000]);
    let last = keys(scan().backward().limit(3).rows()).await;
    assert_eq!(last, [2_499, 2_498, 2_497].map(|at| expected[at].clone()));
    assert_eq!(scan().limit(0).all().await.unwrap(), []);
    let many = db.get_many([key(&name(7)), key("none"), key(&name(5))]).await.unwrap();
    let many: Vec<_> = many.into_iter().map(|found| found.map(|found| found.value)).collect();
    assert_eq!(many, [Some("7".into()), None, Some("5".into())]);
    let own = db.run(async |tx: &mut Transaction| {
        tx.put(key("r/0000x"), "own")?;
        tx.delete(key("r/0002"))?;
        let rows = tx.scan_prefix(key("r/")).limit(3).all().await?;
        let last = tx.scan_prefix(key("r/")).backward().limit(1).all().await?;
        let names = rows.into_iter().chain(last).map(|(key, _)| key).collect::<Vec<_>>();
        tx.put(key("r/0002"), "2")?;
        tx.delete(key("r/0000x"))?;
        Ok::<_, ClientError>(names)
    });
    let names = ["r/0000", "r/0000x", "r/0001", "r/2499"].map(|name| Bytes::from(key(name)));
    assert_eq!(own.await.unwrap(), names);
    let exactly = key(&name(3))..=key(&name(5));
    assert_eq!(db.scan(exactly).all().await.unwrap().len(), 3);
    db.clear_span(key("r/")..key("r0")).await.unwrap();
    assert_eq!(scan().all().await.unwrap(), []);
}

async fn counters(db: &Client) {
    let add = async |times: u32| {
        for _ in 0..times {
            let added: Result<()> = db
                .run(async |tx: &mut Transaction| {
                    let before = tx.get(key("count")).await?;
                    let before = before.map_or(0, |value| value.len());
                    tx.put(key("count"), vec![0; before + 1])
                })
                .await;
            added.unwrap();
        }
    };
    futures_lite::future::zip(add(30), futures_lite::future::zip(add(30), add(30))).await;
    assert_eq!(value(db, "count").await.map(|value| value.len()), Some(90));
}

async fn integers(db: &Client) {
    let integer = async |name: &str| {
        value(db, name).await.map(|value| i64::from_be_bytes(value[..].try_into().unwrap()))
    };
    let add = async |times: u32| {
        for _ in 0..times {
            db.add(key("sum"), 2).await.unwrap();
        }
    };
    futures_lite::future::zip(add(30), add(30)).await;
    assert_eq!(integer("sum").await, Some(120));
    db.add(key("sum"), -121).await.unwrap();
    db.max(key("sum"), -5).await.unwrap();
    assert_eq!(integer("sum").await, Some(-1));
    db.min(key("sum"), -5).await.unwrap();
    assert_eq!(integer("sum").await, Some(-5));
    db.min(key("first"), i64::MIN).await.unwrap();
    // Nothing is changed if one of several can't be computed.
    db.put(key("text"), "five").await.unwrap();
    for wrong in [key("text"), key("first")] {
        let both = Commit::new()
            .compute(key("sum"), Arithmetic::Add(1))
            .compute(wrong, Arithmetic::Add(-1));
        assert_eq!(db.commit(both).await, Err(ClientError::NotInteger { write: 1 }));
    }
    assert_eq!(integer("sum").await, Some(-5));
    // Keys that lie in several ranges of a cluster. Each write sees those before it.
    let mut commit = Commit::new();
    for first in [0, 0x40, 0x80, 0xff, 0] {
        commit = commit.compute([first, b'i'], Arithmetic::Add(1));
    }
    db.commit(commit.clone()).await.unwrap();
    db.put([0xff, b'i'], "text").await.unwrap();
    let failed = db.commit(commit).await;
    assert_eq!(failed, Err(ClientError::NotInteger { write: 3 }));
    assert_eq!(db.get([0, b'i']).await.unwrap().unwrap().value[..], 2_i64.to_be_bytes());
}

fn is_put_of(event: &WatchEvent, of: [u8; 2]) -> bool {
    matches!(&event.change, DataChange::Put { key, .. } if key[..] == of)
}

async fn watches(db: &Client) {
    // Keys of several ranges of a cluster.
    let keys = [[0x10, b'w'], [0x50, b'w'], [0x90, b'w'], [0xe0, b'w']];
    let begun_ts = db.put(keys[0], "0").await.unwrap().commit_ts;
    let mut watch = db.watch(..).await.unwrap();
    let mut expected = Vec::new();
    let write = async {
        for round in 0..50_u8 {
            let value = Bytes::from(vec![round]);
            let all = keys.iter().fold(Commit::new(), |all, key| all.put(*key, value.clone()));
            let commit_ts = db.commit(all).await.unwrap().commit_ts;
            let event = |key: &[u8; 2]| (commit_ts, key.to_vec(), Some(value.clone()));
            expected.extend(keys.iter().map(event));
            let commit_ts = if round % 2 == 0 {
                db.delete(keys[1]).await.unwrap().commit_ts
            } else {
                db.clear_span(keys[1]..[0x50, b'x']).await.unwrap().commit_ts
            };
            expected.push((commit_ts, keys[1].to_vec(), None));
        }
    };
    let mut seen = Vec::new();
    let read = async {
        while seen.len() < 50 * 5 {
            let events = watch.next_changes().await.unwrap();
            assert!(events.last().unwrap().commit_ts <= watch.seen_ts());
            seen.extend(events.into_iter().map(|WatchEvent { change, commit_ts }| match change {
                DataChange::Put { key, value } => (commit_ts, key.to_vec(), Some(value)),
                DataChange::Delete { key } => (commit_ts, key.to_vec(), None),
                DataChange::DeleteSpan(span) => (commit_ts, span.begin.to_vec(), None),
            }));
        }
    };
    futures_lite::future::zip(write, read).await;
    assert!(seen.is_sorted_by_key(|(commit_ts, ..)| *commit_ts));
    seen.sort_unstable();
    expected.sort_unstable();
    assert_eq!(seen, expected);
    // It can begin at any time that is not long ago.
    let (last_ts, ..) = *expected.last().unwrap();
    let mut later = db.watch_after(keys[1]..keys[2], watch.seen_ts()).unwrap();
    db.put(keys[0], "outside").await.unwrap();
    db.put(keys[1], "inside").await.unwrap();
    let events = later.next_changes().await.unwrap();
    assert_eq!(events.len(), 1);
    assert!(is_put_of(&events[0], keys[1]) && events[0].commit_ts > last_ts);
    // The changes are kept while nothing reads them.
    db.put(keys[2], "late").await.unwrap();
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    let mut kept = Vec::new();
    while kept.len() < 3 {
        kept.extend(watch.next_changes().await.unwrap());
    }
    assert!(kept.len() == 3 && kept.iter().zip(keys).all(|(event, key)| is_put_of(event, key)));
    let after_ts = begun_ts.saturating_sub_us(100_000_000);
    let mut too_late = db.watch_after(.., after_ts).unwrap();
    assert_eq!(too_late.next_changes().await, Err(ClientError::WatchTooOld { after_ts }));
}

#[test]
fn database_in_memory_passes_common_suite() {
    run(async {
        let db = palisade::open("mem:").await.unwrap();
        suite(&db).await;
        // A second database in memory shares nothing with the first.
        let other = palisade::open("mem:").await.unwrap();
        assert_eq!(value(&other, "b").await, None);
        suite(&other).await;
        let clone = db.clone();
        drop(db);
        assert_eq!(value(&clone, "b").await.as_deref(), Some(&b"2"[..]));
    });
}

#[test]
fn database_with_several_shards_passes_common_suite_and_reopens() {
    run(async {
        let split_keys = ["\x01d\x05", "m", "z"].map(Bytes::from).to_vec();
        let storage = StorageOptions { split_keys, ..Default::default() };
        suite(&palisade::DatabaseBuilder::new().storage(storage.clone()).open_memory().unwrap())
            .await;
        let dir = tempfile::tempdir().unwrap();
        let open =
            |storage| palisade::DatabaseBuilder::new().storage(storage).open_directory(dir.path());
        let db = open(storage).unwrap();
        suite(&db).await;
        drop(db);
        // It remembers its split keys, and refuses others.
        let other = StorageOptions { split_keys: vec!["m".into()], ..Default::default() };
        let error = open(other).unwrap_err().to_string();
        assert!(error.contains("other split keys"), "{error}");
        let db = open(StorageOptions::default()).unwrap();
        assert_eq!(db.topology().await.unwrap().ranges.ranges().len(), 5);
        let nodes = db.status().await.unwrap();
        let led = nodes[0].shards.iter().map(|shard| shard.ranges.len());
        assert_eq!(led.collect::<Vec<_>>(), [2, 1, 1, 1], "shard 0 has the control range, too");
        assert_eq!(value(&db, "count").await.map(|value| value.len()), Some(90));
    });
}

#[test]
fn database_in_directory_passes_common_suite_and_reopens() {
    run(async {
        let dir = tempfile::tempdir().unwrap();
        let address = format!("file:{}", dir.path().join("db").display());
        let db = palisade::open(&address).await.unwrap();
        suite(&db).await;
        let in_use = palisade::open(&address).await.unwrap_err().to_string();
        assert!(in_use.contains("in use"), "{in_use}");
        let last = db.put(key("last"), "word").await.unwrap();
        drop(db);
        for round in 0..3 {
            let db = palisade::open(&address).await.unwrap();
            assert_eq!(value(&db, "last").await.as_deref(), Some(&b"word"[..]));
            assert_eq!(value(&db, "count").await.map(|value| value.len()), Some(90));
            let next = db.put(key("round"), vec![round]).await.unwrap();
            assert!(next.commit_ts > last.commit_ts);
        }
    });
}

/// The process aborts after a commit, and its engine with it. Acknowledged commits must survive.
#[test]
fn database_acknowledged_commits_survive_process_abort() {
    const VISITOR: &str = "PALISADE_TEST_DIRECTORY";
    if let Ok(directory) = std::env::var(VISITOR) {
        let db = palisade::open_blocking(&format!("file:{directory}")).unwrap();
        let visited: Result<()> = db.run(|tx: &mut BlockingTransaction| {
            let before = tx.get(key("visits"))?.map_or(0, |value| value.len());
            tx.put(key("visits"), vec![0; before + 1])
        });
        visited.unwrap();
        std::process::abort();
    }
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..4 {
        let output = crate::support::this_test().env(VISITOR, dir.path()).output().unwrap();
        assert!(!output.status.success(), "it kills itself");
    }
    let db = palisade::open_blocking(&format!("file:{}", dir.path().display())).unwrap();
    let before = db.snapshot();
    assert_eq!(before.scan_prefix("suite/").all().unwrap().len(), 1);
    db.put(key("later"), "1").unwrap();
    assert_eq!(before.get(key("later")).unwrap(), None);
    let at_ts = before.at_ts().unwrap();
    assert_eq!(db.snapshot_at(at_ts).scan(span()).all().unwrap().len(), 1);
    let visits = db.get(key("visits")).unwrap().unwrap().value.len();
    assert_eq!(visits, 4);
}

#[test]
fn database_on_cluster_passes_common_suite() {
    // The suite expects old changes to expire, as in an embedded database.
    let short = ClusterOptions { retention_s: Some(1), ..options() };
    run(without_failovers(short, async |cluster, _| {
        let nodes: Vec<_> = cluster.addresses().iter().map(ToString::to_string).collect();
        let db = palisade::open(&format!("palisade://{}", nodes.join(","))).await.unwrap();
        suite(&db).await;
        schema_and_row_share_a_round_trip(&db).await;
        example::visit(&nodes.join(",")).await.unwrap();
    }));
}

#[test]
fn database_invalid_address_is_refused() {
    run(async {
        for address in ["", "mem", "file:", "palisade://", "postgres://x"] {
            let error = palisade::open(address).await.unwrap_err();
            assert!(matches!(error, Error::Address { .. }), "{address}: {error}");
            assert!(error.to_string().contains("palisade://HOST"));
        }
    });
}
