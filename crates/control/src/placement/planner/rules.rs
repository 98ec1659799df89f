//! Decides what the report of one shard calls for.

use std::ops::Range;

use palisade_base::Planted;
use palisade_map::{Change, MAX_RANGES, RangeDescriptor, RangeMap, ReplicaTargets, merge_or_move};
use palisade_wire::{MAX_KEY_BYTES, Mode, PeerAddress, RecordKey};

use super::{
    action::{Action, Proposal, Step},
    affinity::Affinity,
    moves::{Move, Moves, Target},
    records::Records,
    report::RangeLoad,
    sample::{Border, KeyPattern},
    shard_record::ShardRecord,
    thresholds::Thresholds,
    utilization::{BUSY, COLD, Cost, GATHERED, LOADED},
};
use crate::Reason;

/// From which imbalance on ranges split by load.
struct SplitRule {
    /// A shard with this multiple of the mean load may split a range to give a part away.
    overload: f64,
    /// A range that deserves so many parts is divided, even if a move would relieve its shard.
    least_parts: u64,
}

const FOR_MEASURED_LOAD: SplitRule = SplitRule { overload: 1.15, least_parts: 2 };

/// Work that is only counted is not averaged, so it has more noise.
const FOR_COUNTED_WORK: SplitRule = SplitRule { overload: 1.2, least_parts: 3 };

/// A busy shard with this multiple of the mean load waits for only one further report, while the
/// cluster spreads.
const GROSS_OVERLOAD: f64 = 1.5;

/// Limit on the parts of one split by load. A sample has about eight requests for each.
const MAX_PARTS: u64 = 16;

/// A division makes so many parts for each shard that the range could fill. The load becomes even
/// only to within about one replica.
const PARTS_PER_SHARD: f64 = 1.25;

/// If no half of a range can move, a smaller part is cut off, down to one in so many.
const SMALLEST_PART: u64 = 8;

/// A rule that the planner breaks on purpose, in tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlannerFault {
    /// A range merges below the size above which it splits.
    EqualThresholds,
}

/// The rules, applied to the ranges that one shard leads.
pub(super) struct Rules<'a> {
    leader: PeerAddress,
    map: &'a RangeMap,
    records: &'a Records,
    affinity: &'a Affinity,
    thresholds: &'a Thresholds,
    moves: Moves<'a>,
    /// The number of ranges with keys once all plans have succeeded.
    range_count: usize,
    planted: Planted<PlannerFault>,
    now_us: u64,
}

impl<'a> Rules<'a> {
    /// `leader` must have a record.
    pub(super) fn new(
        leader: PeerAddress,
        map: &'a RangeMap,
        range_count: usize,
        (records, affinity): (&'a Records, &'a Affinity),
        thresholds: &'a Thresholds,
        planted: Planted<PlannerFault>,
        now_us: u64,
    ) -> Self {
        let moves = Moves::new(leader, map, records, affinity, thresholds);
        Self { leader, map, records, affinity, thresholds, moves, range_count, planted, now_us }
    }

    /// Returns a split by size or a merge that can begin now.
    pub(super) fn resize(&self) -> Option<Action> {
        let splits = self
            .ranges()
            .filter_map(|(known, load)| Some((load.data_bytes, self.split_by_size(known, load)?)));
        let ready = splits.filter(|(_, action)| self.is_ready(action, |shard| !shard.has_plan));
        ready.max_by_key(|(bytes, _)| *bytes).map(|(_, action)| action).or_else(|| {
            let mut merges = self.ranges().filter_map(|(known, _)| {
                self.next_merge(known).filter(|step| step.range == known.range)
            });
            merges.find(|action| self.is_settled(action))
        })
    }

    /// Returns a move of a leader to the node of its clients that can begin now.
    pub(super) fn follow_clients(&self) -> Option<Action> {
        let mut moves = self.ranges().filter_map(|(known, load)| self.move_to_clients(known, load));
        moves.find(|action| self.is_settled(action))
    }

