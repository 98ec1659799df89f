//! Embedded databases under threads, futures that are dropped, kills, and disks that fail.

use std::{
    cell::OnceCell,
    env, fs,
    future::Future,
    io::{BufRead, BufReader, Read, Write},
    path::{Path, PathBuf},
    pin::pin,
    process::{Child, Command, Stdio},
    task::{Context, Poll, Waker},
    thread,
    time::{Duration, Instant},
};

use palisade::{
    Backend, BlockingClient, BlockingTransaction, Bytes, Client, ClientError, Commit, Compression,
    EmbeddedError, Error, ErrorKind, StorageOptions, Transaction,
};
use palisade_wal::{DataDir, Owner};

use crate::support::{PATIENCE, this_test};

const COUNTER: &str = "counter";

/// Set in the child process of a test: the directory to work in.
const INSIDE: &str = "PALISADE_TEST_INSIDE";

fn open(path: &Path) -> Client {
    open_split(path, Vec::new())
}

/// Opens a database with a shard for each part of the key space.
fn open_split(path: &Path, split_keys: Vec<Bytes>) -> Client {
    open_with(path, StorageOptions { split_keys, ..Default::default() })
}

fn open_with(path: &Path, storage: StorageOptions) -> Client {
    let db = palisade::DatabaseBuilder::new().storage(storage).open_directory(path);
    db.unwrap().with_timeout(PATIENCE)
}

/// Starts this program again, to run the calling test with `INSIDE` set to a directory.
fn inside(directory: &Path) -> Command {
    let mut command = this_test();
    command.env(INSIDE, directory);
    command
}

fn number(value: Option<Bytes>) -> u64 {
    value.map_or(0, |value| u64::from_le_bytes(value[..].try_into().unwrap()))
}

async fn add_one(tx: &mut Transaction) -> Result<(), ClientError> {
    let count = number(tx.get_for_update(COUNTER).await?);
    tx.put(COUNTER, (count + 1).to_le_bytes().to_vec())
}

fn count(db: &BlockingClient) -> u64 {
    number(db.get(COUNTER).unwrap().map(|found| found.value))
}

/// Threads run their calls and syncs themselves, and another thread syncs for futures. Both kinds
/// wait for each other's locks here.
#[test]
fn embedded_threads_and_futures_lose_no_updates() {
    const THREADS: u64 = 6;
    const TASKS: u64 = 20;
    const EACH: u64 = 50;
    let dir = tempfile::tempdir().unwrap();
    for backend in [Backend::Direct, Backend::Mapped] {
        let storage = StorageOptions { log_backend: backend, ..Default::default() };
        let db =
            palisade::DatabaseBuilder::new().storage(storage).open_directory(dir.path()).unwrap();
        let blocking = BlockingClient::from(db.clone());
        let before = count(&blocking);
        thread::scope(|scope| {
            for _ in 0..THREADS {
                scope.spawn(|| {
                    for _ in 0..EACH {
                        let added = blocking.run(|tx: &mut BlockingTransaction| {
                            let count = number(tx.get_for_update(COUNTER)?);
                            tx.put(COUNTER, (count + 1).to_le_bytes().to_vec())
                        });
                        added.unwrap();
                    }
                });
            }
            // These futures move between the threads of the runtime.
            let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).build();
            runtime.unwrap().block_on(async {
                let tasks: Vec<_> = (0..TASKS)
                    .map(|_| {
                        let db = db.clone();
                        tokio::spawn(async move {
                            for _ in 0..EACH {
                                db.run(async |tx: &mut Transaction| add_one(tx).await).await?;
                            }
                            Ok::<_, ClientError>(())
                        })
                    })
                    .collect();
                for task in tasks {
                    task.await.unwrap().unwrap();
                }
            });
            let tasks: Vec<_> = (0..TASKS)
                .map(|_| {
                    let db = db.clone();
                    smol::spawn(async move {
                        db.run(async |tx: &mut Transaction| add_one(tx).await).await
                    })
                })
                .collect();
            tasks.into_iter().for_each(|task| smol::block_on(task).unwrap());
        });
        let added = (THREADS + TASKS) * EACH + TASKS;
        assert_eq!(count(&blocking), before + added, "{backend:?}");
        drop(blocking);
        db.close().unwrap();
    }
}

