//! Writes never stop, with any number of shards, limits of log and memory, and sizes of values.
//!
//! All constants are those of production. A case passes if every write succeeds, the last rows can
//! be read, and the rows in memory stay near their limit.
#![allow(clippy::print_stdout, reason = "a sweep shows its cases")]

use std::{fmt::Debug, thread, time::Instant};

use palisade::{BlockingClient, Bytes, ClientError, Commit, StorageOptions};
use palisade_cluster::{Cluster, ClusterOptions, LogConfig};

use crate::support::{PATIENCE, options, run};

const MIB: u64 = 1 << 20;
const WRITERS: u64 = 8;

/// The memory that a shard may use for rows, however low its limit is.
const LEAST_MEMORY_BYTES: u64 = 18 * MIB;

/// The commits of a case.
#[derive(Clone, Copy, Debug)]
enum Writes {
    /// Commits in the first range.
    OneRange,
    /// Commits in one range each, which rotates.
    EachRange,
    /// Commits over two ranges, of which the coordinator's has a single byte.
    Lopsided,
    /// Commits over two ranges.
    Pairs,
    /// Transactions over two ranges that lock their keys first, so the client sends the parts.
    LockedPairs,
    /// Deletes of spans that hold no rows. Their bounds take the place of the values.
    DeletedSpans,
}

/// A load on a database whose key space is split evenly, by the first two bytes.
#[derive(Clone, Copy, Debug)]
struct Load {
    writes: Writes,
    ranges: u64,
    value_bytes: u64,
    total_bytes: u64,
}

impl Load {
    /// Returns the keys of a commit. Consecutive commits write distant keys, so tables overlap.
    fn keys(self, commit: u64) -> Vec<Vec<u8>> {
        let (ranges, most_rows) = match self.writes {
            Writes::OneRange | Writes::DeletedSpans => (0..1, 500),
            Writes::EachRange => (commit..commit + 1, 500),
            Writes::Lopsided => (1..2, 500),
            Writes::Pairs => (0..2, 500),
            Writes::LockedPairs => (0..2, 1),
        };
        let rows = (100_000 / self.value_bytes).clamp(1, most_rows);
        let name = commit.reverse_bits();
        ranges.flat_map(|range| (0..rows).map(move |row| self.key(range, name + row))).collect()
    }

    fn key(self, range: u64, name: u64) -> Vec<u8> {
        [&start_of(range % self.ranges, self.ranges)[..], &name.to_be_bytes()].concat()
    }

    fn value(self, commit: u64) -> Bytes {
        vec![commit as u8; self.value_bytes as usize].into()
    }

    fn commits(self) -> u64 {
        self.total_bytes / (self.keys(0).len() as u64 * self.value_bytes)
    }

    fn write(self, db: &BlockingClient, number: u64) -> Result<(), ClientError> {
        let (keys, value) = (self.keys(number), self.value(number));
        let put = |commit: Commit, key: &Vec<u8>| commit.put(key.clone(), value.clone());
        let delete = |commit: Commit, key: &Vec<u8>| {
            let begin = [key, &value[..value.len() / 2]].concat();
            let end = [&begin[..], b"end"].concat();
            commit.clear_span(begin..end)
        };
        let commit = match self.writes {
            Writes::LockedPairs => {
                return db.run(|transaction| {
                    keys.iter().try_for_each(|key| {
                        transaction.get_for_update(key.clone())?;
                        transaction.put(key.clone(), value.clone())
                    })
                });
            }
            Writes::DeletedSpans => keys.iter().fold(Commit::new(), delete),
            Writes::Lopsided => keys.iter().fold(Commit::new().put(self.key(0, number), "1"), put),
            _ => keys.iter().fold(Commit::new(), put),
        };
        db.commit(commit).map(drop)
    }

