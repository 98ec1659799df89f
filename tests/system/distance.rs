//! Nodes in different regions: each message between them takes 100 ms.

use std::time::{Duration, Instant};

use palisade_client::{Client, Mode};
use palisade_cluster::{Cluster, ClusterOptions};

use crate::support::{keys, options, run, terms, wait_until_all_serve};

const DELAY: Duration = Duration::from_millis(100);

/// Puts and gets in each mode. They take about 10 s in all.
const ROUNDS: usize = 15;

/// Checks that writes pass between the nodes, and reads do not.
async fn write_and_read(client: &Client) {
    for mode in [Mode::Raft, Mode::Chain] {
        let keys = keys(client, mode).await;
        let mut fastest_read = Duration::MAX;
        for _ in 0..ROUNDS {
            let begun = Instant::now();
            client.put(keys.key(0), "value").await.unwrap();
            let took = begun.elapsed();
            assert!(took >= 2 * DELAY, "{mode}: the nodes are not apart, a put took {took:?}");
            let begun = Instant::now();
            client.get(keys.key(0)).await.unwrap();
            fastest_read = fastest_read.min(begun.elapsed());
        }
        // A busy machine may delay any read, but without a lease each takes a round trip.
        assert!(fastest_read < DELAY, "{mode}: there is no lease, reads take {fastest_read:?}");
    }
}

#[test]
fn distant_nodes_keep_their_leaders_and_chains() {
    run(async {
        let distant =
            ClusterOptions { shards: 1, shaped_links: true, peer_round_trip_ms: 250, ..options() };
        let mut cluster = Cluster::prepare(distant).unwrap();
        cluster.network().unwrap().set_delay(DELAY);
        (0..3).for_each(|node| cluster.start_node(node).unwrap());
        let client = cluster.wait_until_serving().await.unwrap();
        wait_until_all_serve(&client).await;
        // A busy machine may stall a node in one attempt. Distance would disturb each of them.
        for _ in 0..5 {
            let before = terms(&client).await;
            write_and_read(&client).await;
            if terms(&client).await == before {
                return;
            }
        }
        panic!("ranges keep electing leaders or leaving members out: {:?}", terms(&client).await);
    });
}
