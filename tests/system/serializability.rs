//! Histories of transactions over lists, recorded by clients of real processes, are strictly
//! serializable.
//!
//! `PALISADE_HISTORIES=20 cargo test --release -p palisade-cli --test system serializability`
//! records that many histories of each kind, instead of one.
#![allow(clippy::print_stdout, reason = "reports its progress")]

use std::{env, time::Duration};

use palisade::StorageOptions;
use palisade_client::{Client, Mode};
use palisade_cluster::Cluster;
use palisade_history::check_appends;

use crate::support::{BOTH_MODES, append_while, options, pause, run, until_enough_transactions};

/// How long a node is suspended. Longer than a lease.
const SUSPENSION: Duration = Duration::from_millis(400);

/// Kills each node in turn, and suspends the next one.
async fn disturb(cluster: &mut Cluster) {
    for node in (0..3).cycle().take(6) {
        pause(Duration::from_millis(300)).await;
        cluster.kill(node).unwrap();
        cluster.start_node(node).unwrap();
        pause(Duration::from_millis(300)).await;
        let next = (node + 1) % 3;
        cluster.suspend(next).unwrap();
        pause(SUSPENSION).await;
        cluster.resume(next).unwrap();
    }
}

/// Records transactions on the lists of one mode, or of both, while nodes fail. Checks their order.
async fn check(cluster: &mut Cluster, client: &Client, mode: Option<Mode>) {
    let histories = env::var("PALISADE_HISTORIES").map_or(1, |number| number.parse().unwrap());
    let mut seed = 0;
    for _ in 0..histories {
        until_enough_transactions(async || {
            let length = Duration::from_secs(7);
            let transactions =
                append_while(client, mode, seed, length, disturb(&mut *cluster)).await;
            seed += 1;
            let in_order = check_appends(&transactions);
            let in_order = in_order.unwrap_or_else(|violation| panic!("{mode:?}: {violation}"));
            println!("{mode:?}: {in_order} of {} transactions are in order", transactions.len());
            in_order
        })
        .await;
    }
}

/// The shards of an embedded database are run by futures, and by its own threads.
#[test]
fn embedded_transactions_over_shards_are_strictly_serializable() {
    run(async {
        let split_keys = [0x40, 0x80, 0xc0].map(|first: u8| vec![first].into()).to_vec();
        let storage = StorageOptions { split_keys, ..Default::default() };
        let dir = tempfile::tempdir().unwrap();
        let in_memory =
            palisade::DatabaseBuilder::new().storage(storage.clone()).open_memory().unwrap();
        let in_directory =
            palisade::DatabaseBuilder::new().storage(storage).open_directory(dir.path());
        for client in [in_memory, in_directory.unwrap()] {
            until_enough_transactions(async || {
                let (mode, length) = (Some(Mode::Raft), Duration::from_secs(3));
                check_appends(&append_while(&client, mode, 1, length, async {}).await).unwrap()
            })
            .await;
        }
    });
}

#[test]
fn transactions_are_strictly_serializable_while_nodes_fail() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let client = client.with_timeout(Duration::from_secs(60));
        for mode in BOTH_MODES.map(Some).into_iter().chain([None]) {
            check(&mut cluster, &client, mode).await;
        }
    });
}
