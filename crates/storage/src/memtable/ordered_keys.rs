//! The keys of a memtable in order, for scans.
//!
//! Up to 128 neighbouring keys lie in one sorted leaf, and a tree finds the leaf of a key. A leaf
//! has no copy of its keys. For each, it has the slot and a *head*: the four bytes after the prefix
//! that all keys of the leaf share. A search reads a key from its slot only if the heads are equal
//! (Graefe, Larson, "B-tree indexes and CPU caches", ICDE 2001: poor man's normalized keys).
//!
//! ```text
//! bound "user/ab" ─▶ prefix "user/a", heads ["bel", "dria", "dria", "nna"]
//!                    slots with the keys user/abel, user/adrian, user/adriana, user/anna
//! ```
//!
//! Invariants:
//! - A leaf is found by a lower bound of its keys, which is above all keys of the leaf before.
//! - The bound and all keys of a leaf begin with its prefix.
//! - Only the first leaf, whose bound is the empty key, may be empty.
//! - Two neighbouring leaves have more than 48 keys together, except after `pop_last`.
//!
//! Left out: a prefix grows only when its leaf is split or merged. The first leaf has none.

use std::{
    borrow::Borrow,
    collections::BTreeMap,
    ops::{Bound, Deref},
};

use palisade_base::abbreviate;

use super::{
    key::{Key, as_range},
    slots::{SlotId, Slots},
};

/// Number of keys at which a leaf splits.
const LEAF_KEYS: usize = 128;

/// Number of keys that two neighbouring leaves must exceed together.
const MERGED_KEYS: usize = 48;

/// Number of entries in a cache line.
const LINE_ENTRIES: usize = 64 / size_of::<Entry>();

/// The slots of a memtable, in the order of their keys. The methods read the keys from `slots`.
#[derive(Debug, Default)]
pub(crate) struct OrderedKeys {
    leaves: BTreeMap<LeafBound, Leaf>,
    len: usize,
}

/// The lower bound of a leaf. It is ordered like its key, which few comparisons have to read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LeafBound {
    abbreviated: (u64, u64),
    key: Key,
}

impl LeafBound {
    fn new(key: &[u8]) -> Self {
        Self { abbreviated: (abbreviate(key, 0), abbreviate(key, 8)), key: Key::from(key) }
    }
}

impl Deref for LeafBound {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.key
    }
}

impl Borrow<[u8]> for LeafBound {
    fn borrow(&self) -> &[u8] {
        self
    }
}

/// The keys of one part of the key space, in order.
#[derive(Debug, Default)]
struct Leaf {
    /// At most the length of the leaf's bound.
    prefix_len: usize,
    entries: Vec<Entry>,
}

