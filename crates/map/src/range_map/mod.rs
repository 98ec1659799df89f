//! The map of all ranges.

mod encoding;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops,
};

use bytes::Bytes;
use palisade_base::abbreviate;
use palisade_wire::{NodeId, RangeId, WireError, decode_cold};

use crate::{
    Layout, NodeDescriptor, NodeLocation, Parent, Plan, RangeDescriptor, ViewId, VisibleKeys,
    version::FIRST_EPOCH,
};

/// All ranges of a cluster, and its nodes. Or a user's [view](Self::is_view) of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeMap {
    /// Sorted by first key, after range 0, the control plane's own.
    ranges: Vec<RangeDescriptor>,
    nodes: Vec<NodeDescriptor>,
    layout: Layout,
    /// The first key of each range. Unlike a position, it stays when other ranges split.
    starts: BTreeMap<RangeId, Vec<u8>>,
    view: Option<Box<View>>,
    /// Always `changes_of` all ranges, also the hidden ones.
    range_changes: u64,
    /// Always `start_bytes_of(&ranges)`.
    start_bytes: u64,
}

/// The parts of a map that only a view has.
#[derive(Clone, Debug, PartialEq, Eq)]
struct View {
    keys: VisibleKeys,
    /// The ranges with empty bounds. They are neither in `ranges` nor in `starts`.
    hidden: BTreeMap<RangeId, RangeDescriptor>,
}

impl RangeMap {
    /// Returns the first map of a cluster.
    pub(crate) fn new(nodes: &[NodeId], ranges: Vec<RangeDescriptor>) -> Self {
        let first = |node: &NodeId| NodeDescriptor {
            node: *node,
            version: FIRST_EPOCH,
            is_drained: false,
            is_removed: false,
            zone: String::new(),
            location: None,
            registrars: nodes.iter().copied().filter(|other| other != node).collect(),
        };
        Self::of(Layout::first(&ranges), ranges, nodes.iter().map(first).collect())
    }

    pub(crate) fn of(
        layout: Layout,
        ranges: Vec<RangeDescriptor>,
        nodes: Vec<NodeDescriptor>,
    ) -> Self {
        let starts = ranges.iter().map(|known| (known.range, known.start.clone())).collect();
        let (range_changes, start_bytes) = (changes_of(&ranges), start_bytes_of(&ranges));
        Self { ranges, nodes, layout, starts, view: None, range_changes, start_bytes }
    }

    /// Returns a view. The bounds of `layout` and `ranges` are masked already.
    pub(crate) fn of_view(
        layout: Layout,
        mut ranges: Vec<RangeDescriptor>,
        nodes: Vec<NodeDescriptor>,
        keys: VisibleKeys,
    ) -> Self {
        let hidden: BTreeMap<_, _> =
            ranges.extract_if(.., |it| is_hidden(it)).map(|it| (it.range, it)).collect();
        let range_changes = changes_of(ranges.iter().chain(hidden.values()));
        let view = Some(Box::new(View { keys, hidden }));
        Self { view, range_changes, ..Self::of(layout, ranges, nodes) }
    }

    /// Returns the map with other nodes.
    pub(crate) fn with_nodes(self, nodes: Vec<NodeDescriptor>) -> Self {
        Self { nodes, ..self }
    }

    /// Returns true for the map of a user who may not see all keys. It may return a wrong range for
    /// other keys than the [visible](Self::visible_keys) ones. Most ranges of those keys are
    /// hidden: only [`RangeMap::get`] returns them, with empty bounds.
    pub fn is_view(&self) -> bool {
        self.view.is_some()
    }

    /// Returns the keys whose ranges a view knows, or `None` if the map knows those of all keys.
    pub fn visible_keys(&self) -> Option<&VisibleKeys> {
        self.view.as_ref().map(|view| &view.keys)
    }

    /// Returns the name of a view, or `None` if the map is no view.
    pub fn view_id(&self) -> Option<ViewId> {
        self.visible_keys().map(VisibleKeys::id)
    }

    /// Returns the map with other ranges and without plans, after a disaster. Its layout has the
    /// `number`, and all other ids below `next_id` are retired. The ranges count as `changes` in
    /// its [version](Self::version).
    ///
    /// # Errors
    ///
    /// [`WireError`] unless the ranges are valid, and cover the keys. Not retryable.
    pub fn rebuilt(
        &self,
        ranges: Vec<RangeDescriptor>,
        number: u64,
        next_id: RangeId,
        changes: u64,
    ) -> Result<Self, WireError> {
        let mut layout = self.layout.rebuilt(&ranges, number, next_id);
        layout.version_offset = changes.wrapping_sub(changes_of(&ranges));
        let map = Self::of(layout, ranges, self.nodes.clone());
        map.check().map(|()| map)
    }

