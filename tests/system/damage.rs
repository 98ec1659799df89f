//! Disks of real nodes that lose or change data, under load.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;
use palisade_client::{Client, ClientError, Rejection, ShardStatus};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_shard::TABLE_BYTES;

use crate::support::{options, pause, run};

/// The node whose disk is damaged.
const NODE: u16 = 1;

const KEYS: u32 = 1_500;
const VALUE_BYTES: usize = 4_000;

fn key(number: u32) -> Vec<u8> {
    // Spread over all ranges.
    let first = (number % 256) as u8;
    [&[first][..], format!("key {number}").as_bytes()].concat()
}

fn value(number: u32, version: u8) -> Vec<u8> {
    let mut value = vec![version; VALUE_BYTES];
    value[..4].copy_from_slice(&number.to_le_bytes());
    value
}

async fn put_all(client: &Client, version: u8) {
    for first in (0..KEYS).step_by(10) {
        let puts = (first..first + 10).map(|it| client.put(key(it), value(it, version)));
        try_join_all(puts).await.unwrap();
    }
}

async fn check_all(client: &Client, version: u8) {
    for number in 0..KEYS {
        let found = client.get(key(number)).await.unwrap().expect("it was written");
        assert!(found.value == value(number, version), "key {number}");
    }
}

/// Returns the status of the node's shard, or `None` if it does not answer.
async fn shard_status(client: &Client) -> Option<ShardStatus> {
    let status = client.status().await.unwrap();
    let node = status.into_iter().find(|node| node.node.0 == NODE)?;
    node.shards.into_iter().next()
}

/// Waits until the node has found damage in the data of some ranges, and has replaced it. Calls
/// `damage` again if the damaged tables were obsolete.
async fn await_repair(client: &Client, ranges: u64, damage: impl Fn(u64)) {
    for attempt in 0..10 {
        damage(attempt);
        let start = Instant::now();
        while start.elapsed() < Duration::from_secs(10) {
            pause(Duration::from_millis(100)).await;
            let Some(status) = shard_status(client).await else { continue };
            let is_ready = status.ranges.iter().all(|range| range.ready);
            if status.storage.damaged_tables >= ranges
                && status.storage.damaged_ranges.is_empty()
                && is_ready
            {
                return;
            }
        }
    }
    panic!("{:?}", shard_status(client).await);
}

/// Flips a bit of each 64 KiB of a file, and another one with each attempt.
fn flip_bits(path: &PathBuf, attempt: u64) {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let bytes = file.metadata().unwrap().len();
    for at in (1_000 + attempt..bytes).step_by(64 << 10) {
        flip_bit(&file, at);
    }
    file.sync_all().unwrap();
}

fn flip_bit(file: &File, at: u64) {
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 16], at).unwrap();
}

/// Returns the exit status of `palisade storage inspect`, and what it prints.
fn inspect(dir: &Path) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_palisade"));
    let output = command.args(["storage", "inspect", "--verify"]).arg(dir).output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn storage_inspect_finds_damage_of_a_stopped_node() {
    run(async {
        let few = ClusterOptions { shards: 1, ranges_per_mode: 1, ..options() };
        let mut cluster = Cluster::start(few).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        put_all(&client, 1).await;
        let dir = cluster.dir().join(format!("node-{NODE}"));
        let (status, text) = inspect(&dir);
        assert!(status == Some(1) && text.contains("in use by another process"), "{text}");
        cluster.kill(NODE).unwrap();
        let (status, text) = inspect(&dir);
        assert!(status == Some(0) && text.contains("shard 0") && text.contains("r1"), "{text}");
        flip_bits(&dir.join("shard-000/tables"), 0);
        let (status, text) = inspect(&dir);
        assert!(status == Some(1) && text.contains("the checksum of"), "{text}");
    });
}

#[test]
#[ignore = "nightly"]
fn damaged_data_is_replaced_from_other_nodes() {
    run(async {
        let few = ClusterOptions { shards: 1, ranges_per_mode: 1, scrub_s: 1, ..options() };
        let mut cluster = Cluster::start(few).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        put_all(&client, 1).await;
        let path = cluster.dir().join(format!("node-{NODE}/shard-000/tables"));
        assert!(path.exists(), "{:?}", shard_status(&client).await);
        await_repair(&client, 2, |attempt| flip_bits(&path, attempt)).await;
        put_all(&client, 2).await;

        // The file is gone while the node is down.
        cluster.kill(NODE).unwrap();
        fs::remove_file(&path).unwrap();
        cluster.start_node(NODE).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        await_repair(&client, 2, |_| {}).await;
        check_all(&client, 2).await;

        // Without another node, the repaired one is needed for a majority.
        cluster.kill((NODE + 1) % 3).unwrap();
        put_all(&client, 3).await;
        check_all(&client, 3).await;
    });
}

