//! Tracks the writes that a replica has proposed but not applied yet, by key.
//!
//! A key is represented by a 64-bit hash. If two keys collide, a read may wait for a write that it
//! does not need. That costs time but never gives a wrong answer.

use std::{collections::VecDeque, hash::BuildHasher};

use foldhash::fast::FixedState;
use hashbrown::{HashTable, hash_table::Entry};
use palisade_txn::Footprint;
use palisade_wire::{Commit, Span};

/// Writes that are proposed but not applied yet.
#[derive(Debug, Default)]
pub(super) struct PendingWrites {
    /// Entry index and key hash of each pending write, in log order.
    queue: VecDeque<(u64, u64)>,
    /// Key hash, and index of the last pending entry that writes the key.
    last: HashTable<(u64, u64)>,
    /// The pending writes of many keys, in log order. There are few.
    wide: VecDeque<(u64, WideWrite)>,
}

#[derive(Debug)]
enum WideWrite {
    /// The delete of a span.
    Span(Span),
    /// The chunks of a large transaction. Without their footprint, they may have any key.
    Staged(Option<Footprint>),
}

impl WideWrite {
    fn holds(&self, key: &[u8]) -> bool {
        match self {
            Self::Span(span) => span.holds(key),
            Self::Staged(footprint) => footprint.as_ref().is_none_or(|it| it.holds(key)),
        }
    }
}

impl PendingWrites {
    /// Adds what the entry at `index` writes. Indexes never decrease. `footprint` returns the keys
    /// of a staged commit, if they are known.
    pub(super) fn push_all_of(
        &mut self,
        index: u64,
        commit: &Commit,
        footprint: impl FnOnce() -> Option<Footprint>,
    ) {
        commit.writes.iter().for_each(|write| self.push(index, &write.key));
        for span in commit.deleted_spans() {
            self.wide.push_back((index, WideWrite::Span(span.detached())));
        }
        if commit.is_staged() {
            self.wide.push_back((index, WideWrite::Staged(footprint())));
        }
    }

    #[inline(always)]
    fn push(&mut self, index: u64, key: &[u8]) {
        let hash = hash_of(key);
        let entry = self.last.entry(hash, |(other, _)| *other == hash, |(hash, _)| *hash);
        match entry {
            Entry::Occupied(mut known) => known.get_mut().1 = index,
            Entry::Vacant(place) => drop(place.insert((hash, index))),
        }
        self.queue.push_back((index, hash));
    }

    /// Removes the writes of all entries up to `applied_index`.
    pub(super) fn applied(&mut self, applied_index: u64) {
        // Clearing takes time for the whole capacity, which a burst may have left.
        if self.queue.back().is_some_and(|(index, _)| *index <= applied_index)
            && self.last.capacity() <= 256 * self.queue.len()
        {
            self.queue.clear();
            self.last.clear();
        }
        while let Some((index, hash)) =
            self.queue.pop_front_if(|(index, _)| *index <= applied_index)
        {
            let is_last = |(other, last): &(u64, u64)| *other == hash && *last == index;
            if let Ok(known) = self.last.find_entry(hash, is_last) {
                known.remove();
            }
        }
        while self.wide.pop_front_if(|(index, _)| *index <= applied_index).is_some() {}
    }

    /// Returns the index of the last pending entry that writes a key, or 0.
    pub(super) fn last_of_key(&self, key: &[u8]) -> u64 {
        let wide = self.wide.iter().rev().find(|(_, wide)| wide.holds(key));
        let last_wide = wide.map_or(0, |(index, _)| *index);
        if self.queue.is_empty() {
            return last_wide;
        }
        let hash = hash_of(key);
        let write = self.last.find(hash, |(other, _)| *other == hash);
        write.map_or(0, |(_, index)| *index).max(last_wide)
    }

    /// Returns the index of the last pending entry, or 0.
    pub(super) fn last(&self) -> u64 {
        let last_wide = self.wide.back().map_or(0, |(index, _)| *index);
        self.queue.back().map_or(0, |(index, _)| *index).max(last_wide)
    }
}

/// Has a fixed seed, because a collision changes when a read is answered.
#[inline]
fn hash_of(key: &[u8]) -> u64 {
    FixedState::default().hash_one(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_pending_until_last_write_is_applied() {
        let mut pending = PendingWrites::default();
        for (index, key) in [(5, b"a"), (5, b"b"), (6, b"a"), (7, b"c"), (7, b"c")] {
            pending.push(index, key);
        }
        let last = |pending: &PendingWrites| [b"a", b"b", b"c"].map(|key| pending.last_of_key(key));
        assert_eq!((last(&pending), pending.last()), ([6, 5, 7], 7));
        pending.applied(4);
        assert_eq!(last(&pending), [6, 5, 7]);
        pending.applied(5);
        assert_eq!(last(&pending), [6, 0, 7]);
        pending.applied(6);
        assert_eq!((last(&pending), pending.last()), ([0, 0, 7], 7));
        pending.applied(9);
        assert_eq!((last(&pending), pending.last()), ([0, 0, 0], 0));
        assert!(pending.last.is_empty());
        pending.push_all_of(11, &Commit::new().delete_span("b".."c").put("a", "1"), || None);
        assert_eq!((last(&pending), pending.last()), ([11, 11, 0], 11));
        pending.applied(11);
        assert_eq!((last(&pending), pending.last()), ([0, 0, 0], 0));
    }
}
