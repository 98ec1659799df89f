//! One range, as the range map describes it.

use bytes::Bytes;
use palisade_wire::{
    Commit, Generation, MAX_COUNT, Mode, NodeId, Origin, PeerAddress, RangeId, ShardId, Span,
    WireError,
};
use serde::{Deserialize, Serialize};

use crate::{
    Placement,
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
    /// group. Its high part is the [`Generation`]: each seal ends one.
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
    /// True while the range seals its log: for another mode, for another head, or for a plan.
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

    /// Returns the descriptor of a child's replica before the range map has the range. Its
    /// first generation is a Raft group that never elects.
    pub fn of_pending_child(range: RangeId, bounds: &Span, at: PeerAddress) -> Self {
        Self::first((range, Mode::Raft), keys_of(bounds), vec![at])
    }

    /// Returns the keys of the range.
    pub fn bounds(&self) -> Span {
        span_of(&self.start, self.end.as_deref())
    }

    /// Returns the number of the shards that hold the replicas.
    pub fn shard(&self) -> ShardId {
        self.members[0].shard
    }

    /// Returns the addresses that the members would have on the shards of another number.
    pub fn members_on(&self, shard: ShardId) -> impl Iterator<Item = PeerAddress> {
        self.members.iter().map(move |at| PeerAddress { shard, ..*at })
    }

    /// Returns the generation, which rises after each seal and in each recovery.
    pub fn generation(&self) -> Generation {
        Generation::of(self.epoch)
    }

    /// Returns the replication mode that the range has in a generation.
    pub fn mode_in(&self, generation: Generation) -> Mode {
        generation.mode((self.generation(), self.mode))
    }

    /// Returns the first generation after another in which the range has a mode, or `None` if the
    /// generations are used up.
    pub(crate) fn generation_after(&self, before: Generation, mode: Mode) -> Option<Generation> {
        let next = before.next()?;
        if self.mode_in(next) == mode { Some(next) } else { next.next() }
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

    /// Returns true if the range has reached its placement, and is not sealing its log. Some of
    /// its replicas may be down.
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
    pub fn holds_placement(&self) -> bool {
        let mut wanted = self.placement.replicas.iter();
        wanted.all(|replica| self.full_copies().contains(replica))
    }

    /// Returns true if a full copy is left without this member.
    pub fn may_remove(&self, member: PeerAddress) -> bool {
        self.full_copies().iter().any(|other| *other != member)
    }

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

    /// Fails if a decoded descriptor breaks an invariant.
    pub fn check(&self) -> Result<(), WireError> {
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

/// Converts the bounds that the map stores to a span.
pub(crate) fn span_of(start: &[u8], end: Option<&[u8]>) -> Span {
    Span { begin: Bytes::copy_from_slice(start), end: end.map(Bytes::copy_from_slice) }
}

/// Converts a span to the bounds that the map stores.
pub(crate) fn keys_of(bounds: &Span) -> (Vec<u8>, Option<Vec<u8>>) {
    (bounds.begin.to_vec(), bounds.end.as_deref().map(<[u8]>::to_vec))
}
