//! The nodes of the cluster: how they join it, are drained and leave it.

use palisade_wire::NodeId;

use crate::{
    InvalidChange, NodeDescriptor, NodeLocation, RangeMap, node::MAX_ZONE_BYTES,
    version::FIRST_EPOCH,
};

impl RangeMap {
    /// Returns a node that has not left the cluster.
    fn present_node(&mut self, node: NodeId) -> Result<&mut NodeDescriptor, InvalidChange> {
        let known = self.node_mut(node).filter(|known| !known.is_removed);
        known.ok_or(InvalidChange::NoSuchNode)
    }

    /// Removes a node that holds no replicas.
    pub(crate) fn remove_node(&mut self, node: NodeId) -> Result<NodeDescriptor, InvalidChange> {
        // A range that moves may have voters that the map does not show.
        let is_empty = self.ranges().iter().all(|range| range.is_in_place() && !range.is_on(node));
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
