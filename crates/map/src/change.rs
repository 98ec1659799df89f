//! The changes of the range map.

use std::{mem, slice};

use bytes::Bytes;
use palisade_wire::{
    Generation, Mode, NodeId, Origin, PeerAddress, RangeId, ShardId, WireError, decode_cold,
};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{
    LayoutStep, MapUpdate, NodeLocation, Parent, Placement, RangeDescriptor, RangeMap,
    ReplicaSetting,
};

/// A change of the map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Removes a node from a chain. It may be running: the others begin the new epoch after it has
    /// ceased to serve.
    RemoveFromChain {
        /// The chain's range.
        range: RangeId,
        /// The epoch in which the proposer saw the range. It must still be the present epoch.
        epoch: u64,
        /// The node to remove.
        node: NodeId,
    },
    /// Adds a replica to a chain, as its tail. It must hold nearly all entries.
    AppendToChain {
        /// The chain's range.
        range: RangeId,
        /// The epoch in which the proposer saw the range. It must still be the present epoch.
        epoch: u64,
        /// The replica to add.
        replica: PeerAddress,
    },
    /// Records that the new tail of a chain holds all committed entries.
    CompleteTail {
        /// The chain's range.
        range: RangeId,
        /// The epoch in which the proposer saw the range. It must still be the present epoch.
        epoch: u64,
    },
    /// Chooses where the replicas of a range should be. The range moves there while it serves.
    Place {
        /// The range.
        range: RangeId,
        /// The version in which the proposer saw the range. It must still be the present version.
        version: u64,
        /// The placement.
        placement: Placement,
    },
    /// Begins to change the replication mode of a range. Its log is sealed first.
    SetMode {
        /// The range. The control plane's own stays in Raft mode.
        range: RangeId,
        /// The version in which the proposer saw the range. It must still be the present version.
        version: u64,
        /// The new mode.
        mode: Mode,
    },
    /// Continues a range with a sealed log in its other mode.
    BeginGeneration {
        /// The range.
        range: RangeId,
        /// The epoch in which the proposer saw the range. It must still be the present epoch.
        epoch: u64,
        /// The seal, and the replicas that hold all entries up to it.
        origin: Origin,
    },
    /// Adds a node to the cluster, or replaces the addresses of one that was added. It may already
    /// run, and can take part from then on. Addresses are used from the next start of each other
    /// node on, and by clients that connect later.
    AddNode {
        /// The node. Another one may not have had this number before.
        node: NodeId,
        /// Where to reach it. Without a size, a node that was added keeps its own.
        location: NodeLocation,
    },
    /// Removes a drained node without replicas from the cluster permanently.
    RemoveNode {
        /// The node.
        node: NodeId,
    },
    /// Marks a node as drained, or as usable again. The replicas of a drained node move to others.
    Drain {
        /// The node.
        node: NodeId,
        /// Whether it should hold no replicas.
        is_drained: bool,
    },
    /// Names the zone of a node. The replicas of each range spread over the zones.
    SetZone {
        /// The node.
        node: NodeId,
        /// The name, of at most 64 bytes without control characters. Empty for no zone.
        zone: String,
    },
    /// Records that a Raft group has reached its placement.
    Settle {
        /// The group's range.
        range: RangeId,
        /// The epoch of the placement. It must still be the present epoch.
        epoch: u64,
    },
    /// Replaces a range or a node by the later one of a recovery. From cluster version 20 on.
    Recover(Box<MapUpdate>),
    /// Plans to split a range. This and all following changes need cluster version 20.
    Split {
        /// The range.
        range: RangeId,
        /// The version in which the proposer saw the range. It must still be the present version.
        version: u64,
        /// The first key of the upper half.
        key: Vec<u8>,
        /// The shards of the lower and the upper half.
        shards: [ShardId; 2],
        /// True if no automatic merge may cross the key. If the range begins at the key, only this
        /// is recorded.
        is_chosen: bool,
    },
    /// Plans to merge two neighbours that have the same mode and the same nodes.
    Merge {
        /// The lower and the upper range, in their present versions.
        ranges: [Parent; 2],
        /// The shard of the merged range.
        shard: ShardId,
    },
    /// Plans to move a range to another shard of its nodes, under a new id.
    ChangeShard {
        /// The range.
        range: RangeId,
        /// The version in which the proposer saw the range. It must still be the present version.
        version: u64,
        /// The new shard.
        shard: ShardId,
    },
    /// Makes another member the head of a chain. Its log is sealed first.
    /// With automatic changes off, `HeadBalance` spreads uneven heads again after 30 s.
    SetHead {
        /// The range.
        range: RangeId,
        /// The version in which the proposer saw the range. It must still be the present version.
        version: u64,
        /// The node of the next head.
        head: NodeId,
    },
    /// Switches automatic splits, merges and moves by load on or off.
    SetAutomatic(bool),
    /// Makes the parents of the plan with this id seal their logs.
    SealPlan(RangeId),
    /// Replaces the sealed parents of a plan by its children.
    Succeed {
        /// The id of the plan.
        plan: RangeId,
        /// The index of the seal that all pending children hold durably.
        seal_index: u64,
        /// The node that leads the first child at first.
        leader: NodeId,
    },
    /// Ends the plan with this id. Its parents continue.
    CancelPlan(RangeId),
    /// Sets a number of replicas. An administrator must have split at the bounds of a span.
    SetReplicas(ReplicaSetting),
}

