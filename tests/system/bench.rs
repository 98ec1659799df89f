//! The keys and ranges that `palisade bench` uses in a running cluster.

use palisade_client::{Client, Mode, Row};
use palisade_cluster::{Cluster, ClusterOptions};

use crate::support::{options, palisade, run, text};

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
