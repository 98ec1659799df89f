//! The calls of administrators and of tools: what the cluster is like, and changes of it.

use palisade_router::Call;
use palisade_wire::{Mode, Outcome, PeerAddress, RangeId};

use crate::{Change, Client, ClientError, NodeStatus, ShardStatus, Topology, error::unexpected};

impl Client {
    /// Returns the nodes and ranges of the cluster, as this client currently knows them. Sends
    /// nothing to the cluster.
    ///
    /// # Errors
    ///
    /// [`ClientError::Closed`] and [`ClientError::Protocol`]. Nothing was changed. Not retryable.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let topology = client.topology().await?;
    /// println!("{} nodes, {} ranges", topology.nodes.len(), topology.ranges.ranges().len());
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn topology(&self) -> Result<Topology, ClientError> {
        Ok(self.internal().released(self.internal().topology().await?))
    }

    /// Returns the nodes and ranges of the cluster, as one of its shards knows them now, or with
    /// later changes that this client knows.
    ///
    /// # Errors
    ///
    /// [`ClientError::Deadline`], [`ClientError::Closed`] and [`ClientError::Protocol`]. Only the
    /// first is retryable.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let moving = client.fetch_topology().await?.ranges.ranges().iter().any(|r| r.is_moving);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn fetch_topology(&self) -> Result<Topology, ClientError> {
        Ok(self.internal().released(self.internal().fetch_topology().await?))
    }

    /// Returns the status that a shard reports of itself.
    ///
    /// # Errors
    ///
    /// Nothing was changed.
    ///
    /// - [`ClientError::NodeDown`]: there is no connection to the shard, or no such shard.
    ///   Retryable.
    /// - [`ClientError::Deadline`]: the shard does not answer in time. Retryable.
    /// - [`ClientError::Closed`] and [`ClientError::Protocol`]. Not retryable.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let at = PeerAddress { node: NodeId(0), shard: ShardId(0) };
    /// println!("{} bytes left", client.shard_status(at).await?.log_left_bytes);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn shard_status(&self, at: PeerAddress) -> Result<ShardStatus, ClientError> {
        self.internal().shard_status(at).await.map(ShardStatus::of)
    }

    /// Returns the status of every node. Nodes with a shard that does not answer are left out.
    /// That includes a shard without a connection, and one that is silent for 0.4 to 1 s, or for
    /// longer after repeated silence. Asks all shards at once, for up to the time limit of a call.
    ///
    /// # Errors
    ///
    /// As for [`Client::topology`]. A shard that does not answer is no error.
    ///
    /// # Panics
    ///
    /// If the topology lists more than 65,536 shards of one node, which no node can have.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// for node in client.status().await? {
    ///     println!("{}: {} shards", node.node, node.shards.len());
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn status(&self) -> Result<Vec<NodeStatus>, ClientError> {
        Ok(self.internal().status().await?.into_iter().map(NodeStatus::of).collect())
    }

    /// Changes the range map. [`Change`] documents the preconditions, and which changes are for
    /// administrators. Waits until the change is committed in the control plane's range.
    ///
    /// # Errors
    ///
    /// - [`ClientError::Rejected`] with [`Rejection::InvalidChange`]: the map does not admit the
    ///   change. Nothing was changed. Not retryable.
    /// - [`ClientError::Rejected`] with [`Rejection::Unknown`]: the same, but an earlier try may
    ///   have made the change. Unknown: compare [`Client::topology`].
    /// - [`ClientError::Rejected`] with [`Rejection::NotPermitted`]: the client has no key of an
    ///   administrator. Nothing was changed. Not retryable.
    /// - [`ClientError::Deadline`]: no answer in time. Retryable. Its field `outcome_unknown`
    ///   states whether the change may have been made.
    /// - [`ClientError::Closed`] and [`ClientError::Protocol`]. Unknown, and not retryable.
    ///
    /// [`Rejection::InvalidChange`]: crate::Rejection::InvalidChange
    /// [`Rejection::NotPermitted`]: crate::Rejection::NotPermitted
    /// [`Rejection::Unknown`]: crate::Rejection::Unknown
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let change = Change::RemoveFromChain { range: RangeId(3), epoch: 1, node: NodeId(2) };
    /// client.change_ranges(&change).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn change_ranges(&self, change: &Change) -> Result<(), ClientError> {
        self.internal().change_ranges(&change.clone().internal()).await
    }

    /// Transfers the leadership of a range in Raft mode. Returns once the transfer has begun; it
    /// may fail later, and the leader then stays. Succeeds without a change if `to` leads already.
    ///
    /// # Errors
    ///
    /// - [`ClientError::Rejected`] with [`Rejection::NotPermitted`]: the client has no key of an
    ///   administrator. Not retryable.
    /// - [`ClientError::CannotLead`]: the range does not exist, is a chain, or has no voter at
    ///   `to`. Not retryable.
    /// - [`ClientError::Deadline`]: `to` lags or is not live, or there was no answer in time.
    ///   Retryable.
    /// - [`ClientError::Closed`] and [`ClientError::Protocol`]. Not retryable.
    ///
    /// [`Rejection::NotPermitted`]: crate::Rejection::NotPermitted
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let to = PeerAddress { node: NodeId(2), shard: ShardId(0) };
    /// client.transfer_leadership(RangeId(3), to).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn transfer_leadership(
        &self,
        range: RangeId,
        to: PeerAddress,
    ) -> Result<(), ClientError> {
        // The map of this client may be outdated.
        if obstacle(&self.internal().topology().await?, range, to).is_some()
            && let Some(reason) = obstacle(&self.internal().fetch_topology().await?, range, to)
        {
            return Err(ClientError::CannotLead { range, to, reason });
        }
        match self.call(Call::Transfer { range, to }).await? {
            Outcome::ControlDone => Ok(()),
            other => Err(unexpected(&other)),
        }
    }
}

/// Returns why a shard can't lead a range until the map changes, or `None` if it may.
fn obstacle(
    topology: &palisade_map::Topology,
    range: RangeId,
    to: PeerAddress,
) -> Option<&'static str> {
    let Some(known) = topology.ranges.get(range) else { return Some("there is no such range") };
    if known.mode == Mode::Chain && !known.is_switching {
        return Some("the range is a chain");
    }
    let is_voter = known.members.contains(&to) || known.placement.replicas.contains(&to);
    (!is_voter).then_some("the range has no voter there")
}