/// The reason why a change was refused. Deterministic: every replica refuses the same changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum InvalidChange {
    /// The range does not exist. Not retryable.
    #[error("there is no such range")]
    NoSuchRange,
    /// The node does not exist. Not retryable.
    #[error("there is no such node")]
    NoSuchNode,
    /// The node is not drained, or a range that moves may have a replica on it. Retryable.
    #[error("the node is not drained, or a range is still moving: drain it, or retry later")]
    InUse,
    /// The range has another replication mode. Not retryable.
    #[error("the change does not exist in the mode of the range")]
    OtherMode,
    /// Another change was applied first. Retryable with the epoch and version of the new map.
    #[error("the range has changed meanwhile")]
    Outdated,
    /// The placement has no replica, two on one node, too many, or some on shards of another
    /// number. Not retryable.
    #[error("the range can't have this placement")]
    InvalidPlacement,
    /// The replica is not in the range's placement. Not retryable.
    #[error("the range should have no replica there")]
    NotPlaced,
    /// The node is not a member. Not retryable.
    #[error("the node is not a member of the range")]
    NotAMember,
    /// No other member holds all entries. Retryable if a new one is being added.
    #[error("no other member of the range holds all entries")]
    LastMember,
    /// The replica is a member already, the tail has nothing to complete, or the node exists. Not
    /// retryable.
    #[error("this has been changed already")]
    Done,
    /// Another change of the range is under way. Retryable.
    #[error("the range moves, changes its mode or lacks a replica: retry once it is in place")]
    NotNow,
    /// The range is the control plane's own. Not retryable.
    #[error("the range can't change its replication mode")]
    FixedMode,
    /// The name of a zone is too long, or has control characters. Not retryable.
    #[error("invalid zone name: use at most 64 bytes, and no control characters")]
    InvalidZone,
    /// The key of a split is outside the range, or the ranges of a merge are no neighbours. Not
    /// retryable.
    #[error("the key does not divide the range, or the ranges are no neighbours")]
    InvalidKey,
    /// The ranges of a merge are on different nodes. Retryable after a move.
    #[error("the ranges are on different nodes: move one to the nodes of the other")]
    OtherNodes,
    /// A node has too few shards for a replica. Retryable after a change of shard, or a move.
    #[error("a node lacks the shard of that number: move the range to a lower shard first")]
    NoSuchShard,
    /// The number of a node's shards can't be corrected. Not retryable.
    #[error(
        "the number of shards can't change once the node has replicas, nor back to that of the \
         first nodes: add a node with a new number"
    )]
    FixedSize,
    /// The range has been sealed thousands of times. Not retryable under its present id.
    #[error(
        "the range has used up its generations in thousands of changes of head or mode, or of \
         cancelled plans: see docs/reference/limits.md"
    )]
    NoGenerations,
    /// A split would exceed [`MAX_RANGES`](crate::MAX_RANGES). Retryable after a merge.
    #[error("the cluster has 32,768 ranges, which is the limit: merge some first")]
    TooManyRanges,
    /// The ranges of a merge have different settings of replicas. Not retryable.
    #[error("the ranges have different settings of replicas")]
    OtherReplicas,
    /// A span is to follow a cluster that has no number of replicas. Not retryable.
    #[error(
        "the cluster has no number of replicas that the span could return to: set one first, or \
         give the span another number"
    )]
    NoClusterReplicas,
}

