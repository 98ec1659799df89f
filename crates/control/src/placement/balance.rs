//! Chooses which replicas move by themselves: those of nodes that are lost or drained, then those
//! that share a zone, and then some from full nodes to empty ones. Ranges grow and shrink to the
//! number of replicas that is set.
//!
//! The problem: a move copies data, and takes disks and networks from the clients. And a node that
//! is silent is usually back soon. So a node is lost, or the replicas are uneven, only after some
//! time, and few ranges move at once.
//!
//! Only the leader of the control plane's range keeps this state. A new leader starts all timers
//! again.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use palisade_base::Planted;
use palisade_map::{Change, Outage, REPLICAS, RangeDescriptor, RangeMap, ReplicaTargets, Zones};
use palisade_wire::{NodeId, PeerAddress, RangeId, ShardId};

use super::{
    shrink::Shrinker,
    stranded::{Backoff, NodeStates, STRANDED_US},
};
use crate::{Reason, ResizeFault};

/// Interval between two looks at the map, in microseconds.
const LOOK_US: u64 = 250_000;

/// Maximum number of ranges that move at the same time. Those that have lost a replica may be twice
/// as many.
const MAX_MOVES: usize = 4;

/// A move that makes no progress for this long does not keep others waiting, in microseconds.
const STALLED_US: u64 = 600_000_000;

/// The length of a pause, in microseconds.
const PAUSE_US: u64 = 2_000_000;

/// Decides on moves.
#[derive(Debug, Default)]
pub struct Balance {
    next_look_us: u64,
    paused_until_us: u64,
    next_stranded_us: u64,
    backoff: Backoff,
    shrinker: Shrinker,
    planted: Planted<ResizeFault>,
    /// Nodes that are silent, with the time since when.
    silent_since_us: BTreeMap<NodeId, u64>,
    /// Ranges that move, with their latest version and the time since when they have it.
    moves: BTreeMap<RangeId, (u64, u64)>,
    /// Since when a move would have improved the spread of the replicas.
    uneven_since_us: Option<u64>,
    /// The version of the map and the usable nodes of the last search for such a move.
    searched: Option<(u64, Vec<NodeId>)>,
    /// What the last look saw, if it left nothing to do or to wait for.
    at_rest: Option<Situation>,
}

/// The inputs of a look, apart from the time.
#[derive(Debug, PartialEq, Eq)]
struct Situation {
    map_version: u64,
    outage: Outage,
}

/// Nodes that can receive replicas, with the number of replicas that they should hold.
struct Load<'a> {
    map: &'a RangeMap,
    counts: BTreeMap<NodeId, usize>,
    zones: Zones<'a>,
    targets: ReplicaTargets<'a>,
}

impl Balance {
    /// Returns the state of a new leader, which breaks a rule if a fault is planted.
    pub fn new(planted: Planted<ResizeFault>) -> Self {
        Self { planted, shrinker: Shrinker::new(planted), ..Self::default() }
    }

    /// Records that a shard is slow, full or damaged, so that no range keeps only its replica.
    pub fn report_unfit(&mut self, shard: PeerAddress, now_us: u64) {
        self.shrinker.report_unfit(shard, now_us);
    }

    /// Returns the moves to propose now. `is_live` returns true if a node is available.
    /// `patience_us` is how long a node must have been silent to be lost, and how long replicas
    /// must have been uneven; with `u64::MAX`, only drains and settings of replicas take effect.
    pub fn next_changes(
        &mut self,
        map: &RangeMap,
        is_live: impl Fn(NodeId) -> bool,
        patience_us: u64,
        now_us: u64,
    ) -> Vec<(Change, Reason)> {
        if now_us < self.next_look_us {
            return Vec::new();
        }
        self.next_look_us = now_us + LOOK_US;
        // Unfit shards may not report before there is a setting.
        if map.layout().replicas().is_some() {
            self.shrinker.tick(now_us);
        }
        let silent: BTreeSet<_> =
            map.nodes().iter().map(|known| known.node).filter(|node| !is_live(*node)).collect();
        self.silent_since_us.retain(|node, _| silent.contains(node));
        for node in &silent {
            self.silent_since_us.entry(*node).or_insert(now_us);
        }
        let lost = self.silent_since_us.iter().filter(|(_, us)| now_us - **us >= patience_us);
        let lost: BTreeSet<_> = lost.map(|(node, _)| *node).collect();
        let situation = Situation { map_version: map.version(), outage: Outage { silent, lost } };
        if self.at_rest.as_ref() == Some(&situation) {
            return Vec::new();
        }
        let skips_stranded = map.founder_shards().is_some() && now_us < self.next_stranded_us;
        let changes = self.look(map, &situation.outage, patience_us, now_us);
        let targets = ReplicaTargets::new(map).during(&situation.outage);
        let waits = !self.moves.is_empty()
            || map.ranges().iter().any(|range| targets.has_surplus(range))
            || self.uneven_since_us.is_some()
            || self.is_paused(now_us)
            || self.backoff.is_waiting(now_us);
        self.at_rest = (changes.is_empty() && !waits && !skips_stranded).then_some(situation);
        changes
    }

