//! Decides when ranges split, merge and move, from the load reports of the shards.
//!
//! Invariants:
//! - The same reports, maps and times give the same proposals.
//! - Nothing is proposed unless [`Layout::is_automatic`](palisade_map::Layout::is_automatic).
//! - A shard takes part in at most one automatic plan, or in those of one division.
//! - A move is judged by reports that began after the last change of its shards, corrected by the
//!   moves that the planner has proposed since.
//! - A move for an even load must gain more than the swing of the cluster's work can explain.
//! - Each proposal for a range doubles the rest before the next one, up to a limit.
//! - A range that commits with others gives its leader away only in a gathering, for a merge, or if
//!   its shard is busy or unfit. So does one that is led on the node of its clients.
//!
//! Only the leader of range 0 keeps this state. A new leader starts all timers again. Repairs,
//! drains and zones are left to [`Balance`](crate::Balance). See `docs/design/placement.md`.

mod action;
mod affinity;
mod clients;
mod divisions;
mod handovers;
#[cfg(test)]
mod model;
mod moves;
mod prices;
mod records;
mod report;
mod rules;
mod sample;
#[cfg(test)]
mod scaling_tests;
mod shard_record;
mod swing;
#[cfg(test)]
mod tests;
mod thresholds;
mod utilization;
mod weight;

use std::{collections::BTreeSet, ops::Bound};

use palisade_base::Planted;
use palisade_map::{Change, RangeMap};
use palisade_wire::{NodeId, PeerAddress};

use crate::Reason;
use action::Action;
use affinity::Affinity;
use divisions::Divisions;
use handovers::Handovers;
use records::Records;
use rules::Rules;

pub use action::Proposal;
pub use report::{LoadReport, REPORTED_RANGES, RangeLoad};
pub use rules::PlannerFault;
pub use sample::{Border, KeyPattern, RequestSample};
pub use thresholds::Thresholds;
pub use utilization::ResourceUse;

/// Limit on the shards whose reports one look examines.
const SHARDS_PER_LOOK: usize = 16;

/// A look examines no further shard once it has so many proposals.
const PROPOSALS_PER_LOOK: usize = 16;

/// Plans the automatic changes of a cluster.
#[derive(Debug)]
pub struct Planner {
    thresholds: Thresholds,
    records: Records,
    affinity: Affinity,
    divisions: Divisions,
    handovers: Handovers,
    /// `None` until the first report.
    next_look_us: Option<u64>,
    /// The next look begins after this shard.
    last_examined: PeerAddress,
    planted: Planted<PlannerFault>,
}

impl Planner {
    /// Creates a planner that has no reports.
    pub fn new(thresholds: Thresholds, planted: Planted<PlannerFault>) -> Self {
        let (records, affinity, divisions, handovers, last_examined) = Default::default();
        Self {
            thresholds,
            records,
            affinity,
            divisions,
            handovers,
            next_look_us: None,
            last_examined,
            planted,
        }
    }

    /// Forgets all reports: this replica does not lead the control plane's range.
    pub fn clear(&mut self) {
        *self = Self::new(self.thresholds, self.planted);
    }

    /// Takes in the report of a shard. `now_us` never decreases.
    pub fn report(
        &mut self,
        from: PeerAddress,
        mut report: LoadReport,
        map: &RangeMap,
        now_us: u64,
    ) {
        report.ranges.retain(|load| map.get(load.range).is_some());
        let utilization = report.utilization(&self.thresholds);
        for load in &report.ranges {
            self.affinity.report(from, &utilization, load, &self.thresholds, now_us);
        }
        self.records.report(from, report, &self.thresholds, now_us);
        // All other shards report within one interval.
        self.next_look_us.get_or_insert(now_us + self.thresholds.report_us);
    }

    /// Returns true if a shard measures its use of its machine, and has last reported that it is
    /// busy.
    pub fn is_short_of_time(&self, at: PeerAddress) -> bool {
        self.records.shards.get(&at).is_some_and(|it| it.is_measured() && it.is_busy())
    }

    /// Passes the past of parents on to their children. Call it at each step of a plan: that
    /// of a small range ends between two looks.
    pub fn follow_plans(&mut self, map: &RangeMap) {
        for plan in map.layout().plans() {
            self.records.inherit(plan);
            let tied = plan.parents.iter().filter(|it| self.affinity.is_tied(it.range));
            let starts: Vec<_> = tied.filter_map(|it| Some(&map.get(it.range)?.start)).collect();
            if let [one, other] = starts[..] {
                self.records.seams.insert(plan.id(), one.max(other).clone());
            }
        }
    }

