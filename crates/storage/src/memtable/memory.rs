//! Rows that are in SSTables, and which of them are in memory too.

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::{
    Memtable, Tables,
    changes::{ChangedSize, Generation},
    coverage::Coverage,
    key::MAX_PREFETCHED_KEYS,
    live::LiveData,
    page::TableRow,
};

/// Bytes that an encoded row takes beside its key and value: a tag, a timestamp and two lengths.
pub(super) const ROW_OVERHEAD_BYTES: u64 = 17;

/// Memory that a key takes beside its bytes and those of its newest value, about.
const KEY_MEMORY_BYTES: u64 = 150;

/// Memory that a changed key takes in the list of changes, and in that of the flush before.
const CHANGE_MEMORY_BYTES: u64 = 96;

/// An allocator rounds sizes up by about this part.
const ROUNDED_PART: u64 = 8;

/// Memory that a replaced version takes beside its value, about.
const VERSION_MEMORY_BYTES: u64 = 80;

/// What the SSTables that reads use have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WrittenChanges {
    /// They show the state at this timestamp. Until a later one, no read is below it.
    pub at_ts: Timestamp,
    /// They have all rows that have changed up to this generation: see
    /// [`ChangedKeys::generation`](crate::ChangedKeys::generation).
    pub rows: Generation,
    /// They know all spans that were deleted up to this generation.
    pub range_tombstones: Generation,
}

impl Memtable {
    /// Creates a memtable whose rows are in SSTables. `live` says how many these are, about.
    pub fn in_tables(live: LiveData) -> Self {
        let written = Some(WrittenChanges::default());
        let tables = Some(Tables { written, live, ..Tables::default() });
        Self { tables, coverage: Coverage::none(), ..Self::default() }
    }

    /// Returns true if all rows are in memory.
    pub fn is_in_memory(&self) -> bool {
        self.coverage.is_all()
    }

    /// Returns the first key from which on a row may be only in an SSTable, or `None` if all rows
    /// are in memory.
    pub fn first_gap(&self) -> Option<&[u8]> {
        self.coverage.first_gap()
    }

    /// Returns true if no SSTable is needed to find the latest version of a key, or to write one.
    pub fn knows(&self, key: &[u8]) -> bool {
        match self.slot(key) {
            Some(slot) => {
                slot.mark_used();
                true
            }
            None => self.coverage.holds(key),
        }
    }

    /// Takes in that rows are written to SSTables from now on.
    pub fn begin_tables(&mut self) {
        self.tables.get_or_insert_default();
    }

    /// Takes in that no row is in an SSTable from now on.
    ///
    /// # Panics
    /// Panics if not all rows are in memory.
    pub fn end_tables(&mut self) {
        assert!(self.is_in_memory(), "rows are given up that are only in tables");
        self.tables = None;
    }

    /// Takes in what the SSTables have that reads use from now on. Rows in them may then leave the
    /// memory, and reads of others find these changes in the SSTables.
    pub fn set_written(&mut self, written: WrittenChanges) {
        if let Some(tables) = &mut self.tables {
            let before = tables.written.unwrap_or_default();
            tables.written = Some(WrittenChanges {
                at_ts: written.at_ts.max(before.at_ts),
                rows: written.rows.max(before.rows),
                range_tombstones: written.range_tombstones.max(before.range_tombstones),
            });
        }
    }

    /// Returns the timestamp of the SSTables that reads use: no row in them is above it.
    pub(crate) fn tables_ts(&self) -> Timestamp {
        let written = self.tables.as_ref().and_then(|tables| tables.written);
        written.map_or(Timestamp::ZERO, |written| written.at_ts)
    }

    /// Returns the last generation whose range tombstones the SSTables know. `None` if there are no
    /// SSTables.
    pub(super) fn range_tombstones_written(&self) -> Option<Generation> {
        let tables = self.tables.as_ref()?;
        Some(tables.written.unwrap_or_default().range_tombstones)
    }

