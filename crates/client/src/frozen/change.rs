//! The changes of the range map.

use std::fmt;

use bytes::Bytes;
use palisade_map as map;
use palisade_wire::{Mode, NodeId, Origin, PeerAddress, RangeId, WireError, decode_cold};
use serde::{Deserialize, Serialize};

use super::{node::NodeLocation, placement::Placement};

/// A change of the map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Removes a node from a chain. It may be running: the others begin the new epoch after it has
    /// ceased to serve.
    RemoveFromChain {
        /// The chain's range.
        range: RangeId,
        /// The epoch in which the proposer saw the range. It must still be the present epoch.
        epoch: u64,
        /// The node to remove.
        node: NodeId,
    },
    /// Adds a replica to a chain, as its tail. It must hold nearly all entries.
    AppendToChain {
        /// The chain's range.
        range: RangeId,
        /// The epoch in which the proposer saw the range. It must still be the present epoch.
        epoch: u64,
        /// The replica to add.
        replica: PeerAddress,
    },
    /// Records that the new tail of a chain holds all committed entries.
    CompleteTail {
        /// The chain's range.
        range: RangeId,
        /// The epoch in which the proposer saw the range. It must still be the present epoch.
        epoch: u64,
    },
    /// Chooses where the replicas of a range should be. The range moves there while it serves.
    Place {
        /// The range.
        range: RangeId,
        /// The version in which the proposer saw the range. It must still be the present version.
        version: u64,
        /// The placement.
        placement: Placement,
    },
    /// Begins to change the replication mode of a range. Its log is sealed first.
    SetMode {
        /// The range. The control plane's own stays in Raft mode.
        range: RangeId,
        /// The version in which the proposer saw the range. It must still be the present version.
        version: u64,
        /// The new mode.
        mode: Mode,
    },
    /// Continues a range with a sealed log in its other mode.
    BeginGeneration {
        /// The range.
        range: RangeId,
        /// The epoch in which the proposer saw the range. It must still be the present epoch.
        epoch: u64,
        /// The seal, and the replicas that hold all entries up to it.
        origin: Origin,
    },
    /// Adds a node to the cluster, or replaces the addresses of one that was added. It may already
    /// run, and can take part from then on. Addresses are used from the next start of each other
    /// node on, and by clients that connect later.
    AddNode {
        /// The node. Another one may not have had this number before.
        node: NodeId,
        /// Where to reach it.
        location: NodeLocation,
    },
    /// Removes a drained node without replicas from the cluster permanently.
    RemoveNode {
        /// The node.
        node: NodeId,
    },
    /// Marks a node as drained, or as usable again. The replicas of a drained node move to others.
    Drain {
        /// The node.
        node: NodeId,
        /// Whether it should hold no replicas.
        is_drained: bool,
    },
    /// Names the zone of a node. The replicas of each range spread over the zones.
    SetZone {
        /// The node.
        node: NodeId,
        /// The name, of at most 64 bytes without control characters. Empty for no zone.
        zone: String,
    },
    /// Records that a Raft group has reached its placement.
    Settle {
        /// The group's range.
        range: RangeId,
        /// The epoch of the placement. It must still be the present epoch.
        epoch: u64,
    },
}

impl Change {
    /// Returns true if an administrator may ask for the change. The others follow from what
    /// replicas report, and would lose data if that is not so.
    pub fn is_for_administrators(&self) -> bool {
        self.clone().internal().is_for_administrators()
    }

    /// Encodes the change.
    #[expect(clippy::missing_panics_doc, reason = "all fields can be encoded")]
    pub fn to_bytes(&self) -> Bytes {
        postcard::to_vec(self).expect("a change always encodes").into()
    }

    /// Decodes the output of [`Change::to_bytes`].
    ///
    /// # Errors
    ///
    /// If the bytes are no change, or if bytes follow it. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        decode_cold(bytes)
    }

    pub(crate) fn internal(self) -> map::Change {
        match self {
            Self::RemoveFromChain { range, epoch, node } => {
                map::Change::RemoveFromChain { range, epoch, node }
            }
            Self::AppendToChain { range, epoch, replica } => {
                map::Change::AppendToChain { range, epoch, replica }
            }
            Self::CompleteTail { range, epoch } => map::Change::CompleteTail { range, epoch },
            Self::Place { range, version, placement } => {
                map::Change::Place { range, version, placement: placement.internal() }
            }
            Self::SetMode { range, version, mode } => map::Change::SetMode { range, version, mode },
            Self::BeginGeneration { range, epoch, origin } => {
                map::Change::BeginGeneration { range, epoch, origin }
            }
            Self::AddNode { node, location } => {
                map::Change::AddNode { node, location: location.internal() }
            }
            Self::RemoveNode { node } => map::Change::RemoveNode { node },
            Self::Drain { node, is_drained } => map::Change::Drain { node, is_drained },
            Self::SetZone { node, zone } => map::Change::SetZone { node, zone },
            Self::Settle { range, epoch } => map::Change::Settle { range, epoch },
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.clone().internal().fmt(f)
    }
}
