//! Moves a replica of a range to another node, and waits until it has arrived.

use std::time::{Duration, Instant};

use palisade_client::{Client, ClientError, NodeId, RangeId, Rejection};
use palisade_map::{Change, InvalidChange, RangeDescriptor, RangeMap};
use serde_json::json;

use crate::{Failure, failed, output::Output};

/// Interval between two looks at the range map.
pub(crate) const LOOK: Duration = Duration::from_millis(100);

/// How often a change is tried again, because the range has changed meanwhile.
const TRIES: u32 = 20;

/// How long a node may be silent that a move waits for.
pub(crate) const MAX_SILENCE: Duration = Duration::from_secs(10);

/// Moves a replica from one node to another.
pub(crate) async fn move_replica(
    client: &Client,
    range: RangeId,
    from: NodeId,
    to: NodeId,
    output: Output,
) -> Result<(), Failure> {
    if !nodes_that_answer(client).await?.contains(&to) {
        return Err(Failure::Failed(format!("{to} does not answer")));
    }
    let changed = place(client, range, from, to).await?;
    let start = Instant::now();
    let mut last_answer = start;
    loop {
        tokio::time::sleep(LOOK).await;
        let topology = client.internal().fetch_topology().await.map_err(failed)?;
        let Some(known) = changed.find_in(&topology.ranges) else { continue };
        if has_arrived(known, from, to) {
            let took_s = start.elapsed().as_secs_f64();
            return output.result(
                format_args!("{range}: moved from {from} to {to} in {took_s:.1} s"),
                &json!({ "range": range, "from": from, "to": to, "seconds": took_s }),
            );
        }
        if known.placement.nodes().all(|node| node != to) {
            return Err(Failure::Failed(format!("{range} was placed elsewhere meanwhile")));
        }
        match silent_node(known, &nodes_that_answer(client).await?) {
            None => last_answer = Instant::now(),
            Some(node) if last_answer.elapsed() > MAX_SILENCE => {
                return Err(Failure::Failed(waits_for(known, node)));
            }
            Some(_) => {}
        }
    }
}

pub(crate) async fn nodes_that_answer(client: &Client) -> Result<Vec<NodeId>, Failure> {
    let nodes = client.internal().status().await.map_err(failed)?;
    Ok(nodes.into_iter().map(|node| node.node).collect())
}

/// Returns a node that should hold a replica of a range, and does not answer. A replica that is not
/// needed any more may have to stay until it does.
pub(crate) fn silent_node(range: &RangeDescriptor, alive: &[NodeId]) -> Option<NodeId> {
    range.placement.nodes().find(|node| !alive.contains(node))
}

pub(crate) fn waits_for(range: &RangeDescriptor, node: NodeId) -> String {
    let range = range.range;
    format!(
        "{range} serves, and finishes its move once {node} answers; or move its replica from {node} to \
         another node"
    )
}

fn has_arrived(range: &RangeDescriptor, from: NodeId, to: NodeId) -> bool {
    let replicas = range.members.iter().chain(&range.placement.learners);
    let is_at = |node| replicas.clone().any(|replica| replica.node == node);
    !range.is_moving && !range.is_tail_new && is_at(to) && !is_at(from)
}

/// Changes the placement of a range.
async fn place(
    client: &Client,
    range: RangeId,
    from: NodeId,
    to: NodeId,
) -> Result<Changed, Failure> {
    change_range(client, range, |_, known, is_retry| {
        let is_placed = |node| known.placement.nodes().any(|placed| placed == node);
        if is_retry && is_placed(to) && !is_placed(from) {
            return Ok(None);
        }
        let placement = known.placement.moved(from, to).ok_or_else(|| {
            let reason = if is_placed(to) { "has a replica on" } else { "has no replica on" };
            let node = if is_placed(to) { to } else { from };
            Failure::Usage(format!("{range} {reason} {node}"))
        })?;
        Ok(Some(Change::Place { range, version: known.version, placement }))
    })
    .await
}

/// Returns the range that an argument names.
pub(crate) fn find_range(map: &RangeMap, range: RangeId) -> Result<&RangeDescriptor, Failure> {
    map.get(range).ok_or_else(|| {
        if !map.is_retired(range) {
            return Failure::Usage(format!("there is no {range}"));
        }
        failed(format!(
            "{range} is retired: a split, a merge or a change of shard gives ranges new numbers, \
             which `palisade range list` shows"
        ))
    })
}

/// A range whose change was accepted.
pub(crate) struct Changed {
    range: RangeId,
    start: Vec<u8>,
    /// The first version with the change.
    version: u64,
}

impl Changed {
    /// Returns the range, or its first child once it has retired. `None` if the map predates
    /// the change.
    pub(crate) fn find_in<'a>(&self, map: &'a RangeMap) -> Option<&'a RangeDescriptor> {
        if map.is_retired(self.range) {
            return Some(map.find(&self.start));
        }
        map.get(self.range).filter(|known| known.version >= self.version)
    }
}

/// Changes a range, and tries again if it has changed meanwhile. `next` returns the change to make,
/// or `None` if an earlier try has succeeded, and its answer was lost.
pub(crate) async fn change_range(
    client: &Client,
    range: RangeId,
    next: impl Fn(&RangeMap, &RangeDescriptor, bool) -> Result<Option<Change>, Failure>,
) -> Result<Changed, Failure> {
    let mut obstacle = InvalidChange::Outdated;
    for attempt in 0..TRIES {
        let topology = client.internal().fetch_topology().await.map_err(failed)?;
        let known = find_range(&topology.ranges, range)?;
        let changed = |version| Changed { range, start: known.start.clone(), version };
        let Some(change) = next(&topology.ranges, known, attempt > 0)? else {
            return Ok(changed(known.version));
        };
        match client.internal().change_ranges(&change).await {
            Ok(()) => return Ok(changed(known.version + 1)),
            Err(ClientError::Rejected(Rejection::InvalidChange)) => {
                // If this map admits the change, the range has changed since.
                let refused = topology.ranges.clone().apply(&change).err();
                obstacle = refused.unwrap_or(InvalidChange::Outdated);
                if !matches!(obstacle, InvalidChange::Outdated | InvalidChange::NotNow) {
                    break;
                }
            }
            Err(error) if error.is_outcome_unknown() => {}
            Err(error) => return Err(failed(error)),
        }
        tokio::time::sleep(LOOK).await;
    }
    Err(Failure::Failed(format!("{range} can't be changed: {obstacle}")))
}

/// Returns the failure of a change. A rejection carries no cause, so the latest map provides it.
pub(crate) async fn explain(client: &Client, change: &Change, error: ClientError) -> Failure {
    if error == ClientError::Rejected(Rejection::InvalidChange)
        && let Ok(mut topology) = client.internal().fetch_topology().await
        && let Err(cause) = topology.ranges.apply(change)
    {
        return failed(format!("the change is refused: {cause}"));
    }
    failed(error)
}