    /// Returns the number of changes in this map. Of two maps of a cluster, the one with more
    /// changes has one that the other lacks.
    pub fn version(&self) -> u64 {
        let of_nodes: u64 = self.nodes.iter().map(|node| node.version - FIRST_EPOCH).sum();
        (self.range_changes + of_nodes).wrapping_add(self.layout.version_offset)
    }

    /// Returns the splits and merges in progress, and the settings for them.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    pub(crate) fn layout_mut(&mut self) -> &mut Layout {
        &mut self.layout
    }

    /// Returns true if a range was replaced by others, or was planned and will never begin. False
    /// for an id that only later maps know. False in a map from before a recovery, which may
    /// continue a range whose children are lost.
    pub fn is_retired(&self, range: RangeId) -> bool {
        range < self.layout.next_id()
            && self.get(range).is_none()
            && self.layout.plan_of(range).is_none()
            && !self.is_recovering()
    }

    /// Returns the bytes of the first keys of all ranges.
    pub fn start_bytes(&self) -> u64 {
        self.start_bytes
    }

    /// Returns all nodes.
    pub fn nodes(&self) -> &[NodeDescriptor] {
        &self.nodes
    }

    /// Returns a node by its id, or `None` if there has been none.
    pub fn node(&self, node: NodeId) -> Option<&NodeDescriptor> {
        self.nodes.iter().find(|known| known.node == node)
    }

    pub(crate) fn add_node(&mut self, node: NodeDescriptor) {
        self.nodes.push(node);
    }

    pub(crate) fn locations_mut(&mut self) -> impl Iterator<Item = &mut NodeLocation> {
        self.nodes.iter_mut().filter_map(|known| known.location.as_mut())
    }

    pub(crate) fn node_mut(&mut self, node: NodeId) -> Option<&mut NodeDescriptor> {
        self.nodes.iter_mut().find(|known| known.node == node)
    }

    /// Returns the control plane's own range, and then all others in the order of their keys.
    pub fn ranges(&self) -> &[RangeDescriptor] {
        &self.ranges
    }

    /// Returns the [listed](Self::ranges) ranges, and then the hidden ones.
    pub fn all_ranges(&self) -> impl Iterator<Item = &RangeDescriptor> {
        self.ranges.iter().chain(self.hidden())
    }

    fn hidden(&self) -> impl Iterator<Item = &RangeDescriptor> {
        self.view.iter().flat_map(|view| view.hidden.values())
    }

    /// Returns a range by its id, or `None` if it does not exist.
    #[inline]
    pub fn get(&self, range: RangeId) -> Option<&RangeDescriptor> {
        match self.index_of(range) {
            Some(at) => Some(&self.ranges[at]),
            None => self.view.as_ref()?.hidden.get(&range),
        }
    }

    #[inline]
    fn index_of(&self, range: RangeId) -> Option<usize> {
        // The first map has each range at the position of its id.
        if self.ranges.get(range.0 as usize).is_some_and(|known| known.range == range) {
            return Some(range.0 as usize);
        }
        self.index_by_start(range)
    }

    #[inline(never)]
    fn index_by_start(&self, range: RangeId) -> Option<usize> {
        self.starts.get(&range).map(|start| self.index_of_key(start))
    }

    fn index_of_key(&self, key: &[u8]) -> usize {
        let head = abbreviate(key, 0);
        self.ranges[1..].partition_point(|RangeDescriptor { start, .. }| {
            let start_head = abbreviate(start, 0);
            if start_head == head { **start <= *key } else { start_head < head }
        })
    }

    fn indexes_of(&self, begin: &[u8], end: Option<&[u8]>) -> ops::Range<usize> {
        let first = self.index_of_key(begin);
        let is_within = |it: &RangeDescriptor| end.is_none_or(|end| begin.max(&it.start) < end);
        first..first + self.ranges[first..].partition_point(is_within)
    }

    /// Returns the ranges with keys from `begin` on and below `end`, in order.
    pub fn overlapping(&self, begin: &[u8], end: Option<&[u8]>) -> &[RangeDescriptor] {
        &self.ranges[self.indexes_of(begin, end)]
    }

    /// Replaces the descriptor of a range that exists, by one with the same keys.
    pub(crate) fn put(&mut self, later: &RangeDescriptor) {
        let known = match self.index_of(later.range) {
            Some(at) => self.ranges.get_mut(at),
            None => self.view.as_mut().and_then(|view| view.hidden.get_mut(&later.range)),
        };
        let known = known.expect("the range exists");
        self.range_changes = self.range_changes + later.version - known.version;
        known.clone_from(later);
    }

    /// Returns true if a plan replaces ranges of this map by new ones with the same keys.
    pub(crate) fn fits(&self, plan: &Plan) -> bool {
        plan.fits(|range| self.get(range), self.is_view())
    }

    /// Replaces the parents of a plan by its children.
    pub(crate) fn retire(&mut self, parents: &[Parent], children: &[RangeDescriptor]) {
        let Some(view) = &mut self.view else { return self.splice(children) };
        let (hidden, listed): (Vec<_>, Vec<_>) = children.iter().cloned().partition(is_hidden);
        self.range_changes += changes_of(&hidden);
        view.hidden.extend(hidden.into_iter().map(|it| (it.range, it)));
        for parent in parents {
            self.range_changes -= changes_of(&view.hidden.remove(&parent.range));
        }
        self.splice(&listed);
    }

    /// Replaces neighbouring ranges by others that hold the same keys.
    fn splice(&mut self, children: &[RangeDescriptor]) {
        let Some((first, last)) = children.first().zip(children.last()) else { return };
        let replaced = self.indexes_of(&first.start, last.end.as_deref());
        self.range_changes += changes_of(children);
        self.range_changes -= changes_of(&self.ranges[replaced.clone()]);
        self.start_bytes += start_bytes_of(children);
        self.start_bytes -= start_bytes_of(&self.ranges[replaced.clone()]);
        for retired in self.ranges.splice(replaced, children.iter().cloned()) {
            self.starts.remove(&retired.range);
        }
        self.starts.extend(children.iter().map(|known| (known.range, known.start.clone())));
    }

    /// Returns the range that holds a key.
    pub fn find(&self, key: &[u8]) -> &RangeDescriptor {
        &self.ranges[self.index_of_key(key)]
    }

    /// Returns the range with the last keys below `end`, or the last range if `end` is `None`.
    pub fn find_before(&self, end: Option<&[u8]>) -> &RangeDescriptor {
        let keyed = &self.ranges[1..];
        let after = end.map_or(keyed.len(), |end| {
            keyed.partition_point(|descriptor| *descriptor.start < *end)
        });
        &keyed[after.saturating_sub(1)]
    }
}