/// A key in a leaf.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    /// Equals [`head`] of the key, for the leaf's `prefix_len`.
    head: u32,
    pub(crate) id: SlotId,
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

    /// Returns the slots of the keys from `begin` to `end`, exclusively, or to the last one. They
    /// can be read from both sides.
    pub(crate) fn range<'a, 'b>(
        &'a self,
        begin: &'b [u8],
        end: Option<&'b [u8]>,
        slots: &'a Slots,
    ) -> impl DoubleEndedIterator<Item = SlotId> + use<'a, 'b> {
        self.leaves(begin, end, slots).flatten().map(|entry| entry.id)
    }

    /// Returns the entries of the same keys, leaf by leaf.
    pub(crate) fn leaves<'a, 'b>(
        &'a self,
        begin: &'b [u8],
        end: Option<&'b [u8]>,
        slots: &'a Slots,
    ) -> impl DoubleEndedIterator<Item = &'a [Entry]> + use<'a, 'b> {
        let first = self.leaves.range::<[u8], _>(up_to(begin)).next_back();
        let first = first.map_or(&[][..], |(bound, _)| bound);
        // An empty span, which the tree would not accept.
        let end = end.map(|end| end.max(begin));
        let leaves = self.leaves.range::<[u8], _>(as_range(first, end));
        leaves.map(move |(bound, leaf)| {
            let position = |key| leaf.search(bound, key, slots).unwrap_or_else(|at| at);
            let from = if bound[..] < *begin { position(begin) } else { 0 };
            &leaf.entries[from..end.map_or(leaf.entries.len(), position)]
        })
    }

    /// Adds the key of a slot.
    ///
    /// # Panics
    /// Panics if the key is there.
    pub(crate) fn insert(&mut self, id: SlotId, slots: &Slots) {
        let key = &slots[id].key;
        self.len += 1;
        if self.leaves.is_empty() {
            self.leaves.insert(LeafBound::new(&[]), Leaf::default());
        }
        let (bound, leaf) = self.leaf_mut(key);
        let at = leaf.search(bound, key, slots).expect_err("a key is added once");
        if leaf.entries.len() < LEAF_KEYS {
            leaf.insert(bound, at, id, slots);
        } else if at == LEAF_KEYS {
            // Keys that are added in ascending order fill their leaves.
            let entries = vec![Entry { head: 0, id }];
            self.leaves.insert(LeafBound::new(key), Leaf { prefix_len: key.len(), entries });
            // Keys that are added in descending order, below the next leaf, fill that leaf.
            self.merge_with_next(key, slots);
        } else {
            let (upper_bound, mut upper) = leaf.split(bound, slots);
            match at.checked_sub(leaf.entries.len()).filter(|at| *at > 0) {
                Some(at) => upper.insert(&upper_bound, at, id, slots),
                None => leaf.insert(bound, at, id, slots),
            }
            self.leaves.insert(upper_bound, upper);
        }
    }

    /// Removes a key. `id` was its slot, which is not read.
    ///
    /// # Panics
    /// Panics if the key is not there.
    pub(crate) fn remove(&mut self, key: &Key, id: SlotId, slots: &Slots) {
        self.len -= 1;
        let (bound, Leaf { entries, .. }) = self.leaf_mut(key);
        let at = entries.iter().position(|entry| entry.id == id);
        entries.remove(at.expect("a key is removed once"));
        if entries.len() <= MERGED_KEYS {
            entries.shrink_to(LEAF_KEYS / 2);
            let bound = bound.clone();
            self.merge_with_next(&bound, slots);
            let before = self.leaves.range::<LeafBound, _>(..&bound).next_back();
            if let Some(before) = before.map(|(before, _)| before.clone()) {
                self.merge_with_next(&before, slots);
            }
        }
    }

    /// Removes the last key and returns its slot.
    pub(crate) fn pop_last(&mut self) -> Option<SlotId> {
        let mut last = self.leaves.last_entry()?;
        let entry = last.get_mut().entries.pop()?;
        if last.get().entries.is_empty() {
            last.remove();
        }
        self.len -= 1;
        Some(entry.id)
    }

    /// Returns the leaf that a key belongs in, with its bound.
    fn leaf_mut(&mut self, key: &Key) -> (&LeafBound, &mut Leaf) {
        // The copy of a long key would take an allocation.
        let found = match key.spilled() {
            true => self.leaves.range_mut::<[u8], _>(up_to(key)).next_back(),
            false => self.leaves.range_mut(..=LeafBound::new(key)).next_back(),
        };
        let (bound, leaf) = found.expect("no key is below the bound of the first leaf");
        // Prefetches the whole leaf at once. A search would wait for one cache line after the
        // other.
        std::hint::black_box(leaf.entries.iter().step_by(LINE_ENTRIES).map(|it| it.head).max());
        (bound, leaf)
    }

    /// Merges the leaf at `bound` with the next leaf, if they are small.
    fn merge_with_next(&mut self, bound: &[u8], slots: &Slots) {
        let mut leaves = self.leaves.range_mut::<[u8], _>(as_range(bound, None));
        let (Some((_, leaf)), Some((next_bound, next))) = (leaves.next(), leaves.next()) else {
            return;
        };
        if let Some(last) = next.entries.last() {
            if leaf.entries.len() + next.entries.len() > MERGED_KEYS {
                return;
            }
            let prefix_len = shared_len(bound, &slots[last.id].key);
            leaf.set_prefix_len(prefix_len, slots);
            next.set_prefix_len(prefix_len, slots);
            leaf.entries.append(&mut next.entries);
        }
        let next_bound = next_bound.clone();
        self.leaves.remove(&next_bound);
    }
}

