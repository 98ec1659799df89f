//! Where the replicas of a range should be.

use palisade_map as map;
use palisade_wire::{NodeId, PeerAddress};
use serde::{Deserialize, Serialize};

/// Where the replicas of a range should be. The range moves there while it serves: it adds missing
/// replicas, and removes surplus ones once the new ones hold the data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The replicas that decide: the voters of a Raft group, or the members of a chain.
    pub replicas: Vec<PeerAddress>,
    /// Replicas that receive the data without being counted. They serve reads at timestamps.
    pub learners: Vec<PeerAddress>,
}

impl Placement {
    /// Returns true if a replica should be at this address.
    pub fn contains(&self, at: PeerAddress) -> bool {
        self.replicas.contains(&at) || self.learners.contains(&at)
    }

    /// Returns the nodes on which a replica should be.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.replicas.iter().chain(&self.learners).map(|at| at.node)
    }

    /// Returns the placement with a replica on another node. `None` if there is none on `from`, or
    /// one on `to` already.
    pub fn moved(&self, from: NodeId, to: NodeId) -> Option<Self> {
        self.clone().internal().moved(from, to).map(Self::of)
    }

    pub(super) fn of(placement: map::Placement) -> Self {
        let map::Placement { replicas, learners } = placement;
        Self { replicas, learners }
    }

    pub(super) fn internal(self) -> map::Placement {
        map::Placement { replicas: self.replicas, learners: self.learners }
    }
}
