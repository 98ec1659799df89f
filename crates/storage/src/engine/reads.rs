//! Reads of keys, and of all rows.

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;

use super::Engine;
use crate::{
    KeyHint, MAX_PREFETCHED_KEYS,
    memtable::{ReadError, Version},
    read::{ColdKey, ColdSpan, FoundValue, MAX_COPIED_BYTES, Miss, RowReader, Wanted},
};

impl Engine {
    /// Returns the newest version of a key, or the newest one up to a timestamp.
    ///
    /// # Errors
    ///
    /// [`Miss`]. Pass a row that was loaded to [`Engine::keep`] just before the retry.
    #[inline]
    pub fn get(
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

    /// Like [`Engine::get`], for one of many threads that read at once. Returns `None` unless the
    /// memtable has the answer.
    #[inline]
    pub fn get_shared(&self, key: &[u8], at_ts: Option<Timestamp>) -> Option<FoundValue> {
        let Version { ts, value } = self.version(key, at_ts).ok()?;
        Some(FoundValue { version_ts: ts, value: value.map(copy_if_small) })
    }

    /// Returns the read for a key that [`Engine::get_shared`] has just missed, if the SSTables
    /// alone have the answer.
    pub fn cold_key(&self, key: &[u8], at_ts: Option<Timestamp>) -> Option<ColdKey> {
        let is_collected = at_ts.is_some_and(|at_ts| at_ts < self.horizon_ts());
        if is_collected || self.memtable.is_deleted(key, Timestamp::ZERO, Timestamp::MAX) {
            return None;
        }
        let absent_ts = if at_ts.is_some() { Timestamp::ZERO } else { self.horizon_ts() };
        Some(ColdKey { load: self.new_load(Wanted::key(key)), absent_ts })
    }

    /// Returns the read of the rows that a scan lacks, for the caller's thread.
    pub fn cold_span(&self, wanted: Wanted) -> ColdSpan {
        ColdSpan { load: self.new_load(wanted) }
    }

    #[inline]
    fn version(&self, key: &[u8], at_ts: Option<Timestamp>) -> Result<Version<'_>, ReadError> {
        let Some(at_ts) = at_ts else { return self.newest(key).ok_or(ReadError::NotInMemory) };
        Ok(self.memtable.get(key, at_ts)?.unwrap_or(Version { ts: Timestamp::ZERO, value: None }))
    }

    /// Returns the newest version of a key, or `None` if its row must be loaded first.
    #[inline]
    pub fn newest(&self, key: &[u8]) -> Option<Version<'_>> {
        self.memtable.newest(key)
    }

    /// Returns the timestamp of the record that was opened or imported. Zero after a seed.
    ///
    /// A record may have writes up to this timestamp that came during its flush, and that the owner
    /// applies again. If one key can have two of them, the engine must [know](Engine::knows) the
    /// key before each, or the first would hide the second. No other write needs a load.
    pub fn restored_ts(&self) -> Timestamp {
        self.memtable.restored_ts()
    }

    /// Returns true if the memtable has the newest version of a key, or knows that there is none.
    pub fn knows(&self, key: &[u8]) -> bool {
        self.memtable.knows(key)
    }

    /// Returns true if no read needs a load.
    #[inline]
    pub fn is_in_memory(&self) -> bool {
        self.memtable.is_in_memory()
    }

    /// Loads what writes of the first [few](MAX_PREFETCHED_KEYS) keys need into the
    /// processor's caches.
    pub fn prefetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        self.memtable.prefetch(keys);
    }

    /// Like [`Engine::prefetch`], with their values. Returns a hint for each key.
    pub fn prefetch_values<'a>(
        &self,
        keys: impl Iterator<Item = &'a [u8]>,
    ) -> [KeyHint; MAX_PREFETCHED_KEYS] {
        self.memtable.prefetch_values(keys)
    }

    /// Passes the next rows of a reader to `take`, with `None` for a tombstone. A row for which it
    /// returns false ends the step, and is read again. Returns true after the last row.
    ///
    /// # Errors
    ///
    /// The rows to load for [`RowReader::take_in`].
    ///
    /// # Panics
    ///
    /// If the horizon has passed [`RowReader::protected_ts`].
    pub fn read_rows(
        &self,
        reader: &mut RowReader,
        take: impl FnMut(&[u8], Option<(Timestamp, &Bytes)>) -> bool,
    ) -> Result<bool, Wanted> {
        reader.read(&self.memtable, self.readable.current(), take)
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
    use crate::{EngineConfig, StoredData, Ticket};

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
