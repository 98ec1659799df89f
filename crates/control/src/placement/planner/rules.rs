//! Decides what the report of one shard calls for.

use palisade_base::Planted;
use palisade_map::{Change, MAX_RANGES, RangeDescriptor, RangeMap, ReplicaTargets, merge_or_move};
use palisade_wire::{MAX_KEY_BYTES, Mode, PeerAddress, RangeId, RecordKey};

use super::{
    affinity::{Affinity, Step},
    moves::{Move, Moves, Target},
    records::{Records, ShardRecord},
    report::RangeLoad,
    sample::KeyPattern,
    thresholds::Thresholds,
};
use crate::Reason;

/// A shard with this multiple of the mean load may split a range to give a half away.
const OVERLOAD: f64 = 1.25;

/// A rule that the planner breaks on purpose, in tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlannerFault {
    /// A range merges below the size above which it splits.
    EqualThresholds,
}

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

/// A proposal, with the range and the shards that it affects.
pub(super) struct Action {
    pub(super) proposal: Proposal,
    pub(super) range: RangeId,
    pub(super) shards: Vec<PeerAddress>,
}

impl Action {
    /// Returns the action that passes on a Raft leadership or the head of a chain.
    pub(super) fn lead(known: &RangeDescriptor, step: Step, reason: Reason) -> Self {
        let Step { range, from, to, tries } = step;
        if known.mode == Mode::Chain {
            let change = Change::SetHead { range, version: known.version, head: to.node };
            return Self::of(known, change, reason);
        }
        Self { proposal: Proposal::Transfer { range, to, tries }, range, shards: vec![from, to] }
    }

