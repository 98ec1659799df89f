//! Nodes in different regions: each message between them takes 100 ms.

use std::{
    net::SocketAddr,
    sync::{Arc, atomic::AtomicU64},
    time::{Duration, Instant},
};

use palisade_client::Mode;
use palisade_cluster::{Cluster, ClusterOptions};

use crate::support::{
    keys, options, proxy::start_delaying_proxy, run, terms, wait_until_all_serve,
};

const DELAY: Duration = Duration::from_millis(100);

/// How long the cluster is used.
const TIME: Duration = Duration::from_secs(10);

#[test]
fn distant_nodes_keep_their_leaders_and_chains() {
    run(async {
        let mut cluster = Cluster::start(ClusterOptions { shards: 1, ..options() }).unwrap();
        cluster.wait_until_serving().await.unwrap();
        let delay_ms = Arc::new(AtomicU64::new(DELAY.as_millis() as u64));
        for node in 0..3 {
            cluster.stop(node).unwrap();
            cluster.change_config(node, |config| {
                config.peer_round_trip_ms = 250;
                for peer in config.nodes.iter_mut().filter(|peer| peer.node.0 != node) {
                    let target = SocketAddr::new(peer.host.ip().unwrap(), peer.peer_port);
                    peer.peer_port = start_delaying_proxy(target, delay_ms.clone());
                }
            });
        }
        (0..3).for_each(|node| cluster.start_node(node).unwrap());
        let client = cluster.wait_until_serving().await.unwrap();
        wait_until_all_serve(&client).await;
        let before = terms(&client).await;
        let end = Instant::now() + TIME;
        for mode in [Mode::Raft, Mode::Chain] {
            let keys = keys(&client, mode).await;
            while end.saturating_duration_since(Instant::now())
                > TIME / 2 * u32::from(mode == Mode::Raft)
            {
                let begun = Instant::now();
                client.put(keys.key(0), "value").await.unwrap();
                let took = begun.elapsed();
                assert!(took >= 2 * DELAY, "{mode}: the nodes are not apart, a put took {took:?}");
                let begun = Instant::now();
                client.get(keys.key(0)).await.unwrap();
                let took = begun.elapsed();
                assert!(took < DELAY, "{mode}: there is no lease, a read took {took:?}");
            }
        }
        assert_eq!(terms(&client).await, before, "ranges have elected leaders or left members out");
    });
}
