//! Finds the best move for a range of one shard. The search does not grow with the number of
//! ranges.

use std::cmp::Ordering;

use palisade_map::{REPLICAS, RangeDescriptor, RangeMap, ReplicaTargets, Zones};
use palisade_wire::{NodeId, PeerAddress, ShardId};

use super::{
    affinity::Affinity,
    records::{Records, ShardRecord},
    report::RangeLoad,
    thresholds::Thresholds,
    weight::Weight,
};
use crate::Reason;

/// The number of nodes that are tried for each replica.
const TRIED_NODES: usize = 3;

/// Where a range or its leadership goes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    Leader(PeerAddress),
    Shard(ShardId),
    Node { from: PeerAddress, to: PeerAddress },
}

/// A move that makes the cluster more even.
#[derive(Clone, Copy, Debug)]
pub(super) struct Move {
    pub(super) target: Target,
    gain: Weight,
}

impl Move {
    /// Orders the better move first: the cheaper kind, and then the higher gain.
    pub(super) fn compare(&self, other: &Self) -> Ordering {
        let cost = |it: &Self| match it.target {
            Target::Leader(_) => 0,
            Target::Shard(_) => 1,
            Target::Node { .. } => 2,
        };
        cost(self).cmp(&cost(other)).then(other.gain.total().total_cmp(&self.gain.total()))
    }

    pub(super) fn reason(&self, leader: PeerAddress) -> Reason {
        let from = if let Target::Node { from, .. } = self.target { from } else { leader };
        if self.gain.load > self.gain.bytes { Reason::Busy(from) } else { Reason::Full(from) }
    }
}

/// The moves of the ranges that one shard leads.
pub(super) struct Moves<'a> {
    leader: PeerAddress,
    records: &'a Records,
    affinity: &'a Affinity,
    thresholds: &'a Thresholds,
    zones: Zones<'a>,
    targets: ReplicaTargets<'a>,
    mean: Weight,
    /// A few nodes of each zone whose shard of this number has the least weight, lightest first.
    light_nodes: Vec<NodeId>,
}

impl<'a> Moves<'a> {
    /// `leader` must have a record.
    pub(super) fn new(
        leader: PeerAddress,
        map: &'a RangeMap,
        records: &'a Records,
        affinity: &'a Affinity,
        thresholds: &'a Thresholds,
    ) -> Self {
        let sum: Weight = records.shards.values().map(|it| weight_of(it, thresholds)).sum();
        let count = records.shards.len() as f64;
        // The floors keep an almost idle or empty cluster from following its noise.
        let mean = Weight {
            load: (sum.load / count).max(thresholds.cold_work_per_s() as f64),
            bytes: (sum.bytes / count).max(thresholds.replica_bytes() as f64),
        };
        let peers =
            records.shards.iter().filter(|(at, it)| at.shard == leader.shard && it.accepts(0));
        let total = |record| weight_of(record, thresholds).relative_to(mean).total();
        let mut nodes: Vec<_> = peers.map(|(at, record)| (total(record), at.node)).collect();
        nodes.sort_by(|one, other| one.0.total_cmp(&other.0));
        let zones = Zones::new(map);
        let light_nodes = zones.first_of_each(nodes.into_iter().map(|(_, node)| node).collect());
        Self {
            leader,
            records,
            affinity,
            thresholds,
            zones,
            targets: ReplicaTargets::new(map),
            mean,
            light_nodes,
        }
    }

    /// Returns the load of the leader's shard as a multiple of the mean.
    pub(super) fn relative_load(&self) -> f64 {
        self.records.shards[&self.leader].report.work_per_s as f64 / self.mean.load
    }

    /// Returns the best move of a range, or `None` if none gains anything.
    pub(super) fn best(&self, known: &RangeDescriptor, load: &RangeLoad) -> Option<Move> {
        let keeps_leader = self.keeps_leader(known);
        let is_allowed = |it: &Move| match it.target {
            Target::Leader(_) => !keeps_leader,
            Target::Shard(_) => true,
            Target::Node { from, .. } => !keeps_leader || from != self.leader,
        };
        best(self.transfers(known, load).filter(is_allowed))
            .or_else(|| self.best_shard(known, load))
            .or_else(|| best(self.node_moves(known, load).filter(is_allowed)))
    }

