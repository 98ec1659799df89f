//! The memtable: the rows in memory, with their versions. Others may be in SSTables, which
//! the memtable does not read.
//!
//! Invariants:
//! - The versions of a key are ordered by timestamp. No version is written below an existing one.
//! - A read at or above the GC watermark returns the newest version at its timestamp. A read below
//!   the GC watermark is refused, because the version that it needs may have been collected.
//! - A row that has changed since the SSTables were written is in memory. A row that may be in an
//!   SSTable is never taken for absent: the read fails, and the caller fetches the row.
//! - Garbage collection drops only versions that no read at or above the GC watermark can see, and
//!   eventually drops all of them.
//!
//! The memtable does not depend on logs or replication: everything applied to it is committed.

mod applied_write;
mod changed_rows;
mod changes;
mod collection;
mod coverage;
pub(crate) mod cursor;
mod delete_span;
mod empty_spans;
mod eviction;
mod index;
mod inherit;
mod key;
mod key_hash;
mod last_deletes;
mod live;
mod memory;
mod ordered_keys;
mod overwrite;
mod page;
mod prefetch;
mod range_tombstones;
mod read;
mod read_error;
mod recent_deletes;
mod recent_writes;
mod restore;
mod sample;
mod seen;
mod slots;
mod spill;
mod versions;
mod watch;

pub use applied_write::AppliedWrite;
pub(crate) use applied_write::WriteRef;
pub use changes::{ChangedKeys, ChangedSize, Generation};
pub(crate) use empty_spans::FoundEmpty;
pub use eviction::Evicted;
pub use key::{KeyBounds, MAX_PREFETCHED_KEYS, merged_spans, span_bytes};
pub use live::LiveData;
pub use memory::WrittenChanges;
pub use page::TableRow;
pub use prefetch::KeyHint;
pub use read_error::{Collected, ReadError};
pub(crate) use seen::Seen;
pub use watch::RecentWrite;

use std::{collections::VecDeque, sync::atomic::AtomicBool};

use bytes::Bytes;
use palisade_clock::Timestamp;

use self::{
    changes::Changes,
    coverage::Coverage,
    empty_spans::EmptySpans,
    index::KeyIndex,
    key::Key,
    key_hash::KeyHash,
    ordered_keys::OrderedKeys,
    range_tombstones::RangeTombstones,
    recent_writes::RecentWrites,
    slots::{Slot, SlotId, Slots},
    versions::{Dated, LastReplaced, ReplacedVersions},
};

/// An ordered map from keys to versions.
///
/// The newest version of a key is stored with the key and found by the key's hash. The tree serves
/// scans; a write changes it only when it adds a key, and collection only when it removes one.
///
/// Rows may be in SSTables, which the memtable does not read. It then holds at least the rows
/// that have changed since the SSTables were written. [`Memtable::fetch_key`] and
/// [`Memtable::fetch_span`] add others, and [`Memtable::evict`] drops them.
#[derive(Debug)]
pub struct Memtable {
    index: KeyIndex,
    keys: OrderedKeys,
    slots: Slots,
    replaced: ReplacedVersions,
    recent: RecentWrites,
    /// Tombstones awaiting collection, in the order of the writes. An entry may be stale, because
    /// its slot was overwritten or reused; `collect_deleted` rechecks.
    deleted: VecDeque<(Timestamp, SlotId)>,
    /// Those that no SSTable must have before they are collected.
    written_deletes: VecDeque<(Timestamp, SlotId)>,
    /// Keys that neither the memtable nor an SSTable has. They are kept until the next collection,
    /// for the reads that have asked. An entry may be stale.
    absent: VecDeque<SlotId>,
    range_tombstones: RangeTombstones,
    empty_spans: EmptySpans,
    last_ts: Timestamp,
    watermark_ts: Timestamp,
    /// The last transaction of the checkpoint or snapshot that was restored, or zero.
    restored_ts: Timestamp,
    /// The rows in memory.
    live: LiveData,
    changes: Changes,
    /// `None` while no row is in an SSTable.
    tables: Option<Tables>,
    coverage: Coverage,
    /// Number of the slot that [`Memtable::evict`] looks at next.
    hand: u64,
}

