//! Adds, drains and removes nodes.

use std::time::Instant;

use palisade_client::{Client, ClientError, NodeId, Rejection};
use palisade_map::{
    Change, NodeDescriptor, NodeLocation, NodeSize, Outage, RangeDescriptor, ReplicaTargets,
    Topology,
};
use palisade_wire::{Admission, ClusterVersion, PeerAddress, ShardStatus};
use serde_json::json;

use crate::{
    Failure,
    cluster::{
        moves::{LOOK, MAX_SILENCE, explain, nodes_that_answer, silent_node, waits_for},
        upgrade::Versions,
    },
    failed,
    output::Output,
};

/// Adds a node to the range map, or changes its addresses or its size there.
pub(super) async fn record_location(
    client: &Client,
    node: NodeId,
    mut location: NodeLocation,
    shards: Option<u16>,
) -> Result<(), Failure> {
    let topology = client.internal().fetch_topology().await.map_err(failed)?;
    let founder_shards = topology.founder_shards();
    location.size = match shards {
        Some(shards) if shards != topology.ranges.shards_of(node).unwrap_or(founder_shards) => {
            Some(NodeSize { shards, founder_shards })
        }
        _ => topology.ranges.node(node).and_then(NodeDescriptor::size),
    };
    let needed = location.oldest_version();
    if needed > ClusterVersion::OLDEST
        && Versions::ask(&topology, client).await.cluster().is_some_and(|used| used < needed)
    {
        let (what, instead) = match location.size {
            Some(_) => ("another number of shards", "use that of the other nodes"),
            None => ("a host name", "give an IP address"),
        };
        return Err(failed(format!(
            "{what} needs cluster version {needed}: run `palisade upgrade finalize` first, or \
             {instead}"
        )));
    }
    match topology.ranges.node(node) {
        Some(known) if known.is_removed => {
            Err(Failure::Usage(format!("{node} was removed: a new node needs a new number")))
        }
        // An earlier try has added it.
        Some(known) if known.location.as_ref() == Some(&location) => Ok(()),
        Some(known) if known.location.is_none() => {
            Err(Failure::Usage(format!("there has been a {node} from the start")))
        }
        _ => change_node(client, &Change::AddNode { node, location }).await,
    }
}

async fn change_node(client: &Client, change: &Change) -> Result<(), Failure> {
    match client.internal().change_ranges(change).await {
        Ok(()) => Ok(()),
        Err(error) => Err(explain(client, change, error).await),
    }
}

/// Waits until a node that was added takes part.
pub(super) async fn wait_until_admitted(
    client: &Client,
    node: NodeId,
    output: Output,
) -> Result<(), Failure> {
    let start = Instant::now();
    while start.elapsed() < MAX_SILENCE {
        let status = client.internal().status().await.map_err(failed)?;
        let mut shards = status.iter().filter(|known| known.node == node).flat_map(|n| &n.shards);
        let takes_part = |shard: &ShardStatus| shard.admission == Admission::Admitted;
        // A node that does not answer has no shards here.
        if shards.next().is_some_and(takes_part) && shards.all(takes_part) {
            let json = json!({ "node": node, "admitted": true });
            return output.result(format_args!("{node} is part of the cluster"), &json);
        }
        tokio::time::sleep(LOOK).await;
    }
    Err(Failure::Failed(format!(
        "{node} was added, and takes no part yet: start it with these addresses and `joined = true`, \
         let all nodes reach its ports, and check that `--shards` is its number of shards. With \
         TLS, its certificate must be valid for `--host`"
    )))
}

fn is_drained(topology: &Topology, node: NodeId) -> bool {
    topology.ranges.node(node).is_some_and(|known| known.is_drained)
}

pub(super) async fn mark(client: &Client, node: NodeId, is_drained: bool) -> Result<(), Failure> {
    let topology = client.internal().fetch_topology().await.map_err(failed)?;
    if topology.nodes.iter().all(|known| known.node != node) {
        return Err(Failure::Usage(format!("there is no {node}")));
    }
    change_node(client, &Change::Drain { node, is_drained }).await
}

pub(super) async fn set_zone(client: &Client, node: NodeId, zone: String) -> Result<(), Failure> {
    let topology = client.internal().fetch_topology().await.map_err(failed)?;
    if find(&topology, node)?.zone == zone {
        return Ok(());
    }
    change_node(client, &Change::SetZone { node, zone }).await
}

fn find(topology: &Topology, node: NodeId) -> Result<&NodeDescriptor, Failure> {
    topology.ranges.node(node).ok_or_else(|| Failure::Usage(format!("there is no {node}")))
}

