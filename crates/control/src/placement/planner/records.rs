//! What the planner remembers of shards and ranges between their reports.

use std::collections::BTreeMap;

use palisade_map::{Plan, RangeMap};
use palisade_wire::{MAX_COUNT, NodeId, PeerAddress, RangeId};

use super::{
    action::Action,
    clients::Clients,
    prices::Price,
    report::LoadReport,
    sample::KeyPattern,
    shard_record::{PendingChange, ShardRecord},
    swing::Swing,
    thresholds::Thresholds,
    utilization::COLD,
};

/// A range is being imported while each report adds more than one part in so many to its size.
const IMPORT_GROWTH: u64 = 32;

/// The shards that have reported recently, and the live ranges that were in any report.
#[derive(Debug, Default)]
pub(super) struct Records {
    pub(super) shards: BTreeMap<PeerAddress, ShardRecord>,
    pub(super) ranges: BTreeMap<RangeId, RangeRecord>,
    /// For each range into which two partners have merged, the key at which they met.
    pub(super) seams: BTreeMap<RangeId, Vec<u8>>,
    /// Until when no replica of a range moves to a node that the planner has moved one from.
    departures: BTreeMap<(RangeId, NodeId), u64>,
    /// That of all shards together.
    price: Price,
    pub(super) swing: Swing,
    /// Until when the last action for an even load counts as recent.
    spreads_until_us: u64,
    /// The time of the first report.
    since_us: Option<u64>,
    /// A version of the map in which all ranges were in place.
    resting_version: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RangeRecord {
    pub(super) data_bytes: u64,
    /// True if it was smaller in the report before.
    pub(super) grows: bool,
    /// The time of its first report, or of the last one in which it was not cold.
    warm_us: u64,
    /// The time of its first report, or of the last one in which it was not idle.
    active_us: Option<u64>,
    reported_us: u64,
    /// False until its second report. The first may cover only a part of an interval.
    pub(super) has_full_report: bool,
    /// Until when it is not split by load.
    pub(super) hot_until_us: u64,
    /// Until when it splits only if it is large or its shard is busy.
    pub(super) crossed_until_us: u64,
    /// Until when its samples may not have shown that it is crossed. Large commits begin that wait
    /// while it is new or is imported, and only small ones end it. `None` before its first report.
    unsampled_until_us: Option<u64>,
    /// When it was split off a range that should have stayed whole. It does not merge back soon.
    parted_us: Option<u64>,
    pub(super) clients: Clients,
    /// The number of recent proposals for it. Each doubles its rest.
    pub(super) tries: u32,
    /// When it was last seen to change.
    changed_us: Option<u64>,
}

impl RangeRecord {
    pub(super) fn rests(&self, thresholds: &Thresholds, now_us: u64) -> bool {
        self.changed_us.is_some_and(|us| now_us < us + thresholds.rest_us(self.tries))
    }

    pub(super) fn awaits_samples(&self) -> bool {
        self.unsampled_until_us.is_none_or(|us| self.reported_us < us)
    }

    /// Returns true if it may merge with a partner.
    pub(super) fn may_join(&self, thresholds: &Thresholds) -> bool {
        let apart_us = self.parted_us.map_or(u64::MAX, |us| self.reported_us - us);
        apart_us > thresholds.merge_after_us
    }

    /// Returns true if it has been idle for longer than a lull.
    pub(super) fn stays_idle(&self, thresholds: &Thresholds) -> bool {
        self.active_us.is_some_and(|us| us + thresholds.lull_us() <= self.reported_us)
    }

    /// Returns true if it has been cold for long enough to merge.
    pub(super) fn is_cold(&self, thresholds: &Thresholds) -> bool {
        self.reported_us - self.warm_us > thresholds.merge_after_us
    }
}

impl Records {
    /// Returns true while reports may not have shown yet which ranges are crossed.
    pub(super) fn are_new(&self, thresholds: &Thresholds, now_us: u64) -> bool {
        self.since_us.is_none_or(|since_us| now_us < since_us + thresholds.patience_us())
    }

    /// Returns true if an action for an even load has begun lately, so the load is no short burst.
    pub(super) fn is_spreading(&self, now_us: u64) -> bool {
        now_us < self.spreads_until_us
    }

    pub(super) fn has_left(&self, range: RangeId, node: NodeId) -> bool {
        self.departures.contains_key(&(range, node))
    }

