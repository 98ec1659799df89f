//! The nodes of a cluster, and their addresses.

use std::net::{IpAddr, SocketAddr};

use palisade_map as map;
use palisade_wire::{NodeId, ShardId};
use serde::{Deserialize, Serialize};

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

impl NodeDescriptor {
    pub(super) fn of(descriptor: map::NodeDescriptor) -> Self {
        let map::NodeDescriptor {
            node,
            version,
            is_drained,
            is_removed,
            zone,
            location,
            registrars,
        } = descriptor;
        Self {
            node,
            version,
            is_drained,
            is_removed,
            zone,
            location: location.map(NodeLocation::of),
            registrars,
        }
    }
}

/// The addresses of a node. Shard `s` listens on both ports plus `s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLocation {
    /// IP address of the node.
    pub host: IpAddr,
    /// Port of the first shard for clients.
    pub client_port: u16,
    /// Port of the first shard for its peers.
    pub peer_port: u16,
}

impl NodeLocation {
    /// Returns the address for the peers of a shard.
    pub fn peer_address(&self, shard: ShardId) -> SocketAddr {
        SocketAddr::new(self.host, self.peer_port.saturating_add(shard.0))
    }

    /// Returns the addresses for clients of a node's first `shards` shards.
    pub fn client_addresses(&self, node: NodeId, shards: u16) -> NodeAddress {
        let port = |shard| self.client_port.saturating_add(shard);
        let client = (0..shards).map(|shard| SocketAddr::new(self.host, port(shard))).collect();
        NodeAddress { node, client }
    }

    fn of(location: map::NodeLocation) -> Self {
        let map::NodeLocation { host, client_port, peer_port, size: _ } = location;
        Self { host: host.ip_or_unspecified(), client_port, peer_port }
    }

    pub(super) fn internal(self) -> map::NodeLocation {
        let Self { host, client_port, peer_port } = self;
        map::NodeLocation { host: host.into(), client_port, peer_port, size: None }
    }
}

/// The addresses for clients of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAddress {
    /// The id of the node.
    pub node: NodeId,
    /// One address per shard, in the order of the shards. A host name is given as its last known
    /// address, or as `0.0.0.0` if this client has not resolved it.
    pub client: Vec<SocketAddr>,
}

impl NodeAddress {
    pub(super) fn of(address: map::NodeAddress) -> Self {
        let map::NodeAddress { node, client } = address;
        Self { node, client: client.iter().map(map::Endpoint::socket_address).collect() }
    }

    pub(super) fn internal(self) -> map::NodeAddress {
        let Self { node, client } = self;
        map::NodeAddress { node, client: client.into_iter().map(Into::into).collect() }
    }
}