    /// Runs the load, and checks its errors, its rows and the memory of each shard.
    fn check(self, db: &BlockingClient, settings: &str) {
        let db = &db.with_timeout(PATIENCE);
        let commits = self.commits();
        let write_all = move |writer: u64| {
            for number in (writer..commits).step_by(WRITERS as usize) {
                if let Err(error) = self.write(db, number) {
                    panic!("{settings}, {self:?}: commit {number} of {commits}: {error}");
                }
                if number % 64 == 0 {
                    check_memory(db, &format!("{settings}, {self:?}"));
                }
            }
        };
        thread::scope(|scope| {
            for writer in 0..WRITERS {
                scope.spawn(move || write_all(writer));
            }
        });
        for number in [0, commits / 2, commits - 1] {
            let has_rows = !matches!(self.writes, Writes::DeletedSpans);
            let found = db.get(&self.keys(number)[0]).unwrap().map(|row| row.value);
            assert!(found == has_rows.then(|| self.value(number)), "{settings}, {self:?}");
        }
    }
}

fn start_of(range: u64, ranges: u64) -> [u8; 2] {
    u16::try_from((range << 16) / ranges).unwrap().to_be_bytes()
}

/// Writes are slowed from the limit on, and to their lowest rate 26 MiB beyond five quarters of it.
fn check_memory(db: &BlockingClient, case: &str) {
    for shard in db.status().unwrap().iter().flat_map(|node| &node.shards) {
        let (used_bytes, limit_bytes) =
            (shard.storage.memory_bytes, shard.storage.memory_limit_bytes);
        let most_bytes = limit_bytes.max(LEAST_MEMORY_BYTES) / 4 * 5 + 32 * MIB;
        assert!(used_bytes <= most_bytes, "{case}: {used_bytes} bytes for {limit_bytes}");
    }
}

/// Returns the default options with a number of shards.
fn split(shards: u64) -> StorageOptions {
    let start = |shard| Bytes::copy_from_slice(&start_of(shard, shards));
    StorageOptions { split_keys: (1..shards).map(start).collect(), ..Default::default() }
}

/// Runs a load on an embedded database, and a write after it was opened again.
fn check_embedded(storage: &StorageOptions, writes: Writes, value_bytes: u64, total_mib: u64) {
    let dir = tempfile::tempdir().unwrap();
    let open = || {
        let db =
            palisade::DatabaseBuilder::new().storage(storage.clone()).open_directory(dir.path());
        BlockingClient::from(db.unwrap()).with_timeout(PATIENCE)
    };
    let ranges = storage.split_keys.len() as u64 + 1;
    let load = Load { writes, ranges, value_bytes, total_bytes: total_mib * MIB };
    let StorageOptions { log_limit_bytes, memory_limit_bytes, .. } = storage;
    let settings = format!("log of {log_limit_bytes}, memory of {memory_limit_bytes}");
    let db = open();
    if matches!(writes, Writes::DeletedSpans) {
        // A span is kept only while it may hide rows of tables.
        let rows = Load { writes: Writes::OneRange, value_bytes: 100_000, ..load };
        (1..400).for_each(|number| rows.write(&db, u64::MAX - number).unwrap());
    }
    load.check(&db, &settings);
    db.close().unwrap();
    let written = Load { writes: Writes::OneRange, ..load }.write(&open(), 0);
    assert_eq!(written, Ok(()), "{settings}, {load:?}: after a restart");
}

/// The settings of the nodes of a cluster, with one shard each.
#[derive(Clone, Copy, Debug)]
struct Nodes {
    nodes: u16,
    ranges: u16,
    segment_mib: u64,
    log_mib: u64,
    memory_mib: u64,
}

const ONE_NODE: Nodes =
    Nodes { nodes: 1, ranges: 12, segment_mib: 8, log_mib: 100, memory_mib: 1_024 };

