//! The keys of a store in order, for scans.
//!
//! A scan reads many neighbouring keys, and waits for each place in memory that is not in a cache.
//! So neighbours lie together: up to 64 keys in one sorted leaf. A tree finds the leaf of a key.
//!
//! ```text
//! leaves   "" ─▶ [a, c, d]   "f" ─▶ [f, h]   "p" ─▶ [q, r, t]
//! ```
//!
//! Invariants:
//! - A leaf is found by a lower bound of its keys, which is above all keys of the leaf before.
//! - Only the first leaf, whose bound is the empty key, may be empty.
//! - Two neighbouring leaves have more than 24 keys together, unless keys were only added.

use std::{collections::BTreeMap, ops::Bound};

use crate::{
    key::{Key, as_range},
    slots::SlotId,
};

/// Number of keys at which a leaf splits.
const LEAF_KEYS: usize = 64;

/// Number of keys that two neighbouring leaves must exceed together.
const MERGED_KEYS: usize = 24;

/// The keys of one part of the key space, in order.
type Leaf = Vec<(Key, SlotId)>;

/// An ordered map from keys to slots.
#[derive(Debug, Default)]
pub(crate) struct OrderedKeys {
    leaves: BTreeMap<Key, Leaf>,
    len: usize,
}

impl OrderedKeys {
    /// Returns the number of keys.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns true if there are no keys.
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the keys from `begin` to `end`, exclusively, or to the last one. They can be read
    /// from both sides.
    pub(crate) fn range<'a, 'b>(
        &'a self,
        begin: &'b [u8],
        end: Option<&'b [u8]>,
    ) -> impl DoubleEndedIterator<Item = (&'a Key, SlotId)> + use<'a, 'b> {
        self.leaves(begin, end).flatten().map(|(key, id)| (key, *id))
    }

    /// Returns the same keys, leaf by leaf.
    pub(crate) fn leaves<'a, 'b>(
        &'a self,
        begin: &'b [u8],
        end: Option<&'b [u8]>,
    ) -> impl DoubleEndedIterator<Item = &'a [(Key, SlotId)]> + use<'a, 'b> {
        let first = self.leaves.range::<[u8], _>(up_to(begin)).next_back();
        let first = first.map_or(&[][..], |(bound, _)| bound);
        // An empty span, which the tree would not accept.
        let end = end.map(|end| end.max(begin));
        let leaves = self.leaves.range::<[u8], _>(as_range(first, end));
        leaves.map(move |(_, leaf)| {
            let from = match leaf.first() {
                Some((first, _)) if first[..] < *begin => position(leaf, begin),
                _ => 0,
            };
            let to = match (leaf.last(), end) {
                (Some((last, _)), Some(end)) if last[..] >= *end => position(leaf, end),
                _ => leaf.len(),
            };
            &leaf[from..to]
        })
    }

    /// Adds a key.
    ///
    /// # Panics
    /// Panics if the key is there.
    pub(crate) fn insert(&mut self, key: Key, id: SlotId) {
        self.len += 1;
        let Some((_, leaf)) = self.leaves.range_mut::<[u8], _>(up_to(&key)).next_back() else {
            self.leaves.insert(Key::new(), vec![(key, id)]);
            return;
        };
        // Loads the whole leaf at once. The search would wait for one cache line after the other.
        std::hint::black_box(leaf.iter().map(|(key, _)| key.len()).max());
        let at = position(leaf, &key);
        assert!(leaf.get(at).is_none_or(|(next, _)| *next != key), "a key was added twice");
        if leaf.len() < LEAF_KEYS {
            leaf.insert(at, (key, id));
            return;
        }
        if at == LEAF_KEYS {
            // Keys that are added in ascending order fill their leaves.
            self.leaves.insert(key.clone(), vec![(key.clone(), id)]);
            // Keys that are added in descending order, below the next leaf, fill that.
            self.merge_with_next(&key);
            return;
        }
        let mut upper = leaf.split_off(LEAF_KEYS / 2);
        match at.checked_sub(leaf.len()).filter(|at| *at > 0) {
            Some(at) => upper.insert(at, (key, id)),
            None => leaf.insert(at, (key, id)),
        }
        self.leaves.insert(upper[0].0.clone(), upper);
    }

    /// Removes a key, if it is there. `id` is its slot.
    pub(crate) fn remove(&mut self, key: &[u8], id: SlotId) {
        let Some((bound, leaf)) = self.leaves.range_mut::<[u8], _>(up_to(key)).next_back() else {
            return;
        };
        let Some(at) = leaf.iter().position(|(_, slot)| *slot == id) else { return };
        leaf.remove(at);
        self.len -= 1;
        if leaf.len() <= MERGED_KEYS {
            leaf.shrink_to(LEAF_KEYS / 2);
            let bound = bound.clone();
            self.merge_with_next(&bound);
            let before = self.leaves.range::<Key, _>(..&bound).next_back();
            if let Some(before) = before.map(|(before, _)| before.clone()) {
                self.merge_with_next(&before);
            }
        }
    }

    /// Removes the first key and returns its slot.
    pub(crate) fn pop_first(&mut self) -> Option<SlotId> {
        let (key, id) = self.range(&[], None).next()?;
        let key = key.clone();
        self.remove(&key, id);
        Some(id)
    }

    /// Merges the leaf with a bound with the next one, if they are small.
    fn merge_with_next(&mut self, bound: &Key) {
        let from = (Bound::Included(bound), Bound::Unbounded);
        let mut leaves = self.leaves.range_mut::<Key, _>(from);
        let (Some((_, leaf)), Some((next_bound, next))) = (leaves.next(), leaves.next()) else {
            return;
        };
        if next.is_empty() || leaf.len() + next.len() <= MERGED_KEYS {
            leaf.append(next);
            let next_bound = next_bound.clone();
            self.leaves.remove(&next_bound);
        }
    }
}

