//! Histories of single-key operations and snapshots over all ranges of a cluster of real processes,
//! in both modes at once. Each operation must fit one timestamp, in an order that agrees with real
//! time.

use std::time::Duration;

use palisade_cluster::Cluster;
use palisade_history::{check_timestamps, timestamps::Order};

use crate::support::operations::record;
use crate::support::{options, pause, run};

/// Duration of a history of correct nodes.
const LENGTH: Duration = Duration::from_secs(30);

/// Limit on the histories of one test. A busy machine needs several for enough operations.
const MAX_ROUNDS: u8 = 10;

/// Checks histories in which `disturb` acts on a cluster, until they have enough operations.
async fn check(disturb: impl AsyncFn(&mut Cluster)) {
    let mut cluster = Cluster::start(options()).unwrap();
    let (mut committed, mut latest, mut fresh) = (0, 0, 0);
    for round in 0..MAX_ROUNDS {
        cluster.wait_until_serving().await.unwrap();
        let history = record(&mut cluster, round, LENGTH, &disturb).await;
        check_timestamps(&history).unwrap_or_else(|violation| panic!("{violation}"));
        committed += history.iter().filter(|it| matches!(it.order, Order::Commit(_))).count();
        latest += history.iter().filter(|it| it.order == Order::Latest).count();
        fresh += history.iter().filter(|it| matches!(it.order, Order::Fresh(_))).count();
        if committed > 1_000 && latest > 500 && fresh > 500 {
            return;
        }
    }
    panic!("the load did too little: {committed} puts, {latest} gets, {fresh} fresh reads");
}

#[test]
#[ignore = "nightly"]
fn timestamp_order_holds_over_all_ranges() {
    run(check(async |_| {}));
}

#[test]
#[ignore = "nightly"]
fn timestamp_order_holds_over_all_ranges_under_node_kills() {
    run(check(async |cluster| {
        for round in 0..8_u16 {
            pause(Duration::from_secs(4)).await;
            cluster.kill(round % 3).unwrap();
            pause(Duration::from_secs(2)).await;
            cluster.start_node(round % 3).unwrap();
        }
    }));
}