/// Threads and futures transfer money between accounts in different shards. Each snapshot has the
/// same sum.
#[test]
fn embedded_shards_keep_sum_of_accounts_over_snapshots() {
    const ACCOUNTS: u8 = 16;
    const TRANSFERS: u64 = 300;
    let dir = tempfile::tempdir().unwrap();
    let db = open_split(dir.path(), (1..4).map(|shard| vec![shard * 4].into()).collect());
    let all = (0..ACCOUNTS).fold(Commit::new(), |commit, account| {
        commit.put(vec![account], 100_u64.to_le_bytes().to_vec())
    });
    let blocking = BlockingClient::from(db.clone());
    blocking.commit(all).unwrap();
    let sum = |db: &BlockingClient| {
        let rows = db.scan(..).all().unwrap();
        assert_eq!(rows.len(), usize::from(ACCOUNTS));
        rows.into_iter().map(|row| number(Some(row.value))).sum::<u64>()
    };
    let accounts = |random: &mut fastrand::Rng| {
        let from = random.u8(..ACCOUNTS);
        ([from], [(from + random.u8(1..ACCOUNTS)) % ACCOUNTS])
    };
    thread::scope(|scope| {
        let transferring: Vec<_> = (0..4)
            .map(|thread| {
                let (db, blocking) = (&db, &blocking);
                scope.spawn(move || {
                    let mut random = fastrand::Rng::with_seed(thread);
                    for _ in 0..TRANSFERS {
                        let (from, to) = accounts(&mut random);
                        if thread % 2 == 0 {
                            let transfer = |tx: &mut BlockingTransaction| {
                                let left = number(tx.get_for_update(from)?);
                                let there = number(tx.get_for_update(to)?);
                                tx.put(from, left.wrapping_sub(1).to_le_bytes().to_vec())?;
                                tx.put(to, there.wrapping_add(1).to_le_bytes().to_vec())
                            };
                            blocking.run(transfer).unwrap();
                        } else {
                            let transfer = async |tx: &mut Transaction| {
                                let left = number(tx.get_for_update(from).await?);
                                let there = number(tx.get_for_update(to).await?);
                                tx.put(from, left.wrapping_sub(1).to_le_bytes().to_vec())?;
                                tx.put(to, there.wrapping_add(1).to_le_bytes().to_vec())
                            };
                            futures_lite::future::block_on(db.run(transfer)).unwrap();
                        }
                    }
                })
            })
            .collect();
        while transferring.iter().any(|thread| !thread.is_finished()) {
            assert_eq!(sum(&blocking), 1_600);
        }
    });
    drop((db, blocking));
    assert_eq!(sum(&open(dir.path()).into()), 1_600);
}

/// Drops transactions after each number of polls. None may leave a lock behind, or half a commit.
#[test]
fn embedded_future_may_be_dropped_at_any_point() {
    drop_transactions_at_each_point(Vec::new());
    drop_transactions_at_each_point(vec!["other".into()]);
}

fn drop_transactions_at_each_point(split_keys: Vec<Bytes>) {
    let dir = tempfile::tempdir().unwrap();
    let db = open_split(dir.path(), split_keys);
    let both = async |tx: &mut Transaction| {
        let one = number(tx.get_for_update("one").await?);
        let other = number(tx.get_for_update("other").await?);
        assert_eq!(one, other, "a commit took effect in part");
        tx.put("one", (one + 1).to_le_bytes().to_vec())?;
        tx.put("other", (other + 1).to_le_bytes().to_vec())
    };
    let mut completed = 0;
    for polls in 0..200 {
        let mut transaction = pin!(db.run(both));
        let mut context = Context::from_waker(Waker::noop());
        let is_done = (0..polls % 20).any(|_| {
            // Long enough for the sync on some of the polls.
            thread::sleep(Duration::from_micros(polls));
            transaction.as_mut().poll(&mut context) != Poll::Pending
        });
        completed += u64::from(is_done);
    }
    let start = Instant::now();
    futures_lite::future::block_on(db.run(both)).unwrap();
    assert!(start.elapsed() < Duration::from_secs(3), "a dropped transaction kept its locks");
    let blocking = BlockingClient::from(db);
    let found = number(blocking.get("one").unwrap().map(|found| found.value));
    assert!(
        (completed + 1..=201).contains(&found),
        "the counter is {found} after {completed} transactions"
    );
}