/// Returns the bounds of all keys up to this one.
fn up_to(key: &[u8]) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Unbounded, Bound::Included(key))
}

/// Returns the position of the first key at or above `key`.
fn position(leaf: &Leaf, key: &[u8]) -> usize {
    leaf.partition_point(|(of, _)| of[..] < *key)
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::*;

    impl OrderedKeys {
        fn check(&self) {
            let leaves: Vec<_> = self.leaves.iter().collect();
            assert_eq!(leaves.iter().map(|(_, leaf)| leaf.len()).sum::<usize>(), self.len);
            for (at, (bound, leaf)) in leaves.iter().enumerate() {
                let next = leaves.get(at + 1).map(|(bound, _)| *bound);
                assert!(leaf.iter().all(|(key, _)| key >= bound), "keys below the bound");
                assert!(leaf.iter().all(|(key, _)| next.is_none_or(|next| key < next)));
                assert!(leaf.is_sorted_by(|(one, _), (other, _)| one < other));
                assert!(leaf.len() <= LEAF_KEYS && (at == 0 || !leaf.is_empty()));
            }
        }
    }

    #[test]
    fn ordered_keys_equal_a_sorted_map() {
        for seed in 0..20 {
            let mut random = Rng::with_seed(seed);
            let (mut keys, mut expected) = (OrderedKeys::default(), BTreeMap::new());
            let key = |random: &mut Rng| Key::from_slice(&random.u16(..4_000).to_be_bytes());
            for step in 0..20_000_u32 {
                let adds = (step / 4_000).is_multiple_of(2);
                let key_now = key(&mut random);
                match expected.get(&key_now) {
                    None if adds || random.u8(..) < 64 => {
                        expected.insert(key_now.clone(), SlotId::for_test(step));
                        keys.insert(key_now, SlotId::for_test(step));
                    }
                    Some(_) if !adds || random.u8(..) < 64 => {
                        keys.remove(&key_now, expected.remove(&key_now).unwrap());
                    }
                    _ => {}
                }
                if step % 97 == 0 {
                    keys.check();
                    let (begin, end) = (key(&mut random), Some(key(&mut random)));
                    let end = end.filter(|_| random.bool());
                    let is_inside =
                        |key: &&Key| **key >= begin && end.as_ref().is_none_or(|end| *key < end);
                    let inside: Vec<_> = expected.keys().filter(is_inside).cloned().collect();
                    let read = || keys.range(&begin, end.as_deref()).map(|(key, _)| key.clone());
                    assert_eq!(read().collect::<Vec<_>>(), inside);
                    assert!(read().rev().eq(inside.iter().rev().cloned()));
                }
            }
            while let Some((_, id)) = expected.pop_first() {
                assert_eq!(keys.pop_first(), Some(id));
                keys.check();
            }
            assert!(keys.is_empty() && keys.leaves.len() <= 2, "{} leaves", keys.leaves.len());
        }
    }

    #[test]
    fn ascending_keys_fill_their_leaves() {
        let mut keys = OrderedKeys::default();
        for number in 0..64_000_u32 {
            keys.insert(Key::from_slice(&number.to_be_bytes()), SlotId::for_test(number));
        }
        keys.check();
        assert_eq!(keys.leaves.len(), 1_000);
        // Keys between two full leaves, in descending order.
        for number in (0..6_400_u32).rev() {
            let key = [&63_u32.to_be_bytes()[..], &number.to_be_bytes()].concat();
            keys.insert(Key::from_slice(&key), SlotId::for_test(number));
        }
        keys.check();
        assert!(keys.leaves.len() < 1_300, "{} leaves", keys.leaves.len());
    }
}
