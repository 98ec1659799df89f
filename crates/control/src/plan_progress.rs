//! Takes the plans of splits and merges to their end, by what their parents report.
//!
//! Only the leader of the control plane's range keeps this state. Reports are repeated, so a new
//! leader continues where the last one stopped.

use std::collections::BTreeMap;

use palisade_map::{Change, Plan, PlanFailure, RangeMap};
use palisade_wire::{NodeId, PeerAddress, RangeId};
use serde::{Deserialize, Serialize};

use crate::Reason;

/// A plan fails if one of its replicas does not report for this long, in microseconds.
const SILENCE_US: u64 = 3_000_000;

/// A plan fails if its parents take this long to drain and to seal, in microseconds. Sealed
/// ranges serve nothing meanwhile.
const SEALING_US: u64 = 600_000;

/// The same if one of their shards is short of time. Each step waits there as long as a request
/// does, and a split is what relieves it.
const BUSY_SEALING_US: u64 = 3_000_000;

/// Network round trips that are added to these limits.
const ROUND_TRIPS: u64 = 12;

/// Interval between two proposals of the same change, in microseconds.
const PROPOSAL_US: u64 = 100_000;

/// How far the pending children of one replica of a parent have caught up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatchUpProgress {
    /// They lack data.
    Copying,
    /// They follow the parent closely.
    Following,
    /// They durably hold everything up to a seal of the parent.
    Sealed {
        /// The index and the term of that seal.
        seal: (u64, u64),
        /// The index of the pending children' own seal.
        child_index: u64,
        /// True if this replica knows that no leader can replace the parent's seal.
        is_final: bool,
        /// True at the leader or the head.
        leads: bool,
    },
    /// They will never be complete.
    Failed(PlanFailure),
}

/// The reports about all plans in progress.
#[derive(Debug, Default)]
pub struct PlanProgress {
    round_trip_us: u64,
    plans: BTreeMap<RangeId, Reports>,
}

/// The reports about one plan.
#[derive(Debug, Default)]
struct Reports {
    /// Whether the plan was sealing at the last look, and since when it has been in that stage.
    stage: Option<(bool, u64)>,
    /// True if a shard of its parents has been busy. It has less to do once they are sealed.
    was_busy: bool,
    /// The last report of each parent on each node, with its arrival time.
    streams: BTreeMap<(RangeId, NodeId), (u64, CatchUpProgress)>,
    /// The last proposal, with its time.
    proposed: Option<(Change, u64)>,
}

impl PlanProgress {
    /// Creates the state for a cluster whose nodes are up to `round_trip_us` apart.
    pub fn new(round_trip_us: u64) -> Self {
        Self { round_trip_us, ..Self::default() }
    }

    /// Takes in what the replica of a parent on a node reports about a plan. Returns true
    /// unless it repeats the last report.
    pub fn report(
        &mut self,
        plan: RangeId,
        from: (RangeId, NodeId),
        progress: CatchUpProgress,
        now_us: u64,
    ) -> bool {
        let last = self.plans.entry(plan).or_default().streams.insert(from, (now_us, progress));
        last.is_none_or(|(_, last)| last != progress)
    }

    /// Returns the changes to propose now: at most one for each plan. `is_busy` returns true if a
    /// shard is short of time.
    pub fn next_changes(
        &mut self,
        map: &RangeMap,
        is_live: impl Fn(NodeId) -> bool,
        is_busy: impl Fn(PeerAddress) -> bool,
        now_us: u64,
    ) -> Vec<(Change, Reason)> {
        self.plans.retain(|id, _| map.layout().plan(*id).is_some());
        let next = |plan: &Plan| {
            let reports = self.plans.entry(plan.id()).or_default();
            let parents = plan.parents.iter().filter_map(|it| map.get(it.range));
            reports.was_busy |= parents.flat_map(|known| &known.members).any(|at| is_busy(*at));
            let slack_us = ROUND_TRIPS * self.round_trip_us;
            let (change, reason) = match reports.next_step(plan, map, &is_live, (now_us, slack_us))
            {
                Ok(change) => (change?, Reason::StepDone),
                Err(failure) => (Change::CancelPlan(plan.id()), Reason::PlanFailed(failure)),
            };
            reports.may_propose(&change, now_us).then_some((change, reason))
        };
        map.layout().plans().iter().filter_map(next).collect()
    }

