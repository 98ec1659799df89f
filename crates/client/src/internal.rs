//! The status and the range map in their internal types, for the program and the tools.

use palisade_control::{Change, Topology};
use palisade_wire::{NodeStatus, Outcome, PeerAddress, ShardId, ShardStatus};

use crate::{Client, ClientError, calls::Call, error::unexpected};

/// The administrative calls of a [`Client`], with the types of `palisade-wire` and
/// `palisade-control`. Those change with each release, so this is no part of the public API.
///
/// Each call has the results and errors of the client's call of the same name.
#[derive(Clone, Copy, Debug)]
pub struct InternalClient<'a>(&'a Client);

impl Client {
    /// Returns the administrative calls with internal types. No part of the public API.
    #[doc(hidden)]
    pub fn internal(&self) -> InternalClient<'_> {
        InternalClient(self)
    }
}

#[expect(clippy::missing_errors_doc, clippy::missing_panics_doc, reason = "as for `Client`")]
impl InternalClient<'_> {
    /// See [`Client::topology`].
    pub async fn topology(self) -> Result<Topology, ClientError> {
        match self.0.call(Call::Topology).await? {
            Outcome::RangeMap(bytes) => Topology::from_bytes(&bytes)
                .map_err(|error| ClientError::Protocol(error.to_string())),
            other => Err(unexpected(&other)),
        }
    }

    /// See [`Client::fetch_topology`].
    pub async fn fetch_topology(self) -> Result<Topology, ClientError> {
        self.0.call(Call::FetchTopology).await?;
        // A shard that has just started may know less than this client.
        self.topology().await
    }

    /// See [`Client::shard_status`].
    pub async fn shard_status(self, at: PeerAddress) -> Result<ShardStatus, ClientError> {
        match self.0.call(Call::Status(at)).await? {
            Outcome::Status(bytes) => ShardStatus::from_bytes(&bytes)
                .map_err(|error| ClientError::Protocol(error.to_string())),
            other => Err(unexpected(&other)),
        }
    }

    /// See [`Client::status`].
    pub async fn status(self) -> Result<Vec<NodeStatus>, ClientError> {
        Ok(self.cluster_status().await?.1)
    }

    /// See [`Client::cluster_status`].
    pub async fn cluster_status(self) -> Result<(Topology, Vec<NodeStatus>), ClientError> {
        // Nodes may have been added. If no shard answers, none of those below will.
        let topology = match self.fetch_topology().await {
            Err(ClientError::Deadline { .. }) => self.topology().await?,
            fetched => fetched?,
        };
        let mut nodes = Vec::new();
        for node in &topology.nodes {
            let mut shards = Vec::new();
            for shard in 0..node.client.len() {
                let shard = ShardId(u16::try_from(shard).expect("shards are numbered by u16"));
                match self.shard_status(PeerAddress { node: node.node, shard }).await {
                    Ok(status) => shards.push(status),
                    Err(ClientError::NodeDown | ClientError::Deadline { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
            if shards.len() == node.client.len() {
                nodes.push(NodeStatus { node: node.node, shards });
            }
        }
        Ok((topology, nodes))
    }

    /// See [`Client::change_ranges`].
    pub async fn change_ranges(self, change: &Change) -> Result<(), ClientError> {
        match self.0.call(Call::Control(change.to_bytes())).await? {
            Outcome::ControlDone => Ok(()),
            other => Err(unexpected(&other)),
        }
    }
}
