//! Chooses the replicas that a range gives up when it has more than its target.
//!
//! Committed entries are safe with any choice: a group drops no replica before its new placement
//! holds them. A poor choice would stall the range, or keep only a damaged copy.

use std::collections::BTreeMap;

use palisade_base::Planted;
use palisade_map::{Outage, Placement, RangeDescriptor, Zones};
use palisade_wire::{NodeId, PeerAddress};

use super::heads::UNFIT_US;

/// How long a new leader of range 0 waits for the reports of unfit shards, in microseconds.
const LISTEN_US: u64 = 3_000_000;

/// A rule about the number of replicas that is broken on purpose, to prove that a check can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResizeFault {
    /// Ranges do not grow while `rebuild_after_s` is 0.
    GrowOnlyWithRebuilds,
    /// Ranges do not shrink.
    KeepSurplus,
    /// Range 0 keeps the replicas that it has.
    FixedControlRange,
    /// A range keeps its worst replicas.
    KeepWorst,
}

/// The state of the leader of range 0 for that choice.
#[derive(Debug, Default)]
pub(crate) struct Shrinker {
    planted: Planted<ResizeFault>,
    listens_since_us: Option<u64>,
    /// True once each unfit shard has had the time to report.
    has_listened: bool,
    /// The slow, full or damaged shards, each with the time of its last report.
    unfit: BTreeMap<PeerAddress, u64>,
}

/// The reasons to give up a replica, the strongest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Drawbacks {
    is_lost: bool,
    is_silent: bool,
    lacks_entries: bool,
    is_drained: bool,
    others_in_zone: usize,
    is_unfit: bool,
    replicas_of_node: usize,
}

impl Shrinker {
    pub(crate) fn new(planted: Planted<ResizeFault>) -> Self {
        Self { planted, ..Self::default() }
    }

    pub(crate) fn report_unfit(&mut self, shard: PeerAddress, now_us: u64) {
        self.unfit.insert(shard, now_us);
    }

    pub(crate) fn tick(&mut self, now_us: u64) {
        self.has_listened = now_us >= *self.listens_since_us.get_or_insert(now_us) + LISTEN_US;
        self.unfit.retain(|_, reported_us| now_us < *reported_us + UNFIT_US);
    }

    /// Returns the placement with the `target` best replicas of a range, or `None` if it must wait.
    /// `usable` has the live nodes that are not drained, with their numbers of replicas.
    pub(crate) fn shrunk(
        &self,
        known: &RangeDescriptor,
        target: usize,
        Outage { silent, lost }: &Outage,
        usable: &BTreeMap<NodeId, usize>,
        zones: &Zones<'_>,
    ) -> Option<Placement> {
        // A move ends first, unless it waits for a node.
        let may_be_stuck = known.placement.nodes().any(|node| silent.contains(&node));
        let is_free = known.is_in_place() || may_be_stuck && !known.is_switching;
        if !is_free || self.planted.is(ResizeFault::KeepSurplus) {
            return None;
        }
        let drawbacks = |placement: &Placement, at @ PeerAddress { node, .. }| Drawbacks {
            is_lost: lost.contains(&node),
            is_silent: silent.contains(&node),
            lacks_entries: !known.full_copies().contains(&at),
            is_drained: !usable.contains_key(&node),
            others_in_zone: if target > 1 {
                zones.others_in_zone(placement, node, node)
            } else {
                0
            },
            is_unfit: self.unfit.contains_key(&at),
            replicas_of_node: usable.get(&node).copied().unwrap_or(0),
        };
        let mut placement = known.placement.clone();
        while placement.replicas.len() > target {
            let ranked = placement.replicas.iter().map(|at| drawbacks(&placement, *at)).zip(0..);
            let keeps_worst = self.planted.is(ResizeFault::KeepWorst);
            let (_, leaves) = if keeps_worst { ranked.min() } else { ranked.max() }?;
            placement.replicas.remove(leaves);
        }
        // No other replica could repair a single one.
        let kept = drawbacks(&placement, placement.replicas[0]);
        let is_sound =
            self.has_listened && !(kept.is_silent || kept.lacks_entries || kept.is_unfit);
        (target > 1 || is_sound).then_some(placement)
    }
}
