//! Returns the disk space of deleted rows on request.

use std::time::Duration;

use futures_util::future::try_join_all;
use palisade_router::Call;
use palisade_wire::{
    CompactionProgress, CompactionState, NodeId, NodeStatus, Outcome, PeerAddress,
};

use crate::{Client, ClientError, error::unexpected};

/// The least time limit of a request for the progress, which a shard holds for a while.
const LEAST_TIMEOUT: Duration = Duration::from_secs(3);

/// The result of [`Client::compact`]. A database in this process is one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Compaction {
    /// The nodes that have compacted their files.
    pub nodes: Vec<NodeCompaction>,
    /// The nodes that did not answer until the end. They return their space by themselves.
    pub unreachable_nodes: Vec<NodeId>,
    /// The nodes whose program is too old for the request.
    pub outdated_nodes: Vec<NodeId>,
}

/// The sizes of a node's logs and SSTables around a [`Compaction`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeCompaction {
    /// The node.
    pub node: NodeId,
    /// Their size at the beginning, in bytes.
    pub before_bytes: u64,
    /// Their size at the end, in bytes.
    pub after_bytes: u64,
    /// The part of `after_bytes` that old versions take, until the retention has passed and no
    /// snapshot needs them.
    pub retained_bytes: u64,
    /// False if something was left out, because a replica is damaged or could take no checkpoint.
    pub is_complete: bool,
}

impl Compaction {
    /// Returns the sum of [`NodeCompaction::before_bytes`].
    pub fn before_bytes(&self) -> u64 {
        sum(&self.nodes, |node| node.before_bytes)
    }

    /// Returns the sum of [`NodeCompaction::after_bytes`].
    pub fn after_bytes(&self) -> u64 {
        sum(&self.nodes, |node| node.after_bytes)
    }

    /// Returns true if all nodes have compacted all of their replicas.
    pub fn is_complete(&self) -> bool {
        let has_all = self.unreachable_nodes.is_empty() && self.outdated_nodes.is_empty();
        has_all && self.nodes.iter().all(|node| node.is_complete)
    }
}

impl Client {
    /// Returns the disk space of deleted and overwritten rows to the file system, on all nodes that
    /// answer. Waits until their files have shrunk. A database does this by itself too, but later,
    /// and only if it gains much.
    ///
    /// Reads and writes continue. The call may rewrite all live rows, so it has no time limit.
    /// Dropping it does not stop the nodes. Versions within the retention or of an open snapshot
    /// stay: until they expire, the files may even be larger by the rewritten rows.
    ///
    /// # Errors
    ///
    /// A node that does not answer is no error: see [`Compaction::is_complete`].
    ///
    /// - [`ClientError::Rejected`] with [`Rejection::NotPermitted`](crate::Rejection): the client
    ///   has no key of an administrator. Not retryable.
    /// - [`ClientError::Closed`], [`ClientError::Stopped`] and [`ClientError::Protocol`]. Not
    ///   retryable.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.clear_span("events/2024".."events/2025").await?;
    /// let compaction = client.compact().await?;
    /// println!("{} of {} bytes are left", compaction.after_bytes(), compaction.before_bytes());
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn compact(&self) -> Result<Compaction, ClientError> {
        let client = self.with_timeout(self.timeout.max(LEAST_TIMEOUT));
        client.internal().wait_until_dialed().await;
        let (topology, live) = client.internal().cluster_status().await?;
        // A program of version 19 reports no clock, and would close the connection.
        let (current, outdated): (Vec<_>, Vec<_>) =
            live.iter().partition(|node| node.shards.iter().all(|shard| shard.clock.is_some()));
        let nodes = try_join_all(current.iter().map(|node| compact_node(&client, node))).await?;
        let nodes: Vec<_> = nodes.into_iter().flatten().collect();
        let outdated_nodes: Vec<_> = outdated.iter().map(|status| status.node).collect();
        let is_unreachable = |node: &NodeId| {
            !outdated_nodes.contains(node) && nodes.iter().all(|done| done.node != *node)
        };
        let members = topology.ranges.nodes().iter().filter(|known| !known.is_removed);
        let unreachable_nodes = members.map(|known| known.node).filter(is_unreachable).collect();
        Ok(Compaction { nodes, unreachable_nodes, outdated_nodes })
    }
}

/// Compacts all shards of a node. Returns `None` if one of them stops answering.
async fn compact_node(
    client: &Client,
    status: &NodeStatus,
) -> Result<Option<NodeCompaction>, ClientError> {
    let compacting = async {
        let shards = status.shards.iter().map(|shard| shard.at);
        // All begin before the first wait, which may block this thread.
        let begun = try_join_all(shards.clone().map(|at| request(client, at, 0))).await?;
        let ends = shards.zip(&begun).map(|(at, begun)| wait_for_end(client, at, *begun));
        let ended = try_join_all(ends).await?;
        Ok(NodeCompaction {
            node: status.node,
            before_bytes: sum(&begun, |shard| shard.file_bytes),
            after_bytes: sum(&ended, |shard| shard.file_bytes),
            retained_bytes: sum(&ended, |shard| shard.retained_bytes),
            is_complete: ended.iter().all(|shard| shard.state == CompactionState::Complete),
        })
    };
    match compacting.await {
        Err(ClientError::NodeDown | ClientError::Deadline { .. }) => Ok(None),
        result => result.map(Some),
    }
}

async fn wait_for_end(
    client: &Client,
    at: PeerAddress,
    mut progress: CompactionProgress,
) -> Result<CompactionProgress, ClientError> {
    while progress.state == CompactionState::Running {
        progress = request(client, at, progress.ticket).await?;
    }
    Ok(progress)
}

async fn request(
    client: &Client,
    at: PeerAddress,
    ticket: u64,
) -> Result<CompactionProgress, ClientError> {
    match client.call(Call::Compact { at, ticket }).await? {
        Outcome::Compaction(progress) => Ok(progress),
        other => Err(unexpected(&other)),
    }
}

fn sum<T>(parts: &[T], bytes: impl Fn(&T) -> u64) -> u64 {
    parts.iter().map(bytes).fold(0, u64::saturating_add)
}
