//! Follows the status of the cluster: its reactions for the timeline, and the end of its repairs.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use palisade_client::{
    Client, ClientError, ClusterStatus, NodeId, PeerAddress, ShardId, ShardStatus,
};
use palisade_cluster::nemesis::{EventKind, STATUS_TIMEOUT, Timeline, leader, names, survey};
use tokio::time::{sleep, timeout};

use crate::experiment::ClusterSection;

const INTERVAL: Duration = Duration::from_millis(200);

/// Records each change of a node's health, and of a range's mode, members or leader.
pub(crate) async fn observe(
    client: &Client,
    cluster: &ClusterSection,
    timeline: &Timeline<'_>,
) -> ! {
    let mut known = look(client, cluster).await;
    loop {
        sleep(INTERVAL).await;
        for (subject, state) in look(client, cluster).await {
            if known.get(&subject) != Some(&state) {
                timeline.record(EventKind::Cluster, format!("{subject}: {state}"));
                known.insert(subject, state);
            }
        }
    }
}

/// Returns the state of each node and range, by its name.
async fn look(client: &Client, cluster: &ClusterSection) -> BTreeMap<String, String> {
    let nodes = (0..cluster.nodes).map(NodeId);
    let of_node =
        |node| (0..cluster.shards).map(move |it| PeerAddress { node, shard: ShardId(it) });
    let all: Vec<_> = nodes.clone().flat_map(of_node).collect();
    // A shard may have an outdated map. The client keeps the newest parts of all that it fetches.
    let (shards, _) =
        tokio::join!(survey(client, &all), timeout(STATUS_TIMEOUT, client.fetch_topology()));
    let mut states: BTreeMap<_, _> =
        nodes.map(|it| (it.to_string(), health(&shards, it))).collect();
    for known in client.topology().await.iter().flat_map(|topology| topology.ranges.ranges()) {
        let members = names('n', known.members.iter().map(|member| member.node.0));
        let lead = leader(&shards, known.range)
            .map_or("without a leader".to_owned(), |node| format!("led by {node}"));
        states.insert(known.range.to_string(), format!("{} on {members}, {lead}", known.mode));
    }
    states
}

fn health(shards: &[ShardStatus], node: NodeId) -> String {
    let own: Vec<_> = shards.iter().filter(|shard| shard.at.node == node).collect();
    match own.iter().find_map(|shard| shard.slowness) {
        Some(problem) => problem.to_string(),
        None if own.is_empty() => "does not answer".to_owned(),
        None => "answers, and reports no problem".to_owned(),
    }
}

/// Waits until all nodes serve, and each range has all of its replicas in place. After `limit`,
/// returns what is missing.
pub(crate) async fn wait_until_repaired(client: &Client, limit: Duration) -> Result<(), String> {
    let start = Instant::now();
    loop {
        match pending_repair(client).await.unwrap_or_else(|error| Some(error.to_string())) {
            None => return Ok(()),
            Some(missing) if start.elapsed() >= limit => return Err(missing),
            Some(_) => sleep(INTERVAL).await,
        }
    }
}

async fn pending_repair(client: &Client) -> Result<Option<String>, ClientError> {
    if let Some(missing) = missing(&client.cluster_status().await?) {
        return Ok(Some(missing));
    }
    // Only the leader of range 0 is sure to know a change that has just begun.
    let map = client.internal().confirm_topology().await?.ranges;
    let mut ranges = map.ranges().iter();
    let changing = ranges.find(|it| !it.is_in_place() || map.layout().plan_of(it.range).is_some());
    Ok(changing.map(|it| format!("{} has not completed a change", it.range)))
}

fn missing(status: &ClusterStatus) -> Option<String> {
    if let Some(node) = status.unreachable_nodes().next() {
        return Some(format!("{node} does not answer"));
    }
    let shards = || status.nodes().iter().flat_map(|node| &node.shards);
    for known in status.topology().ranges.ranges() {
        let range = known.range;
        if leader(shards(), range).is_none() {
            return Some(format!("{range} has no leader"));
        }
        for at in &known.placement.replicas {
            let mut there = shards().filter(|it| it.at == *at).flat_map(|it| &it.ranges);
            if !known.full_copies().contains(at) || !there.any(|it| it.range == range && it.ready) {
                return Some(format!("{range} lacks its replica on {}", at.node));
            }
        }
    }
    let mut nodes = status.nodes().iter().map(|it| it.node);
    nodes.find_map(|node| Some(format!("{node}: {}", status.clock_problem(node)?)))
}
