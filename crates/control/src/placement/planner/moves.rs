//! Finds the best move for a range of one shard. The search does not grow with the number of
//! ranges.

use std::cmp::Ordering;

use palisade_map::{Placement, REPLICAS, RangeDescriptor, RangeMap, ReplicaTargets, Zones};
use palisade_wire::{NodeId, PeerAddress, ShardId};

use super::{
    affinity::Affinity,
    records::Records,
    report::RangeLoad,
    shard_record::{ShardRecord, Shift},
    thresholds::Thresholds,
    utilization::{COLD, Cost, GATHERED},
    weight::Weight,
};
use crate::Reason;

/// The number of nodes that are tried for each replica.
const TRIED_NODES: usize = 3;

/// While the shards have time to spare, measured loads are compared with at least this mean,
/// because compactions and SQL make them vary by a few percent.
const LEAST_MEASURED_MEAN: f64 = 0.25;

/// How much even bytes count against an even load in a loaded cluster. They count fully in an idle
/// one. Otherwise a slow node would keep as many rows as a fast one, and so too much load.
const LEAST_IMPORTANCE_OF_BYTES: f64 = 0.05;

/// Where a range or its leadership goes.
#[derive(Clone, Debug)]
pub(super) enum Target {
    Leader(PeerAddress),
    Shard(ShardId),
    Nodes(Placement),
}

/// A move that makes the cluster more even.
#[derive(Clone, Debug)]
pub(super) struct Move {
    pub(super) target: Target,
    /// One for each replica that moves, or one for the leadership.
    pub(super) shifts: Vec<Shift>,
    gain: Weight,
}

impl Move {
    /// Orders the better move first: the cheaper kind, and then the higher gain.
    pub(super) fn compare(&self, other: &Self) -> Ordering {
        let cost = |it: &Self| match it.target {
            Target::Leader(_) => 0,
            Target::Shard(_) => 1,
            Target::Nodes(_) => 2,
        };
        cost(self).cmp(&cost(other)).then(other.gain.total().total_cmp(&self.gain.total()))
    }

    pub(super) fn evens_load(&self) -> bool {
        self.gain.load > 0.0
    }

    /// Returns true if it evens the load by taking some from a shard.
    pub(super) fn relieves(&self, at: PeerAddress) -> bool {
        self.evens_load() && self.shifts.iter().any(|shift| shift.from == at)
    }