impl Leaf {
    /// Returns the position of a key, or as the error the position of the first key above it. `key`
    /// must not be below `bound`.
    fn search(&self, bound: &[u8], key: &[u8], slots: &Slots) -> Result<usize, usize> {
        if !key.starts_with(&bound[..self.prefix_len]) {
            return Err(self.entries.len());
        }
        let head = head(key, self.prefix_len);
        self.entries.binary_search_by(|entry| {
            entry.head.cmp(&head).then_with(|| slots[entry.id].key[..].cmp(key))
        })
    }

    fn insert(&mut self, bound: &[u8], at: usize, id: SlotId, slots: &Slots) {
        let key = &slots[id].key;
        // A key before the last one shares the prefix.
        if at == self.entries.len() {
            self.set_prefix_len(shared_len(&bound[..self.prefix_len], key), slots);
        }
        debug_assert!(
            key[..] >= *bound && key.starts_with(&bound[..self.prefix_len]),
            "a key lies in its leaf, and has its prefix"
        );
        self.entries.insert(at, Entry { head: head(key, self.prefix_len), id });
    }

    /// Moves the upper half of the keys to a new leaf. Returns the new leaf with its bound.
    fn split(&mut self, bound: &[u8], slots: &Slots) -> (LeafBound, Self) {
        let key_at = |at: usize| &slots[self.entries[at].id].key;
        let (middle, last) = (key_at(LEAF_KEYS / 2), key_at(LEAF_KEYS - 1));
        let entries = self.entries.split_off(LEAF_KEYS / 2);
        // Keys that are added in ascending order between others leave this half behind.
        self.entries.shrink_to_fit();
        let mut upper = Self { prefix_len: self.prefix_len, entries };
        self.set_prefix_len(shared_len(bound, middle), slots);
        upper.set_prefix_len(shared_len(middle, last), slots);
        (LeafBound::new(middle), upper)
    }

    /// Changes the length of the prefix, which all keys must share.
    fn set_prefix_len(&mut self, prefix_len: usize, slots: &Slots) {
        if prefix_len != self.prefix_len {
            self.prefix_len = prefix_len;
            for entry in &mut self.entries {
                entry.head = head(&slots[entry.id].key, prefix_len);
            }
        }
    }
}

/// Returns the four bytes after a prefix, filled up with zeros. A higher key has no lower head.
fn head(key: &[u8], prefix_len: usize) -> u32 {
    (abbreviate(key, prefix_len) >> 32) as u32
}

/// Returns the length of the prefix that two keys share.
fn shared_len(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(one, other)| one == other).count()
}

