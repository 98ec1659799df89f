//! Spreads the heads of chains by their count, while automatic changes are off.
//!
//! A member that restarts joins its chains as the tail, so a rolling restart leaves all heads on
//! one node. A head passes to a member whose shard has at least two fewer: 6, 0, 0 becomes 2, 2, 2.
//! Each change lowers the sum of the squares of the counts, so the changes end.

use std::collections::{BTreeMap, BTreeSet};

use palisade_map::{Change, RangeDescriptor, RangeMap};
use palisade_wire::{Mode, NodeId, PeerAddress, RangeId};

use crate::Reason;

/// How long leaders or heads must be uneven, in microseconds. Shorter if replicas move earlier.
pub const LEADERSHIP_PATIENCE_US: u64 = 30_000_000;

/// Interval between two rounds of changes, in microseconds.
const INTERVAL_US: u64 = 1_000_000;

/// Limit on the changes of one round. Each pauses its chain.
const MAX_CHANGES: usize = 8;

/// How long a shard counts as unfit after it has said so, in microseconds: five of its reports.
pub(crate) const UNFIT_US: u64 = 10_000_000;

/// Decides on changes of heads, which need cluster version 20. Only the leader of range 0 has one.
#[derive(Debug, Default)]
pub struct HeadBalance {
    next_look_us: u64,
    uneven_since_us: Option<u64>,
    /// The version of the map and the usable nodes, if the last look found nothing to change.
    at_rest: Option<(u64, BTreeSet<NodeId>)>,
    /// The heads that the last round has proposed.
    proposed: Vec<(RangeId, NodeId)>,
    /// The unfit shards, each with the time of its last report.
    unfit: BTreeMap<PeerAddress, u64>,
}

impl HeadBalance {
    /// Records that a shard is slow, full or damaged. Its chains keep their heads for ten seconds,
    /// because a seal waits for every member.
    pub fn report_unfit(&mut self, shard: PeerAddress, now_us: u64) {
        self.unfit.insert(shard, now_us);
    }

    /// Returns the changes to propose now: none if `rebuild_after_us` is `u64::MAX`.
    pub fn next_changes(
        &mut self,
        map: &RangeMap,
        is_live: impl Fn(NodeId) -> bool,
        rebuild_after_us: u64,
        now_us: u64,
    ) -> Vec<(Change, Reason)> {
        if rebuild_after_us == u64::MAX || map.layout().is_automatic() || map.is_recovering() {
            *self = Self::default();
            return Vec::new();
        }
        if now_us < self.next_look_us {
            return Vec::new();
        }
        self.next_look_us = now_us + INTERVAL_US;
        self.unfit.retain(|_, reported_us| now_us < *reported_us + UNFIT_US);
        let usable = map.nodes().iter().filter(|known| !known.is_drained && is_live(known.node));
        let seen = (map.version(), usable.map(|known| known.node).collect());
        if self.at_rest.as_ref() == Some(&seen) {
            return Vec::new();
        }
        let better =
            better_heads(map, |at| seen.1.contains(&at.node) && !self.unfit.contains_key(at));
        self.at_rest = (better.is_empty() && self.unfit.is_empty()).then_some(seen);
        let has_failed =
            |(range, head)| map.get(range).is_some_and(|it| it.members[0].node != head);
        // Each try uses generations, so a failure begins the wait again.
        if self.proposed.drain(..).any(has_failed) || better.is_empty() {
            self.uneven_since_us = None;
            return Vec::new();
        }
        let since_us = *self.uneven_since_us.get_or_insert(now_us);
        if now_us - since_us < LEADERSHIP_PATIENCE_US.min(rebuild_after_us) {
            return Vec::new();
        }
        self.proposed.extend(better.iter().map(|(chain, head)| (chain.range, *head)));
        let change = |(chain, head): (&RangeDescriptor, _)| {
            let RangeDescriptor { range, version, .. } = *chain;
            (Change::SetHead { range, version, head }, Reason::ManyLeaders(chain.members[0]))
        };
        better.into_iter().map(change).collect()
    }
}