impl RangeMap {
    /// Applies a change, and returns what has changed.
    ///
    /// # Errors
    ///
    /// [`InvalidChange`], which says if it is retryable. The map is unchanged then.
    pub fn apply(&mut self, change: &Change) -> Result<MapUpdate, InvalidChange> {
        let mut descriptor = match *change {
            Change::RemoveFromChain { range, epoch, node } => {
                self.in_epoch(range, Mode::Chain, epoch)?.remove(node)?
            }
            Change::AppendToChain { range, epoch, replica } => {
                self.in_epoch(range, Mode::Chain, epoch)?.append(replica)?
            }
            Change::CompleteTail { range, epoch } => {
                self.in_epoch(range, Mode::Chain, epoch)?.complete_tail()?
            }
            Change::Settle { range, epoch } => self.in_epoch(range, Mode::Raft, epoch)?.settle()?,
            Change::Place { range, version, ref placement } => {
                let is_known = |node| self.node(node).is_some_and(|known| !known.is_removed);
                if !placement.nodes().all(is_known) {
                    return Err(InvalidChange::NoSuchNode);
                }
                self.check_shards(placement.replicas.iter().chain(&placement.learners).copied())?;
                self.in_version(range, version)?.clone().place(placement)?
            }
            Change::SetMode { range, version, mode } => {
                let switching = self.in_version(range, version)?.clone().set_mode(mode)?;
                // Version 19 keeps no reserve, and its entries must keep their effect.
                if self.layout().number() > 0 && !switching.has_generations_to_switch() {
                    return Err(InvalidChange::NoGenerations);
                }
                switching
            }
            Change::BeginGeneration { range, epoch, ref origin } => {
                self.next_generation(range, epoch, origin)?
            }
            Change::AddNode { node, ref location } => {
                return self.add(node, location.clone()).map(MapUpdate::Node);
            }
            Change::Recover(ref update) => {
                return self
                    .supersede(update)
                    .then(|| (**update).clone())
                    .ok_or(InvalidChange::Done);
            }
            Change::Split { range, version, ref key, shards, is_chosen } => {
                return self.split(Parent { range, version }, key, shards, is_chosen);
            }
            Change::Merge { ranges, shard } => return self.merge(ranges, shard),
            Change::ChangeShard { range, version, shard } => {
                return self.change_shard(Parent { range, version }, shard);
            }
            Change::SetHead { range, version, head } => {
                return self.set_head(Parent { range, version }, head);
            }
            Change::SetAutomatic(is_on) => {
                return Ok(self.step(LayoutStep::Automatic(is_on), Vec::new()));
            }
            Change::SetReplicas(ref setting) => return self.set_replicas(setting),
            Change::SealPlan(plan) => return self.seal_plan(plan),
            Change::Succeed { plan, seal_index, leader } => {
                return self.succeed(plan, seal_index, leader);
            }
            Change::CancelPlan(plan) => return self.cancel_plan(plan),
            Change::RemoveNode { node } => return self.remove_node(node).map(MapUpdate::Node),
            Change::Drain { node, is_drained } => {
                return self.drain(node, is_drained).map(MapUpdate::Node);
            }
            Change::SetZone { node, ref zone } => {
                return self.set_zone(node, zone).map(MapUpdate::Node);
            }
        };
        debug_assert!(
            self.get(descriptor.range).is_some_and(|known| (&known.start, &known.end)
                == (&descriptor.start, &descriptor.end)
                && known.epoch <= descriptor.epoch),
            "the bounds of a range never change, and its epoch never decreases"
        );
        descriptor.keep_replaced();
        descriptor.version += 1;
        if self.layout().is_resuming(descriptor.range) && !descriptor.is_switching {
            return Ok(self.step(LayoutStep::Resumed(descriptor.range), vec![descriptor]));
        }
        self.put(&descriptor);
        Ok(MapUpdate::Range(descriptor))
    }