/// What a memtable knows of the SSTables that hold its rows.
#[derive(Debug, Default)]
struct Tables {
    /// `None` until the first ones are written.
    written: Option<WrittenChanges>,
    /// The rows that are not in memory, about.
    live: LiveData,
    /// Number of rows that `live` may include although they were deleted or replaced.
    stale_rows: u64,
    /// Number of deletes since all rows were counted last.
    recent_deletes: u64,
}

impl Default for Memtable {
    fn default() -> Self {
        Self {
            index: KeyIndex::default(),
            keys: OrderedKeys::default(),
            slots: Slots::default(),
            replaced: ReplacedVersions::default(),
            recent: RecentWrites::default(),
            deleted: VecDeque::new(),
            written_deletes: VecDeque::new(),
            absent: VecDeque::new(),
            range_tombstones: RangeTombstones::default(),
            empty_spans: EmptySpans::default(),
            last_ts: Timestamp::ZERO,
            watermark_ts: Timestamp::ZERO,
            restored_ts: Timestamp::ZERO,
            live: LiveData::default(),
            changes: Changes::default(),
            tables: None,
            coverage: Coverage::all(),
            hand: 0,
        }
    }
}

/// A version of a key, as a read returns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version<'a> {
    /// Timestamp of the write.
    pub ts: Timestamp,
    /// The value, or `None` for a delete.
    pub value: Option<&'a Bytes>,
}

/// Where a page of a scan ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageEnd {
    /// Where the rest of the span begins. For a page that was read backward: where it ends,
    /// exclusively. `None` if the page has reached the end of the span.
    pub next: Option<Bytes>,
    /// Number of keys that were read, including those without a value.
    pub keys: usize,
}

impl Memtable {
    /// Returns an empty memtable.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the timestamp of the last transaction.
    pub fn last_ts(&self) -> Timestamp {
        self.last_ts
    }

    /// Returns the lowest timestamp that can be read.
    pub fn watermark_ts(&self) -> Timestamp {
        self.watermark_ts
    }

    /// Returns the number of keys in memory, including deleted ones that were not collected yet.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Returns the keys that have a value, and their size: about, unless all rows are in memory.
    pub fn live(&self) -> LiveData {
        self.tables.as_ref().map_or(self.live, |tables| self.live.with(tables.live))
    }

    /// Returns true if there are no keys in memory, deleted ones included.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Starts the writes of one transaction at `ts`.
    ///
    /// # Panics
    /// Panics if `ts` is not above the timestamp of the last transaction.
    pub fn begin(&mut self, ts: Timestamp) {
        assert!(ts > self.last_ts, "a transaction at {ts} was applied after {}", self.last_ts);
        self.last_ts = ts;
    }

    /// Raises the timestamp of the last transaction to `ts`, if that is higher.
    pub fn raise(&mut self, ts: Timestamp) {
        self.last_ts = self.last_ts.max(ts);
    }

    /// Writes a version of a key, or a delete if `value` is `None`, at the timestamp passed to
    /// [`Memtable::begin`]. The last write of a key in a transaction wins.
    ///
    /// # Panics
    /// Panics if the key has a version above that timestamp.
    pub fn write(&mut self, key: &[u8], value: Option<Bytes>) {
        self.write_at(self.last_ts, key, value);
    }

    /// Writes a version of a key, or a delete if `value` is `None`, at a timestamp that may lie
    /// below the last transaction: the outcome of a transaction that was prepared before. Its locks
    /// have kept other writes from the key.
    ///
    /// The writes of one timestamp may come in several steps, with any other calls between them.
    /// They need no fetched row, also below the GC watermark, unless an SSTable may have a later
    /// version of the key: see [the engine](crate::Engine::lacks_row_for_replay). The write has no
    /// effect if that version is in memory.
    ///
    /// # Panics
    /// Panics if the key has a version above `ts`, unless `ts` lies below the GC watermark.
    pub fn write_at(&mut self, ts: Timestamp, key: &[u8], value: Option<Bytes>) {
        self.write_found(ts, key, self.find(self.index.hash(key), key), value);
    }

