//! Finds the ranges that have inherited the locks of a patient transaction.
//!
//! Its tokens name ranges that may have retired, and the map has no bounds for those.

use std::collections::BTreeMap;

use palisade_map::RangeMap;
use palisade_wire::{RangeId, RangeIds, Span};

/// The retired ranges whose bounds are kept, at most. Those with the lowest ids go first.
const MAX_RETIRED: usize = 1024;

/// The bounds of the ranges in which patient transactions have requested locks.
#[derive(Debug, Default)]
pub(super) struct Heirs(BTreeMap<RangeId, Span>);

impl Heirs {
    /// Keeps the bounds of a live range.
    pub(super) fn remember(&mut self, range: RangeId, map: &RangeMap) {
        if !self.0.contains_key(&range) {
            self.0.extend(map.get(range).map(|known| (range, known.bounds())));
        }
    }

    /// Drops the bounds of the oldest retired ranges.
    pub(super) fn prune(&mut self, map: &RangeMap) {
        let is_retired = |range: &RangeId| map.get(*range).is_none();
        let retired: Vec<_> = self.0.keys().copied().filter(is_retired).collect();
        for range in &retired[..retired.len().saturating_sub(MAX_RETIRED)] {
            self.0.remove(range);
        }
    }

    /// Returns the live ranges with the keys of a retired one.
    pub(super) fn of(&self, retired: RangeId, map: &RangeMap) -> RangeIds {
        let bounds = self.0.get(&retired);
        let heirs = bounds.into_iter().flat_map(|it| map.overlapping(&it.begin, it.end.as_deref()));
        heirs.map(|known| known.range).collect()
    }
}