    /// Returns the moves to propose, after a few passes over all ranges.
    fn look(
        &mut self,
        map: &RangeMap,
        outage @ Outage { silent, lost }: &Outage,
        patience_us: u64,
        now_us: u64,
    ) -> Vec<(Change, Reason)> {
        let drained = map.nodes().iter().filter(|known| known.is_drained);
        let drained: BTreeSet<_> = drained.map(|known| known.node).collect();

        let mut moving = self.count_moves(map, silent, now_us);
        let mut load = Load::new(map, outage, |node| !drained.contains(&node));
        let mut ranges: Vec<_> = map
            .ranges()
            .iter()
            .filter(|range| range.can_move(|node| !silent.contains(&node)))
            .collect();
        // Those that have lost a replica come first, and the control plane's own range last.
        ranges.reverse();
        ranges.sort_by_key(|range| range.placement.nodes().all(|node| !lost.contains(&node)));
        if self.planted.is(ResizeFault::FixedControlRange) {
            ranges.retain(|range| range.range != RangeId::CONTROL);
        }
        let mut changes = load.remove_replicas(&mut ranges, outage, &self.shrinker);
        for range in &ranges {
            // A range that is moving is placed again only if its move waits for this node.
            let must_leave = |node: &NodeId| {
                drained.contains(node) && (range.is_in_place() || silent.contains(node))
            };
            let is_lost = |node: &NodeId| lost.contains(node);
            let (from, limit, reason) = match range.placement.nodes().find(is_lost) {
                Some(node) => (node, 2 * MAX_MOVES, Reason::NodeLost(node)),
                None => match range.placement.nodes().find(must_leave) {
                    Some(node) => (node, MAX_MOVES, Reason::Drained(node)),
                    None => continue,
                },
            };
            if moving < limit
                && let Some(change) = load.replace(from, range)
            {
                moving += 1;
                changes.push((change, reason));
            }
        }
        let (targets, planted) = (load.targets, self.planted);
        let may_grow = |range: &RangeDescriptor| {
            patience_us < u64::MAX
                || targets.is_set(range) && !planted.is(ResizeFault::GrowOnlyWithRebuilds)
        };
        let growing: Vec<_> = ranges.iter().copied().filter(|range| may_grow(range)).collect();
        let more = load.add_replicas(&growing, silent, MAX_MOVES.saturating_sub(moving));
        moving += more.len();
        changes.extend(more.into_iter().map(|change| (change, Reason::FewReplicas)));
        if now_us >= self.next_stranded_us && map.founder_shards().is_some() {
            self.next_stranded_us = now_us + STRANDED_US;
            let nodes = NodeStates {
                usable: load.counts.keys().copied().collect(),
                silent,
                lost,
                drained: &drained,
                may_grow: &may_grow,
                targets,
            };
            let steps = ranges.iter().filter_map(|range| nodes.next_step(map, range));
            self.backoff.forget_retired(map);
            let steps = steps.filter(|(step, _)| self.backoff.admit(step, now_us));
            changes.extend(steps.take(MAX_MOVES.saturating_sub(map.layout().plans().len())));
        }
        if moving == 0 && patience_us < u64::MAX && !self.is_paused(now_us) {
            let state = Some((map.version(), load.counts.keys().copied().collect()));
            let is_due = self.uneven_since_us.is_some_and(|us| now_us - us >= patience_us);
            if is_due || self.searched != state {
                changes.extend(self.even_out(map, &ranges, &load, patience_us, now_us));
                self.searched = state;
            }
        }
        changes
    }