fn check_nodes(nodes: Nodes, writes: Writes, value_bytes: u64, total_mib: u64) {
    let (segment_bytes, limit_bytes) = (nodes.segment_mib * MIB, nodes.log_mib * MIB);
    let mut cluster = Cluster::start(ClusterOptions {
        nodes: nodes.nodes,
        shards: 1,
        ranges_per_mode: nodes.ranges / 2,
        log: LogConfig { segment_bytes, limit_bytes, ..LogConfig::default() },
        ..options()
    })
    .unwrap();
    run(cluster.wait_until_serving()).unwrap();
    cluster.stop_all().unwrap();
    for node in 0..nodes.nodes {
        cluster.change_config(node, |it| it.memory_limit_bytes = Some(nodes.memory_mib * MIB));
        cluster.start_node(node).unwrap();
    }
    run(cluster.wait_until_serving()).unwrap();
    let db = BlockingClient::connect(&cluster.addresses(), cluster.client_options()).unwrap();
    let load =
        Load { writes, ranges: nodes.ranges.into(), value_bytes, total_bytes: total_mib * MIB };
    load.check(&db, &format!("{nodes:?}"));
    cluster.check_running().unwrap();
}

#[test]
fn one_of_sixteen_shards_takes_more_than_its_log() {
    check_embedded(&split(16), Writes::OneRange, 100_000, 100);
}

#[test]
fn one_of_eight_shards_takes_more_than_its_log() {
    check_embedded(&split(8), Writes::OneRange, 100_000, 150);
}

#[test]
fn node_takes_more_than_its_small_log() {
    check_nodes(ONE_NODE, Writes::OneRange, 100_000, 120);
}

/// Rows count until they are evicted, which is a second after their checkpoint.
#[test]
fn follower_with_less_memory_than_its_leader_stays_near_its_limit() {
    let three = ClusterOptions { nodes: 3, shards: 1, ranges_per_mode: 1, ..options() };
    let mut cluster = Cluster::start(three).unwrap();
    run(cluster.wait_until_serving()).unwrap();
    cluster.kill(2).unwrap();
    cluster.change_config(2, |config| config.memory_limit_bytes = Some(32 * MIB));
    cluster.start_node(2).unwrap();
    let load =
        Load { writes: Writes::OneRange, ranges: 2, value_bytes: MIB, total_bytes: 300 * MIB };
    load.check(&run(cluster.wait_until_serving()).unwrap().into(), "a small follower");
}

#[test]
fn commits_over_two_shards_stay_near_the_memory_limit() {
    let storage = StorageOptions { memory_limit_bytes: 128 * MIB, ..split(2) };
    check_embedded(&storage, Writes::Pairs, 100_000, 400);
}

#[test]
fn parts_are_paced_while_their_coordinator_is_not() {
    let storage = StorageOptions { memory_limit_bytes: 32 * MIB, ..split(2) };
    check_embedded(&storage, Writes::Lopsided, 500_000, 80);
}

#[test]
fn transactions_whose_client_sends_the_parts_are_paced() {
    let storage = StorageOptions { log_limit_bytes: 0, memory_limit_bytes: 0, ..split(2) };
    check_embedded(&storage, Writes::LockedPairs, 30_000, 70);
}

#[test]
fn deleted_spans_do_not_fill_the_log() {
    let storage = StorageOptions { log_limit_bytes: 0, ..split(1) };
    check_embedded(&storage, Writes::DeletedSpans, 4_000, 40);
}

/// Each range alone is small enough for its rows to stay in a large log.
#[test]
fn many_small_ranges_do_not_fill_the_least_log() {
    check_nodes(Nodes { ranges: 64, log_mib: 48, ..ONE_NODE }, Writes::EachRange, 50_000, 12);
}

/// The log has few free files beyond its changed rows, and the lower limit allows no others.
#[test]
#[ignore = "nightly"]
fn node_takes_writes_after_its_log_limit_was_lowered() {
    // That is less than one slot.
    let log =
        LogConfig { segment_bytes: 8 * MIB, data_limit_bytes: Some(MIB), ..LogConfig::default() };
    let alone = ClusterOptions { nodes: 1, shards: 1, ranges_per_mode: 1, log, ..options() };
    let mut cluster = Cluster::start(alone).unwrap();
    let load =
        Load { writes: Writes::OneRange, ranges: 2, value_bytes: MIB, total_bytes: 40 * MIB };
    load.check(&run(cluster.wait_until_serving()).unwrap().into(), "a large log");
    cluster.kill(0).unwrap();
    let log = LogConfig { segment_bytes: 8 * MIB, limit_bytes: 48 * MIB, ..LogConfig::default() };
    cluster.change_config(0, |config| config.log = log);
    cluster.start_node(0).unwrap();
    load.check(&run(cluster.wait_until_serving()).unwrap().into(), "a lowered limit");
}