    /// Returns what to do now, at most eight times in each interval of the reports. The proposals
    /// concern different ranges, and each may be lost or refused. `is_live` returns true if a node
    /// is available.
    pub fn next_proposals(
        &mut self,
        map: &RangeMap,
        is_live: impl Fn(NodeId) -> bool,
        now_us: u64,
    ) -> Vec<Proposal> {
        if !map.layout().is_automatic() {
            self.clear();
        }
        if self.next_look_us.is_none_or(|due_us| now_us < due_us) {
            return Vec::new();
        }
        self.next_look_us = Some(now_us + self.thresholds.look_us());
        let usable = map.nodes().iter().filter(|known| !known.is_drained && is_live(known.node));
        let usable: BTreeSet<_> = usable.map(|known| known.node).collect();
        self.records.follow(map, |node| usable.contains(&node), &self.thresholds, now_us);
        let splits = self.divisions.next_splits(map, &self.thresholds, now_us);
        let handovers = self.handovers.next_actions(map, &self.records, &self.thresholds, now_us);
        let mut continued: Vec<_> = splits.into_iter().chain(handovers).collect();
        continued
            .retain(|action| action.shards.iter().all(|at| self.records.shards.contains_key(at)));
        let mut proposals: Vec<_> =
            continued.into_iter().map(|action| self.begin(action, now_us)).collect();
        match self.gather(map, now_us) {
            Some(step) => proposals.push(self.begin(step, now_us)),
            None => self.examine_in_turn(map, &mut proposals, now_us),
        }
        proposals
    }

    fn begin(&mut self, mut action: Action, now_us: u64) -> Proposal {
        self.records.begin(&action, &self.thresholds, now_us);
        self.divisions.begin(&mut action, now_us);
        self.handovers.begin(&action, now_us);
        action.proposal
    }

    /// Returns the next step of a gathering. It is no try of its range, whose rest would delay the
    /// relief of a shard that becomes busy.
    fn gather(&mut self, map: &RangeMap, now_us: u64) -> Option<Action> {
        let step = self.affinity.next_step(map, &self.records, &self.thresholds, now_us)?;
        Some(Action::lead(map.get(step.range)?, step, Reason::SharedCommits))
    }

    /// Adds all that the next few shards call for.
    fn examine_in_turn(&mut self, map: &RangeMap, proposals: &mut Vec<Proposal>, now_us: u64) {
        let (all, last) = (&self.records.shards, self.last_examined);
        let in_turn =
            all.range((Bound::Excluded(last), Bound::Unbounded)).chain(all.range(..=last));
        let due: Vec<_> = in_turn.map(|(at, _)| *at).take(SHARDS_PER_LOOK).collect();
        for at in due {
            self.last_examined = at;
            while let Some(action) = self.examine(at, map, self.range_count(map, proposals), now_us)
            {
                proposals.push(self.begin(action, now_us));
                if proposals.len() >= PROPOSALS_PER_LOOK {
                    return;
                }
            }
        }
    }

    /// Returns the number of ranges with keys once all plans and proposals have succeeded.
    fn range_count(&self, map: &RangeMap, proposals: &[Proposal]) -> usize {
        let count = map.ranges().len() - 1 + self.divisions.later_splits();
        let plans = map.layout().plans().iter();
        let count =
            plans.fold(count, |count, plan| count + plan.children.len() - plan.parents.len());
        proposals.iter().fold(count, |count, proposal| match proposal {
            Proposal::Change(Change::Split { .. }, _) => count + 1,
            Proposal::Change(Change::Merge { .. }, _) => count - 1,
            _ => count,
        })
    }

    /// Returns the most urgent action for the ranges that a shard leads, if one can begin, and
    /// counts it as a try.
    fn examine(
        &mut self,
        at: PeerAddress,
        map: &RangeMap,
        range_count: usize,
        now_us: u64,
    ) -> Option<Action> {
        let Self { records, affinity, thresholds, planted, .. } = &*self;
        let rules =
            Rules::new(at, map, range_count, (records, affinity), thresholds, *planted, now_us);
        if let Some(action) = rules.resize() {
            self.records.count_try(action.range, now_us);
            return Some(action);
        }
        if let Some(action) = rules.follow_clients() {
            self.records.ranges.get_mut(&action.range)?.clients.count_try(&self.thresholds, now_us);
            return Some(action);
        }
        let actions = rules.even_out();
        let [for_load, for_other] =
            [true, false].map(|kind| actions.iter().any(|it| it.evens_load == kind));
        let patience_us = rules.patience_us();
        let insists = |it: &Action| records.shards[&at].insists(it.evens_load, patience_us, now_us);
        let ready = actions.into_iter().find(|action| insists(action) && rules.may_begin(action));
        self.records.shards.get_mut(&at)?.record_calls(for_load, for_other, now_us);
        let action = ready?;
        self.records.count_try(action.range, now_us);
        Some(action)
    }
}