    /// Forgets all reports: this replica does not lead the control plane's range.
    pub fn clear(&mut self) {
        self.plans.clear();
    }
}

impl Reports {
    fn next_step(
        &mut self,
        plan: &Plan,
        map: &RangeMap,
        is_live: impl Fn(NodeId) -> bool,
        (now_us, slack_us): (u64, u64),
    ) -> Result<Option<Change>, PlanFailure> {
        if !map.is_current(plan) {
            return Err(PlanFailure::Outdated);
        }
        self.stage.take_if(|(is_sealing, _)| *is_sealing != plan.is_sealing);
        let (_, since_us) = *self.stage.get_or_insert((plan.is_sealing, now_us));
        let mut streams = Vec::new();
        for known in plan.parents.iter().filter_map(|it| map.get(it.range)) {
            for node in known.members.iter().map(|member| member.node) {
                let last = self.streams.get(&(known.range, node)).copied();
                match last.unwrap_or((since_us, CatchUpProgress::Copying)) {
                    (_, CatchUpProgress::Failed(failure)) => return Err(failure),
                    (at_us, _) if at_us + SILENCE_US + slack_us <= now_us => {
                        return Err(PlanFailure::Late);
                    }
                    (_, progress) if is_live(node) => streams.push((known.range, node, progress)),
                    // A busy node is often suspected for a moment, and the parents still serve.
                    _ if self.was_busy && !plan.is_sealing => {
                        streams.push((known.range, node, CatchUpProgress::Copying));
                    }
                    _ => return Err(PlanFailure::Late),
                }
            }
        }
        if !plan.is_sealing {
            let all_follow =
                streams.iter().all(|(.., progress)| *progress == CatchUpProgress::Following);
            return Ok(all_follow.then_some(Change::SealPlan(plan.id())));
        }
        let limit_us = if self.was_busy { BUSY_SEALING_US } else { SEALING_US };
        match completion(plan, &streams) {
            None if since_us + limit_us + slack_us <= now_us => Err(PlanFailure::Late),
            change => Ok(change),
        }
    }

    fn may_propose(&mut self, change: &Change, now_us: u64) -> bool {
        self.proposed.take_if(|(last, at_us)| last != change || *at_us + PROPOSAL_US <= now_us);
        let is_new = self.proposed.is_none();
        self.proposed.get_or_insert_with(|| (change.clone(), now_us));
        is_new
    }
}

/// Returns the change that completes a plan, if all its catch-up streams have ended at final seals.
fn completion(plan: &Plan, streams: &[(RangeId, NodeId, CatchUpProgress)]) -> Option<Change> {
    let (mut seals, mut seal_index, mut leader) = (BTreeMap::new(), None, None);
    for &(range, node, progress) in streams {
        let CatchUpProgress::Sealed { seal, child_index, is_final, leads } = progress else {
            return None;
        };
        let (first_seal, is_any_final) = seals.entry(range).or_insert((seal, false));
        if *first_seal != seal || *seal_index.get_or_insert(child_index) != child_index {
            return None;
        }
        *is_any_final |= is_final;
        leader = leader.or(leads.then_some(node));
    }
    let change = Change::Succeed { plan: plan.id(), seal_index: seal_index?, leader: leader? };
    seals.values().all(|(_, is_final)| *is_final).then_some(change)
}

#[cfg(test)]
mod tests {
    use palisade_map::Bootstrap;
    use palisade_wire::ShardId;

