//! The keys, ranges and leaders that `palisade bench` uses in a cluster.

use std::time::Duration;

use palisade_bench::{KeyLayout, Outage, Servers, Testbed, Trial};
use palisade_client::{Client, Mode, NodeId, Row};
use palisade_cluster::{
    Cluster, ClusterOptions,
    nemesis::{leader, survey},
};

use crate::support::{PATIENCE, eventually, options, palisade, run, text};

async fn start(split_keys: Option<Vec<String>>) -> (Cluster, Client) {
    let mut cluster = Cluster::start(ClusterOptions { nodes: 1, split_keys, ..options() }).unwrap();
    let client = cluster.wait_until_serving().await.unwrap();
    (cluster, client)
}

/// Runs a few transfers between 12 accounts, and returns the output.
async fn bench(cluster: &Cluster, flags: &str) -> String {
    let line =
        format!("bench --workload bank --keys 12 --rate 20 --warm-up 0s --operations 5 {flags}");
    text(&palisade(cluster, &line.split(' ').collect::<Vec<_>>()).await)
}

/// Returns all rows except for the record of the data set.
async fn accounts(client: &Client) -> Vec<Row> {
    let mut rows = client.scan(..).all().await.unwrap();
    rows.retain(|row| !row.key.starts_with(b"palisade-bench/palisade-dataset/"));
    assert_eq!(rows.len(), 12);
    rows
}

#[test]
fn load_stays_under_its_prefix_and_splits_only_on_request() {
    run(async {
        let (cluster, client) = start(Some(vec!["user/".to_owned()])).await;
        let output = bench(&cluster, "--mode chain").await;
        assert!(output.contains("create such ranges with --presplit"), "{output}");
        let output = bench(&cluster, "--mode mixed").await;
        assert!(output.contains("all of it ran in one"), "{output}");

        let output = bench(&cluster, "--mode chain --presplit 2 --keep").await;
        assert!(output.contains("ranges: 2 at the start, 2 at the end"), "{output}");
        assert!(output.contains("balances ok") && !output.contains("ran in one"), "{output}");
        let map = client.fetch_topology().await.unwrap().ranges;
        for row in accounts(&client).await {
            assert!(row.key.starts_with(b"palisade-bench/"), "{row:?}");
            assert_eq!(map.find(&row.key).mode, Mode::Chain);
        }
        assert_eq!([b"p", b"q"].map(|key| map.find(key).mode), [Mode::Raft; 2]);
    });
}

#[test]
fn load_reaches_all_ranges_per_mode() {
    run(async {
        let (cluster, client) = start(None).await;
        let output = bench(&cluster, "--mode chain --keep").await;
        assert!(output.contains("ranges: 3 at the start, 3 at the end"), "{output}");
        let map = client.topology().await.unwrap().ranges;
        let rows = accounts(&client).await;
        assert!(rows.iter().map(|row| map.find(&row.key).mode).eq([Mode::Chain; 12]));
    });
}

#[test]
fn cleanup_keeps_a_split_that_the_load_did_not_make() {
    run(async {
        let (cluster, client) = start(Some(Vec::new())).await;
        client.set_automatic_ranges(false).await.unwrap();
        bench(&cluster, "--mode mixed --keep").await;
        let bound = accounts(&client).await[6].key.clone();
        client.split_range(bound.clone()).await.unwrap();
        let output = palisade(&cluster, &["bench", "cleanup"]).await;
        assert!(client.scan(..).all().await.unwrap().is_empty(), "{}", text(&output));
        let map = client.internal().confirm_topology().await.unwrap().ranges;
        assert_eq!(map.find(&bound).start, bound);
    });
}

/// Starts three nodes with one Raft range, whose first member is node 0 and whose leader is node 2.
async fn start_with_another_leader() -> Testbed {
    // The nodes themselves move no leader.
    let options = ClusterOptions { ranges_per_mode: 1, rebuild_after_s: 0, ..options() };
    let testbed = Testbed::open(Servers::start(options, KeyLayout::Fixed).unwrap()).await.unwrap();
    let client = testbed.client().with_timeout(PATIENCE);
    let map = client.fetch_topology().await.unwrap().ranges;
    let range = map.find(b"");
    assert!(range.mode == Mode::Raft && range.members[0].node == NodeId(0), "{range:?}");
    eventually(async || {
        client.transfer_leadership(range.range, range.members[2]).await.unwrap();
        match leader(&survey(&client, &range.members).await, range.range) {
            Some(NodeId(2)) => Ok(()),
            other => Err(format!("the leader is {other:?}")),
        }
    })
    .await;
    testbed
}

/// The loss of a follower stops no write, and must not count as a fast failover.
#[test]
fn run_restores_the_leaders_and_counts_those_of_the_lost_node() {
    run(async {
        for (node, led) in [(0, 1), (2, 0)] {
            let (outage, duration) =
                (Some(Outage { node, suspends: false }), Duration::from_secs(1));
            let trial = Trial { outage, duration, keys: 10, clients: 1, ..Trial::default() };
            // A busy machine may move the leader again in one attempt.
            eventually(async || {
                let mut testbed = start_with_another_leader().await;
                let keys = testbed.prepare(&trial).await.unwrap();
                let finished = testbed.measure(&trial, &keys, async |_| {}).await.unwrap();
                let found = finished.run.ranges_led_by_faulty_node;
                if found == Some(led) { Ok(()) } else { Err(format!("node {node} led {found:?}")) }
            })
            .await;
        }
    });
}

#[test]
fn run_goes_on_if_the_first_member_cannot_lead() {
    run(async {
        let mut testbed = start_with_another_leader().await;
        testbed.cluster().unwrap().kill(0).unwrap();
        let trial = Trial { keys: 10, ..Trial::default() };
        // Other requests may meet the failover of range 0.
        eventually(async || testbed.prepare(&trial).await.map_err(|error| error.to_string())).await;
    });
}