    /// Takes in that the SSTables which reads use have no row. So all rows are in memory.
    pub fn set_tables_empty(&mut self) {
        self.coverage.add(&[], None);
        if let Some(tables) = &mut self.tables {
            (tables.live, tables.stale_rows) = (LiveData::default(), 0);
        }
    }

    /// Corrects the number of rows that are only in SSTables. `all` is a full count of the rows
    /// that there were at the last call of [`Memtable::take_changes`].
    pub fn recount(&mut self, all: LiveData) {
        if let Some(tables) = &mut self.tables {
            // As if all keys that have changed since were new.
            let ChangedSize { keys, bytes } = self.changes.changed.size();
            let others = all.without(self.live.without(LiveData { keys, bytes }));
            tables.live = if self.coverage.is_all() { LiveData::default() } else { others };
            // Rows may have been counted before they were deleted.
            tables.stale_rows = std::mem::take(&mut tables.recent_deletes) + keys;
        }
    }

    /// Counts a part of the rows that are only in SSTables no longer: they were deleted with their
    /// spans. `deleted` of `all` is that part.
    pub fn forget_deleted(&mut self, deleted: u64, all: u64) {
        let Some(tables) = self.tables.as_mut().filter(|_| deleted > 0) else { return };
        let part = |n: u64| (u128::from(n) * u128::from(deleted) / u128::from(all)) as u64;
        let LiveData { keys, bytes } = tables.live;
        tables.live = tables.live.without(LiveData { keys: part(keys), bytes: part(bytes) });
    }

    /// Takes in that no SSTable has any of the changed keys. So they have replaced no row there.
    pub fn count_changes_as_new(&mut self) {
        let blind_keys = std::mem::take(&mut self.changes.changed.blind_keys);
        if let Some(tables) = &mut self.tables {
            tables.stale_rows = tables.stale_rows.saturating_sub(blind_keys);
        }
    }

    /// Returns the number of rows that [`Memtable::live`] may include although they were deleted or
    /// replaced.
    pub fn stale_rows(&self) -> u64 {
        self.tables.as_ref().map_or(0, |tables| tables.stale_rows)
    }

    /// Takes in the row of a key from an SSTable, or that no SSTable has one.
    pub fn fetch_key(&mut self, key: &[u8], row: Option<(Timestamp, Bytes)>) {
        let hash = self.index.hash(key);
        match (self.find(hash, key), row) {
            (None, Some((ts, value))) => {
                self.count_fetched(key, &value);
                let id = self.add(key, hash, (ts, Some(value)), 0, true);
                self.delete_hidden(id);
            }
            (None, None) => {
                let id = self.add(key, hash, (Timestamp::ZERO, None), 0, true);
                self.absent.push_back(id);
            }
            (Some(id), row) => {
                let slot = &mut self.slots[id];
                let was_based = std::mem::replace(&mut slot.is_based, true);
                let Some((ts, value)) = row.filter(|_| !was_based) else { return };
                assert!(ts <= slot.newest.0, "a table has a later version of a key");
                // Otherwise the newest version was written to an SSTable meanwhile.
                if ts < slot.newest.0 {
                    let version = (ts, Some(value.clone()));
                    self.replaced.add_first(version, self.last_ts, &mut slot.previous);
                    self.count_fetched(key, &value);
                }
            }
        }
    }

    /// Counts a row no longer as one that is only in an SSTable.
    fn count_fetched(&mut self, key: &[u8], value: &Bytes) {
        let mut fetched = LiveData::default();
        fetched.add(key, Some(value));
        if let Some(tables) = &mut self.tables {
            tables.live = tables.live.without(fetched);
        }
    }