    /// Returns a sealed range as it continues.
    fn next_generation(
        &self,
        range: RangeId,
        epoch: u64,
        origin: &Origin,
    ) -> Result<RangeDescriptor, InvalidChange> {
        let mode = self.get(range).ok_or(InvalidChange::NoSuchRange)?.mode;
        let (known, layout) = (self.in_epoch(range, mode, epoch)?, self.layout());
        if layout.plan_of(range).is_some_and(|plan| plan.is_sealing) {
            return Err(InvalidChange::NotNow);
        }
        let (mut origin, head) = (origin.clone(), layout.next_head(range));
        let first = origin.founders.iter().position(|founder| Some(founder.node) == head);
        origin.founders.rotate_left(first.unwrap_or(0));
        known.begin_generation(&origin, if layout.is_resuming(range) { mode } else { mode.other() })
    }

    /// Returns a range that is in this version.
    pub(crate) fn in_version(
        &self,
        range: RangeId,
        version: u64,
    ) -> Result<&RangeDescriptor, InvalidChange> {
        let known = self.get(range).ok_or(InvalidChange::NoSuchRange)?;
        (known.version == version).then_some(known).ok_or(InvalidChange::Outdated)
    }

    /// Returns a range that has this mode and is in this epoch.
    fn in_epoch(
        &self,
        range: RangeId,
        mode: Mode,
        epoch: u64,
    ) -> Result<RangeDescriptor, InvalidChange> {
        let descriptor = self.get(range).ok_or(InvalidChange::NoSuchRange)?;
        if descriptor.mode != mode {
            return Err(InvalidChange::OtherMode);
        }
        if descriptor.epoch != epoch {
            return Err(InvalidChange::Outdated);
        }
        Ok(descriptor.clone())
    }
}

impl RangeDescriptor {
    fn remove(mut self, node: NodeId) -> Result<Self, InvalidChange> {
        let place = self.members.iter().position(|member| member.node == node);
        let place = place.ok_or(InvalidChange::NotAMember)?;
        if !self.may_remove(self.members[place]) {
            return Err(InvalidChange::LastMember);
        }
        self.is_tail_new &= place + 1 < self.members.len();
        self.members.remove(place);
        self.epoch += 1;
        Ok(self)
    }

    fn append(mut self, replica: PeerAddress) -> Result<Self, InvalidChange> {
        if self.members.contains(&replica) {
            return Err(InvalidChange::Done);
        }
        if !self.may_join(replica) {
            return Err(InvalidChange::NotPlaced);
        }
        if self.is_tail_new {
            return Err(InvalidChange::NotNow);
        }
        self.members.push(replica);
        self.is_tail_new = true;
        self.epoch += 1;
        Ok(self)
    }

    fn complete_tail(mut self) -> Result<Self, InvalidChange> {
        if !self.is_tail_new {
            return Err(InvalidChange::Done);
        }
        self.is_tail_new = false;
        Ok(self)
    }

    fn settle(mut self) -> Result<Self, InvalidChange> {
        if !self.is_moving {
            return Err(InvalidChange::Done);
        }
        self.members.clone_from(&self.placement.replicas);
        self.is_moving = false;
        Ok(self)
    }

    fn set_mode(mut self, mode: Mode) -> Result<Self, InvalidChange> {
        // The members of a short chain would be the only voters of the Raft group. One of them
        // could go on alone before, but not after.
        if !self.is_in_place() || !self.holds_placement() {
            return Err(InvalidChange::NotNow);
        }
        if self.mode == mode {
            return Err(InvalidChange::Done);
        }
        if self.range == RangeId::CONTROL {
            return Err(InvalidChange::FixedMode);
        }
        Generation::of(self.epoch).next().ok_or(InvalidChange::NoGenerations)?;
        self.is_switching = true;
        Ok(self)
    }

