//! Where the replicas of a range should be.

use palisade_wire::{NodeId, PeerAddress, ShardId};
use serde::{Deserialize, Serialize};

/// Maximum number of replicas and learners of a range.
const MAX_REPLICAS: usize = 16;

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
        // Checked first, because a search for a move tries many ranges.
        if self.nodes().all(|node| node != from) || self.nodes().any(|node| node == to) {
            return None;
        }
        let mut moved = self.clone();
        let all = moved.replicas.iter_mut().chain(&mut moved.learners);
        all.filter(|at| at.node == from).for_each(|replica| replica.node = to);
        Some(moved)
    }

    /// Adds the learners of another placement, unless their nodes have a replica already.
    pub(crate) fn add_learners_of(&mut self, other: &Self) {
        for &PeerAddress { node, .. } in &other.learners {
            if self.nodes().all(|known| known != node) {
                self.learners.push(PeerAddress { node, ..self.replicas[0] });
            }
        }
    }

    /// Returns true if a range can have this placement: it has replicas, all on shards of this
    /// number, and at most one on each node.
    pub(crate) fn is_sound(&self, shard: ShardId) -> bool {
        let all = || self.replicas.iter().chain(&self.learners);
        let mut nodes: Vec<_> = all().map(|at| at.node).collect();
        nodes.sort_unstable();
        nodes.dedup();
        let count = all().count();
        !self.replicas.is_empty()
            && nodes.len() == count
            && count <= MAX_REPLICAS
            && all().all(|at| at.shard == shard)
    }
}
