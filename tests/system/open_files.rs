//! A process that can open no file for a while loses no write, and continues afterwards.
//!
//! The limit applies to a whole process, so the tests that lower their own run in a new one.

use std::{fs, path::Path, thread, time::Duration};

use futures_lite::future::block_on;
use palisade::{Client, ClientError, DatabaseBuilder, StorageOptions};
use palisade_cluster::{Cluster, ClusterOptions, LogBackend};
use palisade_wal::{
    Backend, BlockingSync, DataDir, Log, LogOptions, Owner, Record, RecordKind, SlotLayout,
    TableFile, WalError,
};
use rustix::process::{Pid, Resource, Rlimit, getpid, getrlimit, prlimit};

use crate::{
    embedded_time::{on_faulty_machine, wait_until},
    support::{LOG, PATIENCE, eventually, options_with, run, status_of_all},
};

const SEGMENT_BYTES: u64 = LogOptions::MIN_SEGMENT_BYTES;
const VALUE_BYTES: usize = 100_000;

/// Keeps a process from opening files, until it is dropped.
struct Shortage {
    process: Pid,
    usual: Rlimit,
}

impl Shortage {
    fn begin(process: Pid) -> Self {
        let none = Rlimit { current: Some(0), ..getrlimit(Resource::Nofile) };
        Self { process, usual: prlimit(Some(process), Resource::Nofile, none).unwrap() }
    }
}

impl Drop for Shortage {
    fn drop(&mut self) {
        // Fails if the process has ended, which the test reports.
        let _ = prlimit(Some(self.process), Resource::Nofile, self.usual);
    }
}

/// Runs `work` while this process can open no file.
fn without_files<T>(work: impl FnOnce() -> T) -> T {
    let _shortage = Shortage::begin(getpid());
    work()
}

/// Writes numbered rows.
#[derive(Default)]
struct Writer {
    acknowledged: u32,
}

impl Writer {
    async fn put(&mut self, db: &Client) -> Result<(), ClientError> {
        let row = self.acknowledged;
        db.put(format!("user/{row}"), vec![row as u8; VALUE_BYTES]).await?;
        self.acknowledged += 1;
        Ok(())
    }

    async fn put_until_error(&mut self, db: &Client) -> ClientError {
        let hasty = db.with_timeout(Duration::from_secs(2));
        for _ in 0..10_000 {
            if let Err(error) = self.put(&hasty).await {
                return error;
            }
        }
        panic!("the database has needed no file");
    }

    async fn check(&self, db: &Client) {
        for row in 0..self.acknowledged {
            let found = db.get(format!("user/{row}")).await.unwrap();
            assert!(found.is_some_and(|it| it.value == vec![row as u8; VALUE_BYTES]), "{row}");
        }
    }
}

/// Opens a log with two prepared segments.
fn open_log(dir: &Path, backend: Backend) -> Log {
    let options = LogOptions {
        cluster_id: 1,
        node: 0,
        shard: 0,
        segment_bytes: SEGMENT_BYTES,
        limit_bytes: 100 * SEGMENT_BYTES,
        ahead_bytes: 2 * SEGMENT_BYTES,
        waits_for_ahead: true,
        backend,
    };
    Log::open(dir, options, &|_| {}, |_| {}).unwrap()
}

/// Appends and syncs up to 300 entries. Any error but a segment that is not ready ends a shard.
fn fill(log: &mut Log) {
    let (kind, payload) = (RecordKind::Entry, &vec![7; VALUE_BYTES]);
    let last_index = log.retained(|_| 0).next().map_or(0, |group| group.last_index);
    for index in (last_index + 1..).take(300) {
        match log.append(&Record { kind, group: 1, term: 1, index, part: 0, payload }) {
            Ok(_) => {}
            Err(WalError::NotReady) => break,
            Err(error) => panic!("{error}"),
        }
    }
    BlockingSync::default().sync_all(log).unwrap();
}

/// Runs a test with a new directory for each backend.
fn with_each_backend(test: impl Fn(&Path, Backend)) {
    on_faulty_machine(|_, dir| {
        for backend in [Backend::Mapped, Backend::Direct] {
            test(&dir.with_file_name(format!("{backend:?}")), backend);
        }
    });
}

#[test]
fn log_syncs_its_prepared_segments_and_waits_for_further_ones() {
    with_each_backend(|dir, backend| {
        let mut log = open_log(dir, backend);
        without_files(|| {
            log.reserve(3 * SEGMENT_BYTES);
            wait_until(|| log.prepare().is_err());
            assert_eq!(log.left_bytes().div_ceil(SEGMENT_BYTES), 2, "the last spare is no room");
            wait_until(|| {
                fill(&mut log);
                !log.is_busy()
            });
            assert_eq!(log.live_segments(), 3);
        });
        wait_until(|| {
            fill(&mut log);
            log.prepare().is_ok() && log.live_segments() > 3
        });
        let end = log.end();
        drop(log);
        assert_eq!(open_log(dir, backend).end(), end);
    });
}

