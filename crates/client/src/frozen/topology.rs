//! The nodes and ranges of a cluster.

use std::net::SocketAddr;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_map as map;
use palisade_wire::{PeerAddress, WireError};
use serde::{Deserialize, Serialize};

use super::{node::NodeAddress, range_map::RangeMap};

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
    pub fn client_address(&self, at: PeerAddress) -> Option<SocketAddr> {
        let node = self.nodes.iter().find(|node| node.node == at.node)?;
        node.client.get(usize::from(at.shard.0)).copied()
    }

    /// Encodes the topology.
    #[expect(clippy::missing_panics_doc, reason = "all fields can be encoded")]
    pub fn to_bytes(&self) -> Bytes {
        if self.ranges.has_layout() {
            return self.clone().internal().to_bytes();
        }
        postcard::to_vec(self).expect("a topology always encodes").into()
    }

    /// Decodes the output of [`Topology::to_bytes`].
    ///
    /// # Errors
    ///
    /// If the bytes are no topology. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        map::Topology::from_bytes(bytes).map(Self::of)
    }

    pub(crate) fn internal(self) -> map::Topology {
        let Self { cluster_id, nodes, ranges, now_ts } = self;
        let nodes = nodes.into_iter().map(NodeAddress::internal).collect();
        map::Topology { cluster_id, nodes, ranges: ranges.internal(), now_ts }
    }

    pub(crate) fn of(topology: map::Topology) -> Self {
        let map::Topology { cluster_id, nodes, ranges, now_ts } = topology;
        Self {
            cluster_id,
            nodes: nodes.into_iter().map(NodeAddress::of).collect(),
            ranges: RangeMap::of(ranges),
            now_ts,
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_map::testing::{complete, map_of};
    use palisade_wire::{Mode, RangeId};

    use super::*;

    #[test]
    fn released_topology_holds_a_split_map() {
        let topology =
            |ranges| map::Topology { cluster_id: 1, nodes: Vec::new(), ranges, now_ts: None };
        let mut ranges = map_of(3, Mode::Raft);
        let mut earlier = Topology::of(topology(ranges.clone())).ranges;
        let split =
            map::Goal::Split("m".into()).next_step(&ranges).unwrap().unwrap().change.unwrap();
        ranges.apply(&split).unwrap();
        complete(&mut ranges, &split);
        let later = Topology::of(topology(ranges));
        later.ranges.updates().iter().for_each(|update| earlier.install(update));
        for map in [
            earlier,
            Topology::from_bytes(&later.to_bytes()).unwrap().ranges,
            RangeMap::from_bytes(&later.ranges.to_bytes()).unwrap(),
        ] {
            assert_eq!((&map, map.version()), (&later.ranges, 3));
        }
        let by_serde: Topology = postcard::from_bytes(&postcard::to_vec(&later).unwrap()).unwrap();
        assert_eq!(by_serde, later);
        let map = by_serde.ranges;
        assert_eq!(
            [map.find_before(Some(b"m")).range, map.find(b"m").range],
            [RangeId(2), RangeId(3)]
        );
        assert_eq!((map.get(RangeId(1)), map.get(RangeId(3))), (None, Some(map.find(b"m"))));
    }
}
