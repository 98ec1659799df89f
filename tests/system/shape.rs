//! The shape in which a cluster is created is durable: a start with another shape is refused.

use std::time::{Duration, Instant};

use palisade_client::{Admission, Change as MapChange, NodeId, NodeLocation, NodeStatus};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_server::{Config, ModeConfig, NodeConfig};
use palisade_wire::{ClusterSecret, ClusterVersion};

use crate::support::{
    healthy_status, options, palisade, pause, run, start_all, status_of_all, text,
};

const ROWS: u32 = 2_000;

type Change = fn(&mut Config);

fn key(row: u32) -> Vec<u8> {
    // Spreads the rows over all ranges.
    row.wrapping_mul(2_654_435_761).to_be_bytes().to_vec()
}

#[test]
fn cluster_shape_change_is_refused_and_address_change_accepted() {
    run(async {
        let few = ClusterOptions { shards: 1, ranges_per_mode: 2, ..options() };
        let mut cluster = Cluster::start(few).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let mut puts = tokio::task::JoinSet::new();
        for row in 0..ROWS {
            let client = client.with_timeout(Duration::from_secs(60));
            puts.spawn(async move { client.put(key(row), vec![1]).await.unwrap() });
        }
        puts.join_all().await;
        drop(client);
        (0..3).for_each(|node| assert!(cluster.stop(node).unwrap()));

        let added: Change = |config| {
            let mut node = config.nodes[0].clone();
            (node.node, node.client_port, node.peer_port) = (NodeId(7), 1, 2);
            config.nodes.push(node);
        };
        let changes: [(&str, Change); 6] = [
            ("ranges_per_mode = 2", |config| config.ranges_per_mode = Some(4)),
            ("mode = mixed", |config| config.mode = Some(ModeConfig::Raft)),
            ("node numbers = [0, 1, 2]", added),
            ("node numbers = [0, 1, 2]", |config| config.nodes.truncate(2)),
            ("node numbers = [0, 1, 2]", |config| config.nodes.swap(1, 2)),
            ("with 1 shards", |config| config.shards = 2),
        ];
        for (recorded, change) in changes {
            let mut before = None;
            cluster.change_config(0, |config| {
                before = Some(config.clone());
                change(config);
            });
            cluster.start_node(0).unwrap();
            assert!(!cluster.wait_until_ended(0).unwrap(), "{recorded} was changed");
            let words = cluster.last_words(0);
            assert!(words.contains(recorded), "{recorded}: {words}");
            cluster.change_config(0, |config| *config = before.expect("it was kept"));
        }

        // Addresses may change, and settings that are not part of the shape.
        let moved = palisade_cluster::free_ports(6).expect("some ports are free");
        for node in 0..3 {
            cluster.change_config(node, |config| {
                for (number, node) in (0..).zip(&mut config.nodes) {
                    (node.client_port, node.peer_port) =
                        (moved + 2 * number, moved + 2 * number + 1);
                }
                config.log.checkpoint_bytes *= 2;
                config.clock.max_offset_us += 1;
            });
        }
        start_all(&mut cluster, 3);
        let client = cluster.wait_until_serving().await.unwrap();
        let rows = client.scan(..).all().await.unwrap();
        assert_eq!(rows.len(), ROWS as usize);
    });
}

/// A refused start must not record its shape in a shard whose log is new. Otherwise no later start
/// would be possible.
#[test]
fn cluster_shape_is_not_recorded_by_refused_startup() {
    run(async {
        let alone = ClusterOptions { nodes: 1, shards: 2, ranges_per_mode: 2, ..options() };
        let mut cluster = Cluster::start(alone).unwrap();
        cluster.wait_until_serving().await.unwrap();
        assert!(cluster.stop(0).unwrap());
        // As after a crash in the first start, when one shard has written its log.
        let dir = cluster.dir().join("node-0");
        std::fs::remove_dir_all(dir.join("shard-001")).unwrap();
        palisade_wal::DataDir::existing(&dir, &[]).unwrap().0.reset_manifest(&dir).unwrap();
        for _ in 0..3 {
            cluster.change_config(0, |config| config.ranges_per_mode = Some(4));
            cluster.start_node(0).unwrap();
            assert!(!cluster.wait_until_ended(0).unwrap(), "the shape was changed");
            let words = cluster.last_words(0);
            assert!(words.contains("ranges_per_mode = 2"), "{words}");
        }
        cluster.change_config(0, |config| config.ranges_per_mode = Some(2));
        cluster.start_node(0).unwrap();
        cluster.wait_until_serving().await.unwrap();
    });
}

