//! Counts how the plans of a run end, which shows what the run has covered.

use std::{fmt, ops::AddAssign};

use palisade_map::{Layout, RangeMap};

/// Numbers of plans that have ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlanCounts {
    /// Splits that have succeeded.
    pub splits: u64,
    /// Merges that have succeeded.
    pub merges: u64,
    /// Changes of shard that have succeeded.
    pub shard_changes: u64,
    /// Plans of any kind that were cancelled.
    pub cancelled: u64,
}

/// Follows the latest layout that any shard has had.
#[derive(Debug, Default)]
pub(crate) struct PlanCounter {
    latest: Layout,
    counts: PlanCounts,
}

impl PlanCounter {
    /// Takes in the map of a shard after a turn.
    pub(crate) fn follow(&mut self, map: &RangeMap) {
        let (layout, counts) = (map.layout(), &mut self.counts);
        if layout.number() <= self.latest.number() {
            return;
        }
        for plan in self.latest.plans().iter().filter(|plan| layout.plan(plan.id()).is_none()) {
            match (plan.parents.len(), plan.children.len()) {
                _ if map.get(plan.id()).is_none() => counts.cancelled += 1,
                (1, 1) => counts.shard_changes += 1,
                (1, _) => counts.splits += 1,
                _ => counts.merges += 1,
            }
        }
        self.latest.clone_from(layout);
    }

    pub(crate) fn counts(&self) -> PlanCounts {
        self.counts
    }
}

impl AddAssign for PlanCounts {
    fn add_assign(&mut self, other: Self) {
        self.splits += other.splits;
        self.merges += other.merges;
        self.shard_changes += other.shard_changes;
        self.cancelled += other.cancelled;
    }
}

impl fmt::Display for PlanCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { splits, merges, shard_changes, cancelled } = self;
        write!(
            f,
            "{splits} splits, {merges} merges, {shard_changes} changes of shard, \
             {cancelled} cancelled plans"
        )
    }
}
