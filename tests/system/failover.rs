//! The cluster keeps serving without one of its nodes, and clients find the replicas that serve.

use std::time::{Duration, Instant};

use palisade_client::{BlockingClient, Client, Mode, NodeId, RangeDescriptor};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_load::Workload;

use crate::support::{
    KEYS, PATIENCE, eventually, keys, load, load_while, options, pause, read_all, run,
};

#[test]
fn failover_raft_serves_through_leader_kill_and_restart() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let start = Instant::now();
        let options =
            load(Workload::Mixed { read_percent: 50, by_key: false }, Duration::from_secs(4));
        let mut history = load_while(&client, Mode::Raft, options, start, async {
            pause(Duration::from_millis(700)).await;
            cluster.kill(0).unwrap();
            pause(Duration::from_millis(1_500)).await;
            cluster.start_node(0).unwrap();
        })
        .await;
        cluster.wait_until_serving().await.unwrap();
        read_all(&client, Mode::Raft, start, &mut history).await;
        let checked = palisade_history::check(&history);
        assert!(checked.is_ok(), "{}", checked.unwrap_err());
        let unknown =
            history.iter().filter(|o| o.outcome != palisade_history::Completion::Ok).count();
        assert_eq!(unknown, 0, "the client's retries bridge the election");
    });
}

/// Waits until all chains fulfil a condition.
async fn wait_for_chains(client: &Client, holds: impl Fn(&RangeDescriptor) -> bool) {
    eventually(async || {
        let map = client.fetch_topology().await.unwrap().ranges;
        let chains: Vec<_> = map.ranges().iter().filter(|it| it.mode == Mode::Chain).collect();
        assert_eq!(chains.len(), 3);
        if chains.iter().all(|chain| holds(chain)) { Ok(()) } else { Err(format!("{chains:?}")) }
    })
    .await;
}

/// The simulator checks that the node returns as the tail. Here, another member may stall, leave
/// and join behind it.
#[test]
fn failover_chain_serves_through_head_kill_and_takes_it_back() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let start = Instant::now();
        let options =
            load(Workload::Mixed { read_percent: 50, by_key: false }, Duration::from_secs(4));
        let mut history = load_while(&client, Mode::Chain, options, start, async {
            pause(Duration::from_millis(700)).await;
            cluster.kill(0).unwrap();
            // The last full copy of a chain is never removed.
            let is_repaired = |chain: &RangeDescriptor| {
                matches!(chain.full_copies(), [only] if only.node == NodeId(0))
                    || chain.members.iter().all(|at| at.node != NodeId(0))
            };
            wait_for_chains(&client, is_repaired).await;
            pause(Duration::from_secs(1)).await;
            cluster.start_node(0).unwrap();
        })
        .await;
        wait_for_chains(&client, |chain| chain.full_copies().len() == 3).await;
        cluster.wait_until_serving().await.unwrap();
        read_all(&client, Mode::Chain, start, &mut history).await;
        let checked = palisade_history::check(&history);
        assert!(checked.is_ok(), "{}", checked.unwrap_err());
    });
}

#[test]
fn deadline_ends_calls_while_all_nodes_are_down() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let keys = keys(&client, Mode::Raft).await;
        let key = keys.key(KEYS - 1);
        client.put(key.clone(), "value").await.unwrap();
        for node in 0..3 {
            cluster.kill(node).unwrap();
        }
        let client = client.with_timeout(Duration::from_millis(300));
        let begin = Instant::now();
        let error = client.get(key.clone()).await.unwrap_err();
        assert!(error.is_retryable() && !error.is_outcome_unknown(), "{error}");
        let error = client.put(key, "other").await.unwrap_err();
        assert!(error.is_retryable(), "{error}");
        assert!(begin.elapsed() < Duration::from_secs(10), "a call went past its deadline");
    });
}

#[test]
fn blocking_client_works_without_async_executor() {
    let mut cluster = Cluster::start(options()).unwrap();
    run(async { drop(cluster.wait_until_serving().await.unwrap()) });
    let client = BlockingClient::connect(&cluster.addresses(), cluster.client_options()).unwrap();
    let client = client.with_timeout(PATIENCE);
    assert_eq!(client.get("a key").unwrap(), None);
    let written = client.put("a key", "a value").unwrap();
    let found = client.get("a key").unwrap().unwrap();
    assert_eq!(found.value, "a value");
    assert_eq!(found.version_ts, written.commit_ts);
    let long = vec![0; palisade_client::MAX_VALUE_BYTES + 1];
    let error = client.put("a key", long).unwrap_err();
    assert!(!error.is_retryable() && !error.is_outcome_unknown(), "{error}");
    client.put("a key", vec![1; palisade_client::MAX_VALUE_BYTES]).unwrap();
    assert_eq!(client.get("a key").unwrap().unwrap().value.len(), palisade_client::MAX_VALUE_BYTES);
}

#[test]
fn blocking_calls_return_in_a_task_that_has_used_its_budget() {
    let mut cluster = Cluster::start(ClusterOptions { nodes: 1, ..options() }).unwrap();
    run(async {
        drop(cluster.wait_until_serving().await.unwrap());
        while tokio::task::coop::has_budget_remaining() {
            tokio::task::coop::consume_budget().await;
        }
        let client = BlockingClient::connect(&cluster.addresses(), cluster.client_options());
        assert_eq!(client.unwrap().get("a key"), Ok(None));
    });
}

#[test]
fn local_client_ends_its_tasks_when_dropped() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        drop(cluster.wait_until_serving().await.unwrap());
        let tasks = tokio::task::LocalSet::new();
        let (addresses, options) = (cluster.addresses(), cluster.client_options());
        let client = tasks.run_until(Client::connect_local(&addresses, options)).await.unwrap();
        tasks.run_until(client.put("key", "value")).await.unwrap();
        drop(client);
        let ended = tokio::time::timeout(Duration::from_secs(20), tasks).await;
        assert!(ended.is_ok(), "connections outlive the client");
    });
}
