//! A map of keys that also finds those within a span.
//!
//! Most maps have few keys, which come and go. So the first [`MAX_HASHED`] are in a hash table,
//! which a search for a span scans. Only further keys are in a B-tree.
//!
//! Hashed keys share the memory of the caller's. The others are [abbreviated](abbreviate), so one
//! of up to 23 bytes takes no allocation either.

use std::{
    borrow::Cow,
    collections::{BTreeMap, btree_map::Entry},
    hash::{BuildHasher, Hasher},
    ops::Bound,
    ptr,
};

use bytes::Bytes;
use hashbrown::{DefaultHashBuilder, HashTable};
use palisade_base::abbreviate;

const MAX_HASHED: usize = 256;

const HEAD_BYTES: usize = 23;

/// Is ordered like its bytes.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key<'a> {
    /// The first bytes, big-endian and padded with zeros, and then their number.
    head: (u64, u64, u64),
    tail: Option<Cow<'a, [u8]>>,
}

impl<'a> Key<'a> {
    fn new(key: &'a [u8]) -> Self {
        let last = abbreviate(key, 16) & !0xff | key.len().min(HEAD_BYTES) as u64;
        Self {
            head: (abbreviate(key, 0), abbreviate(key, 8), last),
            tail: (key.len() > HEAD_BYTES).then(|| key[HEAD_BYTES..].into()),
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
    hashed: HashTable<(Bytes, V)>,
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

    #[inline(always)]
    pub(crate) fn get<'a>(&'a self, key: &'a [u8]) -> Option<&'a V> {
        if self.is_empty() {
            return None;
        }
        match self.hashed.find(hash_of(key, &self.hasher), has_key(key)) {
            None if self.ordered.is_empty() => None,
            None => self.ordered.get(&Key::new(key)),
            Some((_, value)) => Some(value),
        }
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
        let is_within = |key: &[u8]| begin <= key && end.is_none_or(|end| key < end);
        let mut hashed: Vec<_> = self.hashed.iter().filter(|(key, _)| is_within(key)).collect();
        hashed.sort_unstable_by_key(|(key, _)| key);
        let end = end.map(Key::new).map_or(Bound::Unbounded, Bound::Excluded);
        let ordered = self.ordered.range((Bound::Included(Key::new(begin)), end));
        hashed.into_iter().map(|(_, value)| value).chain(ordered.map(|(_, value)| value))
    }

    #[inline]
    pub(crate) fn get_or_insert_with(&mut self, key: &Bytes, new: impl FnOnce() -> V) -> &mut V {
        let Self { hashed, hasher, ordered } = self;
        let hash = hash_of(key, hasher);
        if hashed.len() >= MAX_HASHED && hashed.find(hash, has_key(key)).is_none()
            || !ordered.is_empty() && BTreeMap::contains_key(ordered, &Key::new(key))
        {
            return ordered.entry(Key::new(key).into_owned()).or_insert_with(new);
        }
        let entry = hashed.entry(hash, has_key(key), |(key, _)| hash_of(key, hasher));
        &mut entry.or_insert_with(|| (key.clone(), new())).into_mut().1
    }

    /// Passes the value of a key to `is_removed`, and removes the key if that returns true.
    #[inline]
    pub(crate) fn remove_if(&mut self, key: &[u8], is_removed: impl FnOnce(&mut V) -> bool) {
        if let Ok(mut entry) = self.hashed.find_entry(hash_of(key, &self.hasher), has_key(key)) {
            if is_removed(&mut entry.get_mut().1) {
                entry.remove();
            }
        } else if let Entry::Occupied(mut entry) = self.ordered.entry(Key::new(key).into_owned())
            && is_removed(entry.get_mut())
        {
            entry.remove();
        }
    }
}

#[inline(always)]
fn hash_of(key: &[u8], hasher: &DefaultHashBuilder) -> u64 {
    let mut hasher = hasher.build_hasher();
    hasher.write(key);
    hasher.finish()
}

/// A key is usually removed by the slice that has added it, which needs no comparison.
#[inline(always)]
fn has_key<V>(key: &[u8]) -> impl Fn(&(Bytes, V)) -> bool {
    move |(other, _)| ptr::eq(key, &other[..]) || key == other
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
                let value = *map.get_or_insert_with(&one.clone().into(), || step);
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
