//! The zones of nodes: groups that may fail together, such as a rack, a building or a region.
//!
//! When a zone fails, a range keeps its majority only if its replicas are in different zones. So
//! each replica goes to the zone with the fewest others of its range. Nodes without a zone form
//! one.

use std::collections::BTreeMap;

use palisade_wire::NodeId;

use crate::{Placement, RangeMap, ReplicaCount};

/// The zone of each node.
pub struct Zones<'a>(BTreeMap<NodeId, &'a str>);

impl<'a> Zones<'a> {
    /// Returns the zones of the nodes of a map.
    pub fn new(map: &'a RangeMap) -> Self {
        Self(map.nodes().iter().map(|known| (known.node, &known.zone[..])).collect())
    }

    /// Returns true if all nodes are in one zone.
    pub fn is_one(&self) -> bool {
        let mut zones = self.0.values();
        let first = zones.next();
        zones.all(|zone| Some(zone) == first)
    }

    /// Returns true if so many voters fit on some nodes with a minority in each zone.
    pub(crate) fn can_survive_loss(&self, nodes: &[NodeId], voters: usize) -> bool {
        let mut sizes = BTreeMap::<_, usize>::new();
        nodes.iter().for_each(|node| *sizes.entry(self.0.get(node)).or_default() += 1);
        sizes.into_values().map(|size| size.min((voters - 1) / 2)).sum::<usize>() >= voters
    }

    /// Keeps the first few nodes of each zone: enough that one of them is free for a range.
    pub fn first_of_each(&self, mut nodes: Vec<NodeId>) -> Vec<NodeId> {
        let mut counts = BTreeMap::<_, usize>::new();
        nodes.retain(|node| {
            let count = counts.entry(self.0.get(node)).or_default();
            *count += 1;
            *count <= ReplicaCount::MAX.get() + 1
        });
        nodes
    }

    /// Returns true if `to` is free for the replica on `from`, and no more replicas share a zone
    /// after that move.
    pub fn admits(&self, placement: &Placement, from: NodeId, to: NodeId) -> bool {
        let shared = |at| self.others_in_zone(placement, from, at);
        placement.nodes().all(|node| node != to) && shared(to) <= shared(from)
    }

    /// Returns how many other replicas of the range are in the zone of `to`. Leaves out the replica
    /// on `from`, and also the learners if that replica votes.
    pub fn others_in_zone(&self, placement: &Placement, from: NodeId, to: NodeId) -> usize {
        let Placement { replicas, learners } = placement;
        let decides = replicas.iter().any(|replica| replica.node == from);
        let learners = if decides { &[] } else { &learners[..] };
        let others = replicas.iter().chain(learners).filter(|at| at.node != from);
        others.filter(|at| self.0.get(&at.node) == self.0.get(&to)).count()
    }
}