#[test]
#[ignore = "nightly"]
fn two_thousand_busy_ranges_take_writes_with_the_least_log() {
    check_nodes(Nodes { ranges: 2_000, log_mib: 48, ..ONE_NODE }, Writes::EachRange, 60_000, 300);
}

/// The names of the tables take more than a quarter of the log.
#[test]
#[ignore = "nightly"]
fn longest_keys_do_not_fill_the_least_log() {
    let dir = tempfile::tempdir().unwrap();
    let storage = StorageOptions { log_limit_bytes: 0, ..split(1) };
    for commits in [0..3_000, 3_000..3_100u32] {
        let db =
            palisade::DatabaseBuilder::new().storage(storage.clone()).open_directory(dir.path());
        let db = BlockingClient::from(db.unwrap()).with_timeout(PATIENCE);
        for number in commits {
            // Each row takes a table of its own.
            db.put(number.to_be_bytes().repeat(1_024), vec![1; 600_000]).unwrap();
        }
        db.close().unwrap();
    }
}

/// The kinds of writes with their sizes of values. A commit holds 1 MiB.
const LOADS: [(Writes, u64); 7] = [
    (Writes::OneRange, MIB),
    (Writes::OneRange, 200),
    (Writes::EachRange, 100_000),
    (Writes::Lopsided, 1_000_000),
    (Writes::Pairs, 4_000),
    (Writes::LockedPairs, 30_000),
    (Writes::DeletedSpans, 4_000),
];

/// Runs each load with each shape and all limits. A case that fails does not end the sweep.
fn sweep<S: Debug + Sync, L: Debug + Sync>(
    shapes: &[S],
    limits: &[L],
    check: impl Fn(&S, &L, Writes, u64) + Sync,
) {
    let mut failed = Vec::new();
    for shape in shapes {
        for limits in limits {
            for (writes, value_bytes) in LOADS {
                let case = format!("{shape:?}, {limits:?}, {writes:?} of {value_bytes}");
                let (start, run) = (Instant::now(), || check(shape, limits, writes, value_bytes));
                let result = thread::scope(|scope| scope.spawn(run).join());
                println!("{case}: {:.1?}", start.elapsed());
                failed.extend(result.is_err().then_some(case));
            }
        }
    }
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
#[ignore = "nightly"]
fn embedded_writes_never_stop_with_any_limits() {
    // The limits are shared by the shards. The log of each has 80 MiB at least.
    let limits = [(0, 0), (1_024, 128), (0, 4_096), (1_024, 1_024)];
    sweep(&[32, 1, 2, 7, 16], &limits, |shards, (log_mib, memory_mib), writes, value_bytes| {
        let (log_limit_bytes, memory_limit_bytes) = (log_mib * MIB, memory_mib * MIB);
        let storage = StorageOptions { log_limit_bytes, memory_limit_bytes, ..split(*shards) };
        check_embedded(&storage, writes, value_bytes, 160);
    });
}

#[test]
#[ignore = "nightly"]
fn writes_of_nodes_never_stop_with_any_limits() {
    let shapes = [(1, 0), (3, 32), (3, 1_024), (1, 1_024)];
    // The first two are the least logs with their segments.
    let logs = [(8, 48), (32, 128), (8, 100), (32, 8_192)];
    sweep(&shapes, &logs, |&(nodes, memory_mib), &(segment_mib, log_mib), writes, value_bytes| {
        let nodes = Nodes { nodes, segment_mib, log_mib, memory_mib, ..ONE_NODE };
        check_nodes(nodes, writes, value_bytes, 160);
    });
}