    /// Returns the node that sends most requests of a range with load.
    pub(super) fn client_node(&self, range: RangeId) -> Option<NodeId> {
        self.ranges.get(&range)?.clients.node()
    }

    pub(super) fn report(
        &mut self,
        from: PeerAddress,
        report: LoadReport,
        thresholds: &Thresholds,
        now_us: u64,
    ) {
        self.since_us.get_or_insert(now_us);
        let utilization = report.utilization(thresholds);
        for load in &report.ranges {
            let data_bytes = load.data_bytes;
            let first = RangeRecord { data_bytes, warm_us: now_us, ..RangeRecord::default() };
            let record = self.ranges.entry(load.range).or_insert(first);
            let is_new = record.unsampled_until_us.is_none();
            let is_imported = record.data_bytes + record.data_bytes / IMPORT_GROWTH < data_bytes;
            let waits = if !is_new && record.awaits_samples() {
                !load.has_small_commits()
            } else {
                (is_new || is_imported) && load.may_have_large_commits()
            };
            let wait_us = if waits { thresholds.patience_us() } else { 0 };
            record.unsampled_until_us = record.unsampled_until_us.max(Some(now_us + wait_us));
            record.grows = record.data_bytes < data_bytes;
            (record.data_bytes, record.reported_us) = (data_bytes, now_us);
            record.has_full_report = !is_new;
            // The few requests of an idle shard would otherwise bear the cost of its heartbeats.
            let is_idle = load.work_per_s < thresholds.idle_work_per_s();
            if !is_idle || is_new {
                record.active_us = Some(now_us);
            }
            if !is_idle && utilization.share_of(load.work_per_s) >= COLD {
                record.warm_us = now_us;
            }
            if matches!(load.pattern, KeyPattern::Hot(_)) {
                record.hot_until_us = now_us + thresholds.hot_pause_us();
            }
            record.clients.report(from.node, load, thresholds, now_us);
            if load.is_crossed {
                record.crossed_until_us = now_us + thresholds.crossed_pause_us();
            }
            if record.changed_us.is_some_and(|us| us + 2 * thresholds.rest_us(u32::MAX) < now_us) {
                record.tries = 0;
            }
        }
        let shards = self.shards.len().max(1);
        let record = self.shards.entry(from).or_insert_with(|| ShardRecord::new(thresholds));
        record.update(report, (&mut self.price, shards), thresholds, now_us);
    }

    /// Forgets the shards that can hold no replicas, and marks what is changing in the map.
    pub(super) fn follow(
        &mut self,
        map: &RangeMap,
        is_usable: impl Fn(NodeId) -> bool,
        thresholds: &Thresholds,
        now_us: u64,
    ) {
        self.shards.retain(|at, record| {
            record.has_plan = false;
            is_usable(at.node) && !record.has_expired(thresholds, now_us)
        });
        let work_per_s = self.shards.values().map(|it| it.latest_work_per_s as f64).sum();
        self.swing.record(work_per_s, thresholds.report_us, now_us);
        self.departures.retain(|_, until_us| now_us < *until_us);
        // Rarely, because this looks up every range.
        if self.ranges.len() > 2 * map.ranges().len() {
            self.ranges.retain(|range, _| !map.is_retired(*range));
            self.seams.retain(|range, _| !map.is_retired(*range));
        }
        self.follow_moves(map, is_usable, now_us);
        for plan in map.layout().plans() {
            for known in plan.parents.iter().filter_map(|it| map.get(it.range)) {
                self.mark_range(known.range, now_us);
                let numbers = plan.children.iter().map(|it| it.shard).chain([known.shard()]);
                for at in numbers.flat_map(|shard| known.members_on(shard)) {
                    self.shards.entry(at).and_modify(|record| {
                        record.has_plan = true;
                        record.mark(known.range, now_us);
                    });
                }
            }
        }
    }

    /// Marks the ranges that are not in place, and their shards.
    fn follow_moves(&mut self, map: &RangeMap, is_usable: impl Fn(NodeId) -> bool, now_us: u64) {
        if self.resting_version.replace(map.version()) == Some(map.version()) {
            return;
        }
        for known in map.ranges().iter().filter(|known| !known.is_in_place()) {
            self.resting_version = None;
            // A move that waits for a node keeps no shard waiting.
            if known.placement.nodes().all(&is_usable) {
                self.mark_range(known.range, now_us);
                for at in known.members.iter().chain(&known.placement.replicas) {
                    self.shards.entry(*at).and_modify(|record| record.mark(known.range, now_us));
                }
            }
        }
    }

