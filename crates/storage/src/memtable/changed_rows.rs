//! Lists the keys that have changed, and reads their rows.

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::{
    Memtable, Version,
    changes::{ChangedKeys, ChangedSize},
    key::KeyBounds,
    read_error::Collected,
};

impl Memtable {
    /// Returns the size of the rows that have changed since the changes were taken.
    pub fn changed(&self) -> ChangedSize {
        self.changes.changed.size()
    }

    /// Returns a key that no changed key is below, or `None` if no key has changed.
    pub fn lowest_changed_key(&self) -> Option<&[u8]> {
        self.changes.changed.lowest()
    }

    /// Returns the spans that were deleted at once since the changes were taken.
    pub fn changed_spans(&self) -> &[KeyBounds] {
        self.changes.changed.range_tombstones()
    }

    /// Returns the keys that have changed since the last call, and begins a new list.
    pub fn take_changes(&mut self) -> ChangedKeys {
        self.changes.take(self.range_tombstones.are_unswept())
    }

    /// Adds keys back to the list that were taken: their rows were not written to SSTables.
    ///
    /// # Panics
    /// Panics if keys were put back since the changes were taken.
    pub fn put_back(&mut self, taken: ChangedKeys) {
        self.changes.changed.put_back(taken);
    }

    /// Reads the next changed rows as of `at_ts`, in the order of their keys, up to `end`. Passes
    /// each to `take`, with `None` for a key that has no value then, until `take` returns false. A
    /// row for which `take` returns false is read again by the next call. Returns true once there
    /// are no more rows.
    ///
    /// # Errors
    /// [`Collected`] if `at_ts` is below the GC watermark. Not retryable.
    ///
    /// # Panics
    /// Panics if not all keys are sorted.
    pub fn read_changes(
        &self,
        changed: &mut ChangedKeys,
        end: Option<&[u8]>,
        at_ts: Timestamp,
        mut take: impl FnMut(&[u8], Option<(Timestamp, &Bytes)>) -> bool,
    ) -> Result<bool, Collected> {
        self.check(at_ts)?;
        let prefetch = |keys: &[&[u8]]| _ = self.prefetch_values(keys.iter().copied());
        Ok(changed.read(end, prefetch, |key| {
            let found = self.slot(key).and_then(|slot| {
                self.version_at(slot, at_ts).expect("changed versions are in memory")
            });
            let row = found.and_then(Version::row);
            take(key, row).then(|| row.map_or(0, |(_, value)| value.len()))
        }))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn ts(us: u64) -> Timestamp {
        Timestamp::from_physical_us(us)
    }

    fn rows(
        memtable: &Memtable,
        changed: &mut ChangedKeys,
        at_ts: Timestamp,
    ) -> Vec<(u8, Option<u64>)> {
        let mut rows = Vec::new();
        while !changed.sort(3) {}
        // Every other call takes no row.
        let mut takes = 0;
        loop {
            let done = memtable.read_changes(changed, None, at_ts, |key, row| {
                takes += 1;
                if takes % 2 == 0 {
                    return false;
                }
                rows.push((key[0], row.map(|(ts, _)| ts.physical_us())));
                true
            });
            if done.unwrap() {
                return rows;
            }
        }
    }

    /// Compares what is taken with a model, while versions and tombstones are collected.
    #[test]
    fn taken_changes_are_the_keys_written_since() {
        let mut random = fastrand::Rng::with_seed(3);
        let mut memtable = Memtable::new();
        let (mut newest, mut written) = (BTreeMap::new(), BTreeMap::new());
        for us in 1..6_000 {
            memtable.begin(ts(us));
            let key = random.u8(0..40);
            let value = random.bool().then(|| Bytes::from(vec![key; random.usize(0..9)]));
            let is_new = newest.get(&key).copied().flatten().is_none() && value.is_none();
            newest.insert(key, value.as_ref().map(|_| us));
            if !is_new {
                written.insert(key, ());
            }
            memtable.write(&[key], value);
            if random.u8(0..3) == 0 {
                memtable.collect(ts(us), 9);
            }
            if random.u8(0..50) == 0 {
                let mut taken = memtable.take_changes();
                let rows = rows(&memtable, &mut taken, memtable.last_ts());
                let mut keys: Vec<_> = rows.iter().map(|(key, _)| *key).collect();
                assert!(rows.iter().all(|(key, us)| newest[key] == *us), "{rows:?}");
                // The delete of a key that was deleted before and not collected counts too.
                keys.retain(|key| written.contains_key(key));
                assert_eq!(keys, written.keys().copied().collect::<Vec<_>>());
                if random.bool() {
                    memtable.put_back(taken);
                } else {
                    written.clear();
                }
            }
        }
    }

    #[test]
    fn changed_size_follows_overwrites() {
        let mut memtable = Memtable::new();
        for (us, value) in [(1, Some("1")), (2, Some("22")), (3, None), (4, Some("4444"))] {
            memtable.begin(ts(us));
            memtable.write(b"key", value.map(Bytes::from));
        }
        assert_eq!(memtable.changed(), ChangedSize { keys: 1, bytes: 7 });
        let taken = memtable.take_changes();
        assert_eq!(memtable.changed(), ChangedSize::default());
        memtable.begin(ts(5));
        memtable.write(b"key", None);
        assert_eq!(memtable.changed(), ChangedSize { keys: 1, bytes: 3 });
        memtable.put_back(taken);
        assert_eq!(memtable.changed(), ChangedSize { keys: 2, bytes: 10 });
    }

    /// Each key was written at a timestamp of its own.
    fn store_of_nine_keys() -> Memtable {
        let mut memtable = Memtable::new();
        for key in 0..9 {
            memtable.begin(ts(u64::from(key) + 1));
            memtable.write(&[key], Some("1".into()));
        }
        memtable
    }

    /// A flush reads the changed rows and puts them back, also in the middle of a sweep.
    #[test]
    fn changed_size_covers_the_values_that_deletes_have_left() {
        let (mut random, mut memtable) = (fastrand::Rng::with_seed(5), Memtable::new());
        let mut values = BTreeMap::new();
        memtable.begin_tables();
        for us in 1..20_000 {
            memtable.begin(ts(us));
            let key = random.u8(0..40);
            match random.u8(0..20) {
                0 => {
                    memtable.delete_span_at(ts(us), (vec![key].into(), Some(vec![key + 9].into())));
                    values.retain(|other, _| !(key..key + 9).contains(other));
                }
                1 | 2 => {
                    let mut taken = memtable.take_changes();
                    rows(&memtable, &mut taken, ts(us));
                    memtable.put_back(taken);
                }
                3..8 => {
                    memtable.write(&[key], None);
                    values.remove(&key);
                }
                _ => {
                    memtable.write(&[key], Some(vec![0; 1_000].into()));
                    values.insert(key, 1_000);
                }
            }
            memtable.collect(ts(us), random.usize(0..6));
            assert!(memtable.changed().bytes >= values.values().sum(), "at {us}");
        }
    }

    #[test]
    fn removed_keys_are_neither_read_nor_put_back() {
        let mut memtable = store_of_nine_keys();
        for (begin, end, left) in
            [(2, Some(4), vec![0, 1, 4, 5, 6, 7, 8]), (6, None, vec![0, 1, 4, 5])]
        {
            let mut taken = memtable.take_changes();
            while !taken.sort(2) {}
            taken.remove_span(&[begin], end.as_ref().map(std::slice::from_ref));
            let mut read = Vec::new();
            let take = |key: &[u8], _: Option<(Timestamp, &Bytes)>| {
                read.push(key[0]);
                true
            };
            assert_eq!(memtable.read_changes(&mut taken, None, ts(9), take), Ok(true));
            assert_eq!(read, left);
            memtable.put_back(taken);
            assert_eq!(
                memtable.changed(),
                ChangedSize { keys: left.len() as u64, bytes: 2 * left.len() as u64 }
            );
        }
    }

    #[test]
    fn skipped_keys_are_not_read() {
        let mut memtable = store_of_nine_keys();
        let mut taken = memtable.take_changes();
        while !taken.sort(2) {}
        let mut read = Vec::new();
        let mut take = |key: &[u8], _: Option<(Timestamp, &Bytes)>| {
            read.push(key[0]);
            true
        };
        assert_eq!(memtable.read_changes(&mut taken, Some(&[2]), ts(9), &mut take), Ok(true));
        taken.skip_to(&[6]);
        taken.skip_to(&[4]);
        assert_eq!(memtable.read_changes(&mut taken, Some(&[5]), ts(9), &mut take), Ok(true));
        assert_eq!(memtable.read_changes(&mut taken, None, ts(9), &mut take), Ok(true));
        assert_eq!(read, [0, 1, 6, 7, 8]);
    }
}
