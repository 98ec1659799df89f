//! A map by session whose copy takes little time, although it may hold a million entries.
//!
//! The problem: a snapshot needs the outcomes of one moment, but it is written over many turns in
//! which they change. Copying all of them at the start stops the shard for a tenth of a second. So
//! the sessions are spread over buckets, and a copy shares the buckets with the original until one
//! of them changes. Only that bucket is then copied.

use std::{
    collections::BTreeMap,
    ops::Bound::{Excluded, Unbounded},
    sync::Arc,
};

use palisade_wire::SessionId;

/// Number of buckets. Sessions have random ids, so the buckets are about equally large.
const BUCKETS: u64 = 1024;

type Bucket<V> = Arc<BTreeMap<SessionId, V>>;

/// A map by session.
#[derive(Clone, Debug)]
pub(crate) struct SharedSessions<V> {
    /// Those that hold a session, by number.
    buckets: BTreeMap<u64, Bucket<V>>,
    len: usize,
}

impl<V> Default for SharedSessions<V> {
    fn default() -> Self {
        Self { buckets: BTreeMap::new(), len: 0 }
    }
}

impl<V: Clone> SharedSessions<V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.buckets.values().flat_map(|bucket| bucket.values())
    }

    pub(crate) fn get(&self, id: SessionId) -> Option<&V> {
        self.buckets.get(&(id.0 % BUCKETS))?.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: SessionId) -> Option<&mut V> {
        Arc::make_mut(self.buckets.get_mut(&(id.0 % BUCKETS))?).get_mut(&id)
    }

    /// Adds a session, or replaces its value.
    pub(crate) fn insert(&mut self, id: SessionId, value: V) {
        let bucket = self.buckets.entry(id.0 % BUCKETS).or_default();
        let replaced = Arc::make_mut(bucket).insert(id, value);
        self.len += usize::from(replaced.is_none());
    }

    /// Removes a session.
    pub(crate) fn remove(&mut self, id: SessionId) {
        let number = id.0 % BUCKETS;
        let Some(bucket) = self.buckets.get_mut(&number) else { return };
        let bucket = Arc::make_mut(bucket);
        self.len -= usize::from(bucket.remove(&id).is_some());
        if bucket.is_empty() {
            self.buckets.remove(&number);
        }
    }

    /// Calls `visit` with the next session, after those that were visited. Returns `None` once all
    /// were. Frees each bucket after its last session.
    pub(crate) fn visit_next<T>(
        &mut self,
        visited: &mut Option<SessionId>,
        visit: impl FnOnce(SessionId, &V) -> T,
    ) -> Option<T> {
        loop {
            let first = self.buckets.first_entry()?;
            let after = visited.map_or(Unbounded, Excluded);
            if let Some((id, value)) = first.get().range((after, Unbounded)).next() {
                *visited = Some(*id);
                return Some(visit(*id, value));
            }
            first.remove();
            *visited = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_keeps_its_values_while_the_original_changes() {
        let mut random = fastrand::Rng::with_seed(5);
        let (mut map, mut model) = (SharedSessions::default(), BTreeMap::new());
        let mut change = |map: &mut SharedSessions<u64>, model: &mut BTreeMap<_, _>, value| {
            // Few buckets with several sessions each.
            let id = SessionId(random.u64(0..4) + BUCKETS * random.u64(0..8));
            if random.bool() {
                map.insert(id, value);
                model.insert(id, value);
            } else if let Some(held) = map.get_mut(id) {
                *held += 1;
                *model.get_mut(&id).unwrap() += 1;
            } else {
                map.remove(id);
            }
            if random.u8(0..4) == 0 {
                map.remove(id);
                model.remove(&id);
            }
            assert_eq!((map.get(id), map.len()), (model.get(&id), model.len()));
        };
        for _ in 0..200 {
            (0..20).for_each(|value| change(&mut map, &mut model, value));
            let (mut copy, expected) = (map.clone(), model.clone());
            let (mut visited, mut found) = (None, BTreeMap::new());
            while let Some((id, value)) = copy.visit_next(&mut visited, |id, value| (id, *value)) {
                assert_eq!(found.insert(id, value), None, "each session once");
                change(&mut map, &mut model, 99);
            }
            assert_eq!(found, expected);
        }
    }
}