    fn begin_generation(mut self, origin: &Origin, mode: Mode) -> Result<Self, InvalidChange> {
        if !self.is_switching {
            return Err(InvalidChange::Done);
        }
        let has_founders = origin.founders.iter().all(|founder| self.members.contains(founder));
        if origin.founders.is_empty() || !has_founders {
            return Err(InvalidChange::NotAMember);
        }
        let generation =
            self.generation_after(self.generation(), mode).ok_or(InvalidChange::NoGenerations)?;
        self.mode = mode;
        self.epoch = generation.first_epoch();
        self.members.clone_from(&origin.founders);
        self.origin = Some(origin.clone());
        (self.is_switching, self.is_tail_new) = (false, false);
        self.replaced.clear();
        // A member may have been lost meanwhile. A chain adds the others one by one.
        let Placement { replicas, learners } = &self.placement;
        let is_complete = learners.is_empty() && replicas.iter().all(|r| self.members.contains(r));
        self.is_moving = self.mode == Mode::Raft && !is_complete;
        Ok(self)
    }

    fn place(mut self, placement: &Placement) -> Result<Self, InvalidChange> {
        if self.is_switching {
            return Err(InvalidChange::NotNow);
        }
        if !placement.is_sound(self.members[0].shard) {
            return Err(InvalidChange::InvalidPlacement);
        }
        let before = mem::replace(&mut self.placement, placement.clone());
        match self.mode {
            Mode::Raft => {
                self.is_moving = true;
                self.epoch += 1;
            }
            // Some of them may be down for a moment.
            Mode::Chain if self.replaced.is_empty() => self.replaced = before.replicas,
            Mode::Chain => {}
        }
        Ok(self)
    }

    /// Decides which replicas outside the placement may join the chain again: none if the chain
    /// holds its placement, or else all that have been members since.
    pub(crate) fn keep_replaced(&mut self) {
        if self.mode == Mode::Raft || self.holds_placement() {
            return self.replaced.clear();
        }
        self.replaced.extend(&self.members);
        self.replaced.sort_unstable();
        self.replaced.dedup();
        self.replaced.retain(|replica| !self.placement.contains(*replica));
    }
}

impl Change {
    /// Returns true if an administrator may ask for the change. The others follow from what
    /// replicas report, and would lose data if that is not so.
    pub fn is_for_administrators(&self) -> bool {
        match self {
            Self::RemoveFromChain { .. }
            | Self::Place { .. }
            | Self::SetMode { .. }
            | Self::AddNode { .. }
            | Self::RemoveNode { .. }
            | Self::SetZone { .. }
            | Self::Split { .. }
            | Self::Merge { .. }
            | Self::ChangeShard { .. }
            | Self::SetHead { .. }
            | Self::SetAutomatic(_)
            | Self::SetReplicas(_)
            | Self::Drain { .. } => true,
            Self::AppendToChain { .. }
            | Self::CompleteTail { .. }
            | Self::BeginGeneration { .. }
            | Self::Recover(_)
            | Self::SealPlan(_)
            | Self::Succeed { .. }
            | Self::CancelPlan(_)
            | Self::Settle { .. } => false,
        }
    }

    /// Returns the shards that an administrator's change of the layout names, or `None` for other
    /// changes.
    pub fn layout_shards(&self) -> Option<&[ShardId]> {
        match self {
            Self::Split { shards, .. } => Some(shards),
            Self::Merge { shard, .. } | Self::ChangeShard { shard, .. } => {
                Some(slice::from_ref(shard))
            }
            Self::SetHead { .. } | Self::SetAutomatic(_) | Self::SetReplicas(_) => Some(&[]),
            _ => None,
        }
    }

    /// Encodes the change for the log and for requests.
    pub fn to_bytes(&self) -> Bytes {
        postcard::to_vec(self).expect("a change always encodes").into()
    }

    /// Decodes the output of [`Change::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no change, or if bytes follow it. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        decode_cold(bytes)
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::ShardId;

    use super::*;
    use crate::Bootstrap;

    fn map() -> RangeMap {
        Bootstrap { nodes: (0..4).map(NodeId).collect(), shards: 1, ranges_per_mode: 1, only: None }
            .range_map()
    }

    fn first(map: &RangeMap, mode: Mode) -> RangeDescriptor {
        map.ranges()[1..].iter().find(|range| range.mode == mode).unwrap().clone()
    }