/// Returns the chains of the next round, each with its next head.
fn better_heads(
    map: &RangeMap,
    is_usable: impl Fn(&PeerAddress) -> bool,
) -> Vec<(&RangeDescriptor, NodeId)> {
    let chains = map.ranges().iter().filter(|known| known.mode == Mode::Chain);
    let mut counts = BTreeMap::<PeerAddress, usize>::new();
    chains.clone().for_each(|chain| *counts.entry(chain.members[0]).or_default() += 1);
    let free = chains.filter(|chain| {
        chain.members.iter().all(&is_usable)
            && map.is_at_rest(chain)
            && chain.has_generations_to_switch()
    });
    let better = free.filter_map(|chain| {
        let counted = chain.members.iter().map(|at| (counts.get(at).copied().unwrap_or(0), *at));
        let ((fewest, to), most) = (counted.min()?, counts[&chain.members[0]]);
        (fewest + 2 <= most).then(|| {
            counts.extend([(chain.members[0], most - 1), (to, fewest + 1)]);
            (chain, to.node)
        })
    });
    better.take(MAX_CHANGES).collect()
}

#[cfg(test)]
mod tests {
    use palisade_map::{Bootstrap, testing::complete};

    use super::*;

    const REBUILD_US: u64 = 300_000_000;

    /// Returns 30 chains whose head is node 0.
    fn uneven() -> RangeMap {
        let (nodes, only) = ((0..3).map(NodeId).collect(), Some(Mode::Chain));
        let mut map = Bootstrap { nodes, shards: 1, ranges_per_mode: 15, only }.range_map();
        for range in (1..=30).map(RangeId) {
            let change = Change::SetHead { range, version: 1, head: NodeId(0) };
            if map.apply(&change).is_ok() {
                complete(&mut map, &change);
            }
        }
        map
    }

    /// Returns the seconds below 100 in which changes are proposed, if all of them fail.
    fn rounds(map: &RangeMap, live_nodes: u16, rebuild_us: u64) -> Vec<u64> {
        let (mut heads, is_live) = (HeadBalance::default(), |node: NodeId| node.0 < live_nodes);
        let mut look = |second| heads.next_changes(map, is_live, rebuild_us, second * INTERVAL_US);
        (0..100).filter(|second| !look(*second).is_empty()).collect()
    }

    #[test]
    fn heads_spread_with_the_fewest_changes() {
        let (mut map, mut heads, mut changes) = (uneven(), HeadBalance::default(), 0);
        for now_us in (0..100).map(|second| second * INTERVAL_US) {
            for (change, _) in heads.next_changes(&map, |_| true, REBUILD_US, now_us) {
                map.apply(&change).unwrap();
                complete(&mut map, &change);
                changes += 1;
            }
        }
        let on = |node| map.ranges()[1..].iter().filter(|it| it.members[0].node.0 == node).count();
        assert_eq!(([0, 1, 2].map(on), changes), ([10; 3], 20));
    }

    #[test]
    fn heads_stay_until_every_member_is_fit() {
        let map = uneven();
        for &member in &map.ranges()[1].members {
            let mut heads = HeadBalance::default();
            let first_round = (0..100).find(|&second| {
                if second <= 40 {
                    heads.report_unfit(member, second * INTERVAL_US);
                }
                !heads.next_changes(&map, |_| true, REBUILD_US, second * INTERVAL_US).is_empty()
            });
            assert_eq!(first_round, Some(80));
        }
    }

    #[test]
    fn heads_wait_before_each_try_and_stay_if_they_must() {
        let mut map = uneven();
        assert_eq!(rounds(&map, 3, REBUILD_US), [30, 62, 94]);
        assert!(rounds(&map, 2, REBUILD_US).is_empty() && rounds(&map, 3, u64::MAX).is_empty());
        map.apply(&Change::SetAutomatic(true)).unwrap();
        assert!(rounds(&map, 3, REBUILD_US).is_empty());
    }
}
