//! Reads of keys, and of all rows.

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;

use super::{Health, Store};
use crate::{
    disk::Disk,
    memtable::{ReadError, Version},
    read::{
        ColdKey, Fetch, Fetched, FetchedRows, FoundValue, MAX_COPIED_BYTES, Miss, ReadTable,
        SalvagedSpan, SalvagedSpans, Wanted,
    },
    sst::Damaged,
};

/// Parts of SSTables that a shard reads ahead of need, at most.
const READS_AHEAD: usize = 16;

impl Store {
    #[inline]
    pub(in crate::engine) fn get(
        &self,
        key: &[u8],
        at_ts: Option<Timestamp>,
        work: &mut Work,
    ) -> Result<FoundValue, Miss> {
        let Version { ts, value } = self.version(key, at_ts).map_err(|error| match error {
            ReadError::Collected(_) => Miss::Collected,
            ReadError::NotInMemory => Miss::Rows { wanted: Wanted::key(key), short_page: None },
        })?;
        work.keys(1, value.map_or(0, Bytes::len));
        // An old value may lie in an undo buffer, which a clone would keep in memory.
        let value = if at_ts.is_some() { value.map(copy_if_small) } else { value.cloned() };
        Ok(FoundValue { version_ts: ts, value })
    }

    #[inline]
    pub(in crate::engine) fn get_shared(
        &self,
        key: &[u8],
        at_ts: Option<Timestamp>,
    ) -> Option<FoundValue> {
        let Version { ts, value } = self.version(key, at_ts).ok()?;
        Some(FoundValue { version_ts: ts, value: value.map(copy_if_small) })
    }

    pub(in crate::engine) fn cold_key(
        &self,
        key: &[u8],
        at_ts: Option<Timestamp>,
    ) -> Option<ColdKey> {
        let is_collected = at_ts.is_some_and(|at_ts| at_ts < self.watermark_ts());
        if is_collected || self.memtable.is_deleted(key, Timestamp::ZERO, Timestamp::MAX) {
            return None;
        }
        let absent_ts = if at_ts.is_some() { Timestamp::ZERO } else { self.watermark_ts() };
        Some(ColdKey { fetch: self.new_fetch(Wanted::key(key)), absent_ts })
    }

    #[inline]
    fn version(&self, key: &[u8], at_ts: Option<Timestamp>) -> Result<Version<'_>, ReadError> {
        let Some(at_ts) = at_ts else { return self.newest(key).ok_or(ReadError::NotInMemory) };
        Ok(self.memtable.get(key, at_ts)?.unwrap_or(Version { ts: Timestamp::ZERO, value: None }))
    }

    #[inline]
    pub(in crate::engine) fn newest(&self, key: &[u8]) -> Option<Version<'_>> {
        self.memtable.newest(key)
    }

    pub(in crate::engine) fn new_fetch(&self, wanted: Wanted) -> Fetch {
        Fetch::new(self.readable.current().clone(), wanted, self.config.planted)
    }

    pub(in crate::engine) fn fetch_now(
        &self,
        wanted: Wanted,
        read: &ReadTable,
    ) -> Result<FetchedRows, Damaged> {
        let Wanted::Staged(id) = wanted else {
            let fetched = self.new_fetch(wanted).carry_out(&**read)?;
            return Ok(FetchedRows::new(fetched, self.readable.current().clone()));
        };
        let mut fetch = self.staged.begin_fetch(id);
        while let Some(part) = fetch.next_part() {
            fetch.read(part.read_now(&**read))?;
        }
        Ok(FetchedRows::of_chunk(id, fetch.into_chunk()))
    }

    pub(in crate::engine) fn keep(&mut self, rows: &FetchedRows) {
        rows.chunks().iter().for_each(|(id, chunk)| self.staged.keep(*id, chunk));
        for fetched in rows.of(self.readable.current()) {
            match fetched {
                Fetched::Key { key, row } => self.memtable.fetch_key(key, row.clone()),
                Fetched::Span { begin, end, rows } => {
                    self.memtable.fetch_span((begin, end.as_deref()), rows);
                }
            }
        }
    }

    #[inline(always)]
    pub(in crate::engine) fn uncached_bytes(&self) -> Option<u64> {
        // If far fewer SSTables come next, most rows in the present ones were deleted.
        let will_shrink = || 2 * self.manifest.len() < self.readable.current().len();
        (!self.is_in_memory() && self.health == Health::Sound && !will_shrink())
            .then(|| self.memtable.missing_bytes())
    }

    pub(in crate::engine) fn rows_for_memory(
        &self,
        free_bytes: u64,
        disk: &Disk,
    ) -> Option<Wanted> {
        let fits = self.uncached_bytes().is_some_and(|bytes| bytes <= free_bytes);
        (fits && disk.pending_reads() < READS_AHEAD).then(|| {
            Wanted::from(Bytes::copy_from_slice(self.memtable.first_gap().unwrap_or_default()))
        })
    }

    pub(in crate::engine) fn salvage<'a>(
        &'a self,
        read: &'a ReadTable,
    ) -> impl Iterator<Item = SalvagedSpan> {
        SalvagedSpans::new(self.readable.current(), read).map(|salvaged| {
            let mut rows = Vec::new();
            let take = |key: &[u8], ts, value: &Bytes| {
                rows.push((Bytes::copy_from_slice(key), ts, value.clone()));
                true
            };
            let bounds = (&salvaged.span.begin[..], salvaged.span.end.as_deref());
            let page = self.memtable.page_with(
                bounds,
                &salvaged.rows,
                self.last_ts(),
                false,
                usize::MAX,
                take,
            );
            page.expect("the latest versions are kept");
            let deleted =
                salvaged.damage.map_or(Vec::new(), |_| self.memtable.changed_spans().to_vec());
            SalvagedSpan { rows, deleted, ..salvaged }
        })
    }
}

#[inline]
fn copy_if_small(value: &Bytes) -> Bytes {
    if value.len() <= MAX_COPIED_BYTES { Bytes::copy_from_slice(value) } else { value.clone() }
}

#[cfg(test)]
mod tests {
    use palisade_wire::Span;

    use super::*;
    use crate::{Engine, EngineConfig, KeyHint, StoredData, Ticket};

    #[test]
    fn old_value_that_is_read_keeps_no_undo_buffer_in_memory() {
        let (config, all) = (EngineConfig::default(), Span { begin: "".into(), end: None });
        let mut engine = Engine::open(StoredData::empty(&config), all, config, Ticket::first(1, 0));
        let [first_ts, second_ts] = [1, 2].map(Timestamp::from_physical_us);
        for (ts, value) in [(first_ts, b"one"), (second_ts, b"two")] {
            engine.begin(ts);
            engine.write_copy(ts, b"key", value, KeyHint::default());
            engine.end_writes();
        }
        let found = engine.get(b"key", Some(first_ts), &mut Work::new(u32::MAX));
        let value = found.unwrap().value.unwrap();
        assert_eq!((&value[..], value.is_unique()), (&b"one"[..], true));
    }
}