/// The recorded values are not the defaults, so a node that took those would be refused or ignored.
#[test]
fn omitted_keys_mean_the_recorded_shape_which_a_new_node_learns_from_its_peers() {
    run(async {
        let secret = Some(ClusterSecret::from_bytes([7; 32]));
        let few = ClusterOptions { ranges_per_mode: 2, mode: ModeConfig::Chain, ..options() };
        let mut cluster = Cluster::start(ClusterOptions { secret, ..few }).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        client.put("user/42", "Ann").await.unwrap();
        assert!(cluster.stop_all().unwrap());
        for node in 0..3 {
            cluster
                .change_config(node, |config| (config.ranges_per_mode, config.mode) = (None, None));
        }
        // It waits for the others, and a signal ends that.
        let new = cluster.start_new_node().unwrap();
        while !cluster.last_words(3).contains("waits for a peer") {
            cluster.check_running().unwrap();
            pause(Duration::from_millis(20)).await;
        }
        assert!(cluster.stop(3).unwrap());
        start_all(&mut cluster, 3);
        let client = cluster.wait_until_serving().await.unwrap();
        assert_eq!(client.get("user/42").await.unwrap().unwrap().value, "Ann");
        // A value that contradicts the peers ends the start, and is not recorded.
        for replicas in [1, 5] {
            cluster.change_config(3, |config| config.replicas = Some(replicas));
            cluster.start_node(3).unwrap();
            assert!(!cluster.wait_until_ended(3).unwrap());
            let (words, cause) = (cluster.last_words(3), format!("says replicas = {replicas}"));
            assert!(words.contains(&cause), "{words}");
        }
        cluster.change_config(3, |config| config.replicas = None);
        cluster.start_node(3).unwrap();
        let NodeConfig { node, host, client_port, peer_port, .. } = new;
        let location = NodeLocation { host: host.ip().unwrap(), client_port, peer_port };
        client.change_ranges(&MapChange::AddNode { node, location }).await.unwrap();
        let takes_part = |status: &NodeStatus| {
            let mut shards = status.shards.iter();
            status.node == node && shards.all(|shard| shard.admission == Admission::Admitted)
        };
        let deadline = Instant::now() + Duration::from_secs(60);
        while !client.status().await.unwrap().iter().any(takes_part) {
            assert!(Instant::now() < deadline, "{}", cluster.last_words(3));
            pause(Duration::from_millis(20)).await;
        }
    });
}

#[test]
fn nodes_with_more_and_fewer_shards_join_and_take_over_replicas() {
    run(async {
        let few =
            ClusterOptions { shards: 2, ranges_per_mode: 1, mode: ModeConfig::Raft, ..options() };
        let mut cluster = Cluster::start(few).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        for row in 0..16 {
            client.put(key(row), "kept").await.unwrap();
        }
        for shards in [1, 3] {
            let NodeConfig { node: NodeId(node), client_port, peer_port, .. } =
                cluster.start_new_node_with(shards).unwrap();
            let ports = format!("--client-port {client_port} --peer-port {peer_port}");
            let add = format!("node add {node} --host 127.0.0.1 {ports} --shards {shards}");
            let added = palisade(&cluster, &add.split(' ').collect::<Vec<_>>()).await;
            assert!(added.status.success(), "{}", text(&added));
        }
        let drained = palisade(&cluster, &["node", "drain", "0"]).await;
        assert!(drained.status.success(), "{}", text(&drained));
        assert_eq!(client.scan(..).all().await.unwrap().len(), 16);
        let nodes = status_of_all(&client).await;
        assert_eq!(nodes.iter().map(|node| node.shards.len()).collect::<Vec<_>>(), [2, 2, 2, 1, 3]);
    });
}

#[test]
fn new_cluster_begins_at_the_newest_version() {
    run(async {
        let mut cluster = Cluster::start(ClusterOptions { shards: 1, ..options() }).unwrap();
        cluster.wait_until_serving().await.unwrap();
        let newest = ClusterVersion::NEWEST;
        let status = healthy_status(&cluster, "--verbose").await;
        assert_eq!(status.matches(&format!("uses cluster version {newest}\n")).count(), 3);
        assert!(!status.contains("finalize"), "{status}");
        let finalized = palisade(&cluster, &["upgrade", "finalize"]).await;
        assert!(finalized.status.success() && text(&finalized).contains("already"));
        let identity = std::fs::read_to_string(cluster.dir().join("node-0/identity.toml")).unwrap();
        assert!(identity.contains(&format!("format_version = {}", newest.info().data_format)));
    });
}