    /// Gives the only child of a plan the past of its parents. So a merged range may merge
    /// again at once, and a range that keeps changing its shard rests ever longer. Marks the parts
    /// of a range that should have stayed whole. All children inherit the departures.
    pub(super) fn inherit(&mut self, plan: &Plan) {
        self.inherit_departures(plan);
        let records = plan.parents.iter().map(|it| self.ranges.get(&it.range).copied());
        let seam = plan.parents.iter().find_map(|it| self.seams.get(&it.range)).cloned();
        let inherited = match (&records.collect::<Vec<_>>()[..], plan.children.len()) {
            ([Some(only)], 1) => *only,
            ([Some(lower), Some(upper)], 1) => RangeRecord {
                data_bytes: (lower.data_bytes + upper.data_bytes).min(MAX_COUNT),
                warm_us: lower.warm_us.max(upper.warm_us),
                reported_us: lower.reported_us.max(upper.reported_us),
                ..RangeRecord::default()
            },
            (&[Some(RangeRecord { data_bytes, reported_us, crossed_until_us, .. })], _)
                if reported_us < crossed_until_us || seam.is_some() =>
            {
                let (warm_us, parted_us) = (reported_us, Some(reported_us));
                let part = RangeRecord {
                    data_bytes,
                    warm_us,
                    reported_us,
                    parted_us,
                    ..RangeRecord::default()
                };
                return self.ranges.extend(plan.children.iter().map(|it| (it.range, part)));
            }
            _ => return,
        };
        self.ranges.insert(plan.id(), inherited);
        self.seams.extend(seam.map(|seam| (plan.id(), seam)));
    }

    fn inherit_departures(&mut self, plan: &Plan) {
        let all_nodes_of = |range| (range, NodeId(0))..=(range, NodeId(u16::MAX));
        let left = plan.parents.iter().flat_map(|it| self.departures.range(all_nodes_of(it.range)));
        let left: Vec<_> = left.map(|(&(_, node), &until_us)| (node, until_us)).collect();
        for child in &plan.children {
            self.departures.extend(left.iter().map(|&(node, us)| ((child.range, node), us)));
        }
    }

    /// Counts a proposal for a range, which rests from now on.
    pub(super) fn count_try(&mut self, range: RangeId, now_us: u64) {
        self.ranges.entry(range).and_modify(|record| record.tries += 1);
        self.mark_range(range, now_us);
    }

    fn mark_range(&mut self, range: RangeId, now_us: u64) {
        self.ranges.entry(range).and_modify(|record| record.changed_us = Some(now_us));
    }

    /// Records that an action is proposed, so that the reports of its shards are outdated.
    pub(super) fn begin(&mut self, action: &Action, thresholds: &Thresholds, now_us: u64) {
        if action.evens_load {
            self.spreads_until_us = now_us + thresholds.spreading_us();
        }
        for shift in action.shifts.iter().flatten().filter(|it| action.copiers.contains(&it.to)) {
            self.departures
                .insert((action.range, shift.from.node), now_us + thresholds.absence_us());
        }
        for &at in &action.shards {
            let Some(record) = self.shards.get_mut(&at) else { continue };
            record.has_plan |= action.is_plan();
            let bytes = action.copied_bytes(at);
            match &action.shifts {
                Some(all) => {
                    record.begin(PendingChange::new(action.range, at, all, bytes, now_us));
                }
                None => record.disturb(now_us),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_map::{Change, testing::map_of};
    use palisade_wire::{Mode, ShardId};

    use super::*;

    #[test]
    fn children_stay_away_from_the_nodes_that_their_parent_has_left() {
        let (mut map, mut records) = (map_of(3, Mode::Raft), Records::default());
        let (range, version) = (map.ranges()[1].range, map.ranges()[1].version);
        records.departures.insert((range, NodeId(7)), 1);
        let (key, shards) = (b"m".to_vec(), [ShardId(0); 2]);
        map.apply(&Change::Split { range, version, key, shards, is_chosen: false }).unwrap();
        let plan = &map.layout().plans()[0];
        records.inherit(plan);
        for child in &plan.children {
            assert!(records.has_left(child.range, NodeId(7)));
            assert!(!records.has_left(child.range, NodeId(8)));
        }
    }
}