    #[test]
    fn removal_increments_epoch_and_rejects_old_epoch() {
        let mut map = map();
        let chain = first(&map, Mode::Chain);
        let change =
            Change::RemoveFromChain { range: chain.range, epoch: 1, node: chain.members[1].node };
        assert_eq!(Change::from_bytes(&change.to_bytes()).unwrap(), change);
        map.apply(&change).unwrap();
        let now = map.get(chain.range).unwrap();
        assert_eq!((now.epoch, now.members.len()), (2, 2));
        assert_eq!(map.apply(&change), Err(InvalidChange::Outdated));
    }

    #[test]
    fn removal_rejects_raft_range_nonmember_and_last_member() {
        let mut map = map();
        let raft = first(&map, Mode::Raft).range;
        let remove = |range, epoch, node| Change::RemoveFromChain { range, epoch, node };
        assert_eq!(map.apply(&remove(raft, 1, NodeId(0))), Err(InvalidChange::OtherMode));
        let chain = first(&map, Mode::Chain).range;
        assert_eq!(map.apply(&remove(chain, 1, NodeId(9))), Err(InvalidChange::NotAMember));
        map.apply(&remove(chain, 1, NodeId(0))).unwrap();
        map.apply(&remove(chain, 2, NodeId(1))).unwrap();
        assert_eq!(map.apply(&remove(chain, 3, NodeId(2))), Err(InvalidChange::LastMember));
    }

