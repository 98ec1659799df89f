//! Transfers the leadership of a range, and waits until the new leader has it.

use std::time::{Duration, Instant};

use palisade_client::{Client, ClientError, Mode, NodeId, PeerAddress, RangeId, Role};
use serde_json::json;

use crate::{
    Failure,
    cluster::moves::{MAX_SILENCE, find_range},
    failed,
    output::Output,
};

/// Bounds of the interval between two looks at the next leader, which grows with the wait.
const MIN_LOOK: Duration = Duration::from_millis(10);
const MAX_LOOK: Duration = Duration::from_millis(500);

pub(crate) async fn transfer(
    client: &Client,
    range: RangeId,
    node: NodeId,
    output: Output,
) -> Result<(), Failure> {
    let topology = client.internal().fetch_topology().await.map_err(failed)?;
    let known = find_range(&topology.ranges, range)?;
    if known.mode == Mode::Chain {
        return Err(Failure::Usage(format!(
            "{range} is a chain, which has no leader: see `palisade range set-head`"
        )));
    }
    let to = known.members.iter().find(|member| member.node == node);
    let to = *to.ok_or_else(|| Failure::Usage(format!("{range} has no replica on {node}")))?;
    let json = json!({ "range": range, "leader": node });
    if leads(client, range, to).await? {
        return output.result(format_args!("{node} leads {range} already"), &json);
    }
    client.transfer_leadership(range, to).await.map_err(failed)?;
    let start = Instant::now();
    while !leads(client, range, to).await? {
        // A range that has retired meanwhile never gets that leader.
        find_range(&client.internal().fetch_topology().await.map_err(failed)?.ranges, range)?;
        if start.elapsed() > MAX_SILENCE {
            return Err(failed(format!("the transfer began, but {node} does not lead {range}")));
        }
        tokio::time::sleep((start.elapsed() / 2).clamp(MIN_LOOK, MAX_LOOK)).await;
    }
    output.result(format_args!("{node} leads {range}"), &json)
}

async fn leads(client: &Client, range: RangeId, at: PeerAddress) -> Result<bool, Failure> {
    let status = client.shard_status(at).await.map_err(|error| match error {
        ClientError::NodeDown => failed(format!("{} does not answer", at.node)),
        other => failed(other),
    })?;
    Ok(status.ranges.iter().any(|held| held.range == range && held.role == Role::Leader))
}