    /// Returns the actions that would make the cluster more even, the best first.
    pub(super) fn even_out(&self) -> Vec<Action> {
        let moves = self
            .ranges()
            .filter_map(|(known, load)| Some((known, load, self.moves.best(known, load)?)));
        let mut moves: Vec<_> = moves.collect();
        moves.sort_by(|(.., one), (.., other)| one.compare(other));
        if self.is_overloaded(LOADED) {
            // A move for bytes would make its range rest, and so delay its split.
            moves.retain(|(_, load, it)| it.evens_load() || load.borders.is_empty());
        }
        let has_relief = moves.iter().any(|(.., it)| it.relieves(self.leader));
        let splits = self.ranges().filter_map(|(known, load)| {
            Some((load.work_per_s, self.split_by_load(known, load, has_relief)?))
        });
        let busiest = splits.max_by_key(|(work, _)| *work);
        let split = busiest.map(|(_, action)| Action { evens_load: true, ..action });
        moves.retain(|(known, ..)| split.as_ref().is_none_or(|it| it.range != known.range));
        let moves = moves.into_iter().filter_map(|(known, _, it)| self.carry_out(known, it));
        let mut actions: Vec<_> = split.into_iter().chain(moves).collect();
        actions.extend(self.ranges().filter_map(|(known, _)| self.head_by_count(known)));
        actions
    }

    /// Returns for how long the shard must have called for such actions. That is brief if the
    /// cluster is spreading already, and no noise can explain the load of this shard.
    pub(super) fn patience_us(&self) -> u64 {
        let load = self.shard().weight(self.thresholds).load;
        let is_urgent = self.records.is_spreading(self.now_us)
            && self.shard().is_busy()
            && load >= GROSS_OVERLOAD * self.moves.mean_load();
        if is_urgent { self.thresholds.report_us } else { self.thresholds.patience_us() }
    }

    /// Returns true if an action for an even load can begin beside those in progress.
    pub(super) fn may_begin(&self, action: &Action) -> bool {
        if action.shifts.is_none() {
            return self.is_settled(action);
        }
        let is_free = |shard: &ShardRecord| {
            shard.is_predictable(action.range) && !(action.is_plan() && shard.has_plan)
        };
        let may_copy = |at: &PeerAddress| {
            self.records.shards[at].may_copy(action.copied_bytes(*at), self.thresholds, self.now_us)
        };
        self.is_ready(action, is_free)
            && self.records.ranges[&action.range].has_full_report
            && action.copiers.iter().all(may_copy)
    }

    /// Returns true if an action can begin, and the reports of its shards are up to date.
    fn is_settled(&self, action: &Action) -> bool {
        self.is_ready(action, ShardRecord::is_settled)
    }

    fn is_ready(&self, action: &Action, is_free: impl Fn(&ShardRecord) -> bool) -> bool {
        !self.records.ranges[&action.range].rests(self.thresholds, self.now_us)
            && action.shards.iter().all(|at| self.records.shards.get(at).is_some_and(&is_free))
    }

    /// Returns the reported ranges that are at rest. Each has a record.
    fn ranges(&self) -> impl Iterator<Item = (&'a RangeDescriptor, &'a RangeLoad)> {
        let loads = self.shard().report.ranges.iter();
        let live = loads.filter_map(|load| Some((self.map.get(load.range)?, load)));
        live.filter(|(known, _)| self.map.is_at_rest(known) && known.members.contains(&self.leader))
    }

    /// Returns the split size in a cluster with so many ranges like one.
    fn split_bytes(&self, range_count: usize, like: &RangeDescriptor) -> u64 {
        self.thresholds
            .split_bytes_with(range_count * like.members.len(), self.records.shards.len())
    }

    /// Returns the present split size of a range.
    fn split_bytes_of(&self, known: &RangeDescriptor) -> u64 {
        if self.records.ranges[&known.range].awaits_samples() {
            return self.thresholds.split_bytes;
        }
        self.split_bytes(self.range_count, known)
    }