/// The versions of a snapshot at an earlier timestamp are kept from its first read on.
#[test]
fn embedded_snapshot_at_earlier_timestamp_stays_readable() {
    // Also if the first read is in another shard than the later ones.
    for split_keys in [vec![], vec!["other".into()]] {
        let storage = StorageOptions { split_keys, ..Default::default() };
        let stays_readable = || {
            let db =
                palisade::DatabaseBuilder::new().storage(storage.clone()).open_memory().unwrap();
            read_at_earlier_timestamp(&db.into()).is_ok()
        };
        // A busy machine may run the first read too late.
        assert!((0..5).any(|_| stays_readable()), "{storage:?}");
    }
}

fn read_at_earlier_timestamp(db: &BlockingClient) -> Result<(), ClientError> {
    // Open snapshots are renewed every 500 ms, and versions are kept for one second. So without the
    // protection of the first read, the versions would be collected 250 ms before the next renewal.
    thread::sleep(Duration::from_millis(250));
    db.put("one", "first").unwrap();
    let then = db.put("other", "first").unwrap().commit_ts;
    db.put("one", "second").unwrap();
    db.put("other", "second").unwrap();
    thread::sleep(Duration::from_millis(850));
    let snapshot = db.snapshot_at(then);
    assert_eq!(snapshot.get("one")?.unwrap().value, "first");
    let end = Instant::now() + Duration::from_millis(1_500);
    while Instant::now() < end {
        db.put("busy", "value").unwrap();
        thread::sleep(Duration::from_millis(10));
        assert_eq!(snapshot.get("other")?.unwrap().value, "first");
    }
    Ok(())
}

/// The client is dropped by a destructor of the thread, after other thread-local variables.
#[test]
fn embedded_database_closes_in_destructor_of_thread() {
    thread_local!(static DB: OnceCell<BlockingClient> = const { OnceCell::new() });
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_owned();
    let user = thread::spawn(move || {
        DB.with(|db| db.get_or_init(|| open(&path).into()).put("key", "value").unwrap())
    });
    user.join().unwrap();
    let db = BlockingClient::from(open(dir.path()));
    assert_eq!(db.get("key").unwrap().unwrap().value, "value");
}

/// Acknowledged writes survive each kill, and a commit over two shards takes effect as a whole.
/// `PALISADE_KILLS` sets the number of kills.
#[test]
fn embedded_acknowledged_writes_survive_kills() {
    const WRITERS: usize = 4;
    const KILLS_OF_DIRECTORY: u64 = 25;
    if let Some(dir) = env::var_os(INSIDE) {
        let log_backend = if fastrand::bool() { Backend::Direct } else { Backend::Mapped };
        let storage = StorageOptions { log_backend, ..Default::default() };
        let db = palisade::DatabaseBuilder::new().storage(storage).open_directory(dir);
        write_until_killed(&db.unwrap().into(), WRITERS);
    }
    let kills = env::var("PALISADE_KILLS").map_or(6_u64, |kills| kills.parse().unwrap());
    // Each check reads all rows, so long runs use several directories.
    for _ in 0..kills.div_ceil(2 * KILLS_OF_DIRECTORY) {
        for split_keys in [vec![], vec!["1".into(), "2".into(), "copy/".into()]] {
            let dir = tempfile::tempdir().unwrap();
            drop(open_split(dir.path(), split_keys));
            let kills = KILLS_OF_DIRECTORY.min(kills / 2);
            survive_kills(kills, dir.path(), || inside(dir.path()), WRITERS);
        }
    }
}

fn survive_kills(kills: u64, dir: &Path, writer: impl Fn() -> Command, writers: usize) {
    let mut acknowledged = vec![0_u64; writers];
    let mut random = fastrand::Rng::with_seed(7);
    for kill in 0..kills {
        // The second process is killed at any time of its start, often while it recovers.
        for (writes, delay_us) in [(random.u32(1..3_000), 0), (0, random.u64(..60_000))] {
            let mut writer = writer().stdout(Stdio::piped()).spawn().unwrap();
            let mut lines = BufReader::new(writer.stdout.take().unwrap());
            for line in lines.by_ref().lines().take(writes as usize) {
                record(&line.unwrap(), &mut acknowledged);
            }
            thread::sleep(Duration::from_micros(delay_us));
            kill_and_wait(writer);
            let mut rest = String::new();
            lines.read_to_string(&mut rest).unwrap();
            // The last line may be incomplete.
            let complete = rest.rfind('\n').map_or("", |end| &rest[..end]);
            complete.lines().for_each(|line| record(line, &mut acknowledged));
        }

        let db = BlockingClient::from(open(dir));
        for (writer, acknowledged) in acknowledged.iter_mut().enumerate() {
            let written = db.scan_prefix(format!("{writer}/")).all().unwrap().len() as u64;
            let copies = db.scan_prefix(format!("copy/{writer}/")).all().unwrap().len() as u64;
            assert_eq!(written, copies, "kill {kill}: a commit took effect in part");
            let allowed = *acknowledged..=*acknowledged + 1;
            assert!(
                allowed.contains(&written),
                "kill {kill}: {written} writes were found, {acknowledged} acknowledged"
            );
            *acknowledged = written;
        }
    }
    assert!(acknowledged.iter().sum::<u64>() > 100 * kills);
}