    /// Returns how many ranges move at present. Leaves out those that wait for a node, or are
    /// stalled.
    fn count_moves(&mut self, map: &RangeMap, silent: &BTreeSet<NodeId>, now_us: u64) -> usize {
        let unfinished = map.ranges().iter().filter(|range| !range.is_in_place());
        let mut moves = BTreeMap::new();
        let mut count = 0;
        for RangeDescriptor { range, version, placement, .. } in unfinished {
            let known = self.moves.get(range).filter(|(known, _)| known == version);
            let since_us = known.map_or(now_us, |(_, since_us)| *since_us);
            moves.insert(*range, (*version, since_us));
            let is_waiting = placement.nodes().any(|node| silent.contains(&node));
            count += usize::from(!is_waiting && now_us - since_us < STALLED_US);
        }
        self.moves = moves;
        count
    }

    /// Begins no move for a better spread in the next two seconds. Repairs and drains continue.
    pub fn pause(&mut self, now_us: u64) {
        self.paused_until_us = now_us + PAUSE_US;
    }

    /// Returns true during a [pause](Balance::pause).
    pub fn is_paused(&self, now_us: u64) -> bool {
        now_us < self.paused_until_us
    }

    /// Forgets what was seen: this replica does not lead the control plane's range.
    pub fn clear(&mut self) {
        *self = Self::new(self.planted);
    }

    /// Returns a move that improves the spread of the replicas, once one has been possible for
    /// `patience_us`.
    fn even_out(
        &mut self,
        map: &RangeMap,
        ranges: &[&RangeDescriptor],
        load: &Load<'_>,
        patience_us: u64,
        now_us: u64,
    ) -> Option<(Change, Reason)> {
        let may_move = |range: &&RangeDescriptor| {
            // A move would cancel the plan.
            let is_free = map.layout().plan_of(range.range).is_none();
            is_free && range.is_in_place() && !load.stays_alone(range)
        };
        let in_place = || ranges.iter().copied().filter(may_move);
        let apart = if load.zones.is_one() {
            None
        } else {
            in_place().find_map(|range| load.move_apart(range))
        };
        let apart = apart.map(|change| (change, Reason::SharedZone));
        let better = match apart {
            // While changes are automatic, the planner evens out load and bytes instead of counts.
            None if !map.layout().is_automatic() => {
                load.move_to_emptier(in_place()).map(|change| (change, Reason::Unbalanced))
            }
            apart => apart,
        };
        self.uneven_since_us = better.as_ref().map(|_| self.uneven_since_us.unwrap_or(now_us));
        better.filter(|_| self.uneven_since_us.is_some_and(|us| now_us - us >= patience_us))
    }
}

impl<'a> Load<'a> {
    fn new(map: &'a RangeMap, outage: &'a Outage, is_usable: impl Fn(NodeId) -> bool) -> Self {
        let nodes = map.nodes().iter().map(|known| known.node).filter(|node| is_usable(*node));
        let counts = nodes.filter(|node| !outage.silent.contains(node)).map(|it| (it, 0)).collect();
        let targets = ReplicaTargets::new(map).during(outage);
        let mut load = Self { map, counts, zones: Zones::new(map), targets };
        map.ranges()
            .iter()
            .flat_map(|range| range.placement.nodes())
            .for_each(|node| load.add(node));
        load
    }

    fn add(&mut self, node: NodeId) {
        if let Some(count) = self.counts.get_mut(&node) {
            *count += 1;
        }
    }

    /// Returns the nodes that have a shard number, with their counts.
    fn with_shard(&self, shard: ShardId) -> impl Iterator<Item = (&NodeId, &usize)> {
        let are_equal = self.map.founder_shards().is_none();
        let has_shard = move |node| are_equal || !self.map.lacks_shard(PeerAddress { node, shard });
        self.counts.iter().filter(move |(node, _)| has_shard(**node))
    }

