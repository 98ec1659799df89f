//! Takes the steps to a [`Goal`], and waits for each.

use std::{
    fmt::Display,
    mem::{Discriminant, discriminant},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_timer::Delay;
use futures_util::future::join_all;
use palisade_map::{
    Change, Goal, GoalStep, InvalidChange, NodeAddress, Outage, RangeDescriptor, RangeMap,
    ReplicaSetting, ReplicaTargets, Topology,
};
use palisade_wire::{
    Admission, ClusterVersion, NodeId, PeerAddress, RangeId, ShardId, ShardStatus,
};

use crate::{Client, ClientError, Rejection};

/// Bounds of the interval between two looks at the cluster. Each look copies the whole range map.
const MIN_LOOK: Duration = Duration::from_millis(20);
const MAX_LOOK: Duration = Duration::from_millis(500);

/// Interval between two checks of the nodes, and between two tries of a step. The map of any live
/// shard shows an accepted change by then.
const PAUSE: Duration = Duration::from_secs(1);

/// The least time without progress after which a resize looks for an obstacle.
const MIN_STALL: Duration = Duration::from_secs(15);

/// How often a step is begun, if it is cancelled or undone each time.
const TRIES: u32 = 4;

/// Changes the range map until it has reached a goal.
pub(crate) async fn reach(client: &Client, goal: &Goal) -> Result<(), ClientError> {
    let mut progress = Progress::new(client);
    let (mut goal, start) = (goal.clone(), Instant::now());
    // A restarting shard has an old map, in which the goal may seem to be reached.
    let mut topology = client.internal().confirm_topology().await?;
    loop {
        if client.transport.is_in_process() {
            check_embedded(&goal, &topology)?;
        }
        check_shard(&goal, &topology)?;
        let map = topology.ranges;
        let Some(GoalStep { ranges, change }) = goal.next_step(&map).map_err(refused)? else {
            return Ok(());
        };
        if let Goal::Shard(span, _) | Goal::Head(span, _) = &mut goal
            && *span.begin < *ranges[0].start
        {
            // One pass: automatic changes may move the earlier ranges back.
            span.begin = Bytes::copy_from_slice(&ranges[0].start);
        }
        match change {
            Some(change) => progress.propose(&change, ranges, &map).await?,
            None => progress.watch(ranges, &map).await?,
        }
        let step_start = progress.accepted.as_ref().map_or(start, |last| last.at);
        Delay::new(next_look(step_start.elapsed())).await;
        topology = client.internal().fetch_topology().await?;
    }
}

/// Records a number of replicas, and waits until its ranges and range 0 have followed.
pub(crate) async fn resize(client: &Client, setting: ReplicaSetting) -> Result<(), ClientError> {
    reach(client, &Goal::Replicas(setting.clone())).await?;
    let (progress, (begin, end)) = (Progress::new(client), setting.keys());
    let (mut fewest, mut since) = (usize::MAX, Instant::now());
    loop {
        let map = client.internal().fetch_topology().await?.ranges;
        let targets = ReplicaTargets::new(&map);
        let ranges = map.overlapping(begin, end).iter().chain(&map.ranges()[..1]);
        let pending: Vec<_> = ranges.filter(|known| !targets.is_reached(known)).collect();
        if pending.is_empty() || progress.only_range_0_lacks_nodes(&pending, &map).await? {
            return Ok(());
        }
        if pending.len() < fewest {
            (fewest, since) = (pending.len(), Instant::now());
        } else if since.elapsed() >= client.timeout.max(MIN_STALL) {
            progress.check_resize(&pending, &map).await?;
            since = Instant::now();
        }
        Delay::new(next_look(since.elapsed())).await;
    }
}

/// Returns the pause before the next look. It prolongs a long wait by at most a quarter.
fn next_look(waited: Duration) -> Duration {
    (waited / 4).clamp(MIN_LOOK, MAX_LOOK)
}

/// Fails if an embedded database can't reach a goal.
fn check_embedded(goal: &Goal, topology: &Topology) -> Result<(), ClientError> {
    if matches!(goal, Goal::Mode(..) | Goal::Head(..)) {
        Err(refused("an embedded database has no replication modes"))
    } else if matches!(goal, Goal::Replicas(_)) {
        Err(refused("an embedded database has no replicas"))
    } else if topology.members().all(|known| known.client.len() == 1) {
        let advice = "create it with `DatabaseBuilder::shards`";
        Err(refused(format!("an embedded database with one shard keeps one range: {advice}")))
    } else {
        Ok(())
    }
}

/// Fails if a goal names a shard that a node of its ranges lacks.
fn check_shard(goal: &Goal, topology: &Topology) -> Result<(), ClientError> {
    let Goal::Shard(ref span, ShardId(shard)) = *goal else { return Ok(()) };
    let ranges = topology.ranges.overlapping(&span.begin, span.end.as_deref());
    let mut small = topology.members().filter(|known| known.client.len() <= usize::from(shard));
    match small.find(|known| ranges.iter().any(|range| range.is_on(known.node))) {
        Some(NodeAddress { node, client }) => Err(refused(format!(
            "{node} has no shard {shard}: it has {}, numbered from 0",
            client.len()
        ))),
        None => Ok(()),
    }
}

/// Returns an error that is not retryable.
pub(crate) fn refused(reason: impl Display) -> ClientError {
    ClientError::CannotChangeRanges { reason: reason.to_string(), is_retryable: false }
}

fn interrupted(reason: String) -> ClientError {
    ClientError::CannotChangeRanges { reason, is_retryable: true }
}

struct Progress<'a> {
    client: &'a Client,
    accepted: Option<Accepted>,
    /// When the nodes last answered.
    checked_at: Instant,
    /// Since when all changes have been rejected.
    refused_since: Option<Instant>,
}

