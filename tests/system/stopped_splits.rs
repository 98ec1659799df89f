//! The commands for stopped directories, after ranges have split and merged.

use std::{
    fs::{self, File},
    process::Command,
    time::Duration,
};

use palisade::{Client, Commit};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_map::{Change, Parent};
use palisade_wire::ShardId;

use crate::support::{
    kill_all, options, palisade, pause, run,
    stopped::{Rows, extract, program, rows},
    text,
};

/// Rows in the Raft range of the first map, and in its chain.
const KEYS: [&[u8]; 6] = [b"a", b"g", b"p", b"x", b"\xa0", b"\xe0"];

/// Starts nodes of two shards. All rows are on shard 0, with range 0.
async fn start(nodes: u16) -> (Cluster, Client) {
    let mut cluster =
        Cluster::start(ClusterOptions { nodes, ranges_per_mode: 1, ..options() }).unwrap();
    let client = cluster.wait_until_serving().await.unwrap();
    for key in KEYS {
        client.put(key, key.repeat(100_000)).await.unwrap();
    }
    (cluster, client)
}

/// Splits at a key onto two shards. Without them, merges the ranges that meet at the key.
async fn reshape(client: &Client, key: &[u8], shards: Option<[u16; 2]>) {
    let mut answer = None;
    for _ in 0..3_000 {
        let map = client.internal().fetch_topology().await.unwrap().ranges;
        if (map.find(key).start == key) == shards.is_some() {
            return;
        }
        let both = [map.find_before(Some(key)), map.find(key)];
        let ranges = both.map(|it| Parent { range: it.range, version: it.version });
        let Parent { range, version } = ranges[1];
        let change = match shards.map(|shards| shards.map(ShardId)) {
            Some(shards) => {
                Change::Split { range, version, key: key.to_vec(), shards, is_chosen: true }
            }
            None => Change::Merge { ranges, shard: ShardId(0) },
        };
        // It is refused while the plan of an earlier request runs.
        answer = Some(client.internal().change_ranges(&change).await);
        pause(Duration::from_millis(10)).await;
    }
    panic!("the ranges at {key:?} do not change: {answer:?}");
}

#[test]
fn backup_of_a_killed_cluster_has_the_rows_of_all_children() {
    run(async {
        let (mut cluster, client) = start(3).await;
        reshape(&client, b"\xc0", Some([1, 0])).await;
        reshape(&client, b"m", Some([0, 0])).await;
        reshape(&client, b"e", Some([0, 1])).await;
        client.commit(Commit::new().delete("g").put("x", "later")).await.unwrap();
        let expected = rows(&client).await;
        reshape(&client, b"e", None).await;
        kill_all(&mut cluster, 3);
        assert!(extract(cluster.dir(), "node-0 node-1 node-2", &[]).await.unwrap() == expected);
        for command in ["storage inspect node-0 --verify", "wal inspect node-0/shard-000/log"] {
            let (succeeded, text) = program(cluster.dir(), command);
            assert!(succeeded, "{text}");
        }
    });
}

/// Returns a stopped node with its rows. Those from "m" on and below "\xc0" are on shard 1.
async fn split_node() -> (Cluster, Rows) {
    let (mut cluster, client) = start(1).await;
    reshape(&client, b"m", Some([0, 1])).await;
    reshape(&client, b"\xc0", Some([1, 0])).await;
    reshape(&client, b"t", Some([1, 1])).await;
    client.commit(Commit::new().put("a", "later").put("x", "later")).await.unwrap();
    let written = rows(&client).await;
    cluster.stop(0).unwrap();
    (cluster, written)
}

#[test]
fn repair_finds_children_without_range_0() {
    repair_without_shard(0, "from \"\" below \"m\"");
}

#[test]
fn repair_reports_children_whose_shard_is_lost() {
    repair_without_shard(1, "from \"m\" below \"\\xc0\"");
}