/// Returns the bounds of all keys up to this one.
fn up_to(key: &[u8]) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Unbounded, Bound::Included(key))
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::*;
    use crate::memtable::slots::Slot;

    /// Ordered keys with their slots.
    #[derive(Default)]
    struct Keys {
        ordered: OrderedKeys,
        slots: Slots,
    }

    impl Keys {
        fn insert(&mut self, key: &[u8]) -> SlotId {
            let id = self.slots.insert(Slot::for_test(key));
            self.ordered.insert(id, &self.slots);
            id
        }

        fn remove(&mut self, id: SlotId) {
            let slot = self.slots.remove(id);
            self.ordered.remove(&slot.key, id, &self.slots);
        }

        fn check(&self) {
            let Self { ordered, slots } = self;
            let leaves: Vec<_> =
                ordered.leaves.iter().map(|(bound, it)| (&bound.key, it)).collect();
            let len: usize = leaves.iter().map(|(_, leaf)| leaf.entries.len()).sum();
            assert_eq!(len, ordered.len);
            let together = |pair: &[(_, &Leaf)]| pair[0].1.entries.len() + pair[1].1.entries.len();
            assert!(leaves.windows(2).all(|pair| together(pair) > MERGED_KEYS));
            for (at, (bound, Leaf { prefix_len, entries })) in leaves.iter().enumerate() {
                let next = leaves.get(at + 1).map(|(bound, _)| *bound);
                for entry in entries {
                    let key = &slots[entry.id].key;
                    assert!(key >= *bound && next.is_none_or(|next| key < next), "{key:?}");
                    assert!(key.starts_with(&bound[..*prefix_len]), "{key:?} in {bound:?}");
                    assert_eq!(entry.head, head(key, *prefix_len), "{key:?} in {bound:?}");
                }
                assert!(entries.is_sorted_by(|a, b| slots[a.id].key < slots[b.id].key));
                assert!(entries.len() <= LEAF_KEYS && (at == 0 || !entries.is_empty()));
            }
        }
    }

    /// Returns one of 4,000 keys. The shapes have short keys, keys that differ only far behind
    /// their heads, and keys that differ in the number of their last zeros.
    fn random_key(shape: u64, random: &mut Rng) -> Vec<u8> {
        let number = random.u16(..4_000);
        let [high, low] = number.to_be_bytes();
        match shape % 4 {
            0 => vec![high, low],
            1 => [&b"user/"[..], &[high], &[b'/'; 30], &[low]].concat(),
            2 => [vec![(number / 20) as u8], vec![0; usize::from(number % 20)]].concat(),
            _ => (0..12).map(|bit| (number >> bit & 1) as u8).skip(usize::from(low % 7)).collect(),
        }
    }

    #[test]
    fn ordered_keys_equal_a_sorted_map() {
        for seed in 0..20 {
            let mut random = Rng::with_seed(seed);
            let (mut keys, mut expected) = (Keys::default(), BTreeMap::new());
            for step in 0..30_000_u32 {
                let adds = (step / 7_000).is_multiple_of(2);
                let key = random_key(seed, &mut random);
                match expected.get(&key) {
                    None if adds || random.u8(..) < 4 => {
                        expected.insert(key.clone(), keys.insert(&key));
                    }
                    Some(_) if !adds || random.u8(..) < 64 => {
                        keys.remove(expected.remove(&key).unwrap());
                    }
                    _ => {}
                }
                if step % 197 == 0 {
                    keys.check();
                    let mut begin = random_key(seed, &mut random);
                    begin.truncate(random.usize(..=2 * begin.len()));
                    let end = random.bool().then(|| random_key(seed, &mut random));
                    let from_begin = expected.range(begin.clone()..);
                    let inside =
                        from_begin.take_while(|(key, _)| end.as_ref().is_none_or(|end| *key < end));
                    let inside: Vec<_> = inside.map(|(_, id)| *id).collect();
                    let read = || keys.ordered.range(&begin, end.as_deref(), &keys.slots);
                    assert_eq!(read().collect::<Vec<_>>(), inside, "seed {seed}");
                    assert!(read().rev().eq(inside.into_iter().rev()), "seed {seed}");
                }
            }
            while let Some((_, id)) = expected.pop_last() {
                assert_eq!(keys.ordered.pop_last(), Some(id));
            }
            keys.check();
            assert!(keys.ordered.is_empty() && keys.ordered.leaves.len() <= 1);
        }
    }

    #[test]
    fn ascending_keys_fill_their_leaves() {
        let mut keys = Keys::default();
        for number in 0..64_000_u32 {
            keys.insert(&number.to_be_bytes());
        }
        keys.check();
        assert_eq!(keys.ordered.leaves.len(), 500);
        // Keys between two full leaves, in descending order.
        for number in (0..6_400_u32).rev() {
            keys.insert(&[127_u32.to_be_bytes(), number.to_be_bytes()].concat());
        }
        keys.check();
        assert!(keys.ordered.leaves.len() < 650, "{} leaves", keys.ordered.leaves.len());
    }

    /// A restart applies the end of the log, and then fetches the other rows in order.
    #[test]
    fn ascending_keys_between_others_leave_little_room() {
        let mut keys = Keys::default();
        let (first, others): (Vec<_>, _) = (0..64_000_u32).partition(|number| number % 9 == 0);
        for number in first.into_iter().chain(others) {
            keys.insert(&number.to_be_bytes());
        }
        keys.check();
        let room: usize = keys.ordered.leaves.values().map(|leaf| leaf.entries.capacity()).sum();
        assert!(room < 80_000, "room for {room} keys");
    }

    #[test]
    fn removals_merge_leaves() {
        let mut keys = Keys::default();
        let ids: Vec<_> = (0..64_000_u32).map(|it| keys.insert(&it.to_be_bytes())).collect();
        for (_, id) in ids.iter().enumerate().filter(|(at, _)| at % 100 != 0) {
            keys.remove(*id);
        }
        keys.check();
        assert!(keys.ordered.leaves.len() <= 2 * 640 / MERGED_KEYS + 1);
    }
}