/// The last change that range 0 has accepted.
struct Accepted {
    /// Its kind, and the first key of its range. A range that is moved back has a new id.
    step: (Discriminant<Change>, Vec<u8>),
    /// The id of its plan, if it has one.
    plan: RangeId,
    tries: u32,
    at: Instant,
}

impl<'a> Progress<'a> {
    fn new(client: &'a Client) -> Self {
        Self { client, accepted: None, checked_at: Instant::now(), refused_since: None }
    }

    async fn problems_of_nodes(
        &self,
        map: &RangeMap,
    ) -> Result<Vec<(NodeId, &'static str)>, ClientError> {
        let mut problems = Vec::new();
        for known in map.nodes().iter().filter(|known| !known.is_removed) {
            let problem =
                self.problem_of(PeerAddress { node: known.node, shard: ShardId(0) }).await?;
            problems.extend(problem.map(|problem| (known.node, problem)));
        }
        Ok(problems)
    }

    /// Returns true if only range 0 is pending, and it has the right number for the live nodes.
    async fn only_range_0_lacks_nodes(
        &self,
        pending: &[&RangeDescriptor],
        map: &RangeMap,
    ) -> Result<bool, ClientError> {
        let [known @ RangeDescriptor { range: RangeId::CONTROL, is_moving: false, .. }] = pending
        else {
            return Ok(false);
        };
        let silent = self.problems_of_nodes(map).await?.into_iter().map(|(node, _)| node).collect();
        let outage = Outage { silent, ..Outage::default() };
        Ok(ReplicaTargets::new(map).during(&outage).is_reached(known))
    }

    /// Fails unless some range is changing on live nodes. The `pending` ones may wait behind it.
    async fn check_resize(
        &self,
        pending: &[&RangeDescriptor],
        map: &RangeMap,
    ) -> Result<(), ClientError> {
        let problems = self.problems_of_nodes(map).await?;
        let is_live = |node| problems.iter().all(|(other, _)| *other != node);
        let mut changing = map.ranges().iter().filter(|known| !map.is_at_rest(known));
        if changing.any(|known| known.can_move(is_live) && known.placement.nodes().all(is_live)) {
            return Ok(());
        }
        let cause = match problems.first() {
            Some((node, problem)) => format!("{node} {problem}"),
            None if ReplicaTargets::new(map).has_surplus(pending[0]) => {
                "its replicas are slow, full or damaged".to_owned()
            }
            None => return Ok(()),
        };
        let range = pending[0].range;
        Err(interrupted(format!("the setting is recorded, but {range} can't follow yet: {cause}")))
    }

    /// Follows a change of `ranges` that is in progress.
    async fn watch(
        &mut self,
        ranges: &[RangeDescriptor],
        map: &RangeMap,
    ) -> Result<(), ClientError> {
        self.refused_since = None;
        let plan = map.layout().plan_of(ranges[0].range);
        if let Some((accepted, plan)) = self.accepted.as_mut().zip(plan) {
            accepted.plan = plan.id();
        }
        if self.checked_at.elapsed() < PAUSE { Ok(()) } else { self.check_nodes(ranges).await }
    }

