//! Chooses the replica from which each range continues, and finds what may be lost.

use std::collections::{BTreeMap, BTreeSet};

use palisade_clock::Timestamp;
use palisade_map::{
    MapUpdate, NodeDescriptor, RangeDescriptor, RangeMap,
    recovered::{id_of, leaves_generations, version_of},
};
use palisade_wire::{ClusterVersion, Generation, Mode, NodeId, PeerAddress, RangeId, ShardId};
use thiserror::Error;

use super::{
    messages::{Inventory, PreparedPart, ReplicaInventory},
    ranges::{Holder, Survivors},
    surviving_replicas::Holding,
};

/// Generations that a recovery skips: the lost nodes may have begun some that no survivor knows.
const SKIPPED_GENERATIONS: usize = 8;

/// Why a recovery can't begin or continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum RecoveryError {
    /// No shard has answered. Retryable.
    #[error("no surviving node answers")]
    NoSurvivor,
    /// A lost node is not in the range map. Not retryable.
    #[error("there is no {0}")]
    NoSuchNode(NodeId),
    /// A lost node has answered, or a survivor receives its heartbeats. Retryable once it is down.
    #[error("{0} is named as lost, but it runs: stop it for good, or do not name it")]
    NotLost(NodeId),
    /// A shard of a survivor has not answered. Retryable.
    #[error("{0} does not answer, and is not named as lost: start it, or name it as lost")]
    Silent(NodeId),
    /// A survivor is not admitted. Retryable if it is starting.
    #[error(
        "{0} takes no part in the cluster: wait if it is starting, or stop it and name it as lost"
    )]
    NotAdmitted(NodeId),
    /// The cluster version is 19. Not retryable.
    #[error(
        "a recovery needs cluster version 20, and {0} uses version 19: stop the survivors, write a \
         backup from their directories with `palisade backup extract`, and restore it in a new \
         cluster"
    )]
    OldVersion(NodeId),
    /// The survivors hold less than the confirmed plan said, or another recovery runs. Retryable
    /// with a new plan.
    #[error("{0} has changed since the plan was made")]
    Changed(RangeId),
    /// Earlier recoveries have used the reserve, or a range has changed its mode 8,000 times before
    /// the layout first changed. Not retryable.
    #[error(
        "earlier recoveries or changes of mode have left no generation for a recovery: stop the \
         survivors, write a backup from their directories with `palisade backup extract`, and \
         restore it in a new cluster"
    )]
    NoGenerations,
    /// The ranges of the survivors form no range map. Not retryable.
    #[error("the survivors report ranges that contradict each other: restore a backup")]
    Contradiction,
}

/// What a range may lose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    /// Nothing: every commit needed a survivor.
    Nothing,
    /// The commits that only the lost nodes have received.
    LastWrites,
    /// All of its state: no survivor has a replica.
    Everything,
}

/// How one range continues.
#[derive(Clone, Debug)]
pub struct RangePlan {
    /// Its next descriptor. The only member is the replica from which it continues.
    pub descriptor: RangeDescriptor,
    /// Its last known descriptor.
    pub(super) known: RangeDescriptor,
    /// True if it has had a replica on a lost node.
    pub is_affected: bool,
    /// What it may lose.
    pub loss: Loss,
    /// The highest timestamp in the log that continues.
    pub last_ts: Timestamp,
    /// True if the chosen replica can't read all of its rows.
    pub is_damaged: bool,
    /// Its prepared transactions whose decision, or another part, may be lost.
    pub in_doubt: Vec<PreparedPart>,
}

/// How a cluster continues without its lost nodes.
#[derive(Clone, Debug)]
pub struct RecoveryPlan {
    /// The generation from which on replicas are halted and resumed.
    pub(super) first: Generation,
    /// The id of the first range that is created for keys without a copy.
    pub(super) first_new: RangeId,
    /// The next range map.
    pub(super) map: RangeMap,
    pub(super) survivors: Vec<PeerAddress>,
    ranges: Vec<RangePlan>,
}

