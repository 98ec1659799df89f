//! The map of all ranges.

use std::collections::BTreeSet;

use bytes::Bytes;
use palisade_wire::{
    Commit, Generation, MAX_COUNT, Mode, NodeId, Origin, PeerAddress, RangeId, Span, WireError,
    decode_cold,
};
use serde::{Deserialize, Serialize};

use crate::{
    NodeDescriptor, NodeLocation, Placement,
    version::{FIRST_EPOCH, VERSIONS},
};

/// A range: its keys, its replication mode and its replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeDescriptor {
    /// The id of the range.
    pub range: RangeId,
    /// The replication mode.
    pub mode: Mode,
    /// Rises by one with every change of this descriptor.
    pub version: u64,
    /// Rises by one with every change of a chain's members, and with every [`Placement`] of a Raft
    /// group. Its high part is the [`Generation`]: a change of the mode begins another one.
    pub epoch: u64,
    /// The first key of the range.
    pub start: Vec<u8>,
    /// The first key after the range, or `None` for the last range. The control plane's own range
    /// holds no keys: its end equals its start.
    pub end: Option<Vec<u8>>,
    /// The voters of a Raft group, or the members of a chain from head to tail. While a Raft group
    /// moves, its log has the current voters.
    pub members: Vec<PeerAddress>,
    /// Where the replicas should be.
    pub placement: Placement,
    /// Replicas of a chain that its placement replaces. Those that were removed may join again
    /// until the chain has reached its placement, so that it does not run short of copies.
    pub replaced: Vec<PeerAddress>,
    /// True until a Raft group has reached its placement. A chain does so member by member.
    pub is_moving: bool,
    /// True if the last member of a chain has joined, and may lack committed entries. It is no full
    /// copy then.
    pub is_tail_new: bool,
    /// True until a change of the replication mode has taken effect. The range stops for it.
    pub is_switching: bool,
    /// How the present generation began. `None` in the first one.
    pub origin: Option<Origin>,
}

impl RangeDescriptor {
    /// Returns a range of the cluster's first map.
    pub(crate) fn first(
        (range, mode): (RangeId, Mode),
        (start, end): (Vec<u8>, Option<Vec<u8>>),
        members: Vec<PeerAddress>,
    ) -> Self {
        let placement = Placement { replicas: members.clone(), learners: Vec::new() };
        let (version, epoch) = (FIRST_EPOCH, FIRST_EPOCH);
        let (is_moving, is_tail_new) = (false, false);
        let replaced = Vec::new();
        let (is_switching, origin) = (false, None);
        Self {
            range,
            mode,
            version,
            epoch,
            start,
            end,
            members,
            placement,
            replaced,
            is_moving,
            is_tail_new,
            is_switching,
            origin,
        }
    }

    /// Returns the generation: how often the range has changed its replication mode.
    pub fn generation(&self) -> Generation {
        Generation::of(self.epoch)
    }

    /// Returns the replication mode that the range has in a generation.
    pub fn mode_in(&self, generation: Generation) -> Mode {
        generation.mode((self.generation(), self.mode))
    }

    /// Returns true if a key belongs to the range.
    pub fn holds(&self, key: &[u8]) -> bool {
        *self.start <= *key && self.end.as_ref().is_none_or(|end| *key < **end)
    }

    /// Returns true if all keys of a commit belong to the range.
    pub fn holds_all_of(&self, commit: &Commit) -> bool {
        let mut spans = commit.deleted_spans().iter();
        let holds_end = |span: &Span| match (&self.end, &span.end) {
            (Some(end), Some(other)) => other[..] <= end[..],
            (end, _) => end.is_none(),
        };
        // No key lies below `[0]`.
        let holds_begin = |span: &Span| self.start[..] <= span.begin[..] || self.start[..] == [0];
        commit.keys().all(|key| self.holds(key))
            && spans.all(|span| holds_begin(span) && holds_end(span))
    }

    /// Returns the members that hold all committed entries. Any one of them can continue a chain.
    pub fn full_copies(&self) -> &[PeerAddress] {
        &self.members[..self.members.len() - usize::from(self.is_tail_new)]
    }

    /// Returns true if the range has a replica at this address, or may have one.
    pub fn is_at(&self, at: PeerAddress) -> bool {
        self.members.contains(&at) || self.placement.contains(at) || self.replaced.contains(&at)
    }

    /// Returns true if a replica may become a member of the chain.
    pub fn may_join(&self, replica: PeerAddress) -> bool {
        let is_wanted = self.placement.replicas.contains(&replica);
        (is_wanted || self.replaced.contains(&replica)) && !self.members.contains(&replica)
    }

    /// Returns a member of a chain that is not needed any more, once all others hold the data.
    pub fn surplus_member(&self) -> Option<PeerAddress> {
        let mut members = self.members.iter();
        let surplus = members.find(|member| !self.placement.replicas.contains(member));
        surplus.copied().filter(|_| self.mode == Mode::Chain && self.holds_placement())
    }

    /// Returns true if the range has a replica on a node, or may need it.
    pub fn is_on(&self, node: NodeId) -> bool {
        self.is_at(PeerAddress { node, shard: self.members[0].shard })
    }

    /// Returns true if the range has reached its placement, and does not change its replication
    /// mode. Some of its replicas may be down.
    pub fn is_in_place(&self) -> bool {
        !self.is_switching
            && !self.is_moving
            && self.replaced.is_empty()
            && self.surplus_member().is_none()
    }

