//! Finds the row of a commit on which this client computes far more often than on its others.
//!
//! The range of that row should coordinate, because only there can updates of a row overlap. Rows
//! of similar popularity choose nothing: clients would disagree, and lock them in opposite orders.

use palisade_wire::{RangeId, Write};
use smallvec::SmallVec;

/// The number of counters. Keys with the same hash share one. All halve after as many keys.
const COUNTERS: usize = 1024;

/// A row stands out if its count exceeds this multiple of all counts in other ranges.
const LEAD: u16 = 3;

/// Counts the recent computed writes of commits over several ranges.
#[derive(Debug)]
pub(super) struct Popularity {
    /// Each is below twice [`COUNTERS`].
    counts: Box<[u16; COUNTERS]>,
    /// Keys since the counts were halved.
    counted: usize,
}

impl Popularity {
    pub(super) fn new() -> Self {
        Self { counts: Box::new([0; COUNTERS]), counted: 0 }
    }

    /// Counts the writes of a commit, each with its range. Returns the range that stands out.
    pub(super) fn record(&mut self, writes: &[Write], ranges: &[RangeId]) -> Option<RangeId> {
        let computed = writes.iter().zip(ranges).filter(|(write, _)| write.is_computed());
        let counts: SmallVec<_, 4> =
            computed.map(|(write, range)| (self.count(&write.key), *range)).collect();
        let &(most, range) = counts.iter().max()?;
        let others = counts.iter().filter(|(_, other)| *other != range).map(|(count, _)| *count);
        // Small counts are mostly those of other keys.
        (most > LEAD * others.fold(LEAD, u16::max)).then_some(range)
    }

    fn count(&mut self, key: &[u8]) -> u16 {
        self.counted = (self.counted + 1) % COUNTERS;
        if self.counted == 0 {
            self.counts.iter_mut().for_each(|count| *count /= 2);
        }
        let count = &mut self.counts[crc32fast::hash(key) as usize % COUNTERS];
        *count += 1;
        *count
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::{Arithmetic::Add, Commit};

    use super::*;

    /// Returns the choices for 3,000 transfers between two ranges with so many rows.
    fn choices(popularity: &mut Popularity, rows: [u32; 2]) -> Vec<Option<u32>> {
        let transfer = |number: u32| {
            let [from, to] = rows.map(|rows| number % rows);
            let commit = Commit::new().compute(format!("a/{from}"), Add(-1));
            let commit = commit.compute(format!("b/{to}"), Add(1));
            popularity.record(&commit.writes, &[RangeId(0), RangeId(1)]).map(|range| range.0)
        };
        (0..3_000).map(transfer).collect()
    }

    #[test]
    fn only_a_row_that_stands_out_chooses_its_range() {
        let mut popularity = Popularity::new();
        assert!(choices(&mut popularity, [1, 1]).iter().all(Option::is_none));
        assert_eq!(choices(&mut popularity, [10_000, 1]).pop(), Some(Some(1)));
        assert_eq!(choices(&mut popularity, [10, 100]).pop(), Some(Some(0)));
        assert_eq!(choices(&mut popularity, [10_000, 10_000]).pop(), Some(None));
    }
}
