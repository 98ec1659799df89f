//! Nodes that answer, and do everything much more slowly than others.

use std::time::{Duration, Instant};

use palisade_client::{Client, Mode, NodeId, NodeProblem, Role, ShardStatus};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_load::Workload;

use crate::support::{load, load_while, options, pause, run, status_of_all, wait_until_all_serve};

/// Waits until a node has noticed its problem, has left its chains and leads nothing.
async fn wait_until_left_out(client: &Client, node: NodeId, problem: NodeProblem) {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let nodes = client.status().await.unwrap();
        let shards = nodes.iter().flat_map(|node| &node.shards);
        let mut of_slow = shards.filter(|shard| shard.at.node == node).peekable();
        let is_left_out = |shard: &ShardStatus| {
            let mut ranges = shard.ranges.iter();
            shard.slowness == Some(problem)
                && ranges.all(|range| matches!(range.role, Role::Follower | Role::Learner))
        };
        if of_slow.peek().is_some() && of_slow.all(is_left_out) {
            return;
        }
        assert!(Instant::now() < deadline, "{nodes:?}");
        pause(Duration::from_millis(20)).await;
    }
}

/// A disk that is a hundred times slower stops nothing: its node leaves its chains, and leads
/// nothing.
#[test]
#[ignore = "nightly"]
fn node_with_slow_disk_is_left_out() {
    run(async {
        let slow_disk = Some((1, 200));
        let mut cluster = Cluster::start(ClusterOptions { slow_disk, ..options() }).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        // Only syncs show a slow disk, so the load outlasts the wait.
        let options = load(Workload::Put, Duration::from_secs(600));
        tokio::select! {
            () = wait_until_left_out(&client, NodeId(1), NodeProblem::SlowDisk) => {}
            _ = load_while(&client, Mode::Chain, options, Instant::now(), async {}) => {
                panic!("the load has ended first")
            }
        }
    });
}

/// The messages of one node take 20 ms from some time on, or more on a busy machine: a link is slow
/// at ten times the round trip of the others.
#[test]
fn node_with_slow_network_leaves_its_chains_and_leads_nothing() {
    run(async {
        let mut cluster =
            Cluster::start(ClusterOptions { shards: 1, shaped_links: true, ..options() }).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        wait_until_all_serve(&client).await;
        pause(Duration::from_secs(1)).await;
        let (network, mut delay) = (cluster.network().unwrap(), Duration::from_millis(20));
        let slow_down = async {
            loop {
                (0..2).for_each(|peer| network.change_link(2, peer, |link| link.delay = delay));
                pause(Duration::from_secs(2)).await;
                let usual_us = status_of_all(&client).await[0].shards[0].fastest_round_trip_us;
                delay = delay.max(Duration::from_micros(15 * usual_us));
            }
        };
        tokio::select! {
            () = wait_until_left_out(&client, NodeId(2), NodeProblem::SlowNetwork) => {}
            never = slow_down => never,
        }
        let others_are_normal =
            |shard: &ShardStatus| shard.at.node.0 == 2 || shard.slowness.is_none();
        let status = client.status().await.unwrap();
        assert!(status.iter().flat_map(|node| &node.shards).all(others_are_normal), "{status:?}");
    });
}
