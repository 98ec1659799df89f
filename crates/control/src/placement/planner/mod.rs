//! Decides when ranges split, merge and move, from the load reports of the shards.
//!
//! Invariants:
//! - The same reports, maps and times give the same proposals.
//! - Nothing is proposed unless [`Layout::is_automatic`](palisade_map::Layout::is_automatic).
//! - A shard takes part in at most one automatic plan.
//! - A move is judged by reports that began after the last change of its shards.
//! - Each proposal for a range doubles the rest before the next one, up to a limit.
//! - A range that commits with others gives its leader away only in a gathering, for a merge, or if
//!   its shard is busy or unfit. So does one that is led on the node of its clients.
//!
//! Only the leader of range 0 keeps this state. A new leader starts all timers again. Repairs,
//! drains and zones are left to [`Balance`](crate::Balance). See `docs/design/placement.md`.

mod affinity;
mod clients;
#[cfg(test)]
mod model;
mod moves;
mod records;
mod report;
mod rules;
mod sample;
#[cfg(test)]
mod tests;
mod thresholds;
mod weight;

use std::{collections::BTreeSet, ops::Bound};

use palisade_base::Planted;
use palisade_map::RangeMap;
use palisade_wire::{NodeId, PeerAddress};

use crate::Reason;
use affinity::Affinity;
use records::Records;
use rules::{Action, Rules};

pub use report::{LoadReport, REPORTED_RANGES, RangeLoad};
pub use rules::{PlannerFault, Proposal};
pub use sample::{KeyPattern, RequestSample};
pub use thresholds::Thresholds;

/// Limit on the shards whose reports one look examines.
const SHARDS_PER_LOOK: usize = 16;

/// Plans the automatic changes of a cluster.
#[derive(Debug)]
pub struct Planner {
    thresholds: Thresholds,
    records: Records,
    affinity: Affinity,
    /// `None` until the first report.
    next_look_us: Option<u64>,
    /// The next look begins after this shard.
    last_examined: PeerAddress,
    planted: Planted<PlannerFault>,
}

impl Planner {
    /// Creates a planner that has no reports.
    pub fn new(thresholds: Thresholds, planted: Planted<PlannerFault>) -> Self {
        let (records, affinity, last_examined) = Default::default();
        Self { thresholds, records, affinity, next_look_us: None, last_examined, planted }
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
        for load in &report.ranges {
            self.affinity.report(from, load, &self.thresholds, now_us);
        }
        self.records.report(from, report, &self.thresholds, now_us);
        // All other shards report within one interval.
        self.next_look_us.get_or_insert(now_us + self.thresholds.report_us);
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

    /// Returns what to do now, at most eight times in each interval of the reports. A proposal may
    /// be lost or refused. `is_live` returns true if a node is available.
    pub fn next_proposal(
        &mut self,
        map: &RangeMap,
        is_live: impl Fn(NodeId) -> bool,
        now_us: u64,
    ) -> Option<Proposal> {
        if !map.layout().is_automatic() {
            self.clear();
        }
        if now_us < self.next_look_us? {
            return None;
        }
        self.next_look_us = Some(now_us + self.thresholds.look_us());
        let usable = map.nodes().iter().filter(|known| !known.is_drained && is_live(known.node));
        let usable: BTreeSet<_> = usable.map(|known| known.node).collect();
        self.records.follow(map, |node| usable.contains(&node), &self.thresholds, now_us);
        let action = self.gather(map, now_us).or_else(|| self.examine_in_turn(map, now_us))?;
        self.records.mark_shards(&action.shards, now_us);
        Some(action.proposal)
    }

    /// Returns the next step of a gathering. It is no try of its range, whose rest would delay the
    /// relief of a shard that becomes busy.
    fn gather(&mut self, map: &RangeMap, now_us: u64) -> Option<Action> {
        let step = self.affinity.next_step(map, &self.records, &self.thresholds, now_us)?;
        Some(Action::lead(map.get(step.range)?, step, Reason::SharedCommits))
    }

    /// Returns the first action that the next few shards call for.
    fn examine_in_turn(&mut self, map: &RangeMap, now_us: u64) -> Option<Action> {
        let (all, last) = (&self.records.shards, self.last_examined);
        let in_turn =
            all.range((Bound::Excluded(last), Bound::Unbounded)).chain(all.range(..=last));
        let due: Vec<_> = in_turn.map(|(at, _)| *at).take(SHARDS_PER_LOOK).collect();
        due.into_iter().find_map(|at| self.examine(at, map, now_us))
    }

    /// Returns the most urgent action for the ranges that a shard leads, if one can begin, and
    /// counts it as a try.
    fn examine(&mut self, at: PeerAddress, map: &RangeMap, now_us: u64) -> Option<Action> {
        self.last_examined = at;
        let Self { records, affinity, thresholds, planted, .. } = &*self;
        let rules = Rules::new(at, map, records, affinity, thresholds, *planted, now_us);
        if let Some(action) = rules.resize() {
            self.records.count_try(action.range, now_us);
            return Some(action);
        }
        if let Some(action) = rules.follow_clients() {
            self.records.ranges.get_mut(&action.range)?.clients.count_try(&self.thresholds, now_us);
            return Some(action);
        }
        let actions = rules.even_out();
        let is_uneven = !actions.is_empty();
        let ready = actions.into_iter().find(|action| rules.is_settled(action));
        let record = self.records.shards.get_mut(&at)?;
        if is_uneven {
            record.uneven_since_us.get_or_insert(now_us);
        } else if record.is_settled(&self.thresholds) {
            record.uneven_since_us = None;
        }
        let waited_us = now_us - record.uneven_since_us?;
        let action = ready.filter(|_| waited_us >= self.thresholds.patience_us())?;
        self.records.count_try(action.range, now_us);
        Some(action)
    }
}