    #[test]
    fn install_accepts_every_sequence_of_changes() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..200 {
            let (mut changed, mut installed) = (map(), map());
            let mode = if random.bool() { Mode::Raft } else { Mode::Chain };
            let range = first(&changed, mode).range;
            for _ in 0..random.usize(1..12) {
                let known = changed.get(range).unwrap();
                let RangeDescriptor { epoch, version, mode, .. } = *known;
                let founders = known.members[random.usize(0..known.members.len())..].to_vec();
                let origin = Origin { index: 7, term: 1, founders };
                let replica = at(random.u16(0..4));
                let nodes = random.choose_multiple(0..4, 3);
                let _ = changed.apply(&match random.u8(0..9) {
                    0 => Change::RemoveFromChain { range, epoch, node: replica.node },
                    1 => Change::AppendToChain { range, epoch, replica },
                    2 => Change::CompleteTail { range, epoch },
                    3 => Change::Settle { range, epoch },
                    4 => Change::SetMode { range, version, mode: mode.other() },
                    5 | 6 => Change::BeginGeneration { range, epoch, origin },
                    _ => Change::Place { range, version, placement: placement(&nodes) },
                });
                if random.bool() {
                    changed.updates().iter().for_each(|update| installed.install(update));
                    assert_eq!(installed, changed);
                }
            }
        }
    }

    #[test]
    fn new_tail_is_no_full_copy_until_completed() {
        let mut map = map();
        let chain = first(&map, Mode::Chain);
        let (range, [first, second, third]) = (chain.range, chain.members[..].try_into().unwrap());
        let remove = |epoch, member: PeerAddress| {
            let node = member.node;
            Change::RemoveFromChain { range, epoch, node }
        };
        map.apply(&remove(1, first)).unwrap();
        map.apply(&remove(2, second)).unwrap();
        let append = |epoch, replica| Change::AppendToChain { range, epoch, replica };
        assert_eq!(map.apply(&append(3, third)), Err(InvalidChange::Done));
        map.apply(&append(3, first)).unwrap();
        assert_eq!(map.apply(&append(4, second)), Err(InvalidChange::NotNow));
        assert_eq!(map.apply(&remove(4, third)), Err(InvalidChange::LastMember));
        map.apply(&Change::CompleteTail { range, epoch: 4 }).unwrap();
        map.apply(&remove(4, third)).unwrap();
        assert_eq!(map.get(range).unwrap().members, [first]);
    }

    #[test]
    fn mode_changes_once_the_log_is_sealed() {
        let mut map = map();
        let RangeDescriptor { range, members, .. } = first(&map, Mode::Raft);
        let set = |version, mode| Change::SetMode { range, version, mode };
        let founders = members[1..].to_vec();
        let origin = Origin { index: 7, term: 3, founders: founders.clone() };
        let begin = |epoch| Change::BeginGeneration { range, epoch, origin: origin.clone() };
        assert_eq!(map.apply(&begin(1)), Err(InvalidChange::Done));
        assert_eq!(map.apply(&set(1, Mode::Raft)), Err(InvalidChange::Done));
        map.apply(&set(1, Mode::Chain)).unwrap();
        assert_eq!(map.apply(&set(2, Mode::Chain)), Err(InvalidChange::NotNow));
        let placement = placement(&[0, 1, 3]);
        let place = Change::Place { range, version: 2, placement };
        assert_eq!(map.apply(&place), Err(InvalidChange::NotNow));
        map.apply(&begin(1)).unwrap();
        let chain = map.get(range).unwrap();
        assert_eq!((chain.mode, &chain.members), (Mode::Chain, &founders));
        assert_eq!(Generation::number_of(chain.epoch), 1);
        // Two voters could lose one less than a chain of two.
        assert_eq!(map.apply(&set(3, Mode::Raft)), Err(InvalidChange::NotNow));
        let control = Change::SetMode { range: RangeId::CONTROL, version: 1, mode: Mode::Chain };
        assert_eq!(map.apply(&control), Err(InvalidChange::FixedMode));
    }

    #[test]
    fn added_node_keeps_its_registrars() {
        let mut map = map();
        let location = |client_port| NodeLocation {
            host: std::net::Ipv4Addr::LOCALHOST.into(),
            client_port,
            peer_port: 1,
            size: None,
        };
        let add = |node, port| Change::AddNode { node: NodeId(node), location: location(port) };
        map.apply(&Change::Drain { node: NodeId(1), is_drained: true }).unwrap();
        map.apply(&add(9, 7)).unwrap();
        map.apply(&add(9, 8)).unwrap();
        let added = map.nodes().last().unwrap();
        assert_eq!(added.location, Some(location(8)));
        assert_eq!(added.registrars, [0, 2, 3].map(NodeId));
        assert_eq!(map.apply(&add(9, 8)), Err(InvalidChange::Done));
        assert_eq!(map.apply(&add(0, 8)), Err(InvalidChange::Done));
    }

    fn at(node: u16) -> PeerAddress {
        PeerAddress { node: NodeId(node), shard: ShardId(0) }
    }

    fn placement(nodes: &[u16]) -> Placement {
        Placement { replicas: nodes.iter().copied().map(at).collect(), learners: Vec::new() }
    }

    #[test]
    fn raft_group_settles_in_its_latest_placement() {
        let mut map = map();
        let RangeDescriptor { range, .. } = first(&map, Mode::Raft);
        let place = |version, nodes: &[u16]| {
            let placement = placement(nodes);
            Change::Place { range, version, placement }
        };
        map.apply(&place(1, &[1, 2, 3])).unwrap();
        assert_eq!(map.apply(&place(1, &[0, 1])), Err(InvalidChange::Outdated));
        map.apply(&place(2, &[0, 2, 3])).unwrap();
        let settle = |epoch| Change::Settle { range, epoch };
        assert_eq!(map.apply(&settle(2)), Err(InvalidChange::Outdated));
        map.apply(&settle(3)).unwrap();
        let settled = map.get(range).unwrap();
        assert_eq!(settled.members, placement(&[0, 2, 3]).replicas);
        assert!(!settled.is_moving && settled.is_at(at(0)) && !settled.is_at(at(1)));
        assert_eq!(map.apply(&settle(3)), Err(InvalidChange::Done));
    }

    #[test]
    fn chain_moves_member_by_member() {
        let mut map = map();
        let RangeDescriptor { range, .. } = first(&map, Mode::Chain);
        let replica = at(3);
        let append = |epoch| Change::AppendToChain { range, epoch, replica };
        assert_eq!(map.apply(&append(1)), Err(InvalidChange::NotPlaced));
        map.apply(&Change::Place { range, version: 1, placement: placement(&[1, 2, 3]) }).unwrap();
        assert_eq!(map.get(range).unwrap().surplus_member(), None, "node 3 has no copy yet");
        map.apply(&append(1)).unwrap();
        assert_eq!(map.get(range).unwrap().surplus_member(), None, "its copy may lack entries");
        map.apply(&Change::CompleteTail { range, epoch: 2 }).unwrap();
        assert_eq!(map.get(range).unwrap().surplus_member(), Some(at(0)));
    }

    #[test]
    fn replaced_members_join_again_until_the_placement_is_reached() {
        let mut map = map();
        let RangeDescriptor { range, .. } = first(&map, Mode::Chain);
        map.apply(&Change::Place { range, version: 1, placement: placement(&[1, 2, 3]) }).unwrap();
        map.apply(&Change::RemoveFromChain { range, epoch: 1, node: NodeId(0) }).unwrap();
        map.apply(&Change::AppendToChain { range, epoch: 2, replica: at(0) }).unwrap();
        map.apply(&Change::CompleteTail { range, epoch: 3 }).unwrap();
        map.apply(&Change::AppendToChain { range, epoch: 3, replica: at(3) }).unwrap();
        map.apply(&Change::CompleteTail { range, epoch: 4 }).unwrap();
        map.apply(&Change::RemoveFromChain { range, epoch: 4, node: NodeId(0) }).unwrap();
        let return_late = Change::AppendToChain { range, epoch: 5, replica: at(0) };
        assert_eq!(map.apply(&return_late), Err(InvalidChange::NotPlaced));
        assert!(map.get(range).unwrap().is_in_place());
    }

    /// A new replica is lost just after it was complete: the old ones are needed again.
    #[test]
    fn surplus_members_may_return_once_the_placement_is_not_held() {
        let mut map = map();
        let RangeDescriptor { range, .. } = first(&map, Mode::Chain);
        let remove = |epoch, node| Change::RemoveFromChain { range, epoch, node: NodeId(node) };
        map.apply(&Change::Place { range, version: 1, placement: placement(&[1, 2, 3]) }).unwrap();
        map.apply(&Change::AppendToChain { range, epoch: 1, replica: at(3) }).unwrap();
        map.apply(&Change::CompleteTail { range, epoch: 2 }).unwrap();
        map.apply(&remove(2, 3)).unwrap();
        map.apply(&remove(3, 0)).unwrap();
        assert!(map.get(range).unwrap().is_at(at(0)));
        map.apply(&Change::AppendToChain { range, epoch: 4, replica: at(0) }).unwrap();
    }

    #[test]
    fn nodes_are_drained_and_used_again() {
        let (mut map, mut other) = (map(), map());
        let drain = |node, is_drained| Change::Drain { node: NodeId(node), is_drained };
        assert_eq!(map.apply(&drain(9, true)), Err(InvalidChange::NoSuchNode));
        let RangeDescriptor { range, version, .. } = first(&map, Mode::Raft);
        let elsewhere = Change::Place { range, version, placement: placement(&[9]) };
        assert_eq!(map.apply(&elsewhere), Err(InvalidChange::NoSuchNode));
        for is_drained in [true, false] {
            let update = map.apply(&drain(2, is_drained)).unwrap();
            other.install(&update);
            assert_eq!(other, map);
            assert_eq!(map.nodes()[2].is_drained, is_drained);
        }
        let remove = Change::RemoveNode { node: NodeId(3) };
        assert_eq!(map.apply(&remove), Err(InvalidChange::InUse));
        map.apply(&drain(3, true)).unwrap();
        map.apply(&remove).unwrap();
        assert_eq!(map.apply(&remove), Err(InvalidChange::NoSuchNode));
        assert_eq!(map.apply(&drain(3, false)), Err(InvalidChange::NoSuchNode));
    }

    #[test]
    fn placement_has_one_replica_on_each_node_and_one_shard() {
        let mut map = map();
        let mut place = |placement| {
            let RangeDescriptor { range, version, .. } = first(&map, Mode::Raft);
            map.apply(&Change::Place { range, version, placement }).map(|_| ())
        };
        place(Placement { learners: vec![at(3)], ..placement(&[0, 1]) }).unwrap();
        let other_shard = PeerAddress { shard: ShardId(1), ..at(2) };
        for refused in [
            placement(&[]),
            placement(&[1, 1]),
            Placement { learners: vec![at(1)], ..placement(&[0, 1]) },
            Placement { replicas: vec![at(0), other_shard], learners: Vec::new() },
        ] {
            assert_eq!(place(refused), Err(InvalidChange::InvalidPlacement));
        }
    }
}