    /// Returns true if enough members are live to copy the range: a majority of Raft's voters, or a
    /// full copy of a chain.
    pub fn can_move(&self, is_live: impl Fn(NodeId) -> bool) -> bool {
        let live = self.full_copies().iter().filter(|member| is_live(member.node)).count();
        match self.mode {
            Mode::Raft => 2 * live > self.members.len(),
            Mode::Chain => live > 0,
        }
    }

    /// Returns true if all replicas of the placement are full copies.
    pub(crate) fn holds_placement(&self) -> bool {
        let mut wanted = self.placement.replicas.iter();
        wanted.all(|replica| self.full_copies().contains(replica))
    }

    /// Returns true if a full copy is left without this member.
    pub(crate) fn may_remove(&self, member: PeerAddress) -> bool {
        self.full_copies().iter().any(|other| *other != member)
    }
}

/// All ranges of a cluster, and its nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeMap {
    /// Sorted by range id and by first key. The first is range 0, the control plane's own.
    ranges: Vec<RangeDescriptor>,
    nodes: Vec<NodeDescriptor>,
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
        Self { ranges, nodes: nodes.iter().map(first).collect() }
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

    /// Returns all ranges, the control plane's own first.
    pub fn ranges(&self) -> &[RangeDescriptor] {
        &self.ranges
    }

    /// Returns a range by its id, or `None` if it does not exist.
    pub fn get(&self, range: RangeId) -> Option<&RangeDescriptor> {
        Some(&self.ranges[self.index_of(range)?])
    }

    fn index_of(&self, range: RangeId) -> Option<usize> {
        self.ranges.binary_search_by_key(&range, |descriptor| descriptor.range).ok()
    }

    pub(crate) fn get_mut(&mut self, range: RangeId) -> Option<&mut RangeDescriptor> {
        let at = self.index_of(range)?;
        Some(&mut self.ranges[at])
    }

    /// Returns the range that holds a key.
    pub fn find(&self, key: &[u8]) -> &RangeDescriptor {
        let keyed = &self.ranges[1..];
        let after = keyed.partition_point(|descriptor| *descriptor.start <= *key);
        &keyed[after - 1]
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
        postcard::to_stdvec(self).expect("a range map always encodes").into()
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
    pub(crate) fn check(&self) -> Result<(), WireError> {
        self.ranges.iter().try_for_each(RangeDescriptor::check)?;
        self.nodes.iter().try_for_each(NodeDescriptor::check)?;
        let distinct: BTreeSet<_> = self.nodes.iter().map(|known| known.node).collect();
        if distinct.len() < self.nodes.len() {
            return Err(WireError::Invalid("a range map has a node twice"));
        }
        let rises = self.ranges.windows(2).all(|pair| pair[0].range < pair[1].range);
        let [control, keyed @ ..] = &self.ranges[..] else {
            return Err(WireError::Invalid("a range map is empty"));
        };
        let is_control =
            control.range == RangeId::CONTROL && control.end.as_deref() == Some(&control.start[..]);
        let adjoin = keyed.windows(2).all(|pair| pair[0].end.as_ref() == Some(&pair[1].start));
        let begins = keyed.first().is_some_and(|first| first.start.is_empty());
        let ends = keyed.last().is_some_and(|last| last.end.is_none());
        if rises && is_control && adjoin && begins && ends {
            Ok(())
        } else {
            Err(WireError::Invalid("the ranges of a map do not cover the keys, each once"))
        }
    }
}

impl RangeDescriptor {
    /// Returns true if changes lead from this descriptor to `later`.
    pub(crate) fn may_become(&self, later: &Self) -> bool {
        let (before, after) = (self.generation(), later.generation());
        let is_same =
            self.start == later.start && self.end == later.end && self.mode_in(after) == later.mode;
        if before != after {
            return is_same && before < after;
        }
        if self.mode == Mode::Raft {
            return is_same && self.epoch <= later.epoch;
        }
        // Members are removed anywhere and added at the end. So some of the first members were
        // kept, in their order, and the others were added.
        let mut before = self.members.iter();
        let kept =
            later.members.iter().take_while(|kept| before.any(|member| member == *kept)).count();
        let fewest = (self.members.len() - kept + later.members.len() - kept) as u64;
        let Some(changes) = later.epoch.checked_sub(self.epoch) else { return false };
        // Beyond the fewest, each member that was added was removed again.
        is_same
            && changes >= fewest
            && (changes - fewest).is_multiple_of(2)
            && later.version - self.version >= changes
    }

    pub(crate) fn check(&self) -> Result<(), WireError> {
        let mut distinct = self.members.clone();
        distinct.sort_unstable();
        distinct.dedup();
        if distinct.len() <= usize::from(self.is_tail_new) || distinct.len() < self.members.len() {
            return Err(WireError::Invalid("a range has no member, or one twice"));
        }
        let shard = self.members[0].shard;
        if self.members.iter().any(|member| member.shard != shard)
            || !self.placement.is_sound(shard)
        {
            return Err(WireError::Invalid(
                "a range has no placement, or replicas on other shards",
            ));
        }
        let number = Generation::number_of(self.epoch);
        if !VERSIONS.contains(&self.version) || !(FIRST_EPOCH..=self.version).contains(&number) {
            return Err(WireError::Invalid("a range has an impossible epoch"));
        }
        let is_first = self.generation() == Generation::default();
        if self.epoch >= MAX_COUNT || is_first != self.origin.is_none() {
            return Err(WireError::Invalid("a range has an impossible generation"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::{NodeId, ShardId};

    use super::*;
    use crate::{Bootstrap, MapUpdate};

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