    /// Continues [`Memtable::write_at`] with the slot of the key, if it has one.
    fn write_found(
        &mut self,
        ts: Timestamp,
        key: &[u8],
        found: Option<SlotId>,
        value: Option<Bytes>,
    ) {
        let deletes = value.is_none();
        let Some(id) = found else {
            let is_based = self.coverage.holds(key);
            // The delete of a key that does not exist has no effect.
            if !deletes || !is_based {
                let mut changed_in = 0;
                self.changes.record(&mut changed_in, key, 0, value.as_ref());
                let id = self.add(key, self.index.hash(key), (ts, value), changed_in, is_based);
                self.add_recent(ts, key, id);
                if deletes {
                    self.deleted.push_back((ts, id));
                } else {
                    self.split_empty_span(key);
                }
                if let Some(tables) = self.tables.as_mut().filter(|_| !is_based) {
                    tables.stale_rows += 1;
                    self.changes.changed.blind_keys += 1;
                    tables.recent_deletes += u64::from(deletes);
                }
            }
            return;
        };
        let slot = &mut self.slots[id];
        if slot.newest.0 > ts {
            assert!(ts <= self.watermark_ts, "a version was written below one that is there");
            return;
        }
        let before_bytes = slot.newest.1.as_ref().map_or(0, Bytes::len);
        self.changes.record(&mut slot.changed_in, key, before_bytes, value.as_ref());
        let was_deleted = slot.newest.1.is_none();
        // A tombstone at `ts` may stem from a range tombstone, which lists no keys.
        if slot.newest.0 < ts || was_deleted {
            self.add_recent(ts, key, id);
        }
        // Until its sweep, a range tombstone may hide the value in a slot.
        if !deletes && (was_deleted || self.range_tombstones.are_unswept()) {
            self.split_empty_span(key);
        }
        self.replace(id, (ts, value));
    }

    /// Lists a write for watches, which read only above the GC watermark.
    #[inline]
    fn add_recent(&mut self, ts: Timestamp, key: &[u8], id: SlotId) {
        if ts > self.watermark_ts {
            self.recent.push(ts, key, id);
        }
    }

    /// Keeps scans from skipping a key that gets a value.
    fn split_empty_span(&mut self, key: &[u8]) {
        if self.empty_spans.is_empty() {
            return;
        }
        let has_tombstones = !self.deleted.is_empty()
            || !self.written_deletes.is_empty()
            || !self.range_tombstones.is_empty();
        if has_tombstones || !self.coverage.is_all() {
            self.empty_spans.remove(key);
        } else {
            // Nothing is left to skip.
            self.empty_spans = EmptySpans::default();
        }
    }

    /// Replaces the newest version of a key, which must not be above the new one.
    fn replace(&mut self, id: SlotId, newest: Dated) {
        let (slot, ts) = (&mut self.slots[id], newest.0);
        self.live.remove(&slot.key, slot.newest.1.as_ref());
        self.live.add(&slot.key, newest.1.as_ref());
        if newest.1.is_none() {
            self.deleted.push_back((ts, id));
            self.tables.iter_mut().for_each(|tables| tables.recent_deletes += 1);
        }
        let replaced = std::mem::replace(&mut slot.newest, newest);
        if replaced.0 < ts {
            slot.previous = self.replaced.push(replaced, ts, slot.previous);
        }
    }

    fn remove(&mut self, id: SlotId) -> Slot {
        let slot = self.slots.remove(id);
        self.index.remove(slot.hash, id);
        self.keys.remove(&slot.key, id, &self.slots);
        slot
    }

    fn add(
        &mut self,
        key: &[u8],
        hash: KeyHash,
        newest: Dated,
        changed_in: Generation,
        is_based: bool,
    ) -> SlotId {
        self.live.add(key, newest.1.as_ref());
        let key = Key::from(key);
        let (previous, is_used) = (LastReplaced::default(), AtomicBool::new(false));
        let slot = Slot { key, hash, changed_in, is_based, is_used, newest, previous };
        let id = self.slots.insert(slot);
        self.index.insert(hash, id);
        self.keys.insert(id, &self.slots);
        id
    }