#[test]
fn idle_segments_are_no_room_until_they_can_be_opened() {
    with_each_backend(|dir, backend| {
        let mut log = open_log(dir, backend);
        log.reserve(5 * SEGMENT_BYTES);
        wait_until(|| log.prepare().is_ok() && !log.is_busy());
        without_files(|| {
            wait_until(|| {
                fill(&mut log);
                log.left_bytes() < SEGMENT_BYTES
            });
        });
        // The failure must not return once the log needs a new file.
        let files = log.size().bytes / SEGMENT_BYTES;
        wait_until(|| {
            fill(&mut log);
            log.live_segments() as u64 > files
        });
    });
}

#[test]
fn first_sstable_waits_for_its_file_and_is_read_without_opening_one() {
    on_faulty_machine(|_, dir| {
        let dir = DataDir::open(dir, Owner { cluster_id: 1, node: 0, shards: 1 }, &[]).unwrap();
        fs::create_dir_all(dir.log_dir(0)).unwrap();
        let open = || TableFile::open_in(&dir, 0, SlotLayout::new(4_096, 0, None), u64::MAX, || {});
        let start_growing = |mut file: TableFile<()>| {
            file.reserve(1);
            thread::sleep(Duration::from_millis(100));
            file
        };
        let finish = |file: &mut TableFile<()>| {
            wait_until(|| file.progress().map(|_| !file.is_busy()).unwrap());
        };
        let [closed, file] = [open(), open()].map(Result::unwrap);
        let mut file = without_files(|| {
            assert!(open().unwrap_err().is_out_of_resources());
            drop(start_growing(closed));
            start_growing(file)
        });
        finish(&mut file);
        without_files(|| {
            file.write(0, "rows".into());
            file.sync();
            finish(&mut file);
            assert_eq!(file.blocking_reader().read(0, 0..4).unwrap(), "rows");
        });
    });
}

#[test]
fn embedded_database_names_the_lack_of_files_and_continues() {
    on_faulty_machine(|_, dir| {
        // At first the log has no spare segment. Later it has new ones, and then reuses old ones.
        for earlier_rows in [1, 50, 1_000] {
            let open = || {
                let storage = StorageOptions { memory_limit_bytes: 32 << 20, ..Default::default() };
                let path = dir.join(earlier_rows.to_string());
                let db = DatabaseBuilder::new().storage(storage).open_directory(&path).unwrap();
                db.with_timeout(PATIENCE)
            };
            let (db, mut writer) = (open(), Writer::default());
            (0..earlier_rows).for_each(|_| block_on(writer.put(&db)).unwrap());
            without_files(|| {
                // On a busy machine, a put may time out before the database needs a file.
                wait_until(|| {
                    let error = block_on(writer.put_until_error(&db));
                    assert!(matches!(error, ClientError::Deadline { .. }), "{error}");
                    error.to_string().contains("run out of open files")
                });
                block_on(writer.check(&db));
            });
            block_on(writer.put(&db)).unwrap();
            drop(db);
            block_on(writer.check(&open()));
        }
    });
}

#[test]
fn node_with_a_direct_log_logs_the_lack_of_files_and_continues() {
    continue_after_a_lack_of_files(LogBackend::Direct, ".seg can be opened");
}

/// Only the ring needs a descriptor to sync a mapping. Other executors run out of segments.
#[test]
fn node_with_a_mapped_log_logs_the_lack_of_files_and_continues() {
    continue_after_a_lack_of_files(LogBackend::Mapped, "Too many open files");
}

/// Node 0 leads a new cluster. A try is repeated if a sync has waited for a file first.
#[test]
fn lack_of_files_at_the_followers_is_not_called_a_full_log() {
    run(eventually(async || {
        let options = ClusterOptions { nodes: 3, shards: 1, ..options_with(LogBackend::Mapped) };
        let mut cluster = Cluster::start(options).unwrap();
        let db = cluster.wait_until_serving().await.unwrap();
        let _shortages = [1, 2].map(|node| Shortage::begin(cluster.process_id(node).unwrap()));
        let error = Writer::default().put_until_error(&db).await.to_string();
        if error.contains("open files") { Ok(()) } else { Err(error) }
    }));
}

fn continue_after_a_lack_of_files(backend: LogBackend, logged: &str) {
    run(async {
        let alone = ClusterOptions { nodes: 1, shards: 1, ..options_with(backend) };
        let mut cluster = Cluster::start(alone).unwrap();
        let db = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
        let mut writer = Writer::default();
        let segment_has_room = async || {
            let used_bytes = status_of_all(&db).await[0].shards[0].log_bytes % LOG.segment_bytes;
            used_bytes + 2 * VALUE_BYTES as u64 <= LOG.segment_bytes
        };
        eventually(async || {
            while segment_has_room().await {
                writer.put(&db).await.unwrap();
            }
            let shortage = Shortage::begin(cluster.process_id(0).unwrap());
            writer.put_until_error(&db).await;
            cluster.check_running().unwrap();
            drop(shortage);
            writer.put(&db).await.unwrap();
            let log = fs::read_to_string(cluster.log_path(0)).unwrap();
            if log.contains(logged) { Ok(()) } else { Err(log) }
        })
        .await;
        cluster.kill(0).unwrap();
        cluster.start_node(0).unwrap();
        writer.check(&cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE)).await;
    });
}
