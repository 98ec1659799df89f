//! Finds split keys that lie within the keys of nearly every transaction of a range.
//!
//! A *fragment* is a range that shares nearly all of its commits with one or two others. They take
//! part in these commits anyway, so a merge lowers their cost even on a busy shard.
//!
//! Invariant: for a while, a *rejoined* range and its parts split by load only at a shorter key
//! than the removed one. So each round of a split and a merge shortens that key, and they end.
//!
//! ```text
//! removed key    proposed key    result
//! shop/1/o       shop/1/s        refused
//! shop/1/o       shop/2          splits
//! ```

use std::collections::BTreeMap;

use palisade_wire::RangeId;

use super::{report::RangeLoad, thresholds::Thresholds};
use crate::{Plan, RangeMap};

/// A fragment has so many shared commits for each local one. Transfers between random keys of two
/// or three similar ranges stay below that, so they can spread further.
const SHARED_PER_LOCAL_COMMIT: u64 = 10;

/// With more work for each shared commit, a range mostly serves reads, which a split does spread.
const MAX_WORK_PER_SHARED_COMMIT: u64 = 1_000;

/// A range has two neighbours.
const MAX_PARTNERS: usize = 2;

/// The fragments, and the ranges that descend from their merges.
#[derive(Debug, Default)]
pub(super) struct Fragments {
    found: BTreeMap<RangeId, Fragment>,
    rejoined: BTreeMap<RangeId, RemovedKey>,
}

#[derive(Debug)]
struct Fragment {
    partners: Vec<RangeId>,
    /// The first and the last of the consecutive reports that have shown it.
    since_us: u64,
    confirmed_us: u64,
}

#[derive(Clone, Copy, Debug)]
struct RemovedKey {
    bytes: usize,
    at_us: u64,
}

impl Fragments {
    pub(super) fn report(&mut self, load: &RangeLoad, thresholds: &Thresholds, now_us: u64) {
        let is_fragment = load.work_per_s >= thresholds.idle_work_per_s()
            && load.partners.len() <= MAX_PARTNERS
            && load.shared_commits_per_s > load.work_per_s / MAX_WORK_PER_SHARED_COMMIT
            && load.shared_commits_per_s / SHARED_PER_LOCAL_COMMIT > load.local_commits_per_s;
        let since_us = self.found.remove(&load.range).map_or(now_us, |it| it.since_us);
        if is_fragment {
            let partners = load.partners.clone();
            self.found.insert(load.range, Fragment { partners, since_us, confirmed_us: now_us });
        }
    }

    /// Returns true if one range has been a fragment for a while, and the other is its partner.
    pub(super) fn belong_together(&self, pair: [RangeId; 2], thresholds: &Thresholds) -> bool {
        self.within(pair).any(|it| it.since_us + thresholds.patience_us() <= it.confirmed_us)
    }

    fn within(&self, [one, other]: [RangeId; 2]) -> impl Iterator<Item = &Fragment> {
        [(one, other), (other, one)].into_iter().filter_map(|(range, partner)| {
            self.found.get(&range).filter(|it| it.partners.contains(&partner))
        })
    }

    pub(super) fn is_rejoined(&self, range: RangeId) -> bool {
        self.rejoined.contains_key(&range)
    }

    pub(super) fn count_rejoined(&self, map: &RangeMap) -> usize {
        self.rejoined.keys().filter(|range| map.get(**range).is_some()).count()
    }

    /// Returns false if a split at this key would probably leave a fragment again.
    pub(super) fn allows_split(
        &self,
        range: RangeId,
        key: &[u8],
        thresholds: &Thresholds,
        now_us: u64,
    ) -> bool {
        self.rejoined.get(&range).is_none_or(|removed| {
            key.len() < removed.bytes || removed.at_us + thresholds.rejoined_pause_us() <= now_us
        })
    }

    /// Marks the successors of a plan that merges a fragment, or replaces a rejoined range.
    pub(super) fn follow(&mut self, plan: &Plan, map: &RangeMap) {
        let inherited = plan.predecessors.iter().filter_map(|it| self.rejoined.get(&it.range));
        let keys = inherited.copied().chain(self.removed_by(plan, map));
        let Some(strictest) = keys.reduce(|one, other| RemovedKey {
            bytes: one.bytes.min(other.bytes),
            at_us: one.at_us.max(other.at_us),
        }) else {
            return;
        };
        for successor in &plan.successors {
            self.rejoined.entry(successor.range).or_insert(strictest);
        }
    }

    fn removed_by(&self, plan: &Plan, map: &RangeMap) -> Option<RemovedKey> {
        let [one, other] = &plan.predecessors[..] else { return None };
        let at_us = self.within([one.range, other.range]).next()?.confirmed_us;
        let key = Ord::max(&map.get(one.range)?.start, &map.get(other.range)?.start);
        Some(RemovedKey { bytes: key.len(), at_us })
    }

    pub(super) fn forget_retired(&mut self, map: &RangeMap) {
        self.found.retain(|range, _| !map.is_retired(*range));
        self.rejoined.retain(|range, _| !map.is_retired(*range));
    }
}
