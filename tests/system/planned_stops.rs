//! Nodes that are stopped with SIGTERM hand over their leaderships first.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use palisade_client::{Client, ClientOptions, Mode};
use palisade_cluster::{Cluster, ClusterOptions, ModeConfig};

use crate::support::{PATIENCE, keys, last_words, options, pause, run};

/// Writers of each range. Each has connections of its own.
const WRITERS: usize = 4;

#[test]
fn rolling_restart_hands_over_all_leaderships() {
    run(async {
        let options = ClusterOptions { mode: ModeConfig::Raft, ..options() };
        let mut cluster = Cluster::start(options).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let keys = keys(&client, Mode::Raft).await;
        let stop = Arc::new(AtomicBool::new(false));
        let mut writers = Vec::new();
        for key in (0..).take(keys.ranges()) {
            for _ in 0..WRITERS {
                let (key, stop) = (keys.key(key), stop.clone());
                let addresses = cluster.addresses();
                let options = ClientOptions { timeout: PATIENCE, ..cluster.client_options() };
                writers.push(thread::spawn(move || {
                    run(async {
                        let client = Client::connect(&addresses, options).await.unwrap();
                        while !stop.load(Ordering::Relaxed) {
                            client.put(key.clone(), "value").await.unwrap();
                        }
                    });
                }));
            }
        }
        for node in 0..3 {
            pause(Duration::from_millis(500)).await;
            assert!(cluster.stop(node).unwrap(), "{}", cluster.last_words(node));
            let words = cluster.last_words(node);
            assert_eq!(words.matches("shut down, leads 0 ranges").count(), 2, "{words}");
            pause(Duration::from_millis(500)).await;
            cluster.start_node(node).unwrap();
            cluster.wait_until_serving().await.unwrap();
        }
        stop.store(true, Ordering::Relaxed);
        writers.into_iter().for_each(|writer| writer.join().unwrap());
    });
}

#[test]
fn whole_cluster_stops_at_once() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        cluster.wait_until_serving().await.unwrap();
        assert!(cluster.stop_all().unwrap(), "{}", last_words(&cluster));
    });
}