    async fn propose(
        &mut self,
        change: &Change,
        ranges: &[RangeDescriptor],
        map: &RangeMap,
    ) -> Result<(), ClientError> {
        let step = (discriminant(change), ranges[0].start.clone());
        let tries = match self.accepted.as_ref().filter(|last| last.step == step) {
            Some(last) if last.at.elapsed() < PAUSE => return Ok(()),
            Some(last) if last.tries == TRIES => {
                let cause = self.failure_of(last.plan, map).await;
                let cause = cause.as_deref().unwrap_or("other changes have interfered");
                return Err(interrupted(format!("{TRIES} tries have failed, because {cause}")));
            }
            last => last.map_or(0, |last| last.tries) + 1,
        };
        // A majority of range 0 is enough.
        if ranges[0].range != RangeId::CONTROL {
            self.check_nodes(ranges).await?;
        }
        match self.client.internal().change_ranges(change).await {
            Ok(()) => {
                let (plan, at) = (map.layout().next_id(), Instant::now());
                (self.accepted, self.refused_since) =
                    (Some(Accepted { step, plan, tries, at }), None);
                Ok(())
            }
            Err(ClientError::Rejected(Rejection::InvalidChange | Rejection::Unknown)) => {
                self.check_rejection(change, map).await
            }
            Err(error) => Err(error),
        }
    }

    /// Fails unless a change was rejected only because another one came first.
    async fn check_rejection(
        &mut self,
        change: &Change,
        map: &RangeMap,
    ) -> Result<(), ClientError> {
        let needed = ClusterVersion::RECORDED_VERSIONS;
        let shards = self.control_status(map).await;
        if !shards.is_empty() && shards.iter().all(|it| it.cluster_version < Some(needed)) {
            let advice = "upgrade all nodes, and run `palisade upgrade finalize`";
            return Err(refused(format!("this needs cluster version {needed}: {advice}")));
        }
        let waited = self.refused_since.get_or_insert_with(Instant::now).elapsed();
        match map.clone().apply(change).err().unwrap_or(InvalidChange::Outdated) {
            InvalidChange::Outdated | InvalidChange::NotNow if waited < self.client.timeout => {
                Ok(())
            }
            InvalidChange::Outdated | InvalidChange::NotNow => {
                Err(interrupted("too many other changes are in progress".to_owned()))
            }
            cause => Err(refused(cause)),
        }
    }

    /// Waits until the shards of some ranges take part, for at most the time limit of a call.
    async fn check_nodes(&mut self, ranges: &[RangeDescriptor]) -> Result<(), ClientError> {
        let start = Instant::now();
        for RangeDescriptor { range, placement, .. } in ranges {
            for &at @ PeerAddress { node, .. } in &placement.replicas {
                while let Some(problem) = self.problem_of(at).await? {
                    if start.elapsed() >= self.client.timeout {
                        return Err(interrupted(format!(
                            "all replicas of {range} are needed, and {node} {problem}"
                        )));
                    }
                    Delay::new(next_look(start.elapsed())).await;
                }
            }
        }
        self.checked_at = Instant::now();
        Ok(())
    }

    async fn problem_of(&self, at: PeerAddress) -> Result<Option<&'static str>, ClientError> {
        match self.client.internal().shard_status(at).await.map(|status| status.admission) {
            Ok(Admission::Admitted) => Ok(None),
            Ok(Admission::Joining) => Ok(Some("has not met enough of its peers")),
            Ok(Admission::Refused) => Ok(Some("is refused by its peers")),
            Err(ClientError::NodeDown | ClientError::Deadline { .. }) => {
                Ok(Some("does not answer"))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns why a plan was cancelled, if a replica of range 0 remembers it.
    async fn failure_of(&self, plan: RangeId, map: &RangeMap) -> Option<String> {
        let cancellation = Change::CancelPlan(plan).to_string();
        let mut decisions = self.control_status(map).await.into_iter().flat_map(|it| it.decisions);
        Some(decisions.find(|decision| decision.change == cancellation)?.reason)
    }

    /// Returns the status of the members of range 0 that answer.
    async fn control_status(&self, map: &RangeMap) -> Vec<ShardStatus> {
        let members = map.ranges()[0].members.iter();
        let answers = join_all(members.map(|at| self.client.internal().shard_status(*at))).await;
        answers.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::iter::successors;

    use super::*;

    #[test]
    fn long_step_takes_few_looks() {
        let looks = successors(Some(Duration::ZERO), |at| Some(*at + next_look(*at)));
        assert!(looks.take_while(|at| at.as_secs() < 60).count() < 150);
    }
}
