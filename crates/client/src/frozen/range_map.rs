//! The map of all ranges.

use std::{collections::BTreeMap, fmt};

use bytes::Bytes;
use palisade_map::{self as map, InvalidChange, MapUpdate};
use palisade_wire::{NodeId, RangeId, WireError};
use serde::{Deserialize, Deserializer, Serialize, de};

use super::{change::Change, node::NodeDescriptor, range_descriptor::RangeDescriptor};

/// All ranges of a cluster, and its nodes.
///
/// A user who may neither read all keys nor administer sees only the ranges around its own keys. A
/// bound outside of these keys is replaced by the end of a granted prefix, or by the empty key.
///
/// Its serde form has only the ranges and the nodes. [`RangeMap::to_bytes`] also keeps the count of
/// splits and merges, on which [`RangeMap::version`] and [`RangeMap::install`] depend.
#[derive(Clone, Serialize)]
pub struct RangeMap {
    ranges: Vec<RangeDescriptor>,
    nodes: Vec<NodeDescriptor>,
    /// The position of each range in `ranges`.
    #[serde(skip)]
    positions: BTreeMap<RangeId, usize>,
    /// The map from which the other fields are derived. It makes all searches and changes.
    #[serde(skip)]
    internal: map::RangeMap,
}

impl RangeMap {
    /// Returns all nodes.
    pub fn nodes(&self) -> &[NodeDescriptor] {
        &self.nodes
    }

    /// Returns a node by its id, or `None` if there has been none.
    pub fn node(&self, node: NodeId) -> Option<&NodeDescriptor> {
        self.nodes.iter().find(|known| known.node == node)
    }

    /// Returns all ranges, the control plane's own first, and the others in the order of keys.
    pub fn ranges(&self) -> &[RangeDescriptor] {
        &self.ranges
    }

    /// Returns a range by its id, or `None` if it does not exist.
    pub fn get(&self, range: RangeId) -> Option<&RangeDescriptor> {
        self.positions.get(&range).map(|position| &self.ranges[*position])
    }

    /// Returns the range that holds a key.
    pub fn find(&self, key: &[u8]) -> &RangeDescriptor {
        &self.ranges[self.positions[&self.internal.find(key).range]]
    }

    /// Returns the range with the last keys below `end`, or the last range if `end` is `None`.
    pub fn find_before(&self, end: Option<&[u8]>) -> &RangeDescriptor {
        &self.ranges[self.positions[&self.internal.find_before(end).range]]
    }

    /// Applies a change to this copy of the map, and returns what has changed. See
    /// [`Client::change_ranges`](crate::Client::change_ranges) for the cluster's map.
    ///
    /// # Errors
    ///
    /// If the map does not admit the change. The map is unchanged then.
    pub fn apply(&mut self, change: &Change) -> Result<MapUpdate, InvalidChange> {
        let update = self.internal.apply(&change.clone().internal())?;
        *self = Self::of(self.internal.clone());
        Ok(update)
    }

    /// Returns all that has changed since the cluster's first map.
    pub fn updates(&self) -> Vec<MapUpdate> {
        self.internal.updates()
    }

    /// Returns the ranges whose members or mode have changed since the cluster's first map.
    #[deprecated = "use `RangeMap::ranges`: a range begins with the `epoch` and the `version` 1"]
    pub fn changed(&self) -> impl Iterator<Item = &RangeDescriptor> {
        self.ranges.iter().filter(|descriptor| descriptor.epoch > 1)
    }

    /// Returns the number of changes in this map. Of two maps of a cluster, the one with more
    /// changes has one that the other lacks.
    pub fn version(&self) -> u64 {
        self.internal.version()
    }

    /// Returns true if an update is later than what is known, and changes can lead to it from
    /// there.
    pub fn lacks(&self, update: &MapUpdate) -> bool {
        self.internal.lacks(update)
    }

    /// Replaces a range or a node by a later one from another map. Ignores an update that the map
    /// does not [lack](Self::lacks).
    pub fn install(&mut self, update: &MapUpdate) {
        if self.lacks(update) {
            self.internal.install(update);
            *self = Self::of(self.internal.clone());
        }
    }

    /// Encodes the map.
    #[expect(clippy::missing_panics_doc, reason = "all fields can be encoded")]
    pub fn to_bytes(&self) -> Bytes {
        if self.has_layout() {
            return self.internal.to_bytes();
        }
        postcard::to_vec(self).expect("a range map always encodes").into()
    }

    /// Decodes the output of [`RangeMap::to_bytes`].
    ///
    /// # Errors
    ///
    /// If the bytes are no map that a cluster can have. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        // These are the bytes of a map in data format 9 or 10, which every later release reads.
        map::RangeMap::from_bytes(bytes).map(Self::of)
    }

    /// Returns true if the map has state that its frozen fields lack.
    pub(super) fn has_layout(&self) -> bool {
        self.internal.layout().number() > 0 || self.internal.is_view()
    }

    pub(super) fn internal(self) -> map::RangeMap {
        self.internal
    }

    pub(super) fn of(internal: map::RangeMap) -> Self {
        let ranges: Vec<_> = internal.ranges().iter().cloned().map(RangeDescriptor::of).collect();
        let nodes = internal.nodes().iter().cloned().map(NodeDescriptor::of).collect();
        let positions = ranges.iter().map(|descriptor| descriptor.range).zip(0..).collect();
        Self { ranges, nodes, positions, internal }
    }
}

impl<'de> Deserialize<'de> for RangeMap {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Serialize, Deserialize)]
        #[serde(rename = "RangeMap")]
        struct Fields {
            ranges: Vec<RangeDescriptor>,
            nodes: Vec<NodeDescriptor>,
        }

        let fields = Fields::deserialize(deserializer)?;
        let bytes = postcard::to_vec(&fields).map_err(de::Error::custom)?;
        Self::from_bytes(&bytes).map_err(de::Error::custom)
    }
}

impl PartialEq for RangeMap {
    fn eq(&self, other: &Self) -> bool {
        self.ranges == other.ranges && self.nodes == other.nodes
    }
}

impl Eq for RangeMap {}

impl fmt::Debug for RangeMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RangeMap")
            .field("ranges", &self.ranges)
            .field("nodes", &self.nodes)
            .finish()
    }
}
