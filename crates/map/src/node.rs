//! The nodes of a cluster, as its range map knows them.

use std::net::{Ipv4Addr, Ipv6Addr};

use palisade_wire::{ClusterVersion, NodeId, ShardId, WireError};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use crate::{Endpoint, Host, version::VERSIONS};

/// Maximum number of shards of a node.
pub const MAX_SHARDS: u16 = 256;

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
#[serde(remote = "Self")]
pub struct NodeLocation {
    /// The host of the node. A name needs cluster version 20.
    pub host: Host,
    /// Port of the first shard for clients.
    pub client_port: u16,
    /// Port of the first shard for its peers.
    pub peer_port: u16,
    /// `None` if this node and all that were added before it have as many shards as the founders.
    /// A size needs cluster version 20.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<NodeSize>,
}

/// The number of shards of a node, in a cluster whose nodes differ in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSize {
    /// The shards of the node, from 1 to [`MAX_SHARDS`].
    pub shards: u16,
    /// The shards of each node without a size. The range map has that number nowhere else.
    pub founder_shards: u16,
}

impl NodeSize {
    fn is_valid(self) -> bool {
        [self.shards, self.founder_shards].iter().all(|count| (1..=MAX_SHARDS).contains(count))
    }
}

impl NodeLocation {
    /// Returns the number of the node's shards, in a cluster whose founders have `founder_shards`.
    pub fn shards(&self, founder_shards: u16) -> u16 {
        self.size.map_or(founder_shards, |size| size.shards)
    }

    /// Returns the oldest cluster version that can record this location.
    pub fn oldest_version(&self) -> ClusterVersion {
        match self.host {
            Host::Ip(_) if self.size.is_none() => ClusterVersion::OLDEST,
            _ => ClusterVersion::RECORDED_VERSIONS,
        }
    }

    /// Returns the address for the peers of a shard.
    pub fn peer_address(&self, shard: ShardId) -> Endpoint {
        self.host.with_port(self.peer_port.saturating_add(shard.0))
    }
}

/// The binary form of a location, before its ports. The first three variants are those of a
/// [`Host`], so a location without a size keeps the encoding of version 19.
#[derive(Serialize, Deserialize)]
enum EncodedMachine {
    V4(Ipv4Addr),
    V6(Ipv6Addr),
    Name(String),
    Sized(Host, NodeSize),
}

impl Serialize for NodeLocation {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let Some(size) = self.size.filter(|_| !out.is_human_readable()) else {
            // The derived form, which leaves out a missing size.
            return Self::serialize(self, out);
        };
        let machine = EncodedMachine::Sized(self.host.clone(), size);
        (machine, self.client_port, self.peer_port).serialize(out)
    }
}

impl<'de> Deserialize<'de> for NodeLocation {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        if input.is_human_readable() {
            return Self::deserialize(input);
        }
        let (machine, client_port, peer_port) = Deserialize::deserialize(input)?;
        let (host, size) = match machine {
            EncodedMachine::V4(ip) => (ip.into(), None),
            EncodedMachine::V6(ip) => (ip.into(), None),
            EncodedMachine::Name(name) => (name.parse().map_err(D::Error::custom)?, None),
            EncodedMachine::Sized(host, size) if size.is_valid() => (host, Some(size)),
            EncodedMachine::Sized(..) => return Err(D::Error::custom("invalid number of shards")),
        };
        Ok(Self { host, client_port, peer_port, size })
    }
}

impl NodeDescriptor {
    /// Returns the size of the node: see [`NodeLocation::size`].
    pub fn size(&self) -> Option<NodeSize> {
        self.location.as_ref()?.size
    }

    /// Fails if a decoded descriptor breaks an invariant.
    pub fn check(&self) -> Result<(), WireError> {
        if !VERSIONS.contains(&self.version) || self.zone.len() > MAX_ZONE_BYTES {
            return Err(WireError::Invalid("a node has an impossible version or zone"));
        }
        Ok(())
    }
}