    /// Returns the slots of the keys in a span, in order.
    fn slots_in<'a, 'b>(
        &'a self,
        begin: &'b [u8],
        end: Option<&'b [u8]>,
    ) -> impl DoubleEndedIterator<Item = &'a Slot> + use<'a, 'b> {
        self.keys.range(begin, end, &self.slots).map(|id| &self.slots[id])
    }

    fn find(&self, hash: KeyHash, key: &[u8]) -> Option<SlotId> {
        self.index.find(hash, |id| self.slots[id].key[..] == *key)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        collections::BTreeMap,
        ops::{Bound, RangeBounds},
    };

    use super::*;
    use crate::memtable::read_error::Collected;

    impl Memtable {
        /// Returns the keys of a span that have a value at `at_ts`, with the version's timestamp
        /// and value. The keys are in order, and can be read from either end.
        ///
        /// # Errors
        /// [`Collected`] if `at_ts` is below the GC watermark. Retryable at a later timestamp.
        pub fn scan(
            &self,
            span: impl RangeBounds<[u8]>,
            at_ts: Timestamp,
        ) -> Result<impl DoubleEndedIterator<Item = (&[u8], Timestamp, &Bytes)>, Collected>
        {
            self.check(at_ts)?;
            let slots = self.slots_in(b"", None);
            Ok(slots.filter(move |slot| span.contains(&slot.key[..])).filter_map(move |slot| {
                let found = self.version_at(slot, at_ts);
                let (ts, value) = found.expect("all rows are in memory")?.row()?;
                Some((&slot.key[..], ts, value))
            }))
        }
    }

    fn ts(us: u64) -> Timestamp {
        Timestamp::from_physical_us(us)
    }

    fn value(memtable: &Memtable, key: &[u8], us: u64) -> Option<Bytes> {
        memtable.get(key, ts(us)).unwrap().and_then(|version| version.value.cloned())
    }

    #[test]
    fn read_returns_newest_version_at_timestamp() {
        let mut memtable = Memtable::new();
        let key = Bytes::from_static(b"k");
        for (us, written) in [(10, Some("10")), (20, None), (30, Some("30"))] {
            memtable.begin(ts(us));
            memtable.write(&key, written.map(Bytes::from));
        }
        assert_eq!(value(&memtable, b"k", 9), None);
        assert_eq!(value(&memtable, b"k", 10), Some("10".into()));
        assert_eq!(value(&memtable, b"k", 29), None);
        assert_eq!(value(&memtable, b"k", 99), Some("30".into()));
        assert_eq!(memtable.get(b"other", Timestamp::MAX), Ok(None));
        let deleted = memtable.get(b"k", ts(25)).unwrap().unwrap();
        assert_eq!((deleted.ts, deleted.value), (ts(20), None));
    }

    #[test]
    fn live_data_counts_keys_with_values() {
        let mut memtable = Memtable::new();
        let writes = [("a", Some("1")), ("bb", Some("22")), ("a", Some("333")), ("bb", None)];
        for (us, (key, value)) in (1..).zip(writes) {
            memtable.begin(ts(us));
            memtable.write(key.as_bytes(), value.map(Bytes::from));
        }
        assert_eq!(memtable.live(), LiveData { keys: 1, bytes: 4 });
        memtable.begin(ts(9));
        memtable.write(b"c", Some("1".into()));
        memtable.write(b"c", None);
        memtable.write(b"none", None);
        memtable.collect(ts(9), 99);
        assert_eq!(memtable.live(), LiveData { keys: 1, bytes: 4 });
        memtable.restore(b"d", Some((ts(3), "4".into())));
        memtable.restore(b"none", None);
        assert_eq!((memtable.live(), memtable.len()), (LiveData { keys: 2, bytes: 6 }, 2));
    }

    #[test]
    fn transaction_writes_are_atomic_and_last_write_wins() {
        let mut memtable = Memtable::new();
        memtable.begin(ts(5));
        memtable.write(b"a", Some("1".into()));
        memtable.write(b"b", Some("2".into()));
        memtable.write(b"a", Some("3".into()));
        memtable.write(b"b", None);
        assert_eq!(value(&memtable, b"a", 5), Some("3".into()));
        assert_eq!(value(&memtable, b"b", 5), None);
        assert_eq!(memtable.scan(.., ts(4)).unwrap().count(), 0);
        assert_eq!(memtable.scan(.., ts(5)).unwrap().count(), 1);
    }

    #[test]
    fn read_below_watermark_is_refused() {
        let mut memtable = Memtable::new();
        memtable.begin(ts(5));
        memtable.write(b"a", Some("1".into()));
        memtable.collect(ts(4), 10);
        let refused = Collected { at_ts: ts(3), watermark_ts: ts(4) };
        assert_eq!(memtable.get(b"a", ts(3)), Err(refused.into()));
        assert_eq!(memtable.scan(.., ts(3)).err(), Some(refused));
        assert_eq!(value(&memtable, b"a", 4), None);
        // The GC watermark stops at the last transaction: the next one may have any later
        // timestamp.
        memtable.collect(ts(9), 10);
        assert_eq!(memtable.watermark_ts(), ts(5));
        memtable.begin(ts(6));
    }

    #[test]
    fn store_is_dropped_in_steps() {
        let mut memtable = Memtable::new();
        for us in 1..=9 {
            memtable.begin(ts(us));
            memtable.write(&[us as u8 % 5], Some("1".into()));
        }
        assert_eq!((memtable.len(), memtable.garbage()), (5, 4));
        assert!(memtable.drop_keys(2) && memtable.drop_keys(2));
        assert_eq!((memtable.len(), memtable.garbage()), (1, 0));
        assert!(!memtable.drop_keys(2));
    }

    /// An outcome lies between versions of other keys, and is applied after them.
    #[test]
    fn outcome_below_last_transaction_is_read_at_its_timestamp() {
        let mut memtable = Memtable::new();
        for (us, key) in [(5, b"a"), (9, b"b")] {
            memtable.begin(ts(us));
            memtable.write(key, Some(us.to_string().into()));
        }
        memtable.write_at(ts(7), b"a", Some("7".into()));
        memtable.write_at(ts(7), b"c", None);
        assert_eq!([6, 7, 9].map(|us| value(&memtable, b"a", us).unwrap()), ["5", "7", "7"]);
        memtable.raise(ts(8));
        assert_eq!(memtable.last_ts(), ts(9));
        memtable.begin(ts(10));
        memtable.write(b"b", None);
        while memtable.collect(ts(10), 1) {}
        assert_eq!((memtable.garbage(), memtable.len()), (0, 1));
        // A snapshot at 10 holds the outcome already.
        let mut copy = copy(&memtable);
        copy.write_at(ts(6), b"a", None);
        copy.write_at(ts(7), b"a", Some("7".into()));
        assert_eq!(value(&copy, b"a", 10).unwrap(), "7");
    }

    #[test]
    fn tombstone_is_collected_once_below_watermark() {
        let mut memtable = Memtable::new();
        for (us, written) in [(5, Some("1".into())), (6, None)] {
            memtable.begin(ts(us));
            memtable.write(b"a", written);
        }
        assert!(!memtable.collect(ts(5), 10));
        assert_eq!((memtable.len(), value(&memtable, b"a", 5)), (1, Some("1".into())));
        assert!(!memtable.collect(ts(6), 10));
        assert!(memtable.is_empty());
    }

    #[test]
    fn pages_are_contiguous_in_both_directions() {
        let mut memtable = Memtable::new();
        for key in 0..20_u8 {
            memtable.begin(ts(u64::from(key) + 1));
            memtable.write(&[key], Some("v".into()));
        }
        for key in [3_u8, 4, 5, 6, 18] {
            memtable.begin(ts(100 + u64::from(key)));
            memtable.write(&[key], None);
        }
        let kept = (2..19_u8).filter(|key| !matches!(key, 3..=6 | 18));
        for (backward, max_keys, max_rows) in
            [(false, 3, 9), (false, 9, 2), (true, 3, 9), (true, 1, 1), (false, 99, 99)]
        {
            let (mut begin, mut end) = (vec![2], Some(vec![19]));
            let mut found = Vec::new();
            loop {
                let mut rows = 0;
                let span = (&begin[..], end.as_deref());
                let take = |key: &[u8], _, _: &Bytes| {
                    rows += 1;
                    if rows <= max_rows {
                        found.push(key[0]);
                    }
                    rows <= max_rows
                };
                let stopped = memtable.page(span, Timestamp::MAX, backward, max_keys, take);
                match stopped.unwrap().next {
                    None => break,
                    Some(next) if backward => end = Some(next.to_vec()),
                    Some(next) => begin = next.to_vec(),
                }
            }
            let mut expected: Vec<_> = kept.clone().collect();
            if backward {
                expected.reverse();
            }
            assert_eq!(found, expected, "{backward} {max_keys} {max_rows}");
        }
    }

    /// A model that keeps every version: values by key and timestamp.
    type Model = BTreeMap<(u8, u64), Option<String>>;

    fn seen_in(model: &Model, key: u8, at: u64) -> Option<Bytes> {
        let newest = model.range((key, 0)..=(key, at)).next_back();
        newest.and_then(|(_, value)| value.clone()).map(Bytes::from)
    }

    /// Compares reads with the model, over snapshots, collections of any size, deletes, and spans
    /// of any shape.
    #[test]
    fn collection_preserves_reads_at_or_above_watermark() {
        const KEYS: u8 = 5;
        let mut random = fastrand::Rng::with_seed(3);
        for round in 0..300 {
            let (mut memtable, mut model) = (Memtable::new(), Model::new());
            let mut watermark = 0;
            for us in 1..80 {
                memtable.begin(ts(us));
                for _ in 0..random.usize(1..3) {
                    let key = random.u8(0..KEYS);
                    let value = (random.u8(0..3) > 0).then(|| us.to_string());
                    model.insert((key, us), value.clone());
                    memtable.write(&[key], value.map(Bytes::from));
                }
                watermark = watermark.max(us - random.u64(0..us.min(20)));
                memtable.collect(ts(watermark), random.usize(0..4));
                if random.u8(0..30) == 0 {
                    memtable = copy(&memtable);
                    watermark = us;
                }
            }
            while memtable.collect(ts(watermark), 1) {}
            for at in watermark..80 {
                for key in 0..KEYS {
                    let expected = seen_in(&model, key, at);
                    assert_eq!(
                        value(&memtable, &[key], at),
                        expected,
                        "round {round}: {key} at {at}"
                    );
                }
                let span = (bound(&mut random), bound(&mut random));
                let (begin, end) = (as_slice(&span.0), as_slice(&span.1));
                let scan = || memtable.scan((begin, end), ts(at)).unwrap();
                let found: Vec<_> = scan().map(|(key, _, v)| (key[0], v.clone())).collect();
                let expected: Vec<_> = (0..KEYS)
                    .filter(|key| RangeBounds::<[u8]>::contains(&(begin, end), &[*key][..]))
                    .filter_map(|key| Some((key, seen_in(&model, key, at)?)))
                    .collect();
                assert_eq!(found, expected, "round {round}: {span:?} at {at}");
                let mut backward: Vec<_> =
                    scan().rev().map(|(key, _, v)| (key[0], v.clone())).collect();
                backward.reverse();
                assert_eq!(backward, expected);
            }
            // Everything that can be collected was. Each key keeps the version seen at the GC
            // watermark and all later ones. A delete seen at the GC watermark is kept only if there
            // is a later version.
            let needed = (0..KEYS).map(|key| {
                let later = model.range((key, watermark + 1)..=(key, u64::MAX)).count();
                let at_watermark = match seen_in(&model, key, watermark) {
                    Some(_) => 1,
                    None => usize::from(later > 0),
                };
                later + at_watermark
            });
            let kept = memtable.replaced.len() + memtable.len();
            assert!(kept <= needed.sum(), "round {round}: too much is kept");
        }
    }

    fn bound(random: &mut fastrand::Rng) -> Bound<Vec<u8>> {
        let key = vec![random.u8(0..6)];
        match random.u8(0..3) {
            0 => Bound::Unbounded,
            1 => Bound::Included(key),
            _ => Bound::Excluded(key),
        }
    }

    fn as_slice(bound: &Bound<Vec<u8>>) -> Bound<&[u8]> {
        match bound {
            Bound::Unbounded => Bound::Unbounded,
            Bound::Included(key) => Bound::Included(key),
            Bound::Excluded(key) => Bound::Excluded(key),
        }
    }

    fn copy(memtable: &Memtable) -> Memtable {
        let mut copy = Memtable::new();
        for (key, ts, value) in memtable.scan(.., memtable.last_ts()).unwrap() {
            copy.restore(key, Some((ts, value.clone())));
        }
        copy.restored(memtable.last_ts());
        copy
    }
}