    fn shard(&self) -> &'a ShardRecord {
        &self.records.shards[&self.leader]
    }

    /// Returns true if the shard keeps at least this utilization, and clearly more than the mean
    /// load.
    fn is_overloaded(&self, least: f64) -> bool {
        let load = self.shard().least_weight(Cost::default(), self.thresholds).load;
        let sure_load = load - self.moves.uncertainty(self.shard(), load);
        self.shard().least_utilization() >= least
            && sure_load >= self.split_rule().overload * self.moves.mean_load()
    }

    fn split_rule(&self) -> SplitRule {
        if self.shard().is_measured() { FOR_MEASURED_LOAD } else { FOR_COUNTED_WORK }
    }

    /// Returns true if a split would make many commits two-phase, and the load does not need it.
    fn stays_whole(&self, known: &RangeDescriptor) -> bool {
        let is_crossed = self.now_us < self.records.ranges[&known.range].crossed_until_us;
        (is_crossed || self.records.seams.contains_key(&known.range)) && !self.shard().is_busy()
    }

    /// Returns true if every shard has a replica of a range, and little time to spare. Its parts
    /// could then only spread their leaders, and their smaller batches cost more than that gains.
    fn fills_all_shards(&self, known: &RangeDescriptor) -> bool {
        self.records.shards.iter().all(|(at, shard)| {
            known.members.contains(at)
                && shard.is_measured()
                && shard.utilization.value() > GATHERED
        })
    }

    fn split_by_size(&self, known: &RangeDescriptor, load: &RangeLoad) -> Option<Action> {
        let (split_bytes, middle) = (self.split_bytes_of(known), load.middle_key.as_deref()?);
        // A client that reads or overwrites the rows in order has ascending keys too.
        let is_appended = |newest| newest > middle && self.records.ranges[&known.range].grows;
        // Merged partners do not split because ranges are few. A new planner does not know the
        // merges of earlier ones, so it waits until samples can show that the range is crossed.
        let may_be_merged = self.records.seams.contains_key(&known.range)
            || self.records.are_new(self.thresholds, self.now_us);
        // A split by load makes all parts at once, and this one would only delay it.
        let awaits_division = !load.borders.is_empty() && self.is_overloaded(LOADED);
        let may_split_early = !may_be_merged && !awaits_division && !self.stays_whole(known);
        let (key, reason) = match load.newest_key(split_bytes) {
            Some(newest) if is_appended(newest) => (newest, Reason::Appended),
            _ if load.is_large(self.thresholds.split_bytes) => (middle, Reason::Large),
            _ if load.is_large(split_bytes) && may_split_early => (middle, Reason::FewRanges),
            _ => return None,
        };
        self.halve(known, load, key, reason)
    }

    /// A range with clearly more than the load of one shard is divided. Another one splits only if
    /// no move relieves its shard.
    fn split_by_load(
        &self,
        known: &RangeDescriptor,
        load: &RangeLoad,
        has_relief: bool,
    ) -> Option<Action> {
        let middle = match &load.pattern {
            KeyPattern::Divisible(key) => key,
            _ => self.records.seams.get(&known.range)?,
        };
        let is_small = load.data_bytes < self.thresholds.small_bytes();
        let needs_relief = self.is_overloaded(if is_small { BUSY } else { LOADED });
        let most_ranges =
            self.thresholds.ranges_per_shard.saturating_mul(self.records.shards.len());
        let most_parts = 1 + most_ranges.min(MAX_RANGES).saturating_sub(self.range_count) as u64;
        let is_hot = self.now_us < self.records.ranges[&known.range].hot_until_us;
        let would_lose = self.stays_whole(known) || self.fills_all_shards(known);
        if !needs_relief || most_parts < 2 || is_hot || would_lose {
            return None;
        }
        // A split that can't begin, or whose plans keep failing, must not stand in for a move.
        let lacks_member = !known.members.iter().all(|at| self.records.shards.contains_key(at));
        if lacks_member || has_relief && self.records.ranges[&known.range].tries >= 2 {
            return None;
        }
        let reason = Reason::Busy(self.leader);
        let helps = |parts: &u64| self.is_worth_moving(known, &load.part(*parts));
        let deserved = self.deserved_parts(known, load).min(most_parts).min(MAX_PARTS);
        if let Some(parts) = (self.split_rule().least_parts..=deserved).rev().find(helps)
            && let Some(action) = self.divide(known, load, 1..parts, parts)
        {
            return Some(action);
        }
        if has_relief {
            return None;
        }
        if helps(&2) {
            return self.halve(known, load, middle, reason);
        }
        self.divide(known, load, 1..2, (3..=SMALLEST_PART).find(helps)?)
    }

    /// Returns the number of parts that would spread the work of a range, if all shards had the
    /// same. It is at most that of the shards.
    fn deserved_parts(&self, known: &RangeDescriptor, load: &RangeLoad) -> u64 {
        let shards = self.records.shards.values().filter(|it| it.accepts(0)).count() as f64;
        let of_followers = load.applied_work_per_s as f64 * (known.members.len() - 1) as f64;
        let share = (load.work_per_s as f64 + of_followers) / self.moves.all_work_per_s();
        ((share * PARTS_PER_SHARD).min(1.0) * shards).round() as u64
    }

    /// Returns by which factor all work may grow once it is spread. A shard that its own work keeps
    /// busy holds up the clients of the whole cluster.
    fn headroom(&self) -> f64 {
        let mean_work_per_s = self.moves.all_work_per_s() / self.records.shards.len() as f64;
        let factor = self.shard().report.work_per_s as f64 / mean_work_per_s;
        let is_bottleneck = self.shard().is_busy() && self.shard().utilization.is_mostly_own();
        if is_bottleneck { factor.max(1.0) } else { 1.0 }
    }

    /// Returns true if the move of a part would gain something, and it would not merge again.
    fn is_worth_moving(&self, known: &RangeDescriptor, part: &RangeLoad) -> bool {
        let work_per_s = (part.work_per_s as f64 * self.headroom()) as u64;
        work_per_s >= self.thresholds.active_work_per_s()
            && self.shard().utilization.share_of(work_per_s) >= 2.0 * COLD
            && self.moves.best(known, part).is_some()
    }

    /// Returns the splits behind some of so many equal parts of the requests. `None` if no border
    /// is near any of these places.
    fn divide(
        &self,
        known: &RangeDescriptor,
        load: &RangeLoad,
        behind: Range<u64>,
        parts: u64,
    ) -> Option<Action> {
        let borders = behind.filter_map(|part| {
            let distance = |it: &&Border| u64::from(it.percent_below).abs_diff(100 * part / parts);
            load.borders.iter().min_by_key(distance).filter(|it| distance(it) <= 50 / parts)
        });
        let mut keys: Vec<_> = borders.filter_map(|it| split_key(known, &it.key)).collect();
        keys.sort_unstable();
        keys.dedup();
        (!keys.is_empty()).then(|| Action::divide(known, keys, Reason::Busy(self.leader)))
    }

    /// Returns a split whose upper part goes to another shard, if that gains anything.
    fn halve(
        &self,
        known: &RangeDescriptor,
        load: &RangeLoad,
        key: &[u8],
        reason: Reason,
    ) -> Option<Action> {
        let key = split_key(known, key).filter(|_| self.range_count < MAX_RANGES)?;
        let (upper, shifts) = match self.moves.best_shard(known, &load.part(2)) {
            Some(Move { target: Target::Shard(shard), shifts, .. }) => (shard, shifts),
            _ => (known.shard(), Vec::new()),
        };
        Some(Action::split(known, key, upper, reason).shifting(shifts))
    }

    /// Returns the next step of a merge of a range, which may be that of its neighbour. Prefers a
    /// neighbour on the same nodes, so that a range does not move back and forth between two.
    fn next_merge(&self, known: &RangeDescriptor) -> Option<Action> {
        let before = self.map.find_before(Some(&known.start));
        let after = known.end.as_ref().map_or(known, |end| self.map.find(end));
        let steps = self.merge(before, known).into_iter().chain(self.merge(known, after));
        steps.min_by_key(|step| {
            let is_move = !matches!(step.proposal, Proposal::Change(Change::Merge { .. }, _));
            (is_move, step.range != known.range)
        })
    }

    /// Returns why two neighbours should merge, if they should.
    fn merge_reason(&self, pair: [&RangeDescriptor; 2]) -> Option<Reason> {
        let [lower, upper] = pair.map(|known| self.records.ranges.get(&known.range));
        let (lower, upper, thresholds) = (lower?, upper?, self.thresholds);
        let bytes = lower.data_bytes + upper.data_bytes;
        let split_bytes = self.split_bytes(self.range_count - 1, pair[0]);
        let are_small = if self.planted.is(PlannerFault::EqualThresholds) {
            lower.data_bytes.max(upper.data_bytes) < split_bytes
        } else {
            bytes < split_bytes / 4
        };
        if are_small && lower.is_cold(thresholds) && upper.is_cold(thresholds) {
            return Some(Reason::Cold);
        }
        let belong_together = bytes < thresholds.split_bytes / 2
            && lower.may_join(thresholds)
            && upper.may_join(thresholds)
            && self.affinity.belong_together(
                pair.map(|known| known.range),
                self.records,
                thresholds,
            );
        belong_together.then_some(Reason::SharedCommits)
    }

    /// Returns the next step of a merge, as an action of the smaller range.
    fn merge(&self, lower: &RangeDescriptor, upper: &RangeDescriptor) -> Option<Action> {
        let reason = self.merge_reason([lower, upper])?;
        let [lower_bytes, upper_bytes] =
            [lower, upper].map(|known| self.records.ranges[&known.range].data_bytes);
        let targets = ReplicaTargets::new(self.map);
        let may_merge = lower.range != upper.range
            && lower.mode == upper.mode
            && self.map.is_at_rest(lower)
            && self.map.is_at_rest(upper)
            && targets.is_reached(lower)
            && targets.is_reached(upper)
            && !self.map.layout().replicas_change_at(&upper.start)
            && !self.map.layout().is_chosen(&upper.start);
        let (stays, joins) =
            if lower_bytes < upper_bytes { (upper, lower) } else { (lower, upper) };
        let copied_bytes = lower_bytes.min(upper_bytes);
        let accepts = |at| self.records.shards.get(&at).is_some_and(|it| it.accepts(copied_bytes));
        let stopovers = stays.members_on(joins.shard()).filter(|at| !self.map.lacks_shard(*at));
        let mut receivers = stopovers.chain(stays.members.iter().copied());
        (may_merge && receivers.all(accepts))
            .then(|| Action::change(joins, merge_or_move(self.map, stays, joins), reason))
    }

    /// Returns the move of a leader to the node that sends most of its requests, if the shard there
    /// stays clearly below busy. The ranges of a team move only in a gathering.
    fn move_to_clients(&self, known: &RangeDescriptor, load: &RangeLoad) -> Option<Action> {
        let (node, tries) = self.records.ranges[&known.range].clients.target(self.now_us)?;
        let to = *known.members.iter().find(|at| at.node == node && **at != self.leader)?;
        let added = self.shard().utilization.cost_of(load.leader_work_per_s()).without_disk();
        let may_move = self.records.shards.get(&to)?.utilization_with(added)? <= GATHERED
            && !self.affinity.has_team(known.range);
        let step = Step { range: known.range, from: self.leader, to, tries };
        may_move.then(|| Action::lead(known, step, Reason::Clients(node)))
    }

    /// Returns another head for an idle chain. Idle Raft ranges spread their leaders themselves, by
    /// the same counts.
    fn head_by_count(&self, known: &RangeDescriptor) -> Option<Action> {
        let is_idle = self.records.ranges[&known.range].stays_idle(self.thresholds)
            && self.records.client_node(known.range).is_none();
        if known.mode != Mode::Chain || !is_idle {
            return None;
        }
        let count = |at| self.records.shards.get(&at)?.report.leaderships;
        let (fewest, to) = known.members.iter().filter_map(|&at| Some((count(at)?, at))).min()?;
        (count(self.leader)? - fewest >= 2)
            .then(|| self.lead(known, to, Reason::ManyLeaders(self.leader)))
    }

    fn lead(&self, known: &RangeDescriptor, to: PeerAddress, reason: Reason) -> Action {
        let tries = self.records.ranges[&known.range].tries;
        Action::lead(known, Step { range: known.range, from: self.leader, to, tries }, reason)
    }

    /// Returns the action for a move, or `None` if the range is about to merge.
    fn carry_out(&self, known: &RangeDescriptor, chosen: Move) -> Option<Action> {
        let RangeDescriptor { range, version, .. } = *known;
        let (reason, evens_load) = (chosen.reason(self.leader), chosen.evens_load());
        let action = match chosen.target {
            Target::Leader(to) => self.lead(known, to, reason),
            _ if self.next_merge(known).is_some() => return None,
            Target::Shard(shard) => {
                Action::change(known, Change::ChangeShard { range, version, shard }, reason)
            }
            Target::Nodes(placement) => Action {
                copiers: chosen.shifts.iter().map(|it| it.to).chain([self.leader]).collect(),
                next_leader: chosen.shifts.iter().find(|it| it.from == self.leader).map(|it| it.to),
                ..Action::change(known, Change::Place { range, version, placement }, reason)
            },
        };
        Some(Action { evens_load, ..action.shifting(chosen.shifts) })
    }
}

/// Returns the bound at which a range splits for a key of a report, if that divides it.
fn split_key(known: &RangeDescriptor, key: &[u8]) -> Option<Vec<u8>> {
    let key = RecordKey::public_bound(key);
    (known.holds(key) && known.start != key && key.len() <= MAX_KEY_BYTES).then(|| key.to_vec())
}