/// Returns where a table begins in the file of a stopped node, its size, and that of its index. It
/// is the first table that `palisade storage inspect` prints, or the last one.
fn find_table(dir: &Path, is_last: bool) -> [u64; 3] {
    let mut command = Command::new(env!("CARGO_BIN_EXE_palisade"));
    let output = command.args(["storage", "inspect", "--tables"]).arg(dir).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let mut tables = text.lines().filter_map(|line| Some(line.split_once("  slot ")?.1));
    let line = if is_last { tables.next_back() } else { tables.next() }.expect("there are tables");
    let mut numbers = line.split_whitespace().filter_map(|word| word.parse::<u64>().ok());
    let [slot, bytes, index_bytes] = [(); 3].map(|()| numbers.next().unwrap());
    [slot * TABLE_BYTES as u64, bytes, index_bytes]
}

#[test]
#[ignore = "nightly"]
fn flipped_bit_in_each_part_of_a_table_is_found_and_repaired() {
    run(async {
        let few = ClusterOptions { shards: 1, ranges_per_mode: 1, scrub_s: 1, ..options() };
        let mut cluster =
            Cluster::start(ClusterOptions { retention_s: Some(3_600), ..few }).unwrap();
        put_all(&cluster.wait_until_serving().await.unwrap(), 1).await;
        let dir = cluster.dir().join(format!("node-{NODE}"));
        // A block has 16 bytes in the index, and a key takes less than two in the filter.
        type Place = fn(u64, u64) -> u64;
        let parts: [(&str, Place); 5] = [
            ("a block of rows", |_, _| 10),
            ("the checksum of a block", |bytes, index_bytes| bytes - index_bytes + 12),
            ("a separator", |bytes, index_bytes| bytes - index_bytes / 8),
            ("the filter", |bytes, _| bytes - 1),
            ("a block of the history", |_, _| 10),
        ];
        for (part, place) in parts {
            cluster.stop(NODE).unwrap();
            let [table_at, bytes, index_bytes] = find_table(&dir, part.ends_with("history"));
            let path = dir.join("shard-000/tables");
            flip_bit(
                &File::options().read(true).write(true).open(path).unwrap(),
                table_at + place(bytes, index_bytes),
            );
            let (status, text) = inspect(&dir);
            assert!(status == Some(1) && text.contains("1 tables are damaged"), "{part}: {text}");
            cluster.start_node(NODE).unwrap();
            let client = cluster.wait_until_serving().await.unwrap();
            await_repair(&client, 1, |_| {}).await;
            assert!(
                cluster.last_words(NODE).contains("was replaced by another replica's"),
                "{part}"
            );
        }
        check_all(&cluster.wait_until_serving().await.unwrap(), 1).await;
        cluster.stop(NODE).unwrap();
        assert_eq!(inspect(&dir).0, Some(0));
    });
}

/// The reads of clients take another path to the disk than those of a scrub.
#[test]
fn cold_read_fails_as_damaged_once_its_file_is_cut() {
    run(async {
        let alone = ClusterOptions { nodes: 1, shards: 1, ranges_per_mode: 1, ..options() };
        let mut cluster = Cluster::start(alone).unwrap();
        put_all(&cluster.wait_until_serving().await.unwrap(), 1).await;
        cluster.stop(0).unwrap();
        cluster.change_config(0, |config| config.memory_limit_bytes = Some(1 << 20));
        cluster.start_node(0).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let rows = client.get_many((0..KEYS).step_by(2).map(key)).await.unwrap();
        for (number, row) in (0..KEYS).step_by(2).zip(rows) {
            assert!(row.unwrap().value == value(number, 1), "key {number}");
        }
        assert!(!cluster.last_words(0).contains("a thread repeats it"), "the ring reads nothing");

        File::create(cluster.dir().join("node-0/shard-000/tables")).unwrap();
        let mut lost = 0;
        for number in 0..KEYS {
            match client.get(key(number)).await {
                Err(ClientError::Rejected(Rejection::Damaged)) => lost += 1,
                row => assert!(row.unwrap().unwrap().value == value(number, 1), "key {number}"),
            }
        }
        assert!(lost > 0, "no row was read from the file");
    });
}