    /// Takes in all rows of a span from SSTables, in the order of their keys.
    pub fn fetch_span(&mut self, (begin, end): (&[u8], Option<&[u8]>), rows: &[TableRow]) {
        for batch in rows.chunks(MAX_PREFETCHED_KEYS) {
            self.prefetch(batch.iter().map(|(key, ..)| &key[..]));
            for (key, ts, value) in batch {
                // A copy, so that the row does not keep its whole block in memory.
                self.fetch_key(key, Some((*ts, Bytes::copy_from_slice(value))));
            }
        }
        // No SSTable has the others.
        let ids = self.keys.range(begin, end, &self.slots);
        for id in ids.filter(|id| !self.slots[*id].is_based).collect::<Vec<_>>() {
            self.slots[id].is_based = true;
        }
        self.coverage.add(begin, end);
        if let Some(tables) = self.tables.as_mut().filter(|_| self.coverage.is_all()) {
            tables.live = LiveData::default();
        }
    }

    /// Returns about how many bytes the rows of all keys take in their encoding.
    pub fn rows_bytes(&self) -> u64 {
        let LiveData { keys, bytes } = self.live();
        bytes + keys * ROW_OVERHEAD_BYTES
    }

    /// Returns [`Memtable::rows_bytes`] without the [stale rows](Memtable::stale_rows).
    pub fn kept_rows_bytes(&self) -> u64 {
        self.rows_bytes().saturating_sub(self.stale_rows().saturating_mul(self.mean_row_bytes()))
    }

    /// Returns the mean size of an encoded row, in bytes.
    pub fn mean_row_bytes(&self) -> u64 {
        self.rows_bytes() / self.live().keys.max(1)
    }

    /// Returns at most how many bytes the [changed](Memtable::changed) rows take in their encoding.
    pub fn changed_bytes(&self) -> u64 {
        let ChangedSize { keys, bytes } = self.changed();
        bytes + keys * ROW_OVERHEAD_BYTES
    }

    /// Returns how much memory the rows take, in bytes, about.
    pub fn memory_bytes(&self) -> u64 {
        let versions = self.replaced.len() as u64 * VERSION_MEMORY_BYTES;
        self.newest_memory_bytes() + versions + rows_memory_bytes(0, self.replaced.value_bytes())
    }

    /// Returns how much of it is not for replaced versions.
    pub fn newest_memory_bytes(&self) -> u64 {
        let changes = self.changed().keys * CHANGE_MEMORY_BYTES;
        rows_memory_bytes(self.keys.len() as u64, self.live.bytes) + changes
    }

    /// Returns how much of it the rows take that have changed since the changes were taken.
    pub fn changed_memory_bytes(&self) -> u64 {
        let ChangedSize { keys, bytes } = self.changed();
        rows_memory_bytes(keys, bytes) + keys * CHANGE_MEMORY_BYTES
    }

    /// Returns how much memory the rows would take that are only in SSTables, in bytes, about.
    pub fn missing_bytes(&self) -> u64 {
        let live = self.tables.as_ref().map(|tables| tables.live).unwrap_or_default();
        rows_memory_bytes(live.keys, live.bytes)
    }
}