impl RecoveryPlan {
    /// Makes the plan from the inventories of all shards that answer. The founders have `shards`.
    /// Returns `None` if the lost nodes are removed already, and no recovery is pending.
    ///
    /// # Errors
    ///
    /// [`RecoveryError`], which says if it is retryable.
    pub fn new(
        lost: &[NodeId],
        shards: u16,
        inventories: &[Inventory],
    ) -> Result<Option<Self>, RecoveryError> {
        let map = merged_map(inventories)?;
        if let Some(node) = lost.iter().find(|node| map.node(**node).is_none()) {
            return Err(RecoveryError::NoSuchNode(*node));
        }
        let is_lost = |known: &&NodeDescriptor| known.is_removed || lost.contains(&known.node);
        let all_lost: Vec<_> = map.nodes().iter().filter(is_lost).map(|known| known.node).collect();
        let mut running = inventories.iter().flat_map(|it| it.heard.iter().chain([&it.at.node]));
        if let Some(node) = running.find(|node| lost.contains(node)) {
            return Err(RecoveryError::NotLost(*node));
        }
        let mut survivors = Vec::new();
        for NodeDescriptor { node, .. } in map.nodes().iter().filter(|known| !is_lost(known)) {
            for shard in (0..map.shards_of(*node).unwrap_or(shards)).map(ShardId) {
                let inventory =
                    inventories.iter().find(|it| it.at == PeerAddress { node: *node, shard });
                let inventory = inventory.ok_or(RecoveryError::Silent(*node))?;
                if ClusterVersion(inventory.cluster_version) < ClusterVersion::RECORDED_VERSIONS {
                    return Err(RecoveryError::OldVersion(*node));
                }
                if !inventory.is_admitted {
                    return Err(RecoveryError::NotAdmitted(*node));
                }
                survivors.push(inventory.clone());
            }
        }
        let is_done = |inventory: &Inventory| {
            !inventory.is_recovering && lost.iter().all(|node| inventory.fenced.contains(node))
        };
        if !survivors.is_empty() && survivors.iter().all(is_done) {
            return Ok(None);
        }
        let replicas = survivors.iter().flat_map(|inventory| &inventory.replicas);
        let terms =
            replicas.clone().map(|it| it.term).chain(map.ranges().iter().map(|it| it.epoch));
        let mut first = Generation::of(terms.max().unwrap_or(0));
        let node_version = map.nodes().iter().map(|known| known.version).max().unwrap_or(0);
        // An interrupted recovery may have fenced nodes, and halted no replica.
        while version_of(first) < node_version.max(map.layout().number()) {
            first = first.next().ok_or(RecoveryError::NoGenerations)?;
        }
        let first = (0..SKIPPED_GENERATIONS).try_fold(first, |generation, _| generation.next());
        let first = first.filter(|first| leaves_generations(*first));
        let first = first.ok_or(RecoveryError::NoGenerations)?;
        let of_replicas = replicas.map(|it| RangeId(it.range.0.saturating_add(1)));
        let of_maps = inventories.iter().map(|it| it.map.layout().next_id());
        let first_new = of_replicas.chain(of_maps).fold(id_of(first), RangeId::max);
        Self::in_generation((first, first_new), &all_lost, &survivors).map(Some)
    }

    /// Makes the plan from the inventories of all surviving shards.
    pub(super) fn in_generation(
        (first, first_new): (Generation, RangeId),
        lost: &[NodeId],
        inventories: &[Inventory],
    ) -> Result<Self, RecoveryError> {
        let (map, survivors) = (merged_map(inventories)?, Survivors::new(inventories));
        let (mut ranges, mut founders) = (Vec::<RangePlan>::new(), BTreeMap::new());
        for known in &survivors.ranges(&map, first_new) {
            let is_mapped = map.get(known.range).is_some();
            let holders = ranked(known, is_mapped, survivors.holders(known.range).to_vec());
            let has_lost_control = ranges.first().is_some_and(|it| it.loss > Loss::Nothing);
            let range = Surviving { known, is_mapped, holders: &holders, lost };
            let spare = survivors.node_with(known.shard()).ok_or(RecoveryError::Contradiction)?;
            ranges.push(range.plan(first, spare, has_lost_control)?);
            founders.extend(holders.first().map(|(_, replica)| (known.range, *replica)));
        }
        let whole = ranges.iter().filter(|range| range.loss == Loss::Nothing);
        let whole: BTreeSet<_> = whole.map(|range| range.descriptor.range).collect();
        let is_in_doubt = |part: &&PreparedPart| {
            let coordinator = founders.get(&part.coordinator);
            let is_decided = coordinator.is_some_and(|it| it.decided.contains(&part.txn));
            // A commit is acknowledged once all parts are prepared, so a lost part aborts it.
            let mut deciding = part.participants.iter().chain([&part.coordinator]);
            deciding.any(|range| !whole.contains(range)) && !is_decided
        };
        for range in &mut ranges {
            let founder = founders.get(&range.descriptor.range);
            let prepared = founder.into_iter().flat_map(|replica| &replica.prepared);
            range.in_doubt = prepared.filter(is_in_doubt).cloned().collect();
        }
        let resumed = ranges.iter().map(|range| range.descriptor.clone()).collect();
        let mut map =
            map.recovered(first, resumed, first_new).map_err(|_| RecoveryError::Contradiction)?;
        for mut node in map.nodes().to_vec() {
            node.version = version_of(first);
            node.is_removed |= lost.contains(&node.node);
            node.is_drained |= node.is_removed;
            map.supersede(&MapUpdate::Node(node));
        }
        let survivors = inventories.iter().map(|it| it.at).collect();
        Ok(Self { first, first_new, map, survivors, ranges })
    }

