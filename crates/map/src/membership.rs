//! The nodes of the cluster: how they join it, are drained and leave it.

use palisade_wire::NodeId;

use crate::{
    InvalidChange, NodeDescriptor, NodeLocation, RangeDescriptor, RangeMap, node::MAX_ZONE_BYTES,
    version::FIRST_EPOCH,
};

impl RangeMap {
    /// Returns a node that has not left the cluster.
    fn present_node(&mut self, node: NodeId) -> Result<&mut NodeDescriptor, InvalidChange> {
        let known = self.node_mut(node).filter(|known| !known.is_removed);
        known.ok_or(InvalidChange::NoSuchNode)
    }

    /// Returns a range that must be in place before any node is removed.
    ///
    /// A Raft group that moves may have voters of an earlier placement, which only its log shows.
    /// The map shows all replicas of other ranges. Version 19 waits for those too, and its entries
    /// must keep their effect: its rule holds until the layout first changes.
    pub fn range_that_delays_removals(&self) -> Option<&RangeDescriptor> {
        let waits_for_all = self.layout().number() == 0;
        self.ranges().iter().find(|range| range.is_moving || waits_for_all && !range.is_in_place())
    }

    /// Removes a node that holds no replicas.
    pub(crate) fn remove_node(&mut self, node: NodeId) -> Result<NodeDescriptor, InvalidChange> {
        let is_empty = self.range_that_delays_removals().is_none()
            && !self.ranges().iter().any(|range| range.is_on(node));
        let known = self.present_node(node)?;
        if !known.is_drained || !is_empty {
            return Err(InvalidChange::InUse);
        }
        (known.version, known.is_removed) = (known.version + 1, true);
        Ok(known.clone())
    }

    /// Adds a node, or changes the addresses or the size of one that was added.
    pub(crate) fn add(
        &mut self,
        node: NodeId,
        mut location: NodeLocation,
    ) -> Result<NodeDescriptor, InvalidChange> {
        location.size = self.size_for(node, location.size)?;
        let usable = self.nodes().iter().filter(|known| !known.is_drained);
        let registrars = usable.map(|known| known.node).collect();
        match self.node_mut(node) {
            Some(known)
                if known.location.as_ref().is_none_or(|known| *known == location)
                    || known.is_removed =>
            {
                Err(InvalidChange::Done)
            }
            Some(known) => {
                (known.version, known.location) = (known.version + 1, Some(location));
                Ok(known.clone())
            }
            None => {
                let (version, location) = (FIRST_EPOCH + 1, Some(location));
                let added = NodeDescriptor {
                    node,
                    version,
                    is_drained: false,
                    is_removed: false,
                    zone: String::new(),
                    location,
                    registrars,
                };
                self.add_node(added.clone());
                Ok(added)
            }
        }
    }

    /// Changes the zone of a node.
    pub(crate) fn set_zone(
        &mut self,
        node: NodeId,
        zone: &str,
    ) -> Result<NodeDescriptor, InvalidChange> {
        if zone.len() > MAX_ZONE_BYTES || zone.chars().any(char::is_control) {
            return Err(InvalidChange::InvalidZone);
        }
        let known = self.present_node(node)?;
        if known.zone == zone {
            return Err(InvalidChange::Done);
        }
        (known.version, known.zone) = (known.version + 1, zone.to_owned());
        Ok(known.clone())
    }

    /// Marks a node as drained, or as usable again.
    pub(crate) fn drain(
        &mut self,
        node: NodeId,
        is_drained: bool,
    ) -> Result<NodeDescriptor, InvalidChange> {
        let known = self.present_node(node)?;
        (known.version, known.is_drained) = (known.version + 1, is_drained);
        Ok(known.clone())
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::Mode;

    use super::*;
    use crate::{
        Change,
        testing::{map_of, placement},
    };

    #[test]
    fn removal_waits_only_for_moves_that_may_need_the_node() {
        let removes = |mode, has_layout, node| {
            let mut map = map_of(5, mode);
            if has_layout {
                map.apply(&Change::SetAutomatic(true)).unwrap();
            }
            for nodes in [[0, 1, 4], [0, 1, 3]] {
                let RangeDescriptor { range, version, .. } = map.ranges()[1];
                map.apply(&Change::Place { range, version, placement: placement(&nodes, &[]) })
                    .unwrap();
            }
            map.drain(NodeId(node), true).unwrap();
            map.remove_node(NodeId(node)).is_ok()
        };
        assert!(removes(Mode::Chain, true, 4));
        assert!(!removes(Mode::Chain, true, 3), "the chain moves there");
        assert!(!removes(Mode::Raft, true, 4), "the node may be a voter");
        assert!(!removes(Mode::Chain, false, 4), "version 19 refuses it");
    }
}