fn repair_without_shard(lost: u16, report_part: &str) {
    run(async {
        let (mut cluster, mut expected) = split_node().await;
        assert!(extract(cluster.dir(), "node-0", &[]).await.unwrap() == expected);
        fs::remove_dir_all(cluster.dir().join(format!("node-0/shard-00{lost}"))).unwrap();
        let refusal = extract(cluster.dir(), "node-0", &[]).await.err().unwrap();
        assert!(refusal.contains(report_part), "{refusal}");
        let (succeeded, report) = program(cluster.dir(), "storage repair node-0 --yes");
        assert!(succeeded && report.contains(&format!("{report_part}: rows are lost")), "{report}");

        cluster.start_node(0).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        expected.retain(|key, _| (b'm'..0xc0).contains(&key[0]) == (lost == 0));
        assert!(rows(&client).await == expected);
        client.commit(KEYS.iter().fold(Commit::new(), |it, key| it.put(*key, "1"))).await.unwrap();
        reshape(&client, b"m", None).await;
        assert_eq!(rows(&client).await.len(), KEYS.len());
    });
}

#[test]
fn repaired_range_that_has_changed_its_mode_can_split() {
    run(async {
        let (mut cluster, client) = start(1).await;
        reshape(&client, b"\xc0", Some([0, 1])).await;
        let changed = palisade(&cluster, &["range", "set-mode", "1", "chain"]).await;
        assert!(changed.status.success(), "{}", text(&changed));
        cluster.stop(0).unwrap();
        fs::remove_dir_all(cluster.dir().join("node-0/shard-001")).unwrap();
        let (succeeded, report) = program(cluster.dir(), "storage repair node-0 --yes");
        assert!(succeeded, "{report}");

        cluster.start_node(0).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let repaired = rows(&client).await;
        reshape(&client, b"m", Some([0, 1])).await;
        assert!(repaired.len() == KEYS.len() - 1 && rows(&client).await == repaired);
    });
}

/// Returns true if a report names a loss of a key of one byte.
fn reports_loss(report: &str, key: u8) -> bool {
    let first_byte = |bound: &str| match bound.strip_prefix("\\x") {
        Some(hex) => u8::from_str_radix(&hex[..2], 16).unwrap(),
        None => bound.bytes().next().unwrap_or(0),
    };
    report.lines().filter(|line| line.starts_with("lost: ")).any(|line| {
        let bounds: Vec<_> = line.split('"').skip(1).step_by(2).map(first_byte).collect();
        bounds[0] <= key && bounds.get(1).is_none_or(|end| key < *end)
    })
}

/// One log ends at some step of a plan, while the other has all of them.
#[test]
#[ignore = "nightly"]
fn repair_reports_every_loss_wherever_a_log_ends() {
    run(async {
        let (cluster, written) = split_node().await;
        let mut records = Vec::new();
        for log in ["node-0/shard-000/log", "node-0/shard-001/log"] {
            let inspected = palisade_wal::inspect(&cluster.dir().join(log), |path, it| {
                records.push((path.strip_prefix(cluster.dir()).unwrap().to_owned(), it.offset));
            });
            inspected.unwrap();
        }
        for (path, offset) in records {
            let (copy, mut command) = (tempfile::tempdir().unwrap(), Command::new("cp"));
            command.arg("-r").arg(cluster.dir().join("node-0")).arg(copy.path());
            assert!(command.status().unwrap().success());
            let segment = File::options().write(true).open(copy.path().join(&path)).unwrap();
            segment.set_len(offset + 8).unwrap();
            let (succeeded, report) = program(copy.path(), "storage repair node-0 --yes");
            assert!(succeeded, "{path:?} at {offset}: {report}");
            let found = extract(copy.path(), "node-0", &[]).await.unwrap();
            for (key, _) in written.iter().filter(|(key, it)| found.get(*key) != Some(it)) {
                assert!(reports_loss(&report, key[0]), "{path:?} at {offset}, {key:?}: {report}");
            }
        }
    });
}
