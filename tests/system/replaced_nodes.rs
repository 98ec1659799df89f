//! Clients find a cluster whose nodes are not those that they knew.

use std::{
    net::{Ipv4Addr, SocketAddr, TcpListener},
    time::{Duration, Instant},
};

use palisade_client::{Client, ClientError, ClientOptions};
use palisade_cluster::{Cluster, ClusterOptions, ModeConfig};
use tokio::task::LocalSet;

use crate::support::{add, kill_all, options, palisade, pause, run, text};

/// Waits until a client knows exactly these nodes. Makes it send nothing.
async fn await_nodes(client: &Client, expected: &[u16]) {
    let start = Instant::now();
    loop {
        let nodes = client.topology().await.unwrap().nodes;
        let mut known: Vec<_> = nodes.iter().map(|known| known.node.0).collect();
        known.sort_unstable();
        if known == expected {
            return;
        }
        assert!(start.elapsed() < Duration::from_secs(30), "the client knows {known:?}");
        pause(Duration::from_millis(20)).await;
    }
}

#[test]
fn clients_outlive_all_nodes_that_they_knew() {
    run(async {
        let mode = ModeConfig::Raft;
        let small = ClusterOptions { shards: 1, ranges_per_mode: 1, mode, ..options() };
        let mut cluster = Cluster::start(small).unwrap();
        let idle = cluster.wait_until_serving().await.unwrap();
        idle.put("key", "value").await.unwrap();
        let new = [0; 3].map(|_| cluster.start_new_node().unwrap());

        // This client runs only while its set is polled. One of its addresses is of a later node.
        cluster.kill(3).unwrap();
        let addresses = [
            cluster.addresses()[0],
            SocketAddr::new(new[0].host.ip().unwrap(), new[0].client_port),
        ];
        let set = LocalSet::new();
        let connect = Client::connect_local(&addresses, cluster.client_options());
        let suspended = set.run_until(connect).await.unwrap();
        cluster.start_node(3).unwrap();

        for new in &new {
            let added = add(&cluster, new).await;
            assert!(added.status.success(), "{}", text(&added));
        }
        for (command, node) in ["drain", "remove"].iter().flat_map(|it| [0, 1, 2].map(|n| (it, n)))
        {
            let done = palisade(&cluster, &["node", command, &node.to_string()]).await;
            assert!(done.status.success(), "{}", text(&done));
            if *command == "remove" {
                cluster.stop(node).unwrap();
                await_nodes(&idle, &Vec::from_iter(node + 1..6)).await;
            }
        }
        assert_eq!(idle.get("key").await.unwrap().unwrap().value, "value");
        assert_eq!(set.run_until(suspended.get("key")).await.unwrap().unwrap().value, "value");

        kill_all(&mut cluster, 6);
        let (hasty, start) = (idle.with_timeout(Duration::from_millis(200)), Instant::now());
        loop {
            let error = hasty.get("key").await.unwrap_err();
            assert!(matches!(error, ClientError::Deadline { .. }), "{error}");
            if error.to_string().contains("no connection to any node") {
                break;
            }
            assert!(start.elapsed() < Duration::from_secs(30), "{error}");
        }
    });
}

/// One after the other, the silent addresses would take 30 s.
#[test]
fn silent_addresses_do_not_hide_one_that_answers() {
    run(async {
        let single = ClusterOptions { nodes: 1, shards: 1, ranges_per_mode: 1, ..options() };
        let mut cluster = Cluster::start(single).unwrap();
        cluster.wait_until_serving().await.unwrap();
        let silent = [0; 30].map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap());
        let silent = silent.iter().map(|listener| listener.local_addr().unwrap());
        let addresses: Vec<_> = silent.chain(cluster.addresses()).collect();
        let options =
            ClientOptions { timeout: Duration::from_secs(15), ..cluster.client_options() };
        Client::connect(&addresses, options).await.unwrap();
    });
}
