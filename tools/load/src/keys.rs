//! The keys of a load, spread evenly over the ranges of one mode.

use std::{collections::BTreeSet, ops::Range};

use bytes::{Bytes, BytesMut};
use palisade_client::{Mode, RangeDescriptor, RangeId, RangeMap, Topology};
use rand::{RngExt, rngs::SmallRng};
use serde::{Deserialize, Serialize};

use crate::buckets::Buckets;

/// The table of the keys of [`Keys::key`].
pub(crate) const KEYS: &str = "key";

/// The default number of digits in a key, which suffice for any `u32`.
const DIGITS: usize = 10;

/// The keys of a load, numbered from 0. Key `n` lies in range `n % ranges()`.
///
/// A range of the load is a prefix, which usually has a range of the cluster to itself at first.
/// The keys stay the same when the cluster's ranges split or merge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys {
    /// The prefix of each range, in ascending order.
    ranges: Vec<Vec<u8>>,
    count: u32,
    /// The number in a key is padded with zeros to this length.
    digits: usize,
}

impl Keys {
    /// Creates `count` keys, spread over the ranges in `mode`, or over all ranges if it is `None`.
    /// Each begins with the start of its range, which suits the ranges of `ranges_per_mode`.
    /// Returns `None` if there is no such range or `count` is 0.
    pub fn new(topology: &Topology, mode: Option<Mode>, count: u32) -> Option<Self> {
        let keyed = topology.ranges.ranges().iter().filter(|range| range.range != RangeId::CONTROL);
        let of_mode = keyed.filter(|range| mode.is_none_or(|mode| range.mode == mode));
        Self::with_prefixes(of_mode.map(|range| [&range.start[..], b"\0"].concat()), count)
    }

    /// Creates `count` text keys, spread over the first bucket and those at which a range begins.
    /// Leaves out buckets with a range in another mode than `mode`. Returns `None` if no bucket
    /// remains or `count` is 0.
    pub fn under(
        buckets: Buckets,
        topology: &Topology,
        mode: Option<Mode>,
        count: u32,
    ) -> Option<Self> {
        let map = &topology.ranges;
        let begins_range = |key: &[u8]| map.find(key).start == key;
        let prefixes = (0..Buckets::MAX)
            .filter(|bucket| *bucket == 0 || begins_range(buckets.start(*bucket).as_bytes()))
            .map(|bucket| buckets.prefix(bucket))
            .filter(|prefix| {
                mode.is_none_or(|mode| holders(map, prefix).all(|it| it.mode == mode))
            });
        Self::with_prefixes(prefixes, count)
    }

    /// Creates `count` text keys, spread over the first `used` buckets in any ranges. Returns
    /// `None` if either number is 0.
    pub fn in_buckets(buckets: Buckets, used: u16, count: u32) -> Option<Self> {
        Self::with_prefixes((0..used).map(|bucket| buckets.prefix(bucket)), count)
    }

    /// Creates `count` keys under ascending prefixes. Returns `None` without a prefix or a key.
    pub fn with_prefixes(prefixes: impl Iterator<Item = Vec<u8>>, count: u32) -> Option<Self> {
        let ranges: Vec<_> = prefixes.collect();
        (!ranges.is_empty() && count > 0).then_some(Self { ranges, count, digits: DIGITS })
    }

    /// Keeps all keys in the first of the ranges.
    pub fn in_one_range(mut self) -> Self {
        self.ranges.truncate(1);
        self
    }

    /// Returns keys in the same ranges that only one of several machines has.
    pub fn of_machine(mut self, machine: u32, machines: u32) -> Self {
        self.ranges.iter_mut().for_each(|prefix| prefix.extend(format!("m{machine}/").bytes()));
        Self { count: self.count.div_ceil(machines).max(self.ranges.len() as u32), ..self }
    }

    /// Returns true if there are keys, and all begin with `prefix`.
    pub fn are_under(&self, prefix: &str) -> bool {
        self.count > 0
            && self.ranges() > 0
            && self.ranges.iter().all(|it| it.starts_with(prefix.as_bytes()))
    }

    /// Sets the size of the keys with the longest prefix, by the number of their digits.
    ///
    /// # Errors
    ///
    /// Returns the least possible size, if `key_bytes` is below it.
    pub fn with_key_bytes(self, key_bytes: usize) -> Result<Self, usize> {
        let prefix_bytes = self.key_bytes() - self.digits;
        let least = prefix_bytes + (self.count - 1).to_string().len();
        if key_bytes < least {
            Err(least)
        } else {
            Ok(Self { digits: key_bytes - prefix_bytes, ..self })
        }
    }

    /// Returns the size of the longest key.
    pub fn key_bytes(&self) -> usize {
        self.ranges.iter().map(Vec::len).max().unwrap_or(0) + KEYS.len() + self.digits
    }

    /// Returns the least size with which all inserted keys sort after the others.
    pub fn key_bytes_for_inserts(&self) -> usize {
        self.key_bytes() - self.digits + DIGITS
    }