impl RangeMap {
    /// Encodes the map for a snapshot.
    pub fn to_bytes(&self) -> Bytes {
        postcard::to_vec(self).expect("a range map always encodes").into()
    }

    /// Decodes the output of [`RangeMap::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no range map. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        let map: Self = decode_cold(bytes)?;
        map.check()?;
        Ok(map)
    }

    /// Checks that the map is one that a cluster can have: the control plane's range, and ranges
    /// that cover the key space without overlap.
    pub fn check(&self) -> Result<(), WireError> {
        self.all_ranges().try_for_each(RangeDescriptor::check)?;
        self.nodes.iter().try_for_each(NodeDescriptor::check)?;
        let distinct: BTreeSet<_> = self.nodes.iter().map(|known| known.node).collect();
        if distinct.len() < self.nodes.len() {
            return Err(WireError::Invalid("a range map has a node twice"));
        }
        let has_valid_ids = self.starts.len() == self.ranges.len()
            && self.hidden().all(|known| !self.starts.contains_key(&known.range))
            && self.all_ranges().all(|known| known.range < self.layout.next_id());
        let [control, keyed @ ..] = &self.ranges[..] else {
            return Err(WireError::Invalid("a range map is empty"));
        };
        let is_control =
            control.range == RangeId::CONTROL && control.end.as_deref() == Some(&control.start[..]);
        let adjoin = keyed.windows(2).all(|pair| {
            pair[0].end.as_ref() == Some(&pair[1].start) && pair[0].start < pair[1].start
        });
        let begins = keyed.first().is_some_and(|first| first.start.is_empty());
        let ends = keyed.last().is_some_and(|last| last.end.is_none());
        if has_valid_ids && is_control && adjoin && begins && ends {
            self.layout.check(|plan| self.fits(plan))
        } else {
            Err(WireError::Invalid("the ranges of a map do not cover the keys, each once"))
        }
    }
}