/// Returns about how much memory some keys take that have `bytes` bytes with their values.
fn rows_memory_bytes(keys: u64, bytes: u64) -> u64 {
    keys * KEY_MEMORY_BYTES + bytes + bytes / ROUNDED_PART
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::memtable::{PageEnd, ReadError, RecentWrite, Version};

    fn ts(us: u64) -> Timestamp {
        Timestamp::from_physical_us(us)
    }

    /// Bug: the values of replaced versions did not count, so a snapshot that kept those of a busy
    /// key let the memory grow beyond its limit.
    #[test]
    fn replaced_values_count_as_memory_until_they_are_collected() {
        let mut memtable = Memtable::new();
        for us in 1..=1_000 {
            memtable.begin(ts(us));
            memtable.write(b"busy", Some(vec![0; 4_096].into()));
        }
        assert!(memtable.memory_bytes() > 1_000 * 4_096, "{}", memtable.memory_bytes());
        while memtable.collect(ts(1_000), 100) {}
        assert!(memtable.memory_bytes() < 5_000, "{}", memtable.memory_bytes());
    }

    fn value(text: &impl ToString) -> Option<Bytes> {
        Some(text.to_string().into())
    }

    /// Rows as SSTables hold them.
    type Rows = BTreeMap<u8, (Timestamp, Bytes)>;

    /// A memtable, SSTables that it wrote, and a model that keeps every version.
    struct Tiered {
        memtable: Memtable,
        tables: Rows,
        has_tables: bool,
        versions: BTreeMap<(u8, u64), Option<Bytes>>,
        /// The changes that were taken, and the rows that the SSTables have with them.
        writing: Option<(WrittenChanges, Rows)>,
        /// The spans that were deleted at once: their ends, and when.
        range_tombstones: Vec<(u64, u8, u8)>,
    }

    const KEYS: u8 = 12;

    impl Tiered {
        fn expected(&self, key: u8, at: u64) -> Option<Bytes> {
            let newest = self.versions.range((key, 0)..=(key, at)).next_back();
            newest.and_then(|(_, value)| value.clone())
        }

        /// Writes the changes to SSTables, in the two steps of a flush.
        fn checkpoint(&mut self) {
            let Some((written, rows)) = self.writing.take() else {
                self.memtable.begin_tables();
                let (at_ts, mut changed) = (self.memtable.last_ts(), self.memtable.take_changes());
                let (generation, mut rows) = (changed.generation(), self.tables.clone());
                if !self.has_tables {
                    // The first SSTables get all rows.
                    rows = self.rows_at(at_ts.physical_us());
                }
                for (begin, end) in changed.take_range_tombstones() {
                    let end = end.map_or(KEYS, |end| end[0]);
                    rows.retain(|key, _| !(begin[0]..end).contains(key));
                }
                while !changed.sort(2) {}
                let take = |key: &[u8], row: Option<(Timestamp, &Bytes)>| {
                    match row {
                        Some((ts, value)) => drop(rows.insert(key[0], (ts, value.clone()))),
                        None => drop(rows.remove(&key[0])),
                    }
                    true
                };
                assert_eq!(self.memtable.read_changes(&mut changed, None, at_ts, take), Ok(true));
                let written =
                    WrittenChanges { at_ts, rows: generation, range_tombstones: generation };
                self.writing = Some((written, rows));
                return;
            };
            if written.at_ts > self.memtable.watermark_ts() {
                self.writing = Some((written, rows));
            } else {
                (self.tables, self.has_tables) = (rows, true);
                self.memtable.set_written(written);
                if self.tables.is_empty() {
                    self.memtable.set_tables_empty();
                }
            }
        }

        /// Rebuilds the memtable from a flush that has all rows.
        fn restart(&mut self, us: u64) {
            let mut memtable = Memtable::new();
            for (key, row) in self.rows_at(us) {
                memtable.restore(&[key], Some(row));
            }
            memtable.restored(ts(us));
            (self.memtable, self.tables, self.has_tables) = (memtable, Rows::new(), false);
            self.writing = None;
        }

        fn rows_at(&self, at: u64) -> Rows {
            let row = |key| {
                let newest = self.versions.range((key, 0)..=(key, at)).next_back();
                let ((_, us), value) = newest?;
                Some((key, (ts(*us), value.clone()?)))
            };
            (0..KEYS).filter_map(row).collect()
        }

        /// Reads a key, and fetches it if it is not in memory.
        fn get(&mut self, key: u8, at: u64) -> Option<Bytes> {
            if self.memtable.get(&[key], ts(at)) == Err(ReadError::NotInMemory) {
                self.memtable.fetch_key(&[key], self.tables.get(&key).cloned());
            }
            let found = self.memtable.get(&[key], ts(at)).expect("it was fetched");
            found.and_then(|version| version.value.cloned())
        }

        /// Reads a span in pages, and fetches what is not in memory.
        fn scan(
            &mut self,
            at: u64,
            backward: bool,
            random: &mut fastrand::Rng,
        ) -> Vec<(u8, Bytes)> {
            let (mut begin, mut end) = (vec![], None::<Vec<u8>>);
            let mut found = Vec::new();
            loop {
                let max_keys = random.usize(1..9);
                let take = |key: &[u8], _, value: &Bytes| {
                    found.push((key[0], value.clone()));
                    true
                };
                let span = (&begin[..], end.as_deref());
                match self.memtable.page(span, ts(at), backward, max_keys, take) {
                    Ok(PageEnd { next: None, .. }) => return found,
                    Ok(PageEnd { next: Some(next), .. }) if backward => end = Some(next.to_vec()),
                    Ok(PageEnd { next: Some(next), .. }) => begin = next.to_vec(),
                    Err(error) => {
                        assert_eq!(error, ReadError::NotInMemory);
                        let (mut first, mut last) = (begin.clone(), end.clone());
                        if backward {
                            let below = end.as_ref().map_or(KEYS, |end| end[0]);
                            first = first.max(vec![below.saturating_sub(random.u8(1..4))]);
                        } else {
                            let from = begin.first().copied().unwrap_or_default();
                            let to = from + random.u8(1..4);
                            last = (to < KEYS).then(|| vec![to]).or(last);
                        }
                        let span = (&first[..], last.as_deref());
                        let lies_in =
                            |key: &[u8]| *key >= first[..] && span.1.is_none_or(|end| key < end);
                        let rows = self.tables.iter().filter(|(key, _)| lies_in(&[**key]));
                        let rows =
                            rows.map(|(key, (ts, value))| (vec![*key].into(), *ts, value.clone()));
                        self.memtable.fetch_span(span, &rows.collect::<Vec<_>>());
                    }
                }
            }
        }
    }

    /// A reader that keeps rows out of memory sees the same.
    #[test]
    fn page_merges_rows_of_tables() {
        let mut memtable = Memtable::in_tables(LiveData::default());
        memtable.restored(ts(10));
        let rows = [1_u8, 3, 4, 6, 7].map(|key| (vec![key].into(), ts(9), Bytes::from("table")));
        for (us, key, value) in [(11, 2, Some("new")), (12, 3, None), (13, 4, Some("later"))] {
            memtable.begin(ts(us));
            memtable.write(&[key], value.map(Bytes::from));
        }
        let read = |begin: u8, at: u64, backward: bool, max_keys: usize, max_rows: usize| {
            let mut found = Vec::new();
            let take = |key: &[u8], _, value: &Bytes| {
                let has_room = found.len() < max_rows;
                if has_room {
                    found.push(format!("{} {}", key[0], str::from_utf8(value).unwrap()));
                }
                has_room
            };
            let span: (&[u8], Option<&[u8]>) = (&[begin], Some(&[9]));
            let page = memtable.page_with(span, &rows, ts(at), backward, max_keys, take);
            (found.join(", "), page.unwrap().next.map(|next| next[0]))
        };
        let all = "1 table, 2 new, 4 table, 6 table, 7 table";
        assert_eq!(read(0, 12, false, 99, 99), (all.to_owned(), None));
        assert_eq!(read(4, 13, false, 2, 99), ("4 later, 6 table".to_owned(), Some(7)));
        assert_eq!(read(2, 11, false, 99, 2), ("2 new, 3 table".to_owned(), Some(4)));
        // Backward, the rest ends just above the next key.
        assert_eq!(read(2, 13, true, 99, 99).0, "7 table, 6 table, 4 later, 2 new");
        assert_eq!(read(0, 11, true, 3, 99), ("7 table, 6 table, 4 table".to_owned(), Some(3)));
        assert_eq!(read(0, 11, true, 99, 3), ("7 table, 6 table, 4 table".to_owned(), Some(3)));
        assert!(memtable.newest(&[1]).is_none(), "nothing was fetched");
    }

    impl Tiered {
        /// Deletes a span, except for what was written at the same time. The transaction may have
        /// been prepared earlier.
        fn delete_span(&mut self, now: u64, watermark: u64, random: &mut fastrand::Rng) {
            let begin = random.u8(0..KEYS);
            let end = random.u8(begin + 1..=KEYS);
            let writes = self.versions.keys().filter(|(key, _)| (begin..end).contains(key));
            let last = writes.map(|(_, us)| *us).max().unwrap_or_default();
            let us = random.u64(last.max(watermark).min(now - 1) + 1..=now);
            let end_key = (end < KEYS).then(|| Bytes::from(vec![end]));
            for key in begin..end {
                self.versions.entry((key, us)).or_insert(None);
            }
            self.range_tombstones.push((us, begin, end));
            self.range_tombstones.sort_by_key(|(us, ..)| *us);
            self.memtable.delete_span_at(ts(us), (vec![begin].into(), end_key));
        }

        /// Returns the values written after a time, as a watch reads them.
        fn written_after(&self, after: u64) -> Vec<(u64, u8, Bytes)> {
            let writes: Vec<_> = self.memtable.writes_after(ts(after), b"").unwrap().collect();
            assert!(writes.is_sorted_by_key(RecentWrite::ts));
            let (mut values, mut spans) = (Vec::new(), Vec::new());
            for write in writes {
                match write {
                    RecentWrite::Key(key, Version { ts, value: Some(value) }) => {
                        values.push((ts.physical_us(), key[0], value.clone()));
                    }
                    RecentWrite::Key(..) => {}
                    RecentWrite::DeletedSpan(ts, (begin, end)) => {
                        let end = end.as_ref().map_or(KEYS, |end| end[0]);
                        spans.push((ts.physical_us(), begin[0], end));
                    }
                }
            }
            let expected = self.range_tombstones.iter().filter(|(us, ..)| *us > after);
            assert!(expected.eq(&spans), "{spans:?} after {after}");
            values.sort_unstable();
            values
        }

        fn values_after(&self, after: u64) -> Vec<(u64, u8, Bytes)> {
            let later = self.versions.iter().filter(|((_, us), _)| *us > after);
            let value = |((key, us), value): (&(u8, u64), &Option<Bytes>)| {
                Some((*us, *key, value.clone()?))
            };
            let mut values: Vec<_> = later.filter_map(value).collect();
            values.sort_unstable();
            values
        }
    }

    /// Reads at all timestamps give the same as with all versions in memory. Which rows leave
    /// the memory, and when SSTables are written, makes no difference.
    #[test]
    fn eviction_is_invisible_to_reads() {
        let mut random = fastrand::Rng::with_seed(7);
        let mut evicted = 0;
        for round in 0..600 {
            let mut at = Tiered {
                memtable: Memtable::new(),
                tables: Rows::new(),
                has_tables: false,
                versions: BTreeMap::new(),
                writing: None,
                range_tombstones: Vec::new(),
            };
            let mut watermark = 0;
            for us in 1..120 {
                at.memtable.begin(ts(us));
                for _ in 0..random.usize(0..3) {
                    let key = random.u8(0..KEYS);
                    let written = if random.u8(0..3) == 0 { None } else { value(&us) };
                    at.versions.insert((key, us), written.clone());
                    at.memtable.write(&[key], written);
                }
                if random.u8(0..8) == 0 {
                    at.delete_span(us, watermark, &mut random);
                }
                watermark = watermark.max(us - random.u64(0..us.min(20)));
                at.memtable.collect(ts(watermark), random.usize(0..6));
                if random.u8(0..4) == 0 {
                    at.checkpoint();
                }
                evicted += at.memtable.evict(random.usize(0..10)).keys;
                if random.u8(0..60) == 0 {
                    at.restart(us);
                    watermark = us;
                }
                let read_at = random.u64(watermark..=us);
                let key = random.u8(0..KEYS);
                let expected = at.expected(key, read_at);
                assert_eq!(at.get(key, read_at), expected, "round {round}: {key} at {read_at}");
                let after = random.u64(watermark..=us);
                assert_eq!(at.written_after(after), at.values_after(after), "round {round}");
                if random.u8(0..8) == 0 {
                    let backward = random.bool();
                    let mut found = at.scan(read_at, backward, &mut random);
                    if backward {
                        found.reverse();
                    }
                    let expected =
                        (0..KEYS).filter_map(|key| Some((key, at.expected(key, read_at)?)));
                    assert_eq!(found, expected.collect::<Vec<_>>(), "round {round} at {read_at}");
                }
            }
            // Twice, because one flush may be in progress.
            for _ in 0..4 {
                while at.memtable.collect(ts(119), 10) {}
                at.checkpoint();
            }
            while at.memtable.collect(ts(119), 10) {}
            assert!(
                !at.memtable.has_garbage() && at.memtable.range_tombstones.is_empty(),
                "round {round}"
            );
            let expected = (0..KEYS).filter_map(|key| Some((key, at.expected(key, 119)?)));
            let expected: Vec<_> = expected.collect();
            assert_eq!(at.scan(119, false, &mut random), expected, "round {round} at its end");
        }
        assert!(evicted > 10_000, "{evicted}");
    }

    #[test]
    fn absent_keys_leave_the_memory_while_a_delete_waits_for_tables() {
        let mut memtable = Memtable::in_tables(LiveData { keys: 3, bytes: 30 });
        memtable.restored(ts(5));
        memtable.begin(ts(6));
        memtable.write(b"deleted", None);
        for key in 0..100_u8 {
            memtable.fetch_key(&[key], None);
        }
        memtable.begin(ts(7));
        memtable.write(&[7], Some("new".into()));
        while memtable.collect(ts(7), 10) {}
        assert_eq!((memtable.len(), memtable.garbage(), memtable.has_garbage()), (2, 1, false));
        assert!(memtable.newest(b"deleted").is_some() && memtable.newest(&[8]).is_none());
    }

    #[test]
    fn rows_are_counted_in_memory_and_in_tables() {
        let mut memtable = Memtable::in_tables(LiveData { keys: 3, bytes: 30 });
        memtable.restored(ts(5));
        memtable.fetch_key(b"a", Some((ts(1), vec![0; 9].into())));
        assert_eq!(memtable.live(), LiveData { keys: 3, bytes: 30 });
        assert_eq!(memtable.missing_bytes(), 20 + 20 / ROUNDED_PART + 2 * KEY_MEMORY_BYTES);
        // Whether an SSTable has the key is unknown, so it is taken for new until it is fetched.
        memtable.begin(ts(6));
        memtable.write(b"b", Some(vec![0; 4].into()));
        assert_eq!(memtable.live(), LiveData { keys: 4, bytes: 35 });
        memtable.fetch_key(b"b", Some((ts(2), vec![0; 9].into())));
        assert_eq!(memtable.live(), LiveData { keys: 3, bytes: 25 });
        assert!(!memtable.is_in_memory() && memtable.first_gap() == Some(b""));
        memtable.fetch_span((b"", None), &[(Bytes::from("c"), ts(3), vec![0; 9].into())]);
        assert_eq!(
            (memtable.live(), memtable.missing_bytes()),
            (LiveData { keys: 3, bytes: 25 }, 0)
        );
        assert!(memtable.is_in_memory());
        memtable.recount(LiveData { keys: 9, bytes: 9 });
        assert_eq!(memtable.live(), LiveData { keys: 3, bytes: 25 });
    }
}