    /// Moves the replica of a range on `from` to a free node. Without one, a learner takes the
    /// place of a voter, if a setting applies.
    fn replace(&mut self, from: NodeId, range: &RangeDescriptor) -> Option<Change> {
        if let Some(to) = self.replacement_for(from, range) {
            self.add(to);
            return moved(range, from, to);
        }
        let mut placement = self.targets.is_set(range).then(|| range.placement.clone())?;
        let voter = placement.replicas.iter().position(|at| at.node == from)?;
        let learner =
            placement.learners.iter().position(|at| self.counts.contains_key(&at.node))?;
        placement.replicas.remove(voter);
        placement.replicas.push(placement.learners.remove(learner));
        Some(Change::Place { range: range.range, version: range.version, placement })
    }

    /// Returns the node that should receive the replica of a range on `from`: of those in the zone
    /// with the fewest others, the one with the fewest replicas.
    fn replacement_for(&self, from: NodeId, range: &RangeDescriptor) -> Option<NodeId> {
        let placement = &range.placement;
        let fitting = self.with_shard(range.shard());
        let free = fitting.filter(|(node, _)| placement.nodes().all(|at| at != **node));
        let best = free.min_by_key(|(node, count)| {
            (self.zones.others_in_zone(placement, from, **node), **count, **node)
        });
        best.map(|(node, _)| *node)
    }

    /// Returns placements with fewer replicas for some ranges that have too many, and takes these
    /// out of `ranges`. They copy no data, so they do not wait for moves.
    fn remove_replicas(
        &mut self,
        ranges: &mut Vec<&RangeDescriptor>,
        outage: &Outage,
        shrinker: &Shrinker,
    ) -> Vec<(Change, Reason)> {
        let mut changes = Vec::new();
        ranges.retain(|known| {
            let RangeDescriptor { range, version, .. } = **known;
            if !self.targets.has_surplus(known) || self.map.layout().plan_of(range).is_some() {
                return true;
            }
            if changes.len() == 2 * MAX_MOVES {
                return false;
            }
            let target = self.targets.target(known);
            let shrunk = shrinker.shrunk(known, target, outage, &self.counts, &self.zones);
            let Some(placement) = shrunk else { return true };
            for left in known.placement.replicas.iter().filter(|at| !placement.contains(**at)) {
                self.counts.entry(left.node).and_modify(|count| *count -= 1);
            }
            let lost = known.placement.replicas.iter().find(|at| outage.lost.contains(&at.node));
            let reason = lost.map_or(Reason::SurplusReplicas, |at| Reason::NodeLost(at.node));
            changes.push((Change::Place { range, version, placement }, reason));
            false
        });
        changes
    }

    /// Returns placements with more replicas for at most `limit` ranges that have too few,
    /// the control plane's own first.
    fn add_replicas(
        &mut self,
        ranges: &[&RangeDescriptor],
        silent: &BTreeSet<NodeId>,
        limit: usize,
    ) -> Vec<Change> {
        let in_place = ranges.iter().rev().filter(|range| range.is_in_place());
        let (settled, copying): (Vec<&RangeDescriptor>, Vec<_>) =
            in_place.partition(|range| range.holds_placement());
        // Chains that wait for a node keep no others waiting.
        let is_live =
            |range: &&RangeDescriptor| range.placement.nodes().all(|node| !silent.contains(&node));
        let limit = limit.saturating_sub(copying.into_iter().filter(is_live).count());
        settled.into_iter().filter_map(|range| self.add_replicas_to(range)).take(limit).collect()
    }

    /// Returns true if a range has a single replica and not enough nodes for three: of two voters,
    /// neither could go on without the other.
    fn stays_alone(&self, range: &RangeDescriptor) -> bool {
        range.placement.replicas.len() == 1
            && self.targets.setting(range) > 1
            && !self.targets.has_lost_copies(range)
            && self.with_shard(range.shard()).count() < REPLICAS
    }

    /// Returns the placement of a range with as many replicas as it should have, or `None` if it
    /// gets no more. They go where few others are.
    fn add_replicas_to(&mut self, range: &RangeDescriptor) -> Option<Change> {
        let (wanted, is_set) = (self.targets.grows_to(range), self.targets.is_set(range));
        if range.placement.replicas.len() >= wanted || self.stays_alone(range) {
            return None;
        }
        let RangeDescriptor { range, version, ref placement, .. } = *range;
        let mut placement = placement.clone();
        let first = *placement.replicas.first()?;
        let before = placement.replicas.len();
        while placement.replicas.len() < wanted {
            let others = |node| self.zones.others_in_zone(&placement, node, node);
            let fitting = self.with_shard(first.shard);
            let free = fitting.filter(|(node, _)| placement.nodes().all(|at| at != **node));
            let best = free.min_by_key(|(node, count)| (others(**node), **count, **node));
            let Some(node) = best.map(|(node, _)| *node) else { break };
            placement.replicas.push(PeerAddress { node, ..first });
            self.add(node);
        }
        if is_set {
            // Without a free node, only learners can fulfil the setting.
            let usable = placement.learners.extract_if(.., |at| self.counts.contains_key(&at.node));
            placement.replicas.extend(usable.take(wanted - placement.replicas.len()));
        }
        let has_grown = placement.replicas.len() > before;
        has_grown.then_some(Change::Place { range, version, placement })
    }

