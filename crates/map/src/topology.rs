//! The information by which a client routes requests: the nodes' addresses and the range map.

use std::net::IpAddr;

use bytes::{Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::{Encode, MapReply, NodeId, PeerAddress, WireError, decode_cold, decode_exact};
use serde::{Deserialize, Serialize};

use crate::{Endpoint, Host, Layout, NodeLocation, RangeMap};

/// The addresses for clients of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAddress {
    /// The id of the node.
    pub node: NodeId,
    /// One address per shard, in the order of the shards.
    pub client: Vec<Endpoint>,
}

impl NodeAddress {
    /// Returns the number of the node's shards, at least 1.
    pub fn shards(&self) -> u16 {
        u16::try_from(self.client.len()).unwrap_or(u16::MAX).max(1)
    }
}

impl NodeLocation {
    /// Returns the addresses for clients of a node's first `shards` shards.
    pub fn client_addresses(&self, node: NodeId, shards: u16) -> NodeAddress {
        let port = |shard| self.client_port.saturating_add(shard);
        let client = (0..shards).map(|shard| self.host.with_port(port(shard))).collect();
        NodeAddress { node, client }
    }
}

impl RangeMap {
    /// Returns true while no range of the cluster's first map is retired. A client of version 19
    /// follows only such a map, and no view.
    pub fn has_first_ranges(&self) -> bool {
        // A child's id is above the position of every range of the first map.
        !self.is_view() && self.ranges().iter().zip(0..).all(|(known, at)| known.range.0 == at)
    }

    /// Returns the map in the form of version 19, if it [has one](Self::has_first_ranges).
    pub fn without_layout(&self) -> Option<Self> {
        let (ranges, nodes) = (self.ranges(), self.nodes());
        self.has_first_ranges().then(|| {
            let mut map = Self::of(Layout::first(ranges), ranges.into(), nodes.into());
            map.locations_mut().for_each(|location| location.size = None);
            map
        })
    }
}

/// A cluster, as one of its shards knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    /// The id of the cluster.
    pub cluster_id: u64,
    /// The nodes, with their addresses for clients.
    pub nodes: Vec<NodeAddress>,
    /// The range map.
    pub ranges: RangeMap,
    /// The reading of the shard's clock for this topology, or `None` if its error bound is too
    /// large. Clients compute the expiry of their requests from it.
    pub now_ts: Option<Timestamp>,
}

impl Topology {
    /// Returns the address for clients of a shard, or `None` if the shard is unknown.
    pub fn client_address(&self, at: PeerAddress) -> Option<Endpoint> {
        let node = self.nodes.iter().find(|node| node.node == at.node)?;
        node.client.get(usize::from(at.shard.0)).cloned()
    }

    /// Replaces each host by an IP address, for readers that know no names.
    pub fn replace_names(&mut self, mut ip_of: impl FnMut(&Host) -> IpAddr) {
        let endpoints = self.nodes.iter_mut().flat_map(|node| &mut node.client);
        let located = self.ranges.locations_mut().map(|location| &mut location.host);
        for host in endpoints.map(|endpoint| &mut endpoint.host).chain(located) {
            *host = Host::Ip(ip_of(host));
        }
    }

    /// Encodes the topology for a response.
    pub fn to_bytes(&self) -> Bytes {
        postcard::to_vec(self).expect("a topology always encodes").into()
    }

    /// Decodes the output of [`Topology::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no topology. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        let topology: Self = decode_cold(bytes)?;
        topology.ranges.check()?;
        Ok(topology)
    }
}

/// A [`Topology`] with a difference or a page in place of its range map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopologyPart {
    /// The nodes, with their addresses for clients.
    pub nodes: Vec<NodeAddress>,
    /// See [`Topology::now_ts`].
    pub now_ts: Option<Timestamp>,
    /// The part of the range map.
    pub reply: MapReply,
}

impl TopologyPart {
    /// Encodes the part for a response.
    pub fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        postcard::to_extend(&(&self.nodes, self.now_ts), &mut out)
            .expect("a topology always encodes");
        self.reply.encode(&mut out);
        out.freeze()
    }

    /// Decodes the output of [`TopologyPart::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no such part. Not retryable.
    pub fn from_bytes(bytes: &Bytes) -> Result<Self, WireError> {
        let ((nodes, now_ts), rest) = postcard::take_from_bytes(bytes)?;
        Ok(Self { nodes, now_ts, reply: decode_exact(bytes.slice_ref(rest))? })
    }
}
