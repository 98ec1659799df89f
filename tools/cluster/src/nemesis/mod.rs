//! Injects faults and rolls them back, one step at a time. The name is Jepsen's.
//!
//! The state of each node and link is derived from all active faults after each step. So faults may
//! overlap in any order: a link that two partitions cut heals with the second rollback.

mod admin;
mod effects;
mod fault;
mod node;
mod status;
mod target;
mod time;
mod timeline;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use palisade_client::{Bytes, Client};
use serde::Serialize;

use crate::{Cluster, ClusterError};
use admin::Admin;
use effects::{Effects, hits};
use target::Target;

pub use self::{
    fault::{Fault, Links, Side, TimedFault},
    node::Node,
    status::{STATUS_TIMEOUT, leader, survey},
    time::{Offset, Time, parse_duration},
    timeline::{Event, EventKind, Timeline, names},
};

/// What became of one fault.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Injection {
    /// The fault with its actual nodes, such as `kill n0`.
    pub description: String,
    /// When it began, in seconds on the timeline.
    pub at_s: f64,
    /// When it was rolled back; `None` for the change of a range, unless its end was
    /// [awaited](Nemesis::awaiting_changes).
    pub until_s: Option<f64>,
    /// The ranges that it changed, or that had a replica on one of its nodes, or at both ends of
    /// one of its links.
    pub touched_ranges: BTreeSet<u16>,
    /// How many calls a fault of a disk or a clock has changed.
    pub hits: Option<u64>,
    /// Why it had no effect, if it had none.
    pub miss: Option<String>,
    /// Why the cluster did not accept its rollback.
    pub rollback_error: Option<String>,
    /// True if it need not have an effect.
    pub optional: bool,
}

/// Carries out a schedule of faults on one cluster.
pub struct Nemesis<'a> {
    effects: Effects<'a>,
    admin: Admin,
    timeline: &'a Timeline<'a>,
    /// The faults that await their rollback, by their index in the schedule.
    active: BTreeMap<usize, Target<'a>>,
}

impl<'a> Nemesis<'a> {
    /// Returns the nemesis of a cluster whose nodes all run. `halves` has a key of each half of the
    /// ranges 1, 2 and so on. A split is at the second. The search for a leader and the change of a
    /// range are tried for `patience`.
    pub fn new(
        cluster: &'a mut Cluster,
        client: &Client,
        halves: Vec<[Bytes; 2]>,
        patience: Duration,
        timeline: &'a Timeline<'a>,
    ) -> Self {
        let admin = Admin::new(client, halves, cluster.nodes(), patience);
        Self { effects: Effects::new(cluster, timeline), admin, timeline, active: BTreeMap::new() }
    }

    /// Makes each split and mode switch complete before the next fault begins, so that its duration
    /// is known. The schedule is not shifted then.
    #[must_use]
    pub fn awaiting_changes(mut self) -> Self {
        self.admin.awaits_changes = true;
        self
    }

    /// Returns what became of each fault, after the last rollback. A fault that begins late
    /// shifts the rest of the schedule, so that each one lasts as long as planned.
    ///
    /// # Errors
    ///
    /// Returns [`ClusterError::Io`] if a node cannot be signalled or started.
    ///
    /// # Panics
    ///
    /// If a fault names a node that the cluster lacks, or needs links that are not shaped.
    pub async fn run(mut self, faults: &'a [TimedFault]) -> Result<Vec<Injection>, ClusterError> {
        // At equal times, rollbacks come first.
        let mut steps = BTreeSet::new();
        for (index, timed) in faults.iter().enumerate() {
            steps.insert((timed.at, true, index));
            steps.extend(timed.until.map(|until| (until, false, index)));
        }
        let mut injections = vec![Injection::default(); faults.len()];
        let mut shift = Duration::ZERO;
        for (at, begins, index) in steps {
            self.timeline.sleep_until(at.0 + shift).await;
            if begins {
                injections[index] = self.inject(index, &faults[index]).await?;
                if !self.admin.awaits_changes {
                    shift = Duration::from_secs_f64(injections[index].at_s).saturating_sub(at.0);
                }
            } else if let Some(target) = self.active.remove(&index) {
                self.roll_back(&target, &mut injections[index]).await?;
            }
        }
        Ok(injections)
    }

    async fn inject(
        &mut self,
        index: usize,
        timed: &'a TimedFault,
    ) -> Result<Injection, ClusterError> {
        let (target, miss) = match self.admin.resolve(&timed.fault).await {
            Ok(target) => (target, None),
            Err(miss) => (Target::none(&timed.fault), Some(miss)),
        };
        let mut injection = Injection {
            description: target.to_string(),
            at_s: self.timeline.now_s(),
            until_s: None,
            touched_ranges: self.admin.touched_ranges(&target).await,
            hits: None,
            miss,
            rollback_error: None,
            optional: timed.optional,
        };
        self.timeline.record(EventKind::Fault, target.to_string());
        if injection.miss.is_none() {
            injection.miss = self.admin.request(&target).await.err();
            // Also after an error, because a drain may have taken effect without an answer.
            if timed.fault.lasts() {
                // The rollback subtracts this count.
                injection.hits = hits(self.effects.cluster(), &target);
                self.active.insert(index, target);
                self.effects.apply(self.active.values()).await?;
            } else if self.admin.awaits_changes {
                injection.until_s = Some(self.timeline.now_s());
            }
        }
        if let Some(miss) = &injection.miss {
            self.timeline.record(EventKind::Fault, format!("no effect: {miss}"));
        }
        Ok(injection)
    }

    async fn roll_back(
        &mut self,
        target: &Target<'_>,
        injection: &mut Injection,
    ) -> Result<(), ClusterError> {
        self.effects.apply(self.active.values()).await?;
        injection.until_s = Some(self.timeline.now_s());
        self.timeline.record(EventKind::Rollback, target.to_string());
        injection.touched_ranges.extend(self.admin.touched_ranges(target).await);
        let counts = hits(self.effects.cluster(), target).zip(injection.hits);
        injection.hits = counts.map(|(after, before)| after - before);
        if injection.hits == Some(0) {
            injection.miss = Some("the nodes made no call that it changes".to_owned());
        }
        let drains = |it: &Target<'_>, node| {
            matches!(it.fault, Fault::Drain { .. }) && it.nodes.contains(node)
        };
        for node in target.nodes.iter().filter(|node| drains(target, *node)) {
            if !self.active.values().any(|other| drains(other, node))
                && let Err(error) = self.admin.drain(*node, false).await
            {
                let error = format!("n{node} stays drained: {error}");
                self.timeline.record(EventKind::Rollback, error.clone());
                injection.rollback_error = Some(error);
            }
        }
        Ok(())
    }
}
