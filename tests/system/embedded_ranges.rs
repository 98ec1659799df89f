//! Embedded databases whose ranges split, change their shard and merge.

use std::{
    env, fs,
    io::{self, Write},
    path::Path,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use futures_lite::future::block_on;
use palisade::{
    BlockingClient, Client, ClientError, ClientOptions, DataChange, DatabaseBuilder, ShardId,
    StorageOptions,
};
use palisade_client::InProcess;
use palisade_control::Thresholds;
use palisade_embedded::{Database, RetentionOptions, ShardOptions};
use palisade_map::RangeMap;
use palisade_salvage::{Contents, Repair};
use palisade_wal::{DataDir, NEWEST_FORMAT};
use palisade_wire::ReadKind;

use crate::support::{PATIENCE, killed::last_number_before_kill};

/// Rows of [`fill`], which are too many for the record of a checkpoint.
const ROWS: usize = 26;

fn builder() -> DatabaseBuilder {
    DatabaseBuilder::new().timeout(PATIENCE)
}

fn open(builder: &DatabaseBuilder, path: &Path) -> BlockingClient {
    builder.open_directory(path).unwrap().into()
}

fn map(db: &BlockingClient) -> RangeMap {
    block_on(db.inner().internal().fetch_topology()).unwrap().ranges
}

/// Returns the shard of each range, in the order of the keys.
fn shards(db: &BlockingClient) -> Vec<u16> {
    map(db).ranges()[1..].iter().map(|range| range.shard().0).collect()
}

#[track_caller]
fn wait_until(mut is_reached: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !is_reached() {
        assert!(Instant::now() < deadline, "the state was not reached");
        thread::sleep(Duration::from_millis(2));
    }
}

/// Repeats a change whose plans a slow machine has cancelled.
#[track_caller]
fn change(call: impl AsyncFn() -> Result<(), ClientError>) {
    wait_until(|| block_on(call()).inspect_err(|it| assert!(it.is_retryable(), "{it}")).is_ok());
}

fn fill(db: &BlockingClient) {
    for letter in b'a'..=b'z' {
        db.put(vec![letter, b'/'], vec![letter; 40_000]).unwrap();
    }
}

fn assert_filled(db: &BlockingClient) {
    for scan in [db.scan(..), db.scan(..).backward()] {
        let rows = scan.map(Result::unwrap);
        assert_eq!(rows.filter(|row| row.value == vec![row.key[0]; 40_000]).count(), ROWS);
    }
}

/// Leaves the keys below "m" in shard 1 and the others in shard 2, so shard 0 has no keys.
fn spread(db: &BlockingClient) {
    change(async || db.inner().split_range("m").await);
    change(async || db.inner().move_to_shard("m".., ShardId(2)).await);
    change(async || db.inner().move_to_shard(.."m", ShardId(1)).await);
}

fn gather(db: &BlockingClient) {
    change(async || db.inner().merge_ranges("m").await);
    change(async || db.inner().move_to_shard(.., ShardId(0)).await);
}

fn number(value: Option<impl AsRef<[u8]>>) -> u64 {
    value.map_or(0, |value| str::from_utf8(value.as_ref()).unwrap().parse().unwrap())
}

/// Raises two equal counters on both sides of "m" in a transaction, and returns their value.
fn count(db: &BlockingClient) -> u64 {
    let counted = db.run(|tx| {
        let mut next = 0;
        for key in ["apple", "pear"] {
            next = number(tx.get_for_update(key)?) + 1;
            tx.put(key, next.to_string())?;
        }
        Ok::<_, ClientError>(next)
    });
    counted.unwrap()
}

fn counted(db: &BlockingClient) -> u64 {
    let snapshot = db.snapshot();
    let [apple, pear] =
        ["apple", "pear"].map(|key| number(snapshot.get(key).unwrap().map(|it| it.value)));
    assert_eq!(apple, pear);
    apple
}

/// Checks transactions, reads and a watch in several threads, while the ranges change.
fn work_across_changes(db: &BlockingClient) {
    change(async || db.inner().set_automatic_ranges(false).await);
    fill(db);
    let (mut watch, before) = (db.watch(..).unwrap(), db.snapshot());
    assert_eq!(before.get("pear").unwrap(), None);
    let changing = db.clone();
    let changes = thread::spawn(move || [spread, gather, spread].map(|step| step(&changing)));
    let write = || {
        let mut commits = 0;
        while commits == 0 || !changes.is_finished() {
            let written = count(db);
            assert!(number(db.get("pear").unwrap().map(|it| it.value)) >= written);
            assert!(counted(db) >= written);
            commits += 1;
        }
        commits
    };
    let follow = move || {
        let mut puts = 0;
        loop {
            for event in watch.next_changes().unwrap() {
                let DataChange::Put { key, value } = event.change else { panic!("{event:?}") };
                if key == "end" {
                    return puts;
                }
                assert_eq!(number(Some(value)), puts / 2 + 1, "{key:?}");
                puts += 1;
            }
        }
    };
    let watcher = thread::spawn(follow);
    let commits: u64 = thread::scope(|scope| {
        [scope.spawn(write), scope.spawn(write)].map(|it| it.join().unwrap()).iter().sum()
    });
    changes.join().unwrap();
    db.put("end", "").unwrap();
    assert_eq!((counted(db), watcher.join().unwrap()), (commits, 2 * commits));
    assert_eq!((shards(db), before.get("pear").unwrap()), (vec![1, 2], None));
    assert_filled(db);
}

#[test]
fn calls_in_memory_continue_while_ranges_change() {
    work_across_changes(&builder().shards(3).open_blocking("mem:").unwrap());
}

#[test]
fn changed_ranges_are_reopened_backed_up_and_repaired() {
    let dir = tempfile::tempdir().unwrap();
    let [path, backup] = ["db", "backup"].map(|name| dir.path().join(name));
    let db = open(&builder().shards(3), &path);
    assert!(map(&db).layout().is_automatic() && shards(&db) == [0]);
    work_across_changes(&db);
    let before = (map(&db), counted(&db));
    db.close().unwrap();
    assert_eq!(DataDir::peek(&path).unwrap().unwrap().1, NEWEST_FORMAT, "releases refuse it");
    assert_eq!(Contents::read(std::slice::from_ref(&path), &[]).unwrap().rows().count(), ROWS + 3);

    let db = open(&builder(), &path);
    assert_eq!((map(&db), counted(&db)), before);
    block_on(palisade_backup::create(db.inner(), &[], &backup, &[])).unwrap();
    block_on(palisade_backup::restore(db.inner(), &[backup], &[], true)).unwrap();
    db.close().unwrap();

    // Shard 0 has only the range map, which follows from the replicas of the others.
    fs::remove_dir_all(path.join("shard-000")).unwrap();
    builder().open_directory(&path).unwrap_err();
    Repair::plan(&path, &[], None).unwrap().unwrap().carry_out().unwrap();
    let db = open(&builder(), &path);
    gather(&db);
    assert_filled(&db);
    assert_eq!(count(&db), before.1 + 1);
}

#[test]
fn kill_during_changes_loses_nothing() {
    kill_during_changes(2);
}

#[test]
#[ignore = "nightly"]
fn many_kills_during_changes_lose_nothing() {
    kill_during_changes(40);
}

/// Runs the calling test in child processes, which count and change ranges until they are killed.
fn kill_during_changes(kills: usize) {
    const DIRECTORY: &str = "PALISADE_TEST_CHANGING_DIRECTORY";
    if let Some(path) = env::var_os(DIRECTORY) {
        let db = open(&builder(), path.as_ref());
        let changing = db.clone();
        thread::spawn(move || {
            loop {
                spread(&changing);
                gather(&changing);
            }
        });
        let mut parent = io::stdout();
        loop {
            writeln!(parent, "{}", count(&db)).unwrap();
        }
    }
    let dir = tempfile::tempdir().unwrap();
    fill(&open(&builder().shards(3), dir.path()));
    for _ in 0..kills {
        let acknowledged = last_number_before_kill(DIRECTORY, dir.path(), 400);
        assert_eq!(Contents::read(&[dir.path().into()], &[]).unwrap().rows().count(), ROWS + 2);
        let db = open(&builder(), dir.path());
        assert!((acknowledged..=acknowledged + 1).contains(&counted(&db)));
        assert_filled(&db);
        wait_until(|| map(&db).layout().plans().is_empty());
    }
}

/// Returns a database with two shards in memory, whose planner decides within milliseconds.
fn with_thresholds(thresholds: Thresholds) -> (Arc<Database>, BlockingClient) {
    let thresholds = Thresholds { report_us: 50_000, merge_after_us: 200_000, ..thresholds };
    let (shards, state) = (ShardOptions { count: Some(2), thresholds }, Arc::default());
    let (storage, retention) = (StorageOptions::default(), RetentionOptions::default());
    let database = Arc::new(Database::open(None, &storage, retention, shards, &state).unwrap());
    let client = Client::in_process(database.clone(), state, ClientOptions::default()).unwrap();
    (database, BlockingClient::from(client).with_timeout(PATIENCE))
}

#[test]
fn ranges_split_by_size_and_merge_once_they_are_empty() {
    let (database, db) = with_thresholds(Thresholds { split_bytes: 4 << 20, ..Default::default() });
    fill(&db);
    // After an import, a range of this size waits for small commits.
    wait_until(|| {
        db.delete("absent").unwrap();
        shards(&db).contains(&1)
    });
    // No child needs a write before it answers immediate reads.
    wait_until(|| {
        [b"a/", b"z/"].iter().all(|it| database.get(*it, ReadKind::Latest, true).is_some())
    });
    assert_filled(&db);
    db.clear_span(..).unwrap();
    wait_until(|| shards(&db).len() == 1);
}

#[test]
fn ranges_split_by_the_load_of_writes() {
    let (_, db) = with_thresholds(Thresholds { busy_work_per_s: 3_000, ..Default::default() });
    wait_until(|| {
        for _ in 0..200 {
            db.put(fastrand::u16(..1_000).to_string(), "").unwrap();
        }
        shards(&db).contains(&1)
    });
}

#[test]
fn immediate_reads_count_as_load() {
    let (database, db) = with_thresholds(Thresholds::default());
    let at = map(&db).find(b"key").members[0];
    wait_until(|| {
        (0..1_000).for_each(|_| drop(database.get(b"key", ReadKind::Latest, true)));
        let status = block_on(db.inner().internal().shard_status(at)).unwrap();
        status.loads.iter().any(|load| load.work_per_s > 0 && load.requests_per_s > 0)
    });
}

#[test]
fn split_keys_alone_leave_automatic_changes_off() {
    let dir = tempfile::tempdir().unwrap();
    let with_key =
        builder().storage(StorageOptions { split_keys: vec!["m".into()], ..Default::default() });
    count(&open(&with_key, dir.path()));
    let db = open(&with_key.clone().shards(2), dir.path());
    assert!(!map(&db).layout().is_automatic() && shards(&db) == [0, 1]);
    change(async || db.inner().set_automatic_ranges(true).await);
    gather(&db);
    db.close().unwrap();
    let db = open(&with_key, dir.path());
    assert!(map(&db).layout().is_automatic() && shards(&db) == [0]);
    assert_eq!(count(&db), 2);
    assert_eq!(shards(&with_key.shards(3).open_blocking("mem:").unwrap()), [0, 1]);
}

#[test]
fn wrong_number_of_shards_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let refuses = |builder: DatabaseBuilder, cause: &str| {
        let error = builder.open_directory(&dir).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    };
    refuses(builder().shards(0), "from 1 to 64");
    refuses(builder().shards(65), "from 1 to 64");
    let storage = StorageOptions { split_keys: vec!["m".into()], ..Default::default() };
    refuses(builder().storage(storage).shards(1), "from 2 to 64");
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
    drop(open(&builder().shards(2), dir.path()));
    refuses(builder().shards(1), "created with 2");
    refuses(builder().shards(3), "created with 2");
    fs::remove_file(dir.path().join("shards")).unwrap();
    refuses(builder().shards(2), "it is missing");
}

#[test]
fn range_0_of_an_embedded_database_has_no_users() {
    let directory = tempfile::tempdir().unwrap();
    let db = open(&builder(), directory.path());
    let error = block_on(db.inner().internal().policy()).unwrap_err();
    assert!(error.to_string().contains("an embedded database has no users"), "{error}");
}
