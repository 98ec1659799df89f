//! The number of replicas that each range should have, with the nodes that the cluster has.

use palisade_wire::RangeId;

use super::{count::REPLICAS, settings::ReplicaSettings};
use crate::{RangeDescriptor, RangeMap};

/// The numbers of replicas that follow from a map. Nodes that are down count, so a failure lowers
/// no target.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaTargets<'a> {
    settings: Option<&'a ReplicaSettings>,
    nodes: usize,
}

impl<'a> ReplicaTargets<'a> {
    /// Returns the targets of a map's ranges.
    pub fn new(map: &'a RangeMap) -> Self {
        let usable = map.nodes().iter().filter(|known| !known.is_drained && !known.is_removed);
        Self { settings: map.layout().replicas(), nodes: usable.count() }
    }

    /// Returns the number of nodes that are not drained.
    pub(crate) fn nodes(self) -> usize {
        self.nodes
    }

    /// Returns the number that is set for a range, or else the default.
    pub fn setting(self, known: &RangeDescriptor) -> usize {
        match self.settings {
            None => REPLICAS,
            Some(settings) if known.range == RangeId::CONTROL => {
                settings.highest(&[], None).of_control_range(self.nodes)
            }
            Some(settings) => settings.highest(&known.start, known.end.as_deref()).get(),
        }
    }

    /// Returns the number that a range should have. Without a setting, its placement decides.
    pub fn target(self, known: &RangeDescriptor) -> usize {
        let placed = known.placement.replicas.len();
        match self.settings {
            None => placed,
            // Two voters tolerate no failure, so no range grows or shrinks to two.
            Some(_) if self.nodes < REPLICAS => self.setting(known).min(placed).min(REPLICAS),
            Some(_) => self.setting(known).min(self.nodes),
        }
    }

    /// Returns the number up to which a range receives replicas.
    pub(crate) fn grows_to(self, known: &RangeDescriptor) -> usize {
        if self.settings.is_some() { self.target(known) } else { REPLICAS }
    }

    /// Returns true if the placement of a range has more replicas than its target.
    pub fn has_surplus(self, known: &RangeDescriptor) -> bool {
        known.placement.replicas.len() > self.target(known)
    }

    /// Returns true if a range is set to more than the default, and to more than there are nodes.
    pub fn lacks_nodes(self, known: &RangeDescriptor) -> bool {
        self.setting(known) > self.nodes.max(REPLICAS)
    }

    /// Returns true if a range has exactly its target of replicas, and all of them hold its data.
    pub fn is_reached(self, known: &RangeDescriptor) -> bool {
        [known.members.len(), known.placement.replicas.len()] == [self.target(known); 2]
            && known.holds_placement()
            && !known.is_moving
    }
}