    /// Returns a move after which fewer replicas of a range share a zone.
    fn move_apart(&self, range: &RangeDescriptor) -> Option<Change> {
        let shared = |from, to| self.zones.others_in_zone(&range.placement, from, to);
        let mut crowded = range.placement.nodes().filter(|node| shared(*node, *node) > 0);
        crowded.find_map(|from| {
            let to = self.replacement_for(from, range)?;
            (shared(from, to) < shared(from, from)).then(|| moved(range, from, to))?
        })
    }

    /// Returns a move from a full node to an emptier one that brings no more replicas of the range
    /// into one zone. Takes one pass over the ranges.
    fn move_to_emptier<'r>(
        &self,
        ranges: impl Iterator<Item = &'r RangeDescriptor>,
    ) -> Option<Change> {
        let mut nodes: Vec<_> = self.counts.keys().copied().collect();
        nodes.sort_by_key(|node| self.counts[node]);
        let targets = self.zones.first_of_each(nodes);
        let replicas =
            ranges.flat_map(|range| range.placement.nodes().map(move |from| (range, from)));
        let moves = replicas.filter_map(|(range, from)| {
            let most = *self.counts.get(&from)?;
            // One replica more or less would only move the difference to another node.
            let mut emptier = targets.iter().take_while(|to| self.counts[to] + 2 <= most);
            let to = *emptier.find(|&&node| {
                self.zones.admits(&range.placement, from, node)
                    && !self.map.lacks_shard(PeerAddress { node, shard: range.shard() })
            })?;
            Some((range, from, to))
        });
        let rank = |node| (self.counts[&node], node);
        let (range, from, to) =
            moves.min_by_key(|(_, from, to)| (rank(*to), Reverse(rank(*from))))?;
        moved(range, from, to)
    }
}

fn moved(range: &RangeDescriptor, from: NodeId, to: NodeId) -> Option<Change> {
    let placement = range.placement.moved(from, to)?;
    Some(Change::Place { range: range.range, version: range.version, placement })
}

#[cfg(test)]
mod tests {
    use palisade_map::{Bootstrap, NodeLocation, NodeSize};
    use palisade_wire::Mode;

    use super::*;

    const PATIENCE_US: u64 = 1_000_000;

    /// A cluster whose ranges move at once.
    struct Cluster {
        map: RangeMap,
        balance: Balance,
        now_us: u64,
    }

    impl Cluster {
        fn new(nodes: u16, only: Mode) -> Self {
            let nodes = (0..nodes).map(NodeId).collect();
            let shape = Bootstrap { nodes, shards: 1, ranges_per_mode: 4, only: Some(only) };
            Self { map: shape.range_map(), balance: Balance::default(), now_us: 0 }
        }

        /// Applies what is proposed until nothing is, and returns the number of moves.
        fn settle(&mut self, silent: &[u16], for_us: u64) -> usize {
            let (until_us, mut moves) = (self.now_us + for_us, 0);
            while self.now_us < until_us {
                let is_live = |node: NodeId| !silent.contains(&node.0);
                let changes =
                    self.balance.next_changes(&self.map, is_live, PATIENCE_US, self.now_us);
                assert!(changes.len() <= 2 * MAX_MOVES);
                for (change, _) in changes {
                    let Change::Place { range, .. } = change else { panic!("{change:?}") };
                    self.map.apply(&change).unwrap();
                    let epoch = self.map.get(range).unwrap().epoch;
                    self.map.apply(&Change::Settle { range, epoch }).unwrap();
                    moves += 1;
                }
                self.now_us += LOOK_US;
            }
            moves
        }

