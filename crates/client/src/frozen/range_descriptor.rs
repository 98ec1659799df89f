//! A range of the key space, and its replicas.

use bytes::Bytes;
use palisade_map as map;
use palisade_wire::{
    Generation, Mode, NodeId, Origin, PeerAddress, RangeId, Span, WireError, decode_cold,
};
use serde::{Deserialize, Serialize};

use super::{commit::Commit, placement::Placement};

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

    /// Returns the epoch and its members.
    #[deprecated = "use the fields `epoch` and `members`"]
    pub fn membership(&self) -> Membership {
        Membership { epoch: self.epoch, members: self.members.clone() }
    }

    /// Encodes several descriptors.
    #[deprecated = "use `RangeMap::to_bytes`, or serde"]
    #[expect(clippy::missing_panics_doc, reason = "all fields can be encoded")]
    pub fn to_bytes<'a>(descriptors: impl Iterator<Item = &'a Self>) -> Bytes {
        let all: Vec<_> = descriptors.collect();
        postcard::to_vec(&all).expect("a descriptor always encodes").into()
    }

    /// Decodes the output of [`RangeDescriptor::to_bytes`].
    ///
    /// # Errors
    ///
    /// If the bytes are no list of descriptors. Not retryable.
    #[deprecated = "use `RangeMap::from_bytes`, or serde"]
    pub fn from_bytes(bytes: &[u8]) -> Result<Vec<Self>, WireError> {
        decode_cold(bytes)
    }

    /// Returns true if all replicas of the placement are full copies.
    fn holds_placement(&self) -> bool {
        let mut wanted = self.placement.replicas.iter();
        wanted.all(|replica| self.full_copies().contains(replica))
    }

    pub(super) fn of(descriptor: map::RangeDescriptor) -> Self {
        let map::RangeDescriptor {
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
        } = descriptor;
        Self {
            range,
            mode,
            version,
            epoch,
            start,
            end,
            members,
            placement: Placement::of(placement),
            replaced,
            is_moving,
            is_tail_new,
            is_switching,
            origin,
        }
    }
}

/// The members of a range in one epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// As [`RangeDescriptor::epoch`].
    pub epoch: u64,
    /// As [`RangeDescriptor::members`].
    pub members: Vec<PeerAddress>,
}