/// Removes a drained node, which then stops.
pub(super) async fn remove(client: &Client, node: NodeId, output: Output) -> Result<(), Failure> {
    let (mut awaited, mut free_since) = (None, Instant::now());
    loop {
        let topology = client.internal().fetch_topology().await.map_err(failed)?;
        let known = find(&topology, node)?;
        if known.is_removed {
            let text = format!("{node} is removed. Its process stops if it runs");
            return output.result(text, &json!({ "node": node, "removed": true }));
        }
        if !known.is_drained || topology.ranges.ranges().iter().any(|range| range.is_on(node)) {
            return Err(Failure::Failed(format!(
                "{node} may hold replicas: run `palisade node drain` first"
            )));
        }
        if let Some(moving) = topology.ranges.range_that_delays_removals() {
            if awaited.replace(moving.range) != Some(moving.range) {
                output.step(format_args!("waiting until {} is in place", moving.range))?;
            }
            match obstacle(moving, node, &topology, &nodes_that_answer(client).await?) {
                None => free_since = Instant::now(),
                Some(obstacle) if free_since.elapsed() > MAX_SILENCE => {
                    return Err(failed(obstacle));
                }
                Some(_) => {}
            }
        }
        match client.internal().change_ranges(&Change::RemoveNode { node }).await {
            // A range moves, perhaps away from this node. Each try delays further moves.
            Err(ClientError::Rejected(Rejection::InvalidChange))
                if free_since.elapsed() < 2 * MAX_SILENCE => {}
            Err(error) if error.is_outcome_unknown() => {}
            Err(error) => return Err(explain(client, &Change::RemoveNode { node }, error).await),
            Ok(()) => {}
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Returns the outage that a command can see. It does not know for how long a node has been silent.
fn outage(topology: &Topology, alive: &[NodeId]) -> Outage {
    let nodes = topology.ranges.nodes().iter().map(|known| known.node);
    Outage { silent: nodes.filter(|node| !alive.contains(node)).collect(), ..Outage::default() }
}

/// Fails unless each range of a node can move or shrink. Returns a warning if some will have fewer
/// replicas than are set.
fn check_drain(
    node: NodeId,
    topology: &Topology,
    alive: &[NodeId],
) -> Result<Option<&'static str>, Failure> {
    let mut held = topology.ranges.ranges().iter().filter(|range| range.is_on(node));
    let (mut drained, outage) = (topology.ranges.clone(), outage(topology, alive));
    // `mark` reports a node that does not exist.
    let _ = drained.apply(&Change::Drain { node, is_drained: true });
    let targets = ReplicaTargets::new(&drained).during(&outage);
    let has_nowhere = |range: &&RangeDescriptor| {
        !targets.has_surplus(range) && !has_free_node(range, topology, alive)
    };
    if let Some(range) = held.find(has_nowhere).filter(|_| !is_drained(topology, node)) {
        return Err(Failure::Failed(format!(
            "{node} can't be drained: no live node is free for its replica of {}. Add a node first",
            range.range
        )));
    }
    let warning = "warning: too few nodes remain for the setting of `palisade range replicas`";
    Ok(drained.ranges().iter().any(|range| targets.lacks_nodes(range)).then_some(warning))
}

/// Marks a node as drained, and waits until the cluster has moved its replicas.
pub(super) async fn drain(client: &Client, node: NodeId, output: Output) -> Result<(), Failure> {
    let topology = client.internal().fetch_topology().await.map_err(failed)?;
    let warning = check_drain(node, &topology, &nodes_that_answer(client).await?)?;
    mark(client, node, true).await?;
    warning.map_or(Ok(()), |warning| output.step(warning))?;
    let (mut left, mut fewest_placed, mut free_since) = (0, usize::MAX, Instant::now());
    loop {
        let topology = client.internal().fetch_topology().await.map_err(failed)?;
        let ranges = topology.ranges.ranges().iter();
        let held: Vec<_> = ranges.filter(|range| range.is_on(node)).collect();
        if held.is_empty() {
            let json = json!({ "node": node, "drained": true });
            return output.result(format_args!("{node} is drained"), &json);
        }
        if held.len() != left {
            left = held.len();
            output.step(format_args!("{node} has replicas of {left} ranges"))?;
        }
        // Few ranges shrink at once, so those of this node may wait behind others.
        let placed = topology.ranges.ranges().iter().map(|it| it.placement.replicas.len()).sum();
        if placed < fewest_placed {
            (fewest_placed, free_since) = (placed, Instant::now());
        }
        let alive = nodes_that_answer(client).await?;
        match held.iter().find_map(|range| obstacle(range, node, &topology, &alive)) {
            None => free_since = Instant::now(),
            Some(obstacle) if free_since.elapsed() > MAX_SILENCE => {
                return Err(Failure::Failed(obstacle));
            }
            Some(_) => {}
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Returns why a range can't leave a node at present, or `None` if it can.
fn obstacle(
    range: &RangeDescriptor,
    node: NodeId,
    topology: &Topology,
    alive: &[NodeId],
) -> Option<String> {
    if !range.can_move(|node| alive.contains(&node)) {
        let range = range.range;
        return Some(format!("{range} has too few live replicas to move: restart its nodes"));
    }
    if !range.is_in_place() {
        let others = [alive, &[node]].concat();
        return silent_node(range, &others).map(|silent| waits_for(range, silent));
    }
    let is_any_free = has_free_node(range, topology, alive);
    let (map, outage) = (&topology.ranges, outage(topology, alive));
    if !is_any_free && ReplicaTargets::new(map).during(&outage).has_surplus(range) {
        let range = range.range;
        // A split or a merge ends first.
        return map.layout().plan_of(range).is_none().then(|| {
            format!(
                "{range} can't shrink while its other replicas are down, slow, full or damaged: \
                 see `palisade status`. {node} is drained once they recover"
            )
        });
    }
    let has_shard =
        |&node: &NodeId| !topology.ranges.lacks_shard(PeerAddress { node, shard: range.shard() });
    let fitting: Vec<_> = alive.iter().copied().filter(has_shard).collect();
    if is_any_free
        && !has_free_node(range, topology, &fitting)
        && let Some(silent) = silent_node(range, alive)
    {
        let (range, shard) = (range.range, range.shard().0);
        return Some(format!(
            "no free node has shard {shard}, and {range} can't change its shard without {silent}: \
             start that node, or add one with more than {shard} shards"
        ));
    }
    let range = range.range;
    (!is_any_free).then(|| {
        format!(
            "no other node is free for the replica of {range}. {node} is drained once there is one; \
             `palisade node undrain` takes that back"
        )
    })
}

/// Returns true if a node that answers can receive a replica of a range.
fn has_free_node(range: &RangeDescriptor, topology: &Topology, alive: &[NodeId]) -> bool {
    alive.iter().any(|other| !is_drained(topology, *other) && !range.is_on(*other))
}

#[cfg(test)]
mod tests {
    use palisade_client::Mode;
    use palisade_map::{Bootstrap, NodeAddress, ReplicaSetting, Shape};

    use super::*;

    #[test]
    fn drain_needs_a_free_node_that_answers() {
        let nodes: Vec<_> = (0..4).map(NodeId).collect();
        let shape = Bootstrap {
            nodes: nodes.clone(),
            shards: 1,
            ranges_per_mode: 1,
            only: Some(Mode::Raft),
        };
        let mut ranges = shape.range_map();
        let range = ranges.ranges()[0].clone();
        assert_eq!(range.members.len(), 3);
        let has_one = |ranges, alive: &[NodeId]| {
            let address = |node: &NodeId| NodeAddress { node: *node, client: Vec::new() };
            let nodes = nodes.iter().map(address).collect();
            let topology = Topology { cluster_id: 1, nodes, ranges, now_ts: None };
            obstacle(&range, NodeId(0), &topology, alive).is_none()
        };
        assert!(has_one(ranges.clone(), &nodes));
        assert!(!has_one(ranges.clone(), &nodes[..3]));
        ranges.apply(&Change::Drain { node: NodeId(3), is_drained: true }).unwrap();
        assert!(!has_one(ranges, &nodes));
    }

    fn new_cluster(nodes: &[NodeId], replicas: u8) -> Topology {
        let bootstrap =
            Bootstrap { nodes: nodes.into(), shards: 1, ranges_per_mode: 1, only: None };
        let shape = Shape { replicas: replicas.try_into().ok(), ..Shape::new(bootstrap) };
        Topology { cluster_id: 1, nodes: Vec::new(), ranges: shape.range_map(), now_ts: None }
    }

    #[test]
    fn drain_shrinks_ranges_of_five_while_the_free_node_is_down() {
        let warns = |count, replicas| {
            let nodes: Vec<_> = (0..count).map(NodeId).collect();
            let (topology, alive) = (new_cluster(&nodes, replicas), &nodes[..nodes.len() - 1]);
            check_drain(NodeId(0), &topology, alive).ok().map(|warning| warning.is_some())
        };
        assert_eq!([warns(6, 3), warns(6, 5), warns(4, 3)], [Some(false), Some(true), None]);
    }

    #[test]
    fn drain_reports_a_shrink_that_does_not_begin() {
        let nodes = [0, 1, 2].map(NodeId);
        let mut topology = new_cluster(&nodes, 3);
        let single = ReplicaSetting::Cluster(1.try_into().unwrap());
        topology.ranges.apply(&Change::SetReplicas(single)).unwrap();
        let cause = obstacle(&topology.ranges.ranges()[1], nodes[0], &topology, &nodes);
        assert!(cause.unwrap().contains("can't shrink"));
    }
}