    /// Returns the best move of a range to other shards of its nodes.
    pub(super) fn best_shard(&self, known: &RangeDescriptor, load: &RangeLoad) -> Option<Move> {
        let sibling = |shard| PeerAddress { shard: ShardId(shard), ..self.leader };
        let siblings = self.records.shards.range(sibling(0)..=sibling(u16::MAX));
        best(siblings.filter_map(|(at, _)| {
            let pairs = known.members.iter().zip(known.members_on(at.shard));
            let gain: Option<_> = pairs.map(|(from, to)| self.replica_gain(load, *from, to)).sum();
            Some(Move { target: Target::Shard(at.shard), gain: gain? })
        }))
    }

    /// Returns true if a range must stay led on this node, so that no move undoes a gathering or
    /// takes it from its clients.
    fn keeps_leader(&self, known: &RangeDescriptor) -> bool {
        let shard = &self.records.shards[&self.leader];
        let is_near_clients = self.records.client_node(known.range) == Some(self.leader.node);
        (self.affinity.is_tied(known.range) || is_near_clients)
            && shard.accepts(0)
            && !shard.is_busy(self.thresholds)
    }

    fn transfers(&self, known: &RangeDescriptor, load: &RangeLoad) -> impl Iterator<Item = Move> {
        let has_load = load.work_per_s >= self.thresholds.active_work_per_s();
        let moved = Weight { load: (load.work_per_s - load.applied_work_per_s) as f64, bytes: 0.0 };
        known.members.iter().filter(move |_| has_load).filter_map(move |&to| {
            Some(Move { target: Target::Leader(to), gain: self.gain(moved, self.leader, to)? })
        })
    }

    fn node_moves(&self, known: &RangeDescriptor, load: &RangeLoad) -> impl Iterator<Item = Move> {
        // A range with few replicas receives more first.
        let has_enough = known.members.len() >= self.targets.setting(known).min(REPLICAS);
        known.members.iter().filter(move |_| has_enough).flat_map(move |&from| {
            let admits = move |to: &&NodeId| self.zones.admits(&known.placement, from.node, **to);
            self.light_nodes.iter().filter(admits).take(TRIED_NODES).filter_map(move |&node| {
                let to = PeerAddress { node, ..from };
                let gain = self.replica_gain(load, from, to)?;
                Some(Move { target: Target::Node { from, to }, gain })
            })
        })
    }

    /// Returns the gain of moving a replica. That of the leader counts with its leadership, which a
    /// later transfer brings to the same place.
    fn replica_gain(&self, load: &RangeLoad, from: PeerAddress, to: PeerAddress) -> Option<Weight> {
        let work = if from == self.leader { load.work_per_s } else { load.applied_work_per_s };
        let bytes = load.data_bytes + self.thresholds.replica_bytes();
        self.gain(Weight { load: work as f64, bytes: bytes as f64 }, from, to)
    }

    /// Returns `None` if a shard has not reported, or if `to` can't take the weight.
    fn gain(&self, moved: Weight, from: PeerAddress, to: PeerAddress) -> Option<Weight> {
        let (from, to) = (self.records.shards.get(&from)?, self.records.shards.get(&to)?);
        let relative = |record| weight_of(record, self.thresholds).relative_to(self.mean);
        let gain = moved.relative_to(self.mean).gain(relative(from), relative(to));
        to.accepts(moved.bytes as u64).then_some(gain)
    }
}

fn best(moves: impl Iterator<Item = Move>) -> Option<Move> {
    moves.filter(|it| it.gain.total() > 0.0).min_by(Move::compare)
}

fn weight_of(ShardRecord { report, .. }: &ShardRecord, thresholds: &Thresholds) -> Weight {
    let fixed_bytes = f64::from(report.replicas) * thresholds.replica_bytes() as f64;
    Weight { load: report.work_per_s as f64, bytes: report.data_bytes as f64 + fixed_bytes }
}
