//! The nodes of a cluster, as its range map knows them.

use palisade_wire::{ClusterVersion, NodeId, ShardId, WireError};
use serde::{Deserialize, Serialize};

use crate::{Endpoint, Host, version::VERSIONS};

/// Maximum length of the name of a zone, in bytes.
pub(crate) const MAX_ZONE_BYTES: usize = 64;

/// A node, and what an administrator has decided about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeDescriptor {
    /// The id of the node.
    pub node: NodeId,
    /// Rises by one with every change of this descriptor.
    pub version: u64,
    /// True if the node should hold no replicas.
    pub is_drained: bool,
    /// True if the node has left the cluster. Its number is not used again.
    pub is_removed: bool,
    /// Name of the node's zone, at most 64 bytes. The nodes of a zone may fail together. Empty if
    /// none is set.
    pub zone: String,
    /// Where to reach a node that was added to the running cluster. `None` for a node of the first
    /// map, whose addresses are in the configuration of every node.
    pub location: Option<NodeLocation>,
    /// The nodes that could hold replicas when this one was added. It takes part once more than
    /// half of them have registered its logs. For a node of the first map, those are the others.
    pub registrars: Vec<NodeId>,
}

/// The addresses of a node. Shard `s` listens on both ports plus `s`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLocation {
    /// The host of the node. A name needs cluster version 20.
    pub host: Host,
    /// Port of the first shard for clients.
    pub client_port: u16,
    /// Port of the first shard for its peers.
    pub peer_port: u16,
}

impl NodeLocation {
    /// Returns the oldest cluster version that can record this location.
    pub fn oldest_version(&self) -> ClusterVersion {
        match self.host {
            Host::Ip(_) => ClusterVersion::OLDEST,
            Host::Name(_) => ClusterVersion::RECORDED_VERSIONS,
        }
    }

    /// Returns the address for the peers of a shard.
    pub fn peer_address(&self, shard: ShardId) -> Endpoint {
        self.host.with_port(self.peer_port.saturating_add(shard.0))
    }
}

impl NodeDescriptor {
    pub(crate) fn check(&self) -> Result<(), WireError> {
        if !VERSIONS.contains(&self.version) || self.zone.len() > MAX_ZONE_BYTES {
            return Err(WireError::Invalid("a node has an impossible version or zone"));
        }
        Ok(())
    }
}