    /// Returns the prefix of all rows in the first range.
    pub fn first_prefix(&self) -> &[u8] {
        &self.ranges[0]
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

    /// Returns the ranges of a map that overlap the prefixes of the keys.
    pub fn range_ids(&self, map: &RangeMap) -> BTreeSet<RangeId> {
        self.ranges.iter().flat_map(|prefix| holders(map, prefix)).map(|it| it.range).collect()
    }

    /// Returns the first key in each half of each range.
    pub fn halves(&self) -> Vec<[Bytes; 2]> {
        let ranges = u32::try_from(self.ranges.len()).expect("ranges are few");
        let half = self.count() / ranges / 2 * ranges;
        (0..ranges).map(|first| [self.key(first), self.key(first + half)]).collect()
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

    /// Returns the key with a number, such as `user/006/key0000000042`.
    pub fn key(&self, key: u32) -> Bytes {
        self.row(KEYS, key.into())
    }

    /// Returns the span from a key to the end of its range's keys.
    pub(crate) fn span_from(&self, key: u32) -> Range<Bytes> {
        let mut end = self.prefix(KEYS, self.range_of(key));
        // Follows the digits.
        end.extend_from_slice(b":");
        self.key(key)..end.freeze()
    }

    /// Returns the key of a row of a table. Row `n` lies in range `n % ranges()`.
    pub(crate) fn row(&self, table: &str, row: u64) -> Bytes {
        let range = row % self.ranges.len() as u64;
        let mut key = self.prefix(table, range as usize);
        // `write!` pads one character at a time, which slows the load.
        let mut digits = itoa::Buffer::new();
        let digits = digits.format(row).as_bytes();
        key.resize(key.len() + self.digits.saturating_sub(digits.len()), b'0');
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
        let start = &self.ranges[range];
        let mut prefix = BytesMut::with_capacity(start.len() + table.len() + self.digits);
        prefix.extend_from_slice(start);
        prefix.extend_from_slice(table.as_bytes());
        prefix
    }
}

/// Returns the ranges that hold keys with a prefix.
fn holders<'a>(map: &'a RangeMap, prefix: &[u8]) -> impl Iterator<Item = &'a RangeDescriptor> {
    std::iter::successors(Some(map.find(prefix)), move |range| {
        range.end.as_ref().filter(|end| end.starts_with(prefix)).map(|end| map.find(end))
    })
}

#[cfg(test)]
mod tests {
    use palisade_client::NodeId;
    use palisade_map::{Bootstrap, Shape};
    use rand::SeedableRng;

    use super::*;

    /// Returns a cluster whose ranges alternate between the modes.
    fn topology(ranges_per_mode: u16, split_keys: &[&str]) -> Topology {
        let bootstrap =
            Bootstrap { nodes: vec![NodeId(0)], shards: 1, ranges_per_mode, only: None };
        let split_keys = split_keys.iter().map(|key| key.as_bytes().to_vec()).collect();
        let ranges = Shape { split_keys, ..Shape::new(bootstrap) }.range_map();
        let ranges = RangeMap::from_bytes(&ranges.to_bytes()).unwrap();
        Topology { cluster_id: 1, nodes: Vec::new(), ranges, now_ts: None }
    }

    #[test]
    fn keys_lie_in_their_assigned_range() {
        let by_bytes = topology(2, &[]);
        let by_text = topology(0, &["user/001", "user/002", "user/003"]);
        for (mode, ids) in
            [(None, &[1, 2, 3, 4][..]), (Some(Mode::Raft), &[1, 3]), (Some(Mode::Chain), &[2, 4])]
        {
            for (map, keys) in [
                (&by_bytes.ranges, Keys::new(&by_bytes, mode, 50).unwrap()),
                (&by_text.ranges, Keys::under(Buckets::USER, &by_text, mode, 50).unwrap()),
            ] {
                assert_eq!(keys.range_ids(map), ids.iter().copied().map(RangeId).collect());
                for key in 0..50 {
                    assert_eq!(map.find(&keys.key(key)).range.0, ids[keys.range_of(key)]);
                }
            }
        }
    }

    #[test]
    fn splits_within_a_bucket_change_no_key() {
        let split = topology(0, &["a", "user/000/key00000001", "z"]);
        for (topology, ranges) in [(&topology(0, &[]), 1), (&split, 2)] {
            let keys = Keys::under(Buckets::USER, topology, None, 200).unwrap();
            assert_eq!(keys.key(43), "user/000/key0000000043");
            assert_eq!(keys.range_ids(&topology.ranges).len(), ranges);
            assert!(Keys::under(Buckets::USER, topology, Some(Mode::Chain), 200).is_none());
        }
    }

    #[test]
    fn key_size_changes_the_padding() {
        let keys = || Keys::in_buckets(Buckets::USER, 1, 1_000).unwrap();
        assert_eq!(keys().with_key_bytes(16).unwrap().key(7), "user/000/key0007");
        assert_eq!(keys().with_key_bytes(300).unwrap().key(999).len(), 300);
        assert_eq!(keys().with_key_bytes(14), Err(15));
    }

    #[test]
    fn partner_is_another_key_and_mostly_in_another_range() {
        let mut random = SmallRng::seed_from_u64(3);
        for (ranges, count) in [(1, 2), (1, 50), (2, 2), (2, 51), (6, 4), (6, 600)] {
            let keys = Keys::in_buckets(Buckets::USER, ranges, count).unwrap();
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