/// Returns how often some ranges have changed. It wraps, because the versions may be unchecked.
fn changes_of<'a>(ranges: impl IntoIterator<Item = &'a RangeDescriptor>) -> u64 {
    let changes = ranges.into_iter().map(|range| range.version.wrapping_sub(FIRST_EPOCH));
    changes.fold(0, u64::wrapping_add)
}

fn is_hidden(known: &RangeDescriptor) -> bool {
    known.range != RangeId::CONTROL && known.end.as_ref() == Some(&known.start)
}

fn start_bytes_of(ranges: &[RangeDescriptor]) -> u64 {
    ranges.iter().map(|range| range.start.len() as u64).sum()
}

#[cfg(test)]
mod tests {
    use palisade_wire::{NodeId, ShardId};

    use super::*;
    use crate::{Bootstrap, MapUpdate};
    use palisade_wire::{Mode, PeerAddress};

    fn map() -> RangeMap {
        Bootstrap { nodes: (0..3).map(NodeId).collect(), shards: 2, ranges_per_mode: 3, only: None }
            .range_map()
    }

    #[test]
    fn key_belongs_to_exactly_one_range() {
        let map = map();
        let keys = (0..=255u8).flat_map(|byte| [vec![byte], vec![byte, 0], vec![byte, 255, 7]]);
        for key in keys.chain([Vec::new()]) {
            let holders: Vec<_> = map.ranges().iter().filter(|range| range.holds(&key)).collect();
            assert_eq!(holders, [map.find(&key)], "{key:?}");
        }
    }

    #[test]
    fn leaders_and_modes_are_spread_over_nodes_and_shards() {
        let map = map();
        for mode in [Mode::Raft, Mode::Chain] {
            let ranges = map.ranges()[1..].iter().filter(|range| range.mode == mode);
            let firsts: Vec<_> = ranges.map(|range| range.members[0]).collect();
            let at = |node, shard| PeerAddress { node: NodeId(node), shard: ShardId(shard) };
            assert_eq!(firsts, [at(0, 0), at(1, 1), at(2, 0)], "{mode}");
        }
    }

    #[test]
    fn decoding_refuses_maps_that_no_cluster_can_have() {
        let decoded = |change: fn(&mut Vec<RangeDescriptor>)| {
            let mut map = map();
            change(&mut map.ranges);
            RangeMap::from_bytes(&map.to_bytes())
        };
        assert_eq!(decoded(|_| {}).unwrap(), map());
        assert!(decoded(Vec::clear).is_err());
        assert!(decoded(|ranges| ranges.truncate(1)).is_err());
        assert!(decoded(|ranges| ranges.swap(1, 2)).is_err());
        assert!(decoded(|ranges| drop(ranges.remove(2))).is_err());
        assert!(decoded(|ranges| ranges[1].start = vec![0]).is_err());
        assert!(decoded(|ranges| ranges[3].members.clear()).is_err());
        assert!(decoded(|ranges| ranges[3].version = u64::MAX).is_err());
        assert!(decoded(|ranges| ranges[3].members[1] = ranges[3].members[0]).is_err());
    }

    #[test]
    fn install_ignores_descriptor_that_no_change_leads_to() {
        let (mut installed, original) = (map(), map());
        let chain = |range: &&RangeDescriptor| range.mode == Mode::Chain;
        let mut later = original.ranges().iter().find(chain).unwrap().clone();
        later.members.remove(1);
        later.epoch += 1;
        later.version += 1;
        for change in [
            |range: &mut RangeDescriptor| range.start = vec![0xFF; 9],
            |range: &mut RangeDescriptor| range.end = None,
            |range: &mut RangeDescriptor| {
                range.mode = if range.mode == Mode::Raft { Mode::Chain } else { Mode::Raft };
            },
            |range: &mut RangeDescriptor| (range.epoch, range.version) = (3, 3),
            |range: &mut RangeDescriptor| range.members.swap(0, 1),
            |range: &mut RangeDescriptor| range.members[1].node = NodeId(9),
        ] {
            let mut other = later.clone();
            change(&mut other);
            installed.install(&MapUpdate::Range(other));
            assert_eq!(installed, original);
        }
        installed.install(&MapUpdate::Range(later.clone()));
        assert_eq!(installed.get(later.range), Some(&later));
    }
}