    /// Returns the plans of all ranges, range 0 first.
    pub fn ranges(&self) -> &[RangePlan] {
        &self.ranges
    }

    /// Returns the nodes that are fenced: the lost ones, and those that were removed earlier.
    pub fn lost(&self) -> impl Iterator<Item = &NodeDescriptor> {
        self.map.nodes().iter().filter(|known| known.is_removed)
    }
}

/// Returns the latest descriptor of each range and node that any shard knows.
fn merged_map(inventories: &[Inventory]) -> Result<RangeMap, RecoveryError> {
    let mut map = inventories.first().ok_or(RecoveryError::NoSurvivor)?.map.clone();
    inventories.iter().for_each(|inventory| map.absorb(&inventory.map));
    Ok(map)
}

/// Returns the replicas that have data or are members, the best one first.
///
/// The best one holds every entry that another has applied, or their states would diverge. Then the
/// rule of Raft's elections decides. But a chain's full copy beats a longer log of an earlier
/// epoch, whose further entries the chain has dropped. A pending child comes after all replicas
/// that have begun: its entries are its own, and can't be compared with theirs.
fn ranked<'a>(
    known: &RangeDescriptor,
    is_mapped: bool,
    mut holders: Vec<Holder<'a>>,
) -> Vec<Holder<'a>> {
    let is_full_copy = |at: &PeerAddress| known.full_copies().contains(at);
    holders.retain(|(at, it)| it.holding > Holding::Nothing || is_mapped && is_full_copy(at));
    let committed = holders.iter().map(|(_, it)| it.committed).max_by_key(|(_, index)| *index);
    holders.sort_by_key(|(at, replica)| {
        let (term, index) = replica.last();
        let is_kept = known.mode == Mode::Chain && term < known.epoch && is_full_copy(at);
        let is_complete = committed.is_none_or(|entry| replica.holds(entry));
        let is_first = known.members.first() == Some(at);
        (replica.holding, is_complete, term, is_kept, index, !replica.is_damaged, is_first)
    });
    holders.reverse();
    holders
}

/// What is left of a range.
struct Surviving<'a> {
    known: &'a RangeDescriptor,
    /// False if the latest map lacks the range. Its last members are unknown then.
    is_mapped: bool,
    /// The best one first.
    holders: &'a [Holder<'a>],
    lost: &'a [NodeId],
}