    pub(super) fn reason(&self, leader: PeerAddress) -> Reason {
        let from = if let Target::Nodes(_) = self.target { self.shifts[0].from } else { leader };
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
    all_work_per_s: f64,
    mean_load: f64,
    /// The mean weight, or a floor.
    mean: Weight,
    importance_of_bytes: f64,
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
        let sum: Weight = records.shards.values().map(|it| it.weight(thresholds)).sum();
        let count = records.shards.len() as f64;
        // The loads leave out syncs and heartbeats, so they are low even in a saturated cluster.
        let utilization =
            records.shards.values().map(|it| it.utilization.value()).sum::<f64>() / count;
        let is_measured = records.shards.values().any(ShardRecord::is_measured);
        // The floors keep an almost idle or empty cluster from following its noise.
        let least_mean =
            if is_measured && utilization < GATHERED { LEAST_MEASURED_MEAN } else { COLD };
        let mean = Weight {
            load: (sum.load / count).max(least_mean),
            bytes: (sum.bytes / count).max(thresholds.replica_bytes() as f64),
        };
        let importance_of_bytes = LEAST_IMPORTANCE_OF_BYTES.max(1.0 - utilization / GATHERED);
        let total = |record: &ShardRecord| {
            let weight = record.most_weight(Cost::default(), thresholds).relative_to(mean);
            weight.load + importance_of_bytes * weight.bytes
        };
        let peers =
            records.shards.iter().filter(|(at, it)| at.shard == leader.shard && it.accepts(0));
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
            all_work_per_s: records.shards.values().map(|it| it.report.work_per_s as f64).sum(),
            mean_load: sum.load / count,
            mean,
            importance_of_bytes,
            light_nodes,
        }
    }

    /// Returns the work of all shards, which is at least 1.
    pub(super) fn all_work_per_s(&self) -> f64 {
        self.all_work_per_s.max(1.0)
    }

    pub(super) fn mean_load(&self) -> f64 {
        self.mean_load
    }

    /// Returns by how much some load of a shard may be off, because the cluster's work swings. A
    /// low load may be that of a lull, and so be off as much as the mean.
    pub(super) fn uncertainty(&self, shard: &ShardRecord, load: f64) -> f64 {
        shard.uncertain_part(self.records.swing.part()) * load.max(self.mean_load)
    }

    /// Returns the best move of a range, or `None` if none gains anything.
    pub(super) fn best(&self, known: &RangeDescriptor, load: &RangeLoad) -> Option<Move> {
        let transfer = (!self.keeps_leader(known)).then(|| self.best_transfer(known, load));
        transfer
            .flatten()
            .or_else(|| self.best_shard(known, load))
            .or_else(|| self.best_nodes(known, load))
    }

    /// Returns the best move of a range to other shards of its nodes.
    pub(super) fn best_shard(&self, known: &RangeDescriptor, load: &RangeLoad) -> Option<Move> {
        let sibling = |shard| PeerAddress { shard: ShardId(shard), ..self.leader };
        let siblings = self.records.shards.range(sibling(0)..=sibling(u16::MAX));
        let moves = siblings.filter_map(|(at, _)| {
            let pairs = known.members.iter().zip(known.members_on(at.shard));
            let shifts = pairs.map(|(from, to)| self.shift_of_replica(load, *from, to));
            let shifts = shifts.collect::<Option<Vec<_>>>()?;
            let gain = shifts.iter().map(|shift| self.gain(shift)).sum();
            Some(Move { target: Target::Shard(at.shard), shifts, gain })
        });
        moves.filter(|it| it.gain.total() > 0.0).min_by(Move::compare)
    }

    /// Returns true if a range must stay led on this node, so that no move undoes a gathering or
    /// takes it from its clients.
    fn keeps_leader(&self, known: &RangeDescriptor) -> bool {
        let shard = &self.records.shards[&self.leader];
        let is_near_clients = self.records.client_node(known.range) == Some(self.leader.node);
        (self.affinity.is_tied(known.range) || is_near_clients)
            && shard.accepts(0)
            && !shard.is_busy()
    }

    fn best_transfer(&self, known: &RangeDescriptor, load: &RangeLoad) -> Option<Move> {
        if load.work_per_s < self.thresholds.active_work_per_s() {
            return None;
        }
        let shifts = known.members.iter().filter_map(|&to| self.shift_of_leadership(load, to));
        let (shift, gain) = self.best_of(shifts)?;
        Some(Move { target: Target::Leader(shift.to), shifts: vec![shift], gain })
    }

    /// Returns one move of all replicas that gain anything on another node.
    fn best_nodes(&self, known: &RangeDescriptor, load: &RangeLoad) -> Option<Move> {
        // A range with few replicas receives more first.
        if known.members.len() < self.targets.setting(known).min(REPLICAS) {
            return None;
        }
        let leader = (!self.keeps_leader(known)).then_some(self.leader);
        let followers = known.members.iter().copied().filter(|at| *at != self.leader);
        let is_new = |node| !known.is_on(node) && !self.records.has_left(known.range, node);
        let mut placement = known.placement.clone();
        let (mut shifts, mut total) = (Vec::new(), Weight::default());
        for from in leader.into_iter().chain(followers) {
            let admits =
                |to: &&NodeId| is_new(**to) && self.zones.admits(&placement, from.node, **to);
            let nodes = self.light_nodes.iter().filter(admits).take(TRIED_NODES);
            let to = nodes.map(|&node| PeerAddress { node, ..from });
            let tried = to.filter_map(|to| self.shift_of_replica(load, from, to));
            if let Some((shift, gain)) = self.best_of(tried) {
                placement = placement.moved(from.node, shift.to.node)?;
                shifts.push(shift);
                total = total + gain;
            }
        }
        (!shifts.is_empty()).then_some(Move {
            target: Target::Nodes(placement),
            shifts,
            gain: total,
        })
    }

    /// Returns the first shift with the highest gain, if it gains anything.
    fn best_of(&self, shifts: impl Iterator<Item = Shift>) -> Option<(Shift, Weight)> {
        let rated = shifts.map(|shift| (shift, self.gain(&shift)));
        let gainful = rated.filter(|(_, gain)| gain.total() > 0.0);
        gainful.min_by(|(_, one), (_, other)| other.total().total_cmp(&one.total()))
    }

    fn shift_of_leadership(&self, load: &RangeLoad, to: PeerAddress) -> Option<Shift> {
        let shift = self.shift(self.leader, to, load.leader_work_per_s(), 0)?;
        let [relief, burden] = [shift.relief, shift.burden].map(Cost::without_disk);
        Some(Shift { relief, burden, ..shift })
    }

    /// The replica of the leader counts with its leadership, which a later transfer brings to the
    /// same place.
    fn shift_of_replica(
        &self,
        load: &RangeLoad,
        from: PeerAddress,
        to: PeerAddress,
    ) -> Option<Shift> {
        let work = if from == self.leader { load.work_per_s } else { load.applied_work_per_s };
        self.shift(from, to, work, load.data_bytes + self.thresholds.replica_bytes())
    }

    /// Returns `None` if a shard has not reported, or if `to` can't take the bytes.
    fn shift(&self, from: PeerAddress, to: PeerAddress, work: u64, bytes: u64) -> Option<Shift> {
        let shards = &self.records.shards;
        let (sender, receiver) = (shards.get(&from)?, shards.get(&to)?);
        // A higher price at the sender may be that of this range, and then moves with it.
        let relief = sender.cost_of(work);
        let burden = receiver.cost_of(work).max(relief);
        (from != to && receiver.accepts(bytes)).then_some(Shift { from, to, relief, burden, bytes })
    }

    fn gain(&self, shift: &Shift) -> Weight {
        let (sender, receiver) =
            (&self.records.shards[&shift.from], &self.records.shards[&shift.to]);
        let least = |removed| sender.least_weight(removed, self.thresholds);
        let most = |added| receiver.most_weight(added, self.thresholds);
        let (from, to, bytes) = (least(Cost::default()), most(Cost::default()), shift.bytes as f64);
        let relief = Weight { load: from.load - least(shift.relief).load, bytes };
        let added = most(shift.burden).load - to.load;
        let burden = Weight { load: added.max(receiver.cpu_share_of(shift.burden)), bytes };
        let uncertainty = self.uncertainty(sender, from.load) + self.uncertainty(receiver, to.load);
        let gap = from - to - Weight { load: uncertainty, bytes: 0.0 };
        let [gap, relief, burden] = [gap, relief, burden].map(|it| it.relative_to(self.mean));
        let gain = Weight::gain(gap, relief, burden);
        Weight { bytes: self.importance_of_bytes * gain.bytes, ..gain }
    }
}
