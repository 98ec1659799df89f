//! Frees a range that needs another node, while no free node has its shard number.
//!
//! ```text
//! on shard 3 of {A,B,C}; C is lost, and D has two shards
//! {A,B} on shard 3  ->  {A,B} on shard 1  ->  {A,B,D} on shard 1
//! ```
//!
//! The first step is needed because a change of shard needs all replicas. A live node that is
//! drained takes part in that change instead. `Balance` takes the last step, as for any range.

use std::collections::{BTreeMap, BTreeSet};

use palisade_map::{Change, RangeDescriptor, RangeMap, ReplicaTargets};
use palisade_wire::{NodeId, PeerAddress, RangeId, ShardId};

use crate::Reason;

/// Interval between two rounds of steps, and the first wait after a plan, in microseconds.
pub(crate) const STRANDED_US: u64 = 2_000_000;

/// The longest wait between two plans for a range, in microseconds.
const MAX_WAIT_US: u64 = 600_000_000;

/// Doubles the wait after each plan for a range. A plan that is cancelled has copied data, and may
/// have used two generations. One that succeeds retires the range.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    waits: BTreeMap<RangeId, Wait>,
}

#[derive(Debug, Default)]
struct Wait {
    length_us: u64,
    until_us: u64,
}

impl Backoff {
    /// Returns true if a step may be proposed now, and counts it as a try then.
    pub(crate) fn admit(&mut self, step: &Change, now_us: u64) -> bool {
        let Change::ChangeShard { range, .. } = step else { return true };
        let wait = self.waits.entry(*range).or_default();
        let is_due = now_us >= wait.until_us;
        if is_due {
            wait.length_us = (2 * wait.length_us).clamp(STRANDED_US, MAX_WAIT_US);
            wait.until_us = now_us + wait.length_us;
        }
        is_due
    }

    pub(crate) fn is_waiting(&self, now_us: u64) -> bool {
        self.waits.values().any(|wait| now_us < wait.until_us)
    }

    pub(crate) fn forget_retired(&mut self, map: &RangeMap) {
        self.waits.retain(|range, _| map.get(*range).is_some());
    }
}

/// The states of the nodes, as `Balance` sees them.
pub(crate) struct NodeStates<'a> {
    /// The nodes that can receive replicas.
    pub(crate) usable: Vec<NodeId>,
    pub(crate) silent: &'a BTreeSet<NodeId>,
    pub(crate) lost: &'a BTreeSet<NodeId>,
    pub(crate) drained: &'a BTreeSet<NodeId>,
    /// Returns true if a range receives more replicas when it has too few.
    pub(crate) may_grow: &'a dyn Fn(&RangeDescriptor) -> bool,
    pub(crate) targets: ReplicaTargets<'a>,
}

impl NodeStates<'_> {
    /// Returns the next step of a stranded range. `None` for other ranges, and for one that must
    /// wait.
    pub(crate) fn next_step(
        &self,
        map: &RangeMap,
        known: &RangeDescriptor,
    ) -> Option<(Change, Reason)> {
        let RangeDescriptor { range, version, ref placement, .. } = *known;
        let (reason, needed) = self.need(known)?;
        let free = self.usable.iter().filter(|node| placement.nodes().all(|at| at != **node));
        let (small, fitting): (Vec<NodeId>, Vec<_>) =
            free.partition(|&&node| map.lacks_shard(PeerAddress { node, shard: known.shard() }));
        if fitting.len() >= needed || fitting.len() + small.len() < needed {
            return None;
        }
        let Some(silent) = placement.nodes().find(|node| self.silent.contains(node)) else {
            let fewest = small.iter().filter_map(|node| map.shards_of(*node)).min()?;
            let shard = ShardId(known.shard().0 % fewest);
            let change = Change::ChangeShard { range, version, shard };
            return map.is_at_rest(known).then_some((change, reason));
        };
        // Only a replica that will be added again is given up.
        let is_replaced =
            (self.may_grow)(known) && placement.replicas.len() <= self.targets.grows_to(known);
        let must_leave = self.lost.contains(&silent) || self.drained.contains(&silent);
        let mut placement = placement.clone();
        placement.replicas.remove(placement.replicas.iter().position(|at| at.node == silent)?);
        (is_replaced && must_leave && !placement.replicas.is_empty())
            .then_some((Change::Place { range, version, placement }, reason))
    }

    /// Returns why a range needs further nodes, and how many at once.
    fn need(&self, known: &RangeDescriptor) -> Option<(Reason, usize)> {
        let among = |set: &BTreeSet<_>| known.placement.nodes().find(|node| set.contains(node));
        let lost = among(self.lost).map(Reason::NodeLost);
        let missing = self.targets.grows_to(known).saturating_sub(known.placement.replicas.len());
        match lost.or(among(self.drained).map(Reason::Drained)) {
            Some(reason) => Some((reason, 1)),
            None => {
                (missing > 0 && (self.may_grow)(known)).then_some((Reason::FewReplicas, missing))
            }
        }
    }
}
