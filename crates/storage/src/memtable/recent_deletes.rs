//! Finds the last range tombstone over a key as of any timestamp, for reads of old snapshots.
//!
//! The range tombstones are in the order of their arrival, which is about that of their timestamps.
//! Neighbours form groups of 16, 256 and 4,096. A read skips a group that is later than its
//! timestamp, and looks its key up once in a group that is earlier. So a read that sees the first
//! 4,400 searches one group of 4,096, one of 256 and three of 16, however the spans overlap.
//!
//! A group is sorted by the first read that searches it, so a write pays nothing for that.

use std::sync::OnceLock;

use palisade_base::Sequence;
use palisade_clock::Timestamp;

use super::{
    key::{Key, KeyBounds},
    last_deletes::LastDeletes,
};

/// The sizes of the groups, the largest first.
const GROUP_SIZES: [u64; 3] = [4096, 256, 16];

/// A queue of range tombstones.
#[derive(Debug, Default)]
pub(crate) struct RecentDeletes {
    deletes: Sequence<(Timestamp, KeyBounds)>,
    /// For each size, group `n` has the deletes from number `n * size` on. A group is dropped with
    /// its first delete.
    groups: [Sequence<Group>; GROUP_SIZES.len()],
}

#[derive(Debug)]
struct Group {
    first_ts: Timestamp,
    last_ts: Timestamp,
    /// As in [`LastDeletes`]. Only a complete group has them.
    pieces: OnceLock<Vec<(Key, Option<Timestamp>)>>,
}

impl RecentDeletes {
    pub(crate) fn push(&mut self, ts: Timestamp, bounds: KeyBounds) {
        let number = self.deletes.push((ts, bounds));
        for (groups, size) in self.groups.iter_mut().zip(GROUP_SIZES) {
            if number.is_multiple_of(size) {
                groups.push(Group { first_ts: ts, last_ts: ts, pieces: OnceLock::new() });
            } else if let Some(group) = groups.get_mut(number / size) {
                (group.first_ts, group.last_ts) = (group.first_ts.min(ts), group.last_ts.max(ts));
            }
        }
    }

    /// Returns true if the first delete is at or below the GC watermark.
    pub(crate) fn is_due(&self, watermark_ts: Timestamp) -> bool {
        self.deletes.front().is_some_and(|(ts, _)| *ts <= watermark_ts)
    }

    /// Removes the first delete if it is at or below the GC watermark.
    pub(crate) fn pop_due(&mut self, watermark_ts: Timestamp) -> Option<(Timestamp, KeyBounds)> {
        if !self.is_due(watermark_ts) {
            return None;
        }
        for (groups, size) in self.groups.iter_mut().zip(GROUP_SIZES) {
            if self.deletes.first().is_multiple_of(size) {
                groups.pop_front();
            }
        }
        self.deletes.pop_front()
    }

    /// Returns when a key was deleted last, up to `at_ts`.
    pub(crate) fn last_delete(&self, key: &[u8], at_ts: Timestamp) -> Option<Timestamp> {
        self.search(key, at_ts).max().flatten()
    }

    /// Returns the last delete of a key in each group or single delete that is looked at.
    fn search(&self, key: &[u8], at_ts: Timestamp) -> impl Iterator<Item = Option<Timestamp>> {
        let mut next = self.deletes.first();
        std::iter::from_fn(move || {
            let first = next;
            let Some((group, size)) = self.group_from(first, at_ts) else {
                let (ts, (begin, end)) = self.deletes.get(first)?;
                next += 1;
                let holds = || **begin <= *key && end.as_ref().is_none_or(|end| *key < **end);
                return Some((*ts <= at_ts && holds()).then_some(*ts));
            };
            next += size;
            if group.first_ts > at_ts {
                return Some(None);
            }
            let pieces = group.pieces.get_or_init(|| {
                let mut last = LastDeletes::default();
                let deletes = self.deletes.iter_from(first).take(size as usize);
                deletes.for_each(|(ts, bounds)| last.add(*ts, bounds));
                last.into_pieces()
            });
            let up_to_key = &pieces[..pieces.partition_point(|(begin, _)| **begin <= *key)];
            Some(up_to_key.last().and_then(|(_, last)| *last))
        })
    }

    /// Returns the largest group that begins with a delete and that a read at `at_ts` can skip or
    /// search as a whole, with its size.
    fn group_from(&self, number: u64, at_ts: Timestamp) -> Option<(&Group, u64)> {
        self.groups.iter().zip(GROUP_SIZES).find_map(|(groups, size)| {
            let group = number.is_multiple_of(size).then(|| groups.get(number / size))??;
            let is_complete = number + size <= self.deletes.next();
            (group.first_ts > at_ts || is_complete && group.last_ts <= at_ts)
                .then_some((group, size))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::VecDeque, ops::Range};

    use bytes::Bytes;

    use super::*;

    fn ts(us: u64) -> Timestamp {
        Timestamp::from_physical_us(us)
    }

    fn bounds(keys: &Range<u64>) -> KeyBounds {
        let key = |number: u64| Bytes::copy_from_slice(&number.to_be_bytes());
        (key(keys.start), Some(key(keys.end)))
    }

    #[test]
    fn last_delete_matches_a_list() {
        let mut random = fastrand::Rng::with_seed(2);
        let (mut deletes, mut model) = (RecentDeletes::default(), VecDeque::new());
        for number in 1..14_000_u64 {
            // Some arrive late, at odd timestamps.
            let us = 2 * number + if random.u8(..) < 9 { 1 } else { 100 };
            let (first, most) = (random.u64(..50_000), 1 << random.u8(..9));
            let keys = first..first + random.u64(1..=most);
            deletes.push(ts(us), bounds(&keys));
            model.push_back((us, keys));
            let watermark_us = if number < 300 { 2 * number + 90 } else { number / 2 };
            while let Some((popped_ts, _)) = deletes.pop_due(ts(watermark_us)) {
                assert_eq!(popped_ts, ts(model.pop_front().unwrap().0));
            }
            if number % 3 == 0 {
                let (key, at) = (random.u64(..50_000), random.u64(..us + 200));
                let over = model.iter().filter(|(us, keys)| *us <= at && keys.contains(&key));
                let last = over.map(|(us, _)| ts(*us)).max();
                assert_eq!(deletes.last_delete(&key.to_be_bytes(), ts(at)), last, "{number}");
            }
        }
    }

    #[test]
    fn read_searches_few_groups_among_many_deletes() {
        let shapes: [fn(u64) -> Range<u64>; 3] = [|n| 2 * n..2 * n + 1, |n| 0..n, |n| n..u64::MAX];
        for shape in shapes {
            let mut deletes = RecentDeletes::default();
            (1..=20_000).for_each(|us| deletes.push(ts(us), bounds(&shape(us))));
            for at in (0..=20_000).step_by(999) {
                let steps = deletes.search(&9_000_u64.to_be_bytes(), ts(at)).count();
                assert!(steps <= 50, "{steps} at {at}");
            }
        }
    }
}
