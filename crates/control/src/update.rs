//! The parts of a range map that have changed, for the shards that lack them.

use bytes::Bytes;
use palisade_wire::{WireError, decode_cold};
use serde::{Deserialize, Serialize};

use crate::{NodeDescriptor, RangeDescriptor, RangeMap, version::FIRST_EPOCH};

/// A range or a node that has changed since the cluster's first map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MapUpdate {
    /// A range.
    Range(RangeDescriptor),
    /// A node.
    Node(NodeDescriptor),
}

impl MapUpdate {
    /// Encodes several updates for a message.
    pub fn to_bytes(updates: &[Self]) -> Bytes {
        postcard::to_stdvec(updates).expect("an update always encodes").into()
    }

    /// Decodes the output of [`MapUpdate::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no list of updates. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Vec<Self>, WireError> {
        let all: Vec<Self> = decode_cold(bytes)?;
        all.iter().try_for_each(|update| match update {
            Self::Range(descriptor) => descriptor.check(),
            Self::Node(descriptor) => descriptor.check(),
        })?;
        Ok(all)
    }
}

impl RangeMap {
    /// Returns all that has changed since the cluster's first map.
    pub fn updates(&self) -> Vec<MapUpdate> {
        let ranges = self.ranges().iter().filter(|range| range.version > FIRST_EPOCH);
        let nodes = self.nodes().iter().filter(|node| node.version > FIRST_EPOCH);
        ranges.cloned().map(MapUpdate::Range).chain(nodes.cloned().map(MapUpdate::Node)).collect()
    }

    /// Returns the number of changes in this map. Of two maps of a cluster, the one with more
    /// changes has one that the other lacks.
    pub fn version(&self) -> u64 {
        let ranges = self.ranges().iter().map(|range| range.version);
        let nodes = self.nodes().iter().map(|node| node.version);
        ranges.chain(nodes).map(|version| version - FIRST_EPOCH).sum()
    }

    /// Returns true if an update is later than what is known, and changes can lead to it from
    /// there.
    pub fn lacks(&self, update: &MapUpdate) -> bool {
        match update {
            MapUpdate::Range(later) => self
                .get(later.range)
                .is_some_and(|known| known.version < later.version && known.may_become(later)),
            MapUpdate::Node(later) => {
                let known = self.node(later.node);
                // Only nodes with a location are added.
                known.map_or(later.location.is_some(), |known| known.version < later.version)
            }
        }
    }

    /// Replaces a range or a node by one of a later version, even if no changes lead there. Returns
    /// false if the version is not later, or if the range is unknown or has other keys.
    pub fn supersede(&mut self, update: &MapUpdate) -> bool {
        let MapUpdate::Range(later) = update else {
            let is_later = self.lacks(update);
            self.install(update);
            return is_later;
        };
        let known = self.get_mut(later.range).filter(|known| {
            known.version < later.version
                && (&known.start, &known.end) == (&later.start, &later.end)
        });
        known.map(|known| known.clone_from(later)).is_some()
    }

    /// Replaces a range or a node by a later one from another shard. Ignores an update that the map
    /// does not [lack](Self::lacks).
    pub fn install(&mut self, update: &MapUpdate) {
        if !self.lacks(update) {
            return;
        }
        let known = "the map lacks a later version of it";
        match update {
            MapUpdate::Range(later) => self.get_mut(later.range).expect(known).clone_from(later),
            MapUpdate::Node(later) => match self.node_mut(later.node) {
                Some(known) => known.clone_from(later),
                None => self.add_node(later.clone()),
            },
        }
    }
}
