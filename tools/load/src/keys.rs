//! The keys of a load, spread evenly over the ranges of one mode.

use bytes::{Bytes, BytesMut};
use palisade_client::{Mode, RangeId, Topology};
use rand::{RngExt, rngs::SmallRng};

/// The table of the keys of [`Keys::key`].
const KEYS: &str = "key";

/// The keys of a load, numbered from 0. Key `n` lies in range `n % ranges()`.
#[derive(Clone, Debug)]
pub struct Keys {
    ranges: Vec<(RangeId, Vec<u8>)>,
    count: u32,
}

impl Keys {
    /// Creates `count` keys, spread over the ranges in `mode`, or over all ranges if it is `None`.
    /// Returns `None` if there is no such range or `count` is 0.
    pub fn new(topology: &Topology, mode: Option<Mode>, count: u32) -> Option<Self> {
        let keyed = topology.ranges.ranges().iter().filter(|range| range.range != RangeId::CONTROL);
        let of_mode = keyed.filter(|range| mode.is_none_or(|mode| range.mode == mode));
        let ranges: Vec<_> = of_mode.map(|range| (range.range, range.start.clone())).collect();
        (!ranges.is_empty() && count > 0).then_some(Self { ranges, count })
    }

    /// Keeps all keys in the first of the ranges.
    pub fn in_one_range(mut self) -> Self {
        self.ranges.truncate(1);
        self
    }

    /// Returns the number of keys.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// Returns the number of ranges that the keys are spread over.
    pub fn ranges(&self) -> usize {
        self.ranges.len()
    }

    /// Returns the index, below [`Keys::ranges`], of the range that holds a key.
    pub fn range_of(&self, key: u32) -> usize {
        key as usize % self.ranges.len()
    }

    /// Returns the id of the range with an index.
    ///
    /// # Panics
    ///
    /// If `place` is not below [`Keys::ranges`].
    pub fn range_id(&self, place: usize) -> RangeId {
        self.ranges[place].0
    }

    /// Returns another key, chosen at random, which lies in another range if there are several.
    /// Returns `key` itself only if there is no other.
    pub(crate) fn partner(&self, key: u32, random: &mut SmallRng) -> u32 {
        let ranges = u32::try_from(self.ranges.len()).expect("ranges are few");
        let partner = if ranges == 1 {
            random.random_range(0..self.count)
        } else {
            let range = (key + random.random_range(1..ranges)) % ranges;
            (random.random_range(0..(self.count / ranges).max(1)) * ranges + range) % self.count
        };
        if partner == key { (key + 1) % self.count } else { partner }
    }

    /// Returns the key with a number: the start of its range and a suffix that keeps it below the
    /// next range.
    pub fn key(&self, key: u32) -> Bytes {
        self.row(KEYS, key.into())
    }

    /// Returns the span from a key to the end of its range's keys.
    pub(crate) fn span_from(&self, key: u32) -> [Bytes; 2] {
        let mut end = self.prefix(KEYS, self.range_of(key));
        // Follows the digits.
        end.extend_from_slice(b":");
        [self.key(key), end.freeze()]
    }

    /// Returns the key of a row of a table. Row `n` lies in range `n % ranges()`.
    pub(crate) fn row(&self, table: &str, row: u64) -> Bytes {
        let range = row % self.ranges.len() as u64;
        let mut key = self.prefix(table, range as usize);
        // Ten digits at least. `write!` pads them one character at a time, which slows the load.
        let mut digits = itoa::Buffer::new();
        let digits = digits.format(row).as_bytes();
        key.resize(key.len() + 10_usize.saturating_sub(digits.len()), b'0');
        key.extend_from_slice(digits);
        key.freeze()
    }

    /// Returns, for each range, the prefix of the keys that lie in it.
    pub(crate) fn key_prefixes(&self) -> Vec<Bytes> {
        self.prefixes(KEYS)
    }

    /// Returns, for each range, the prefix of the rows of a table that lie in it.
    pub(crate) fn prefixes(&self, table: &str) -> Vec<Bytes> {
        (0..self.ranges.len()).map(|range| self.prefix(table, range).freeze()).collect()
    }

    fn prefix(&self, table: &str, range: usize) -> BytesMut {
        let (_, start) = &self.ranges[range];
        let mut prefix = BytesMut::with_capacity(start.len() + table.len() + 11);
        prefix.extend_from_slice(start);
        prefix.extend_from_slice(b"\0");
        prefix.extend_from_slice(table.as_bytes());
        prefix
    }
}

#[cfg(test)]
impl Keys {
    /// Returns `count` keys over a number of ranges.
    pub(crate) fn of_ranges(ranges: u32, count: u32) -> Self {
        let range = |at: u32| (RangeId(at + 1), at.to_be_bytes().to_vec());
        Self { ranges: (0..ranges).map(range).collect(), count }
    }
}

#[cfg(test)]
mod tests {
    use palisade_client::{NodeId, RangeDescriptor, RangeMap};
    use rand::SeedableRng;

    use super::*;

    /// Regression: the first range starts with the empty key, and its keys lay in another range.
    #[test]
    fn keys_lie_in_their_assigned_range() {
        let ranges = palisade_control::Bootstrap {
            nodes: vec![NodeId(0)],
            shards: 1,
            ranges_per_mode: 3,
            only: None,
        }
        .range_map();
        let ranges = RangeMap::from_bytes(&ranges.to_bytes()).unwrap();
        let topology = Topology { cluster_id: 1, nodes: Vec::new(), ranges, now_ts: None };
        for mode in [None, Some(Mode::Raft), Some(Mode::Chain)] {
            let keys = Keys::new(&topology, mode, 50).unwrap();
            for key in 0..50 {
                let found: &RangeDescriptor = topology.ranges.find(&keys.key(key));
                assert_eq!(found.range, keys.range_id(keys.range_of(key)));
            }
        }
    }

    #[test]
    fn partner_is_another_key_and_mostly_in_another_range() {
        let mut random = SmallRng::seed_from_u64(3);
        for (ranges, count) in [(1, 2), (1, 50), (2, 2), (2, 51), (6, 4), (6, 600)] {
            let keys = Keys::of_ranges(ranges, count);
            let mut elsewhere = 0;
            for key in (0..count).cycle().take(1_000) {
                let partner = keys.partner(key, &mut random);
                assert!(partner != key && partner < count, "{key} and {partner} of {count}");
                elsewhere += u32::from(keys.range_of(key) != keys.range_of(partner));
            }
            assert!(ranges == 1 || elsewhere > 900, "{elsewhere} with {ranges} ranges");
        }
    }
}