    use super::*;

    const PLAN: RangeId = RangeId(3);

    fn map_with_plan() -> RangeMap {
        let nodes = (0..3).map(NodeId).collect();
        let mut map = Bootstrap { nodes, shards: 2, ranges_per_mode: 1, only: None }.range_map();
        map.apply(&Change::ChangeShard { range: RangeId(1), version: 1, shard: ShardId(1) })
            .unwrap();
        map
    }

    fn decision(reports: [CatchUpProgress; 3], after_us: u64) -> Option<Change> {
        decision_with(None, reports, after_us)
    }

    /// Returns the decision about a sealing plan, `after_us` after it was sealed, when its three
    /// replicas report. The shard of the node `busy` was busy before that.
    fn decision_with(
        busy: Option<NodeId>,
        reports: [CatchUpProgress; 3],
        after_us: u64,
    ) -> Option<Change> {
        let mut map = map_with_plan();
        map.apply(&Change::SealPlan(PLAN)).unwrap();
        let mut progress = PlanProgress::new(0);
        assert_eq!(progress.next_changes(&map, |_| true, |at| Some(at.node) == busy, 0), []);
        for (report, node) in reports.into_iter().zip(0..) {
            progress.report(PLAN, (RangeId(1), NodeId(node)), report, after_us);
        }
        progress.next_changes(&map, |_| true, |_| false, after_us).pop().map(|(change, _)| change)
    }

    #[test]
    fn parents_on_a_busy_shard_have_longer_to_seal() {
        let with = |busy, after_us| {
            decision_with(Some(NodeId(busy)), [CatchUpProgress::Following; 3], after_us)
        };
        assert_eq!(with(2, BUSY_SEALING_US - 1), None);
        assert_eq!(with(2, BUSY_SEALING_US), Some(Change::CancelPlan(PLAN)));
        assert_eq!(with(3, SEALING_US), Some(Change::CancelPlan(PLAN)));
    }

    #[test]
    fn suspicion_of_a_busy_replica_only_delays_the_seal() {
        for is_busy in [false, true] {
            let (map, mut progress) = (map_with_plan(), PlanProgress::new(0));
            for node in 0..3 {
                progress.report(PLAN, (RangeId(1), NodeId(node)), CatchUpProgress::Following, 0);
            }
            let mut decide = |suspected, now_us| {
                let is_live = |node| Some(node) != suspected;
                progress.next_changes(&map, is_live, |_| is_busy, now_us).pop().map(|it| it.0)
            };
            let cancel = Some(Change::CancelPlan(PLAN));
            assert_eq!(decide(Some(NodeId(2)), 1), cancel.clone().filter(|_| !is_busy));
            assert_eq!(decide(None, 2), Some(Change::SealPlan(PLAN)));
            assert_eq!(decide(Some(NodeId(2)), SILENCE_US), cancel);
        }
    }

    #[test]
    fn plan_succeeds_only_if_all_replicas_end_at_one_final_seal() {
        let sealed = |term, is_final| CatchUpProgress::Sealed {
            seal: (7, term),
            child_index: 11,
            is_final,
            leads: true,
        };
        let (leader, follower) = (sealed(2, true), sealed(2, false));
        let success = Change::Succeed { plan: PLAN, seal_index: 11, leader: NodeId(0) };
        assert_eq!(decision([leader, follower, follower], 0), Some(success));
        for reports in [
            [follower; 3],
            [leader, follower, sealed(1, false)],
            [leader, follower, CatchUpProgress::Following],
        ] {
            assert_eq!(decision(reports, 0), None);
            assert_eq!(decision(reports, SEALING_US), Some(Change::CancelPlan(PLAN)));
        }
        let failed = CatchUpProgress::Failed(PlanFailure::Undecided);
        assert_eq!(decision([leader, follower, failed], 0), Some(Change::CancelPlan(PLAN)));
    }
}
