//! Asks shards that may be lost for their status.

use std::time::Duration;

use futures_util::future::join_all;
use palisade_client::{Client, NodeId, PeerAddress, RangeId, Role, ShardStatus};
use tokio::time::timeout;

/// How long a shard may take to report its status.
pub const STATUS_TIMEOUT: Duration = Duration::from_millis(300);

/// Returns the status of those of the shards that answer.
pub async fn survey(client: &Client, shards: &[PeerAddress]) -> Vec<ShardStatus> {
    let answers =
        join_all(shards.iter().map(|at| timeout(STATUS_TIMEOUT, client.shard_status(*at))));
    answers.await.into_iter().flatten().flatten().collect()
}

/// Returns the leader or head with the highest term. One that was cut off may still claim the role.
pub fn leader<'a>(
    shards: impl IntoIterator<Item = &'a ShardStatus>,
    range: RangeId,
) -> Option<NodeId> {
    let claims = shards.into_iter().filter_map(|shard| {
        let replica = shard.ranges.iter().find(|replica| replica.range == range)?;
        let leads = matches!(replica.role, Role::Leader | Role::Head | Role::Single);
        leads.then_some((replica.term, shard.at.node))
    });
    claims.max().map(|(_, node)| node)
}
