//! Counts the commits that a range shares with other ranges, in bounded memory.
//!
//! Once all counters are taken, a new partner continues the lowest one (the Space-Saving
//! algorithm). So a count is too high by at most a sixteenth of all commits, and the sum is exact.

use std::cmp::Reverse;

use palisade_control::RangeLoad;
use palisade_wire::RangeId;

const COUNTERS: usize = 2 * RangeLoad::MAX_PARTNERS;

/// The shared commits of one range in one interval, by the other range.
#[derive(Debug, Default)]
pub(super) struct Partners(Vec<(RangeId, u64)>);

impl Partners {
    pub(super) fn count(&mut self, partner: RangeId) {
        if let Some((_, commits)) = self.0.iter_mut().find(|(range, _)| *range == partner) {
            *commits += 1;
        } else if self.0.len() < COUNTERS {
            self.0.push((partner, 1));
        } else if let Some(lowest) = self.0.iter_mut().min_by_key(|(_, commits)| *commits) {
            *lowest = (partner, lowest.1 + 1);
        }
    }

    /// Returns the most frequent partners. Each has at least a quarter of the first one's commits.
    pub(super) fn frequent(&self) -> Vec<RangeId> {
        let mut counts = self.0.clone();
        counts.sort_by_key(|(_, commits)| Reverse(*commits));
        let frequent = counts.iter().take_while(|(_, commits)| 4 * commits >= counts[0].1);
        frequent.take(RangeLoad::MAX_PARTNERS).map(|(range, _)| *range).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_partners_are_found_among_many_rare_ones() {
        let mut partners = Partners::default();
        (100..200).for_each(|rare| partners.count(RangeId(rare)));
        assert_eq!(partners.frequent().len(), RangeLoad::MAX_PARTNERS);
        (200..300).flat_map(|rare| [rare, 1, 2, 2]).for_each(|id| partners.count(RangeId(id)));
        assert_eq!(partners.frequent(), [2, 1].map(RangeId));
        assert_eq!(partners.0.len(), COUNTERS);
    }
}
