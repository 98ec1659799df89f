//! The number of replicas that each range should have, with the nodes that the cluster has.

use std::collections::BTreeSet;

use palisade_wire::{NodeId, RangeId};

use crate::{REPLICAS, RangeDescriptor, RangeMap, ReplicaCount, zones::Zones};

/// The nodes that are down.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Outage {
    /// The nodes that do not answer. They receive no replicas.
    pub silent: BTreeSet<NodeId>,
    /// The silent nodes whose replicas are given up, after `rebuild_after_s`.
    pub lost: BTreeSet<NodeId>,
}

/// The numbers of replicas that follow from a map, and [optionally](Self::during) from an outage.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaTargets<'a> {
    map: &'a RangeMap,
    nodes: usize,
    /// True if a recovery has left fewer than three nodes, and some keys are to have more copies.
    lacks_lost_nodes: bool,
    outage: Option<&'a Outage>,
}

impl<'a> ReplicaTargets<'a> {
    /// Returns the targets of a map's ranges while all nodes are live.
    pub fn new(map: &'a RangeMap) -> Self {
        let nodes = undrained(map).count();
        let highest = || map.layout().replicas()?.highest(&[], None);
        let lacks_lost_nodes =
            nodes < REPLICAS && map.was_recovered() && highest().is_none_or(|it| it.get() > 1);
        Self { map, nodes, lacks_lost_nodes, outage: None }
    }

    /// Returns the targets that can be reached during an outage. It raises none, and lowers none
    /// below three.
    #[must_use]
    pub fn during(self, outage: &'a Outage) -> Self {
        Self { outage: Some(outage), ..self }
    }

    /// Returns the number of nodes that are not drained.
    pub(crate) fn nodes(self) -> usize {
        self.nodes
    }

    /// Returns true if a setting applies to a range. Any setting applies to range 0.
    pub fn is_set(self, known: &RangeDescriptor) -> bool {
        self.highest(known).is_some()
    }

    /// Returns the number that is set for a range, or else the default.
    pub fn setting(self, known: &RangeDescriptor) -> usize {
        match self.highest(known) {
            None => REPLICAS,
            Some(highest) if known.range == RangeId::CONTROL => {
                let on_all = self.of_control_range(highest, undrained(self.map));
                on_all.min(self.of_control_range(highest, self.candidates(known)))
            }
            Some(highest) => highest.get(),
        }
    }

    /// Returns the number that a range should have. Without a setting, its placement decides.
    pub fn target(self, known: &RangeDescriptor) -> usize {
        let placed = known.placement.replicas.len();
        if !self.is_set(known) {
            return placed;
        }
        let fitting = self.fit(known, self.setting(known));
        match self.nodes {
            REPLICAS.. => fitting,
            nodes if self.lacks_lost_nodes => fitting.min(placed.max(nodes)),
            // Two voters tolerate no failure, so no range grows or shrinks to two.
            _ => fitting.min(placed),
        }
    }

    /// Returns true if a recovery has left too few nodes for a range. Any further copy is then
    /// worth more than the tolerance of a failure.
    pub fn has_lost_copies(self, known: &RangeDescriptor) -> bool {
        self.lacks_lost_nodes && self.setting(known) > self.nodes
    }

    /// Returns the number up to which a range receives replicas.
    pub fn grows_to(self, known: &RangeDescriptor) -> usize {
        if self.is_set(known) { self.target(known) } else { REPLICAS }
    }

    /// Returns true if the placement of a range has more replicas than its target.
    pub fn has_surplus(self, known: &RangeDescriptor) -> bool {
        known.placement.replicas.len() > self.target(known)
    }

    /// Returns true if a range is set to more than the default, and to more than there are nodes.
    pub fn lacks_nodes(self, known: &RangeDescriptor) -> bool {
        let setting = self.setting(known);
        self.fit(known, setting) < setting
    }

    /// Returns true if a range has exactly its target of replicas, and all of them hold its data.
    pub fn is_reached(self, known: &RangeDescriptor) -> bool {
        [known.members.len(), known.placement.replicas.len()] == [self.target(known); 2]
            && known.holds_placement()
            && !known.is_moving
    }

    /// Returns the highest setting of a range's keys, or of all keys for range 0.
    fn highest(self, known: &RangeDescriptor) -> Option<ReplicaCount> {
        let end = known.end.as_deref().filter(|_| known.range != RangeId::CONTROL);
        self.map.layout().replicas()?.highest(&known.start, end)
    }

    /// Lowers a number to the candidates of a range, but not below three.
    fn fit(self, known: &RangeDescriptor, replicas: usize) -> usize {
        self.candidates(known).take(replicas).count().max(REPLICAS).min(replicas)
    }

    /// Returns the nodes that can keep or receive a replica of a range. A silent node without one
    /// is left out at once, because a new leader of range 0 does not know that it was lost.
    fn candidates(self, known: &RangeDescriptor) -> impl Iterator<Item = NodeId> {
        undrained(self.map).filter(move |node| {
            self.outage.is_none_or(|Outage { silent, lost }| {
                let keeps_replica = || known.placement.replicas.iter().any(|at| at.node == *node);
                !silent.contains(node) || !lost.contains(node) && keeps_replica()
            })
        })
    }

    /// Returns the replicas of range 0 on some nodes. In zones of 3, 1 and 1 nodes, three voters
    /// survive the loss of any zone, and five do not. It has five there only if some keys do.
    fn of_control_range(self, highest: ReplicaCount, nodes: impl Iterator<Item = NodeId>) -> usize {
        let (nodes, zones) = (nodes.collect::<Vec<_>>(), Zones::new(self.map));
        let by_nodes = highest.of_control_range(nodes.len());
        let are_three_safer =
            zones.can_survive_loss(&nodes, REPLICAS) && !zones.can_survive_loss(&nodes, by_nodes);
        if are_three_safer && highest.get() <= REPLICAS { REPLICAS } else { by_nodes }
    }
}

fn undrained(map: &RangeMap) -> impl Iterator<Item = NodeId> {
    map.nodes().iter().filter(|it| !it.is_drained && !it.is_removed).map(|it| it.node)
}
