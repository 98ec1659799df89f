//! A map of keys that also finds those within a span.
//!
//! Most maps have few keys, which come and go. So the first [`MAX_HASHED`] are in a hash table,
//! which a search for a span scans. Only further keys are in a B-tree.
//!
//! Keys compare their first bytes as integers, because a call of `memcmp` would be most of the
//! cost. A key of up to 23 bytes also takes no allocation. PostgreSQL's sort calls this
//! *abbreviated keys*.

use std::{
    borrow::Cow,
    collections::{BTreeMap, btree_map::Entry},
    hash::BuildHasher,
    ops::{Bound, RangeBounds},
};

use hashbrown::{DefaultHashBuilder, HashTable};

const MAX_HASHED: usize = 256;

const HEAD_BYTES: usize = 23;

/// Is ordered like its bytes.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Key<'a> {
    /// The first bytes, big-endian and padded with zeros, and then their number.
    head: (u64, u64, u64),
    tail: Option<Cow<'a, [u8]>>,
}

impl<'a> Key<'a> {
    #[inline]
    fn new(key: &'a [u8]) -> Self {
        let (head, tail) = key.split_at(key.len().min(HEAD_BYTES));
        let mut words = [[0; 8]; 3];
        words.as_flattened_mut()[..head.len()].copy_from_slice(head);
        words.as_flattened_mut()[HEAD_BYTES] = head.len() as u8;
        Self {
            head: words.map(u64::from_be_bytes).into(),
            tail: (!tail.is_empty()).then_some(tail.into()),
        }
    }

    #[inline]
    fn into_owned(self) -> Key<'static> {
        Key { head: self.head, tail: self.tail.map(|tail| tail.into_owned().into()) }
    }
}

/// No key is in both collections.
#[derive(Debug)]
pub(crate) struct KeyMap<V> {
    hashed: HashTable<(Key<'static>, V)>,
    hasher: DefaultHashBuilder,
    ordered: BTreeMap<Key<'static>, V>,
}

impl<V> Default for KeyMap<V> {
    fn default() -> Self {
        let (hashed, hasher, ordered) = Default::default();
        Self { hashed, hasher, ordered }
    }
}

impl<V> KeyMap<V> {
    pub(crate) fn is_empty(&self) -> bool {
        self.hashed.is_empty() && self.ordered.is_empty()
    }

    #[inline]
    pub(crate) fn get<'a>(&'a self, key: &'a [u8]) -> Option<&'a V> {
        if self.is_empty() {
            return None;
        }
        let key = Key::new(key);
        let hashed = self.hashed.find(self.hasher.hash_one(&key), |(other, _)| *other == key);
        hashed.map(|(_, value)| value).or_else(|| self.ordered.get(&key))
    }

    /// Returns the values of the keys from `begin` on and below `end`. Their order is the same in
    /// each run.
    ///
    /// # Panics
    ///
    /// It may, if `end` is below `begin`.
    pub(crate) fn within<'a>(
        &'a self,
        begin: &'a [u8],
        end: Option<&'a [u8]>,
    ) -> impl Iterator<Item = &'a V> {
        let end = end.map(Key::new).map_or(Bound::Unbounded, Bound::Excluded);
        let bounds = (Bound::Included(Key::new(begin)), end);
        let hashed = self.hashed.iter().map(|(key, value)| (key, value));
        let mut hashed: Vec<_> = hashed.filter(|(key, _)| bounds.contains(key)).collect();
        hashed.sort_unstable_by_key(|(key, _)| *key);
        hashed.into_iter().chain(self.ordered.range(bounds)).map(|(_, value)| value)
    }

    #[inline]
    pub(crate) fn get_or_insert_with(&mut self, key: &[u8], new: impl FnOnce() -> V) -> &mut V {
        let (Self { hashed, hasher, ordered }, key) = (self, Key::new(key).into_owned());
        let (hash, is_key) = (hasher.hash_one(&key), |(other, _): &(Key<'_>, V)| *other == key);
        if hashed.len() >= MAX_HASHED && hashed.find(hash, is_key).is_none()
            || ordered.contains_key(&key)
        {
            return ordered.entry(key).or_insert_with(new);
        }
        let entry = hashed.entry(hash, is_key, |(key, _)| hasher.hash_one(key));
        &mut entry.or_insert_with(|| (key, new())).into_mut().1
    }

    /// Passes the value of a key to `is_removed`, and removes the key if that returns true.
    #[inline]
    pub(crate) fn remove_if(&mut self, key: &[u8], is_removed: impl FnOnce(&mut V) -> bool) {
        let key = Key::new(key);
        let hash = self.hasher.hash_one(&key);
        if let Ok(mut entry) = self.hashed.find_entry(hash, |(other, _)| *other == key) {
            if is_removed(&mut entry.get_mut().1) {
                entry.remove();
            }
        } else if let Entry::Occupied(mut entry) = self.ordered.entry(key.into_owned())
            && is_removed(entry.get_mut())
        {
            entry.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_ordered_like_their_bytes() {
        let mut keys = Vec::new();
        for (len, filler) in (0..HEAD_BYTES + 3).flat_map(|len| [(len, 0), (len, 7)]) {
            let ends: [&[u8]; 4] = [&[], &[0], &[1], &[255, 0]];
            keys.extend(ends.map(|end| [&vec![filler; len], end].concat()));
        }
        for (one, other) in keys.iter().flat_map(|one| keys.iter().map(move |other| (one, other))) {
            let order = Key::new(one).into_owned().cmp(&Key::new(other));
            assert_eq!(order, one.cmp(other), "{one:?} and {other:?}");
        }
    }

    #[test]
    fn map_agrees_with_a_tree_below_and_above_its_hashed_keys() {
        let (mut map, mut model) = (KeyMap::default(), BTreeMap::new());
        let mut random = fastrand::Rng::with_seed(1);
        let key = |number: usize| format!("{}/{number}", "user".repeat(number % 9)).into_bytes();
        for step in 0..40 * MAX_HASHED {
            let [one, other] = [(); 2].map(|()| key(random.usize(..3 * MAX_HASHED)));
            // The map grows and shrinks in turns.
            if random.u8(..4) < [3, 1][step / (8 * MAX_HASHED) % 2] {
                let value = *map.get_or_insert_with(&one, || step);
                assert_eq!(value, *model.entry(one.clone()).or_insert(step));
            } else {
                map.remove_if(&one, |value| Some(*value) == model.remove(&one));
            }
            assert_eq!(map.get(&one), model.get(&one));
            if step % 64 == 0 {
                let (begin, end) = ((&one).min(&other), (&one).max(&other));
                let mut found: Vec<_> = map.within(begin, Some(end)).collect();
                let mut expected: Vec<_> =
                    model.range::<Vec<_>, _>(begin..end).map(|it| it.1).collect();
                found.sort_unstable();
                expected.sort_unstable();
                assert_eq!(found, expected);
            }
        }
        assert!(!map.hashed.is_empty() && !map.ordered.is_empty());
    }
}
