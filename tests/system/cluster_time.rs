//! Real nodes that keep their own time, while the clocks of each process are wrong.

use std::{
    env, fs,
    path::Path,
    process,
    time::{Duration, UNIX_EPOCH},
};

use palisade::{BlockingClient, Timestamp};
use palisade_client::{Client, ClusterStatus, NodeId};
use palisade_cluster::{ClockConfig, ClockSourceConfig, Cluster, ClusterOptions, FaultyMachine};
use palisade_history::{TimestampedOperation, check_timestamps, timestamps::Order};
use palisade_wal::DataDir;

use crate::support::{
    add, eventually, kill_all, operations::record, options, palisade, pause, run, text, this_test,
};

const HOUR_US: i64 = 3_600_000_000;

fn start_with_faulty_clocks(nodes: u16) -> Cluster {
    Cluster::start(ClusterOptions { nodes, faulty_clocks: true, ..options() }).unwrap()
}

/// Waits until the status of the cluster fulfils a condition.
async fn wait_until(client: &Client, holds: impl Fn(&ClusterStatus) -> bool) {
    eventually(async || match client.cluster_status().await {
        Ok(status) if holds(&status) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

/// Waits until the nodes have applied some more commits.
async fn wait_for_load(client: &Client) {
    let applied = |status: &ClusterStatus| -> u64 {
        status.nodes().iter().flat_map(|node| &node.shards).map(|it| it.applied_entries).sum()
    };
    let before = applied(&client.cluster_status().await.unwrap());
    wait_until(client, |status| applied(status) > before + 300).await;
}

fn check(history: &[TimestampedOperation]) {
    assert!(history.iter().any(|it| matches!(it.order, Order::Commit(_))));
    assert!(history.iter().any(|it| matches!(it.order, Order::Fresh(_))));
    check_timestamps(history).unwrap_or_else(|violation| panic!("{violation}"));
}

/// Returns the timestamp of a fresh snapshot, which no log holds.
fn snapshot_ts(db: &BlockingClient) -> Timestamp {
    let snapshot = db.snapshot();
    snapshot.get("user/42").unwrap();
    snapshot.at_ts().unwrap()
}

fn wall_us() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_micros().try_into().unwrap()
}

/// Kills each node in turn, and then all at once. Each start has other clocks.
fn check_skewed_nodes(rounds: u8) {
    let mut random = fastrand::Rng::with_seed(1);
    let mut start = |cluster: &mut Cluster, node| {
        let machine = cluster.machine(node).unwrap();
        machine.set_clock_offset_us(random.i64(-9..9) * HOUR_US);
        machine.set_drift_ppm(random.i64(-1..=1) * 200);
        cluster.start_node(node).unwrap();
    };
    run(async {
        let mut cluster = start_with_faulty_clocks(3);
        cluster.wait_until_serving().await.unwrap();
        for round in 0..rounds {
            let history = record(&mut cluster, round, Duration::from_secs(10), async |cluster| {
                for nodes in [0..1, 1..2, 2..3, 0..3] {
                    pause(Duration::from_millis(500)).await;
                    nodes.clone().for_each(|node| cluster.kill(node).unwrap());
                    pause(Duration::from_millis(500)).await;
                    nodes.for_each(|node| start(cluster, node));
                    wait_for_load(&cluster.wait_until_serving().await.unwrap()).await;
                }
            });
            check(&history.await);
        }
        let status = text(&palisade(&cluster, &["status", "--verbose"]).await);
        assert!(status.contains("its wall clock differs by"), "{status}");
        assert!(!status.contains("contradicted"), "{status}");
    });
}

#[test]
fn order_holds_with_skewed_clocks_under_kills() {
    check_skewed_nodes(1);
}

#[test]
#[ignore = "nightly"]
fn order_holds_with_skewed_clocks_under_many_kills() {
    check_skewed_nodes(8);
}

#[test]
#[ignore = "nightly"]
fn cluster_changes_its_source_in_both_directions_while_it_serves() {
    let fixed = ClockConfig::fixed(2_000);
    let own = ClockConfig { source: Some(ClockSourceConfig::Cluster), ..fixed };
    run(async {
        let mut cluster = Cluster::start(ClusterOptions { clock: fixed, ..options() }).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let history = record(&mut cluster, 0, Duration::from_secs(8), async |cluster| {
            for (clock, name) in [(own, "cluster"), (fixed, "fixed")] {
                let is_changed = |it: &ClusterStatus, node| {
                    it.clock_source(NodeId(node)) == Some(name)
                        && it.clock_problem(NodeId(node)).is_none()
                };
                for node in 0..3 {
                    assert!(!is_changed(&client.cluster_status().await.unwrap(), 0));
                    cluster.stop(node).unwrap();
                    cluster.change_config(node, |config| config.clock = clock);
                    cluster.start_node(node).unwrap();
                    cluster.wait_until_serving().await.unwrap();
                }
                wait_until(&client, |status| (0..3).all(|node| is_changed(status, node))).await;
                wait_for_load(&client).await;
            }
        });
        check(&history.await);
    });
}

#[test]
fn node_that_joins_a_single_one_gets_the_time_of_either_source() {
    for (clock, name) in [(ClockConfig::default(), "cluster"), (ClockConfig::fixed(50), "fixed")] {
        run(async {
            let mut cluster =
                Cluster::start(ClusterOptions { nodes: 1, clock, ..options() }).unwrap();
            let client = cluster.wait_until_serving().await.unwrap();
            let new = cluster.start_new_node().unwrap();
            cluster.stop(0).unwrap();
            cluster.change_config(0, |config| config.nodes.push(new.clone()));
            cluster.start_node(0).unwrap();
            client.with_timeout(Duration::from_secs(60)).put("user/42", "1").await.unwrap();
            let added = add(&cluster, &new).await;
            assert!(added.status.success(), "{}", text(&added));
            wait_until(&client, |status| {
                status.clock_source(new.node) == Some(name)
                    && status.clock_problem(new.node).is_none()
            })
            .await;
        });
    }
}

#[test]
fn broken_oscillator_stops_its_node_and_is_reported() {
    run(async {
        let mut cluster = start_with_faulty_clocks(3);
        let client = cluster.wait_until_serving().await.unwrap();
        cluster.stop(2).unwrap();
        cluster.machine(2).unwrap().set_drift_ppm(500_000);
        cluster.start_node(2).unwrap();
        let is_broken = |problem: String| problem.contains("contradicts the others");
        wait_until(&client, |status| status.clock_problem(NodeId(2)).is_some_and(is_broken)).await;
        let status = palisade(&cluster, &["status", "--verbose"]).await;
        assert_eq!(status.status.code(), Some(1));
        assert!(text(&status).contains("n2: serves nothing: its clock"), "{}", text(&status));
        client.with_timeout(Duration::from_secs(60)).put("user/42", "served").await.unwrap();
    });
}

#[test]
fn nodes_start_above_their_snapshots_although_the_wall_clocks_were_set_back() {
    for (nodes, returning) in [(1, 1), (3, 2)] {
        let mut cluster = start_with_faulty_clocks(nodes);
        let db = BlockingClient::from(run(cluster.wait_until_serving()).unwrap());
        let db = db.with_timeout(Duration::from_secs(60));
        let (before_us, read_ts) = (wall_us(), snapshot_ts(&db));
        assert!((before_us - 2_000_000..wall_us() + 2_000_000).contains(&read_ts.physical_us()));
        wait_for_bound(&db, nodes);
        kill_all(&mut cluster, nodes);
        for node in 0..returning {
            cluster.machine(node).unwrap().set_clock_offset_us(-HOUR_US);
            cluster.start_node(node).unwrap();
        }
        assert!(snapshot_ts(&db) > read_ts);
        assert!(db.put("user/42", "later").unwrap().commit_ts > read_ts);
    }
}

/// Waits until the first node has a bound of zero, if and only if it is alone.
fn wait_for_bound(db: &BlockingClient, nodes: u16) {
    run(wait_until(db.inner(), |status| {
        status.nodes().first().is_some_and(|it| (it.shards[0].clock_bound_us == 0) == (nodes == 1))
    }));
}

/// Set in a process that reads a snapshot with its wall clock ahead: the directory, and whether the
/// process closes the database.
const DIRECTORY: &str = "PALISADE_TEST_DIRECTORY";
const CLOSES: &str = "PALISADE_TEST_CLOSES";

fn open(dir: &Path) -> BlockingClient {
    palisade::open_blocking(&format!("file:{}", dir.join("db").display())).unwrap()
}

#[test]
fn embedded_database_opens_above_its_snapshots_although_the_wall_clock_was_set_back() {
    if let Some(dir) = env::var_os(DIRECTORY) {
        let (db, file) = (open(dir.as_ref()), Path::new(&dir).join("read"));
        fs::write(file, snapshot_ts(&db).to_bits().to_string()).unwrap();
        if env::var(CLOSES).unwrap() == "true" {
            db.close().unwrap();
        }
        process::exit(0);
    }
    let machine = FaultyMachine::new().unwrap();
    machine.set_clock_offset_us(HOUR_US);
    for closes in ["true", "false"] {
        let (dir, mut reader) = (tempfile::tempdir().unwrap(), this_test());
        reader.env(DIRECTORY, dir.path()).env(CLOSES, closes).envs(machine.environment());
        assert!(reader.status().unwrap().success());
        let bits = fs::read_to_string(dir.path().join("read")).unwrap();
        let read_ts = Timestamp::from_bits(bits.parse().unwrap());
        assert!(read_ts.physical_us() > wall_us());
        assert!(open(dir.path()).put("user/42", "later").unwrap().commit_ts > read_ts);
    }
}

#[test]
fn reopening_an_embedded_database_does_not_move_its_time_ahead() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..5 {
        let read_us = snapshot_ts(&open(dir.path())).physical_us();
        let (mut closed, _) = DataDir::existing(&dir.path().join("db"), &[]).unwrap();
        closed.read_manifest().unwrap();
        assert!((read_us..wall_us() + 1_000).contains(&closed.clock().ceiling_us));
    }
}
