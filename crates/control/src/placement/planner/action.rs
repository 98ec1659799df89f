//! A proposal of the planner, with all that it affects.

use palisade_map::{Change, RangeDescriptor};
use palisade_wire::{Mode, PeerAddress, RangeId, ShardId};

use super::shard_record::Shift;
use crate::Reason;

/// What the planner wants done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proposal {
    /// A change of the range map.
    Change(Change, Reason),
    /// A transfer of a Raft leadership, which the map does not record.
    Transfer {
        /// The range.
        range: RangeId,
        /// The next leader.
        to: PeerAddress,
        /// The number of recent proposals for the range, which may have been lost.
        tries: u32,
    },
}

/// The move of one leader or head to another member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) range: RangeId,
    pub(super) from: PeerAddress,
    pub(super) to: PeerAddress,
    /// The number of earlier proposals, which may have been lost.
    pub(super) tries: u32,
}

/// A proposal, with the range and the shards that it affects.
pub(super) struct Action {
    pub(super) proposal: Proposal,
    pub(super) range: RangeId,
    pub(super) shards: Vec<PeerAddress>,
    /// The load that it moves between these shards. `None` if that is unknown.
    pub(super) shifts: Option<Vec<Shift>>,
    /// True if it is made for an even load, at least in part.
    pub(super) evens_load: bool,
    /// The shards that send the data of the range to other nodes, or receive it.
    pub(super) copiers: Vec<PeerAddress>,
    /// The replica that is to lead after the move of the leader's.
    pub(super) next_leader: Option<PeerAddress>,
    /// The keys at which the parts of a split are to split again, in ascending order.
    pub(super) later_keys: Vec<Vec<u8>>,
}

impl Action {
    pub(super) fn change(known: &RangeDescriptor, change: Change, reason: Reason) -> Self {
        let mut shards = known.members.clone();
        let numbers = change.layout_shards().unwrap_or_default();
        shards.extend(numbers.iter().flat_map(|shard| known.members_on(*shard)));
        if let Change::Place { placement, .. } = &change {
            shards.extend(&placement.replicas);
        }
        Self::new(Proposal::Change(change, reason), known.range, shards)
    }

    /// Returns the action that passes on a Raft leadership or the head of a chain.
    pub(super) fn lead(known: &RangeDescriptor, step: Step, reason: Reason) -> Self {
        let Step { range, from, to, tries } = step;
        if known.mode == Mode::Chain {
            let change = Change::SetHead { range, version: known.version, head: to.node };
            return Self::change(known, change, reason);
        }
        Self::new(Proposal::Transfer { range, to, tries }, range, vec![from, to])
    }

    /// Returns a split whose upper part goes to the shards with the number `upper`.
    pub(super) fn split(
        known: &RangeDescriptor,
        key: Vec<u8>,
        upper: ShardId,
        reason: Reason,
    ) -> Self {
        let (&RangeDescriptor { range, version, .. }, shards) = (known, [known.shard(), upper]);
        Self::change(known, Change::Split { range, version, key, shards, is_chosen: false }, reason)
    }

    /// Returns the split at the middle one of some keys, which leaves all load where it is. The
    /// keys ascend, and each of them divides the range.
    pub(super) fn divide(known: &RangeDescriptor, mut keys: Vec<Vec<u8>>, reason: Reason) -> Self {
        let key = keys.remove(keys.len() / 2);
        Self {
            later_keys: keys,
            ..Self::split(known, key, known.shard(), reason).shifting(Vec::new())
        }
    }

    pub(super) fn shifting(self, shifts: Vec<Shift>) -> Self {
        Self { shifts: Some(shifts), ..self }
    }

    /// Returns the bytes that a shard receives, or that the leader sends to all new replicas.
    pub(super) fn copied_bytes(&self, at: PeerAddress) -> u64 {
        if !self.copiers.contains(&at) {
            return 0;
        }
        let mut shifts = self.shifts.iter().flatten();
        let all_bytes = shifts.clone().fold(0, |sum, it| it.bytes.saturating_add(sum));
        shifts.find(|it| it.to == at).map_or(all_bytes, |it| it.bytes)
    }

    /// Returns true if it replaces ranges by others on the same nodes.
    pub(super) fn is_plan(&self) -> bool {
        use Change::{ChangeShard, Merge, Split};
        matches!(
            self.proposal,
            Proposal::Change(Split { .. } | Merge { .. } | ChangeShard { .. }, _)
        )
    }

    fn new(proposal: Proposal, range: RangeId, mut shards: Vec<PeerAddress>) -> Self {
        shards.sort_unstable();
        shards.dedup();
        let (shifts, evens_load, copiers, next_leader, later_keys) = Default::default();
        Self { proposal, range, shards, shifts, evens_load, copiers, next_leader, later_keys }
    }
}