/// Takes in a line of [`write_until_killed`]: a writer, and how many of its writes are durable.
fn record(line: &str, acknowledged: &mut [u64]) {
    // The test harness prints lines of its own.
    let words = line.trim().split_once(' ');
    let numbers =
        words.and_then(|(writer, count)| Some((writer.parse().ok()?, count.parse().ok()?)));
    if let Some((writer, count)) = numbers {
        let (writer, count): (usize, u64) = (writer, count);
        assert!(count >= acknowledged[writer], "writer {writer} has lost writes after {count}");
        acknowledged[writer] = count;
    }
}

fn write_until_killed(db: &BlockingClient, writers: usize) -> ! {
    // The test harness may have left a line open.
    writeln!(std::io::stdout().lock()).unwrap();
    thread::scope(|scope| {
        for writer in 0..writers {
            scope.spawn(move || {
                let first = db.scan_prefix(format!("{writer}/")).all().unwrap().len();
                for number in first..usize::MAX {
                    writeln!(std::io::stdout().lock(), "{writer} {number}").unwrap();
                    let keys =
                        [format!("{writer}/{number:09}"), format!("copy/{writer}/{number:09}")];
                    let commit = keys
                        .iter()
                        .fold(Commit::new(), |commit, key| commit.put(key.clone(), "value"));
                    db.commit(commit).unwrap();
                }
            });
        }
    });
    unreachable!("the writers never end")
}

fn kill_and_wait(mut child: Child) {
    assert_eq!(child.try_wait().unwrap(), None, "the writer has failed");
    child.kill().unwrap();
    child.wait().unwrap();
}

/// Returns why a directory can't be opened.
fn error(path: &Path) -> String {
    let opened =
        palisade::DatabaseBuilder::new().storage(StorageOptions::default()).open_directory(path);
    match opened.unwrap_err() {
        Error::Embedded(error @ (EmbeddedError::DataDir(_) | EmbeddedError::Wal(_))) => {
            error.to_string()
        }
        other => panic!("unexpected error: {other}"),
    }
}

/// Runs the calling test again in a process that may mount file systems. There, returns a disk of
/// 100 MB.
fn own_disk() -> Option<PathBuf> {
    let Some(dir) = env::var_os(INSIDE) else {
        let dir = tempfile::tempdir().unwrap();
        let this = inside(dir.path());
        let mut unshare = Command::new("unshare");
        unshare.args(["--map-root-user", "--mount"]).arg(this.get_program()).args(this.get_args());
        let status = unshare.env(INSIDE, dir.path()).status().unwrap();
        assert!(status.success(), "inside: {status} (is a user namespace allowed?)");
        return None;
    };
    mount("size=100m", dir.as_ref());
    Some(dir.into())
}

fn mount(options: &str, dir: &Path) {
    let arguments = ["-t", "tmpfs", "-o", options, "tmpfs"];
    assert!(Command::new("mount").args(arguments).arg(dir).status().unwrap().success());
}

#[test]
fn embedded_read_only_directory_is_refused() {
    let Some(dir) = own_disk() else { return };
    drop(open(&dir.join("existing")));
    mount("remount,ro", &dir);
    for path in ["existing", "new"].map(|name| dir.join(name)) {
        assert!(error(&path).contains("Read-only file system"), "{}", error(&path));
    }
}

#[test]
fn embedded_relative_directory_outlasts_change_of_working_directory() {
    let Some(dir) = own_disk() else { return };
    env::set_current_dir(dir).unwrap();
    let db = BlockingClient::from(open(Path::new("new/db")));
    env::set_current_dir("/").unwrap();
    // More than a segment of the log.
    for _ in 0..40 {
        db.put("key", vec![1; 256 * 1024]).unwrap();
    }
}