        fn counts(&self) -> Vec<usize> {
            Load::new(&self.map, &Outage::default(), |_| true).counts.into_values().collect()
        }

        fn drain(&mut self, node: u16, is_drained: bool) {
            self.map.apply(&Change::Drain { node: NodeId(node), is_drained }).unwrap();
        }
    }

    #[test]
    fn replicas_of_a_lost_node_move_after_a_while_and_return_with_it() {
        let mut cluster = Cluster::new(5, Mode::Raft);
        cluster.settle(&[], 3 * PATIENCE_US);
        assert_eq!(cluster.settle(&[2], PATIENCE_US / 2), 0);
        assert!(cluster.settle(&[2], 3 * PATIENCE_US) > 0);
        assert_eq!(cluster.counts()[2], 0);
        assert_eq!(cluster.settle(&[], PATIENCE_US / 2), 0);
        cluster.settle(&[], 3 * PATIENCE_US);
        let counts = cluster.counts();
        assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() < 2, "{counts:?}");
        assert_eq!(cluster.settle(&[], 10 * PATIENCE_US), 0, "they move back and forth");
    }

    #[test]
    fn ranges_of_a_single_node_receive_replicas_on_added_ones() {
        let mut cluster = Cluster::new(1, Mode::Raft);
        let ranges = cluster.map.ranges().len();
        let mut counts = Vec::new();
        for node in [1, 2] {
            let host = [127, 0, 0, 1].into();
            let location = NodeLocation { host, client_port: 1, peer_port: 2, size: None };
            cluster.map.apply(&Change::AddNode { node: NodeId(node), location }).unwrap();
            cluster.settle(&[], 30 * PATIENCE_US);
            counts.push(cluster.counts());
        }
        assert_eq!(counts, [vec![ranges, 0], vec![ranges; 3]]);
        assert_eq!(cluster.settle(&[], 30 * PATIENCE_US), 0);
    }

    #[test]
    fn drained_node_is_emptied_at_once_and_receives_nothing() {
        let mut cluster = Cluster::new(5, Mode::Raft);
        cluster.drain(1, true);
        cluster.settle(&[], PATIENCE_US / 2);
        assert_eq!(cluster.counts()[1], 0);
        cluster.settle(&[3], 3 * PATIENCE_US);
        assert_eq!((cluster.counts()[1], cluster.counts()[3]), (0, 0));
        cluster.drain(1, false);
        cluster.settle(&[3], 3 * PATIENCE_US);
        assert!(cluster.counts()[1] > 0);
    }

    #[test]
    fn counts_are_not_evened_out_during_a_pause_or_beside_the_planner() {
        let mut cluster = Cluster::new(5, Mode::Raft);
        cluster.balance.pause(0);
        cluster.drain(1, true);
        assert!(cluster.settle(&[], PATIENCE_US / 2) > 0);
        cluster.drain(1, false);
        cluster.balance.pause(cluster.now_us);
        assert_eq!(cluster.settle(&[], PAUSE_US), 0);
        for is_automatic in [true, false] {
            cluster.map.apply(&Change::SetAutomatic(is_automatic)).unwrap();
            assert_eq!(cluster.settle(&[], PAUSE_US) == 0, is_automatic);
        }
    }

    /// Returns the highest number of replicas that a range has in one zone.
    fn most_in_a_zone(map: &RangeMap) -> usize {
        let zones = Zones::new(map);
        let ranges = map.ranges().iter();
        let shared = ranges.flat_map(|range| {
            range
                .placement
                .nodes()
                .map(|node| 1 + zones.others_in_zone(&range.placement, node, node))
        });
        shared.max().unwrap()
    }

    #[test]
    fn replicas_of_a_range_spread_over_zones() {
        let mut cluster = Cluster::new(6, Mode::Raft);
        for (node, zone) in ["a", "a", "a", "b", "b", "c"].into_iter().enumerate() {
            let node = NodeId(u16::try_from(node).unwrap());
            cluster.map.apply(&Change::SetZone { node, zone: zone.into() }).unwrap();
        }
        assert!(most_in_a_zone(&cluster.map) > 1);
        assert!(cluster.settle(&[], 30 * PATIENCE_US) > 0);
        assert_eq!(most_in_a_zone(&cluster.map), 1);
        // Each range needs the only node of the third zone. The others share the rest.
        let counts = cluster.counts();
        assert_eq!(counts[5], cluster.map.ranges().len());
        assert!(counts[0].abs_diff(counts[1]) < 2 && counts[3].abs_diff(counts[4]) < 2);
        assert_eq!(cluster.settle(&[], 60 * PATIENCE_US), 0, "they move back and forth");
        // Without the third zone, two replicas of each range share one.
        cluster.settle(&[5], 30 * PATIENCE_US);
        assert_eq!((cluster.counts()[5], most_in_a_zone(&cluster.map)), (0, 2));
        cluster.settle(&[], 60 * PATIENCE_US);
        assert_eq!(most_in_a_zone(&cluster.map), 1);
    }

    #[test]
    fn nothing_moves_without_a_free_node_or_a_majority() {
        let mut cluster = Cluster::new(3, Mode::Raft);
        cluster.drain(1, true);
        assert_eq!(cluster.settle(&[2], 3 * PATIENCE_US), 0);
        let mut cluster = Cluster::new(4, Mode::Raft);
        assert_eq!(cluster.map.get(RangeId::CONTROL).unwrap().members.len(), 3);
        assert_eq!(cluster.settle(&[0, 1, 2], 3 * PATIENCE_US), 0);
    }

    /// Proposes moves as if the given nodes had been silent for some time.
    fn look(map: &RangeMap, silent: &[u16], patience_us: u64) -> Vec<Change> {
        let mut balance = Balance::default();
        let is_live = |node: NodeId| !silent.contains(&node.0);
        balance.next_changes(map, is_live, patience_us, 0);
        let changes = balance.next_changes(map, is_live, patience_us, PATIENCE_US);
        changes.into_iter().map(|(change, _)| change).collect()
    }

    /// Chains that wait for a silent node neither keep others waiting nor wait for ever.
    #[test]
    fn moves_that_wait_for_a_node_block_no_others() {
        let mut cluster = Cluster::new(6, Mode::Chain);
        for range in cluster.map.ranges().to_vec() {
            let from = range.placement.nodes().next().unwrap();
            if let Some(change) = moved(&range, from, NodeId(5)) {
                cluster.map.apply(&change).unwrap();
            }
        }
        let is_placed_on_5 =
            |range: &&RangeDescriptor| range.placement.nodes().any(|node| node == NodeId(5));
        let waiting = cluster.map.ranges().iter().filter(is_placed_on_5).count();
        assert!(waiting > MAX_MOVES);
        assert_eq!(look(&cluster.map, &[5], u64::MAX), []);
        assert_eq!(look(&cluster.map, &[5], PATIENCE_US).len(), waiting.min(2 * MAX_MOVES));
        cluster.drain(5, true);
        let changes = look(&cluster.map, &[5], u64::MAX);
        assert_eq!(changes.len(), MAX_MOVES);
        for change in changes {
            let Change::Place { placement, .. } = change else { panic!("{change:?}") };
            assert!(placement.nodes().all(|node| node != NodeId(5)));
        }
    }

    #[test]
    fn stranded_range_waits_longer_after_each_cancelled_plan() {
        let (nodes, only) = ((0..3).map(NodeId).collect(), Some(Mode::Raft));
        let mut map = Bootstrap { nodes, shards: 2, ranges_per_mode: 1, only }.range_map();
        let (host, size) = ([127, 0, 0, 1].into(), Some(NodeSize { shards: 1, founder_shards: 2 }));
        let location = NodeLocation { host, client_port: 1, peer_port: 2, size };
        map.apply(&Change::AddNode { node: NodeId(3), location }).unwrap();
        map.apply(&Change::Drain { node: NodeId(0), is_drained: true }).unwrap();
        let (mut balance, mut tries_s) = (Balance::default(), Vec::new());
        for second in 0..2_300 {
            for (change, _) in balance.next_changes(&map, |_| true, u64::MAX, second * 1_000_000) {
                let plan = map.layout().next_id();
                map.apply(&change).unwrap();
                tries_s.extend(map.apply(&Change::CancelPlan(plan)).is_ok().then_some(second));
                palisade_map::testing::complete(&mut map, &change);
            }
        }
        assert_eq!(tries_s, [0, 2, 6, 14, 30, 62, 126, 254, 510, 1_022, 1_622, 2_222]);
    }
}
