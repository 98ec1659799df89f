//! An ordered map of keys that compares their first bytes as integers.
//!
//! A lookup compares a dozen keys, and a call of `memcmp` for each would be most of its cost. A key
//! of up to 23 bytes also takes no allocation. PostgreSQL's sort calls this *abbreviated keys*.

use std::{
    borrow::Cow,
    collections::{BTreeMap, btree_map::Entry},
    ops::Bound,
};

const HEAD_BYTES: usize = 23;

/// Is ordered like its bytes.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key<'a> {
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

#[derive(Debug)]
pub(crate) struct KeyMap<V>(BTreeMap<Key<'static>, V>);

impl<V> Default for KeyMap<V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<V> KeyMap<V> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get<'a>(&'a self, key: &'a [u8]) -> Option<&'a V> {
        if self.is_empty() { None } else { self.0.get(&Key::new(key)) }
    }

    /// Returns the values of the keys from `begin` on and below `end`.
    ///
    /// # Panics
    ///
    /// If `end` is below `begin`.
    pub(crate) fn within<'a>(
        &'a self,
        begin: &'a [u8],
        end: Option<&'a [u8]>,
    ) -> impl Iterator<Item = &'a V> {
        let end = end.map(Key::new).map_or(Bound::Unbounded, Bound::Excluded);
        self.0.range((Bound::Included(Key::new(begin)), end)).map(|(_, value)| value)
    }

    pub(crate) fn entry(&mut self, key: &[u8]) -> Entry<'_, Key<'static>, V> {
        self.0.entry(Key::new(key).into_owned())
    }

    pub(crate) fn remove(&mut self, key: &[u8]) {
        self.0.remove(&Key::new(key).into_owned());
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
}
