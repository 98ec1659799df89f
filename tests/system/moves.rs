//! Commands move replicas between real nodes, under load.

use std::{
    fs,
    time::{Duration, Instant},
};

use palisade_client::{NodeId, RangeDescriptor};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_history::check_appends;

use crate::support::{
    add, append_while, options, palisade, pause, run, status_of_all, text,
    until_enough_transactions,
};

#[test]
#[ignore = "nightly"]
fn drained_node_holds_nothing_and_transactions_stay_serializable() {
    run(async {
        let mut cluster = Cluster::start(ClusterOptions { nodes: 4, ..options() }).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let drain = async || {
            pause(Duration::from_millis(500)).await;
            let drained = palisade(&cluster, &["node", "drain", "1"]).await;
            assert!(drained.status.success(), "{}", text(&drained));
        };
        until_enough_transactions(async || {
            let seconds = Duration::from_secs(15);
            let transactions = append_while(&client, None, 3, seconds, drain()).await;
            check_appends(&transactions).unwrap_or_else(|violation| panic!("{violation}"))
        })
        .await;
        // The replicas are dropped soon after.
        for left in (0..100).rev() {
            let status = status_of_all(&client).await;
            let shards =
                status.iter().filter(|node| node.node.0 == 1).flat_map(|node| &node.shards);
            let replicas = shards.map(|shard| shard.ranges.len()).sum::<usize>();
            if replicas == 0 {
                break;
            }
            assert!(left > 0, "node 1 still holds {replicas} replicas");
            pause(Duration::from_millis(100)).await;
        }
        assert!(palisade(&cluster, &["node", "zone", "1", "rack-2"]).await.status.success());
        let too_long = palisade(&cluster, &["node", "zone", "1", &"z".repeat(65)]).await;
        assert_eq!(too_long.status.code(), Some(1), "{}", text(&too_long));
        let listed = palisade(&cluster, &["node", "list"]).await;
        assert!(text(&listed).contains("rack-2"), "{}", text(&listed));
        assert!(text(&listed).contains("answers, drained"), "{}", text(&listed));
        let full = palisade(&cluster, &["node", "drain", "2"]).await;
        assert_eq!(full.status.code(), Some(1), "{}", text(&full));
        assert!(text(&full).contains("no live node is free"), "{}", text(&full));
        assert!(palisade(&cluster, &["node", "undrain", "2"]).await.status.success());
        assert!(palisade(&cluster, &["node", "undrain", "1"]).await.status.success());
        let moved = palisade(&cluster, &["range", "move", "1", "--from", "0", "--to", "1"]).await;
        assert!(text(&moved).contains("moved from n0 to n1"), "{}", text(&moved));
        cluster.kill(1).unwrap();
        client.put("key", "value").await.unwrap();
        let moved = palisade(&cluster, &["range", "move", "1", "--from", "0", "--to", "1"]).await;
        assert_eq!(moved.status.code(), Some(1), "{}", text(&moved));
        assert!(text(&moved).contains("does not answer"), "{}", text(&moved));
        let listed = palisade(&cluster, &["range", "list"]).await;
        assert!(text(&listed).contains("in place"), "{}", text(&listed));
    });
}

#[test]
fn replicas_of_a_killed_node_are_rebuilt_on_another() {
    run(async {
        let few = ClusterOptions { nodes: 4, rebuild_after_s: 2, ..options() };
        let mut cluster = Cluster::start(few).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        client.put("key", "value").await.unwrap();
        cluster.kill(0).unwrap();
        let (killed, start) = (NodeId(0), Instant::now());
        loop {
            let topology = client.fetch_topology().await.unwrap();
            let mut ranges = topology.ranges.ranges().iter();
            let is_rebuilt = |range: &RangeDescriptor| {
                let members = &range.members;
                range.is_in_place()
                    && members.len() == 3
                    && members.iter().all(|at| at.node != killed)
            };
            if ranges.all(is_rebuilt) {
                break;
            }
            assert!(start.elapsed() < Duration::from_secs(60), "{:?}", topology.ranges);
            pause(Duration::from_millis(100)).await;
        }
        // A second node is lost: without the new replicas, no majority would be left.
        cluster.kill(1).unwrap();
        client.put("key", "later").await.unwrap();
        assert_eq!(&client.get("key").await.unwrap().unwrap().value[..], b"later");
    });
}

#[test]
fn new_node_joins_and_receives_replicas() {
    run(async {
        let few = ClusterOptions { rebuild_after_s: 2, ..options() };
        let mut cluster = Cluster::start(few).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        client.put("key", "value").await.unwrap();
        let new = cluster.start_new_node().unwrap();
        let added = add(&cluster, &new).await;
        assert!(text(&added).contains("n3 is part of the cluster"), "{}", text(&added));
        let start = Instant::now();
        let is_at = |range: &RangeDescriptor| {
            range.is_in_place() && range.members.iter().any(|at| at.node == new.node)
        };
        while !client.fetch_topology().await.unwrap().ranges.ranges().iter().any(is_at) {
            assert!(start.elapsed() < Duration::from_secs(60), "it receives no replicas");
            pause(Duration::from_millis(100)).await;
        }
        // The others find it again after a restart, although their configurations lack it.
        for node in 0..3 {
            cluster.kill(node).unwrap();
        }
        for node in 0..3 {
            cluster.start_node(node).unwrap();
        }
        cluster.wait_until_serving().await.unwrap();
        assert_eq!(&client.get("key").await.unwrap().unwrap().value[..], b"value");
        let status = status_of_all(&client).await;
        assert!(status.iter().any(|node| node.node == new.node), "the client does not know it");
    });
}

#[test]
fn cluster_of_one_node_grows() {
    run(async {
        let single = ClusterOptions { nodes: 1, rebuild_after_s: 2, ..options() };
        let mut cluster = Cluster::start(single).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        client.put("key", "value").await.unwrap();
        let new = [0; 2].map(|_| cluster.start_new_node().unwrap());
        let refused = add(&cluster, &new[0]).await;
        assert!(text(&refused).contains("restart the first node"), "{}", text(&refused));
        cluster.stop(0).unwrap();
        cluster.change_config(0, |config| config.nodes.extend(new.clone()));
        cluster.start_node(0).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        for new in &new {
            let added = add(&cluster, new).await;
            assert!(text(&added).contains("is part of the cluster"), "{}", text(&added));
        }
        let start = Instant::now();
        let is_on_all = |range: &RangeDescriptor| range.is_in_place() && range.members.len() == 3;
        while !client.fetch_topology().await.unwrap().ranges.ranges().iter().all(is_on_all) {
            assert!(start.elapsed() < Duration::from_secs(60), "it receives no replicas");
            pause(Duration::from_millis(100)).await;
        }
        cluster.kill(0).unwrap();
        assert_eq!(&client.get("key").await.unwrap().unwrap().value[..], b"value");
        // Its log is lost.
        fs::remove_dir_all(cluster.dir().join("node-0")).unwrap();
        cluster.start_node(0).unwrap();
        assert!(!cluster.wait_until_ended(0).unwrap());
        assert!(cluster.last_words(0).contains("it was lost"), "{}", cluster.last_words(0));
    });
}