    fn of(known: &RangeDescriptor, change: Change, reason: Reason) -> Self {
        let mut shards = known.members.clone();
        let numbers = change.layout_shards().unwrap_or_default();
        shards.extend(numbers.iter().flat_map(|shard| known.members_on(*shard)));
        if let Change::Place { placement, .. } = &change {
            shards.extend(&placement.replicas);
        }
        Self { proposal: Proposal::Change(change, reason), range: known.range, shards }
    }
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
        records: &'a Records,
        affinity: &'a Affinity,
        thresholds: &'a Thresholds,
        planted: Planted<PlannerFault>,
        now_us: u64,
    ) -> Self {
        let range_count =
            map.layout().plans().iter().fold(map.ranges().len() - 1, |count, plan| {
                count + plan.children.len() - plan.parents.len()
            });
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

    /// Returns the actions that would make the cluster more even, the best first. A range is split
    /// only if no move helps.
    pub(super) fn even_out(&self) -> Vec<Action> {
        let moves =
            self.ranges().filter_map(|(known, load)| Some((known, self.moves.best(known, load)?)));
        let mut moves: Vec<_> = moves.collect();
        moves.sort_by(|(_, one), (_, other)| one.compare(other));
        let mut actions: Vec<_> =
            moves.iter().filter_map(|(known, it)| self.carry_out(known, it)).collect();
        if actions.is_empty() {
            let splits = self.ranges().filter_map(|(known, load)| {
                Some((load.work_per_s, self.split_by_load(known, load)?))
            });
            actions.extend(splits.max_by_key(|(work, _)| *work).map(|(_, action)| action));
        }
        actions.extend(self.ranges().filter_map(|(known, load)| self.head_by_count(known, load)));
        actions
    }

    /// Returns true if an action can begin, and the reports of its shards are up to date.
    pub(super) fn is_settled(&self, action: &Action) -> bool {
        self.is_ready(action, |shard| shard.is_settled(self.thresholds))
    }

    fn is_ready(&self, action: &Action, is_free: impl Fn(&ShardRecord) -> bool) -> bool {
        !self.records.ranges[&action.range].rests(self.thresholds, self.now_us)
            && action.shards.iter().all(|at| self.records.shards.get(at).is_some_and(&is_free))
    }

    /// Returns the reported ranges that are at rest. Each has a record.
    fn ranges(&self) -> impl Iterator<Item = (&'a RangeDescriptor, &'a RangeLoad)> {
        let loads = self.records.shards[&self.leader].report.ranges.iter();
        let live = loads.filter_map(|load| Some((self.map.get(load.range)?, load)));
        live.filter(|(known, _)| self.map.is_at_rest(known) && known.members.contains(&self.leader))
    }

    /// Returns the split size in a cluster with so many ranges.
    fn split_bytes(&self, range_count: usize) -> u64 {
        self.thresholds.split_bytes_with(range_count, self.records.shards.len())
    }

    /// Returns the present split size of a range.
    fn split_bytes_of(&self, known: &RangeDescriptor) -> u64 {
        if self.records.ranges[&known.range].awaits_samples() {
            return self.thresholds.split_bytes;
        }
        self.split_bytes(self.range_count)
    }

    fn is_busy(&self) -> bool {
        self.records.shards[&self.leader].is_busy(self.thresholds)
    }

    /// Returns true if a split would make many commits two-phase, and the load does not need it.
    fn stays_whole(&self, known: &RangeDescriptor) -> bool {
        let is_crossed = self.now_us < self.records.ranges[&known.range].crossed_until_us;
        (is_crossed || self.records.seams.contains_key(&known.range)) && !self.is_busy()
    }

    fn split_by_size(&self, known: &RangeDescriptor, load: &RangeLoad) -> Option<Action> {
        let (split_bytes, middle) = (self.split_bytes_of(known), load.middle_key.as_deref()?);
        // A client that reads or overwrites the rows in order has ascending keys too.
        let is_appended = |newest| newest > middle && self.records.ranges[&known.range].grows;
        // Merged partners do not split because ranges are few. A new planner does not know the
        // merges of earlier ones, so it waits until samples can show that the range is crossed.
        let may_be_merged = self.records.seams.contains_key(&known.range)
            || self.records.are_new(self.thresholds, self.now_us);
        let (key, reason) = match load.newest_key(split_bytes) {
            Some(newest) if is_appended(newest) => (newest, Reason::Appended),
            _ if load.is_large(self.thresholds.split_bytes) => (middle, Reason::Large),
            _ if load.is_large(split_bytes) && !may_be_merged && !self.stays_whole(known) => {
                (middle, Reason::FewRanges)
            }
            _ => return None,
        };
        self.split(known, load, key, reason)
    }

    fn split_by_load(&self, known: &RangeDescriptor, load: &RangeLoad) -> Option<Action> {
        let key = match &load.pattern {
            KeyPattern::Divisible(key) => key,
            _ => self.records.seams.get(&known.range)?,
        };
        let helps = (self.is_busy() || load.data_bytes >= self.thresholds.small_bytes())
            && !self.stays_whole(known)
            && self.range_count / self.records.shards.len() < self.thresholds.ranges_per_shard
            && self.moves.relative_load() > OVERLOAD
            // Neither part is cold enough to merge again.
            && load.work_per_s >= 4 * self.thresholds.cold_work_per_s()
            && self.records.ranges[&known.range].hot_until_us <= self.now_us
            && self.moves.best(known, &half_of(load)).is_some();
        helps.then(|| self.split(known, load, key, Reason::Busy(self.leader)))?
    }

    /// Returns a split whose upper part goes to another shard, if that gains anything.
    fn split(
        &self,
        known: &RangeDescriptor,
        load: &RangeLoad,
        key: &[u8],
        reason: Reason,
    ) -> Option<Action> {
        let key = RecordKey::public_bound(key);
        let divides = known.holds(key) && known.start != key && key.len() <= MAX_KEY_BYTES;
        if !divides || self.range_count >= MAX_RANGES {
            return None;
        }
        let upper = match self.moves.best_shard(known, &half_of(load)) {
            Some(Move { target: Target::Shard(shard), .. }) => shard,
            _ => known.shard(),
        };
        let RangeDescriptor { range, version, .. } = *known;
        let (key, shards) = (key.to_vec(), [known.shard(), upper]);
        let change = Change::Split { range, version, key, shards, is_chosen: false };
        Some(Action::of(known, change, reason))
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
        let split_bytes = self.split_bytes(self.range_count - 1);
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
            .then(|| Action::of(joins, merge_or_move(self.map, stays, joins), reason))
    }

    /// Returns the move of a leader to the node that sends most of its requests, if the shard there
    /// stays clearly below busy. The ranges of a team move only in a gathering.
    fn move_to_clients(&self, known: &RangeDescriptor, load: &RangeLoad) -> Option<Action> {
        let (node, tries) = self.records.ranges[&known.range].clients.target(self.now_us)?;
        let to = *known.members.iter().find(|at| at.node == node && **at != self.leader)?;
        let added_work_per_s = load.work_per_s - load.applied_work_per_s;
        let work_per_s = self.records.shards.get(&to)?.work_with(added_work_per_s)?;
        let may_move = work_per_s <= self.thresholds.gathered_work_per_s()
            && !self.affinity.has_team(known.range);
        let step = Step { range: known.range, from: self.leader, to, tries };
        may_move.then(|| Action::lead(known, step, Reason::Clients(node)))
    }

    /// Returns another head for an idle chain. Idle Raft ranges spread their leaders themselves, by
    /// the same counts.
    fn head_by_count(&self, known: &RangeDescriptor, load: &RangeLoad) -> Option<Action> {
        let is_idle = load.work_per_s < self.thresholds.idle_work_per_s()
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
    fn carry_out(&self, known: &RangeDescriptor, chosen: &Move) -> Option<Action> {
        let RangeDescriptor { range, version, ref placement, .. } = *known;
        let reason = chosen.reason(self.leader);
        let change = match chosen.target {
            Target::Leader(to) => return Some(self.lead(known, to, reason)),
            _ if self.next_merge(known).is_some() => return None,
            Target::Shard(shard) => Change::ChangeShard { range, version, shard },
            Target::Node { from, to } => {
                Change::Place { range, version, placement: placement.moved(from.node, to.node)? }
            }
        };
        Some(Action::of(known, change, reason))
    }
}

fn half_of(load: &RangeLoad) -> RangeLoad {
    RangeLoad {
        data_bytes: load.data_bytes / 2,
        work_per_s: load.work_per_s / 2,
        applied_work_per_s: load.applied_work_per_s / 2,
        ..RangeLoad::default()
    }
}