#[test]
fn embedded_directory_errors_name_their_cause() {
    if let Some(dir) = env::var_os(INSIDE) {
        return assert!(error(dir.as_ref()).contains("in use by another process"));
    }
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    fs::write(&file, "no directory").unwrap();
    assert!(error(&file).contains(file.to_str().unwrap()), "{}", error(&file));
    assert!(error(Path::new("/proc/palisade")).contains("/proc/palisade"));
    assert!(error(dir.path()).contains("other files, such as \"file\""), "{}", error(dir.path()));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "the directory is unchanged");
    let of_node = dir.path().join("node");
    DataDir::open(&of_node, Owner { cluster_id: 7, node: 2, shards: 1 }, &[]).unwrap();
    assert!(error(&of_node).contains("holds node 2 of cluster 7"), "{}", error(&of_node));

    let db = open(&dir.path().join("db"));
    assert!(error(&dir.path().join("db")).contains("in use"));
    let mut other = inside(&dir.path().join("db"));
    assert!(other.status().unwrap().success());
    db.close().unwrap();
    let after = futures_lite::future::block_on(open(&dir.path().join("db")).get("key"));
    assert_eq!(after, Ok(None), "a closed database is free at once");
}

/// Rows are compressed on the disk if the options say so. Those that were written under the other
/// option are read, too.
#[test]
fn embedded_database_reads_rows_of_each_compression() {
    const ROWS: u32 = 60_000;
    let value =
        |row: u32| format!("{{\"name\": \"row {row}\", \"note\": \"{}\"}}", "-".repeat(300));
    let both = [Compression::None, Compression::Lz4];
    let file_bytes = both.map(|compression| {
        let dir = tempfile::tempdir().unwrap();
        let open = |compression| {
            let memory_limit_bytes = 4 << 20;
            let storage = StorageOptions { compression, memory_limit_bytes, ..Default::default() };
            BlockingClient::from(open_with(dir.path(), storage))
        };
        let db = open(compression);
        for first in (0..ROWS).step_by(500) {
            let put = |commit: Commit, row: u32| commit.put(row.to_be_bytes().to_vec(), value(row));
            db.commit((first..first + 500).fold(Commit::new(), put)).unwrap();
        }
        db.close().unwrap();
        let db = open(both[usize::from(compression == both[0])]);
        let rows = db.scan(..).map(Result::unwrap);
        let rows = rows.map(|row| (row.key.to_vec(), row.value));
        assert!(rows.eq((0..ROWS).map(|row| (row.to_be_bytes().to_vec(), value(row).into()))));
        fs::metadata(dir.path().join("shard-000/tables")).unwrap().len()
    });
    assert!(file_bytes[1] < file_bytes[0], "{file_bytes:?}");
}

/// On a full disk, writes fail with the cause, and reads are served. Writes continue once the disk
/// has room. Whether deletes make room depends on how fast the disk has filled up, so the tests of
/// the shard cover that, in virtual time.
#[test]
fn embedded_database_on_full_disk_refuses_writes_and_serves_reads() {
    let Some(dir) = &own_disk() else { return };
    // Longer than the second that a commit may wait for room.
    let db = BlockingClient::from(open(dir)).with_timeout(Duration::from_secs(4));
    let mut written = 0_u32;
    let refused = loop {
        assert!(written < 1_000, "the disk did not fill up");
        match db.put(written.to_be_bytes().to_vec(), vec![1; 256 * 1024]) {
            Ok(_) => written += 1,
            Err(error) => break error,
        }
    };
    assert!(written > 8, "only {written} writes came before the end");
    assert!(refused.to_string().contains("full"), "{refused}");
    assert!(!refused.is_outcome_unknown(), "{refused}");
    for key in 0..written {
        assert!(db.get(key.to_be_bytes()).unwrap().is_some(), "{key}");
    }
    let db = db.with_timeout(Duration::from_secs(10));
    mount("remount,size=400m", dir);
    db.clear_span(..).unwrap();
    // The refusals end once the shard has noticed the room.
    let deadline = Instant::now() + PATIENCE;
    for key in 0_u32..8 {
        while let Err(error) = db.put(key.to_be_bytes(), vec![2; 256 * 1024]) {
            assert!(error.kind() == ErrorKind::StorageFull && Instant::now() < deadline, "{error}");
            thread::sleep(Duration::from_millis(10));
        }
    }
}