impl Surviving<'_> {
    /// Returns the plan. A range without any surviving placement goes to the node `spare`.
    fn plan(
        &self,
        first: Generation,
        spare: NodeId,
        has_lost_control: bool,
    ) -> Result<RangePlan, RecoveryError> {
        let best = self.holders.first().map(|(_, replica)| *replica);
        let mut next = self.known.clone();
        // The replicas may have changed their mode after the last map that has survived.
        let of_log = best.map_or(0, |replica| replica.last().0);
        if Generation::of(of_log) > next.generation() {
            (next.mode, next.epoch) = (next.mode_in(Generation::of(of_log)), of_log);
        }
        let placement = &mut next.placement;
        let wanted = placement.replicas.len();
        placement.replicas.retain(|at| !self.is_lost(at));
        for (at, _) in self.holders {
            if placement.replicas.len() < wanted && !placement.replicas.contains(at) {
                placement.replicas.push(*at);
            }
        }
        if placement.replicas.is_empty() {
            placement.replicas.push(PeerAddress { node: spare, ..self.known.members[0] });
        }
        placement.learners.retain(|at| !self.is_lost(at) && !placement.replicas.contains(at));
        let founder = self.holders.first().map_or(placement.replicas[0], |(at, _)| *at);
        let resumed = next.resumed(first, founder, best.map_or((0, 0), ReplicaInventory::last));
        let loss = self.loss(has_lost_control);
        Ok(RangePlan {
            descriptor: resumed.ok_or(RecoveryError::NoGenerations)?,
            known: self.known.clone(),
            is_affected: loss > Loss::Nothing || self.lost.iter().any(|it| self.known.is_on(*it)),
            loss,
            last_ts: best.map_or(Timestamp::ZERO, |replica| replica.last_ts),
            is_damaged: best.is_some_and(|replica| replica.is_damaged),
            in_doubt: Vec::new(),
        })
    }

    fn is_lost(&self, at: &PeerAddress) -> bool {
        self.lost.contains(&at.node)
    }

    /// Finds whether the lost nodes can have committed alone, by any members that a survivor knows.
    /// With range 0 on their side, one of them can have continued a chain.
    fn loss(&self, has_lost_control: bool) -> Loss {
        let commit_alone = |mode: Mode, members: &[PeerAddress]| {
            let lost = members.iter().filter(|at| self.is_lost(at)).count();
            let may_be_chain = mode == Mode::Chain || self.known.is_switching;
            let are_enough = match mode {
                Mode::Raft => 2 * lost > members.len(),
                Mode::Chain => lost == members.len(),
            };
            lost > 0 && (are_enough || may_be_chain && has_lost_control)
        };
        let by_replica = |(_, replica): &Holder<'_>| {
            let mode = self.known.mode_in(Generation::of(replica.term));
            replica.electorates.iter().any(|members| commit_alone(mode, members))
        };
        let RangeDescriptor { mode, members, placement, .. } = self.known;
        let by_map = [members, self.known.full_copies(), &placement.replicas];
        if self.holders.is_empty() {
            Loss::Everything
        } else if !self.is_mapped
            || by_map.iter().any(|members| commit_alone(*mode, members))
            || self.holders.iter().any(by_replica)
        {
            Loss::LastWrites
        } else {
            Loss::Nothing
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_map::{
        Bootstrap, Change, InvalidChange,
        testing::{complete, map_of},
    };

    use super::*;

    /// Returns which log continues a range on the nodes 0, 1 and 2 in epoch 2. The first log is on
    /// node 2, the second on node 3. Each has its last committed entry and its last entry.
    fn best(mode: Mode, logs: [[(u64, u64); 2]; 2]) -> usize {
        let nodes = (0..4).map(NodeId).collect();
        let map = Bootstrap { nodes, shards: 1, ranges_per_mode: 1, only: Some(mode) }.range_map();
        let known = RangeDescriptor { epoch: 2, ..map.ranges()[1].clone() };
        let replicas = logs.map(|[committed, last]| ReplicaInventory {
            committed,
            holding: Holding::Begun,
            uncommitted: vec![last],
            ..ReplicaInventory::default()
        });
        let addresses = [2, 3].map(|node| PeerAddress { node: NodeId(node), shard: ShardId(0) });
        let (at, _) = ranked(&known, true, addresses.into_iter().zip(&replicas).collect())[0];
        usize::from(at.node.0 - 2)
    }

    #[test]
    fn later_term_wins_unless_it_lacks_a_committed_entry() {
        assert_eq!(best(Mode::Raft, [[(1, 4), (1, 9)], [(1, 4), (2, 5)]]), 1);
        assert_eq!(best(Mode::Raft, [[(1, 5), (1, 9)], [(1, 4), (2, 5)]]), 0);
    }

    #[test]
    fn full_copy_of_a_chain_beats_the_longer_log_of_a_removed_member() {
        let logs = [[(1, 4), (1, 5)], [(1, 4), (1, 9)]];
        assert_eq!((best(Mode::Chain, logs), best(Mode::Raft, logs)), (0, 1));
    }

    fn change_head(map: &mut RangeMap) -> Result<(), InvalidChange> {
        let RangeDescriptor { range, version, ref members, .. } = map.ranges()[1];
        let change = Change::SetHead { range, version, head: members[1].node };
        map.apply(&change).map(|_| complete(map, &change))
    }

    fn cancel_sealed_plan(map: &mut RangeMap) -> Result<(), InvalidChange> {
        let (RangeDescriptor { range, version, .. }, plan) =
            (map.ranges()[1].clone(), map.layout().next_id());
        let change = Change::ChangeShard { range, version, shard: ShardId(1) };
        for step in [&change, &Change::SealPlan(plan), &Change::CancelPlan(plan)] {
            map.apply(step)?;
        }
        complete(map, &change);
        Ok(())
    }

    #[test]
    fn seals_leave_generations_for_a_recovery_and_for_plans_after_it() {
        let mut map = map_of(3, Mode::Chain);
        let refusals = [change_head, cancel_sealed_plan]
            .map(|seal| (0..9_000).find_map(|count| Some((count, seal(&mut map).err()?))));
        assert_eq!(refusals, [2_047, 1_024].map(|it| Some((it, InvalidChange::NoGenerations))));
        let RangeDescriptor { range, version, .. } = map.ranges()[1];
        let switch = Change::SetMode { range, version, mode: Mode::Raft };
        assert_eq!(map.apply(&switch), Err(InvalidChange::NoGenerations));
        let inventory = Inventory {
            at: map.ranges()[0].members[0],
            cluster_version: ClusterVersion::NEWEST.0,
            is_admitted: true,
            heard: Vec::new(),
            fenced: Vec::new(),
            is_recovering: false,
            map,
            policy: None,
            replicas: Vec::new(),
        };
        let mut plan =
            RecoveryPlan::new(&[NodeId(1), NodeId(2)], 1, &[inventory]).unwrap().unwrap();
        assert_eq!(cancel_sealed_plan(&mut plan.map), Ok(()));
    }
}
