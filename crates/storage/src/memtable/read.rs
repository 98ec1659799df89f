//! Reads of single keys.

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::{
    Memtable, Version,
    read_error::{Collected, ReadError},
    slots::Slot,
    versions::Dated,
};

impl Memtable {
    /// Returns the newest version of a key. If the key was never written, or its delete was
    /// collected, returns a delete at the GC watermark: the real delete can't be later. Returns
    /// `None` if the row may be in an SSTable.
    pub fn newest(&self, key: &[u8]) -> Option<Version<'_>> {
        match self.slot(key) {
            Some(slot) => {
                slot.mark_used();
                Some(self.unless_deleted(key, &slot.newest, Timestamp::MAX))
            }
            None if self.coverage.holds(key) => Some(self.version(&(Timestamp::ZERO, None))),
            None => self.delete_after_tables(key, Timestamp::MAX),
        }
    }

    /// Returns the newest version of a key at or below `at_ts`, or `None` if there is none. The
    /// version may be a delete.
    ///
    /// # Errors
    /// [`ReadError`], if `at_ts` is below the GC watermark, or if the row may be in an SSTable.
    /// Retryable.
    pub fn get(&self, key: &[u8], at_ts: Timestamp) -> Result<Option<Version<'_>>, ReadError> {
        self.check(at_ts)?;
        let Some(slot) = self.slot(key) else {
            if self.coverage.holds(key) {
                return Ok(None);
            }
            let deleted = self.delete_after_tables(key, at_ts);
            return deleted.map(Some).ok_or(ReadError::NotInMemory);
        };
        slot.mark_used();
        self.version_at(slot, at_ts)
    }

    pub(super) fn slot(&self, key: &[u8]) -> Option<&Slot> {
        let id = self.find(self.index.hash(key), key)?;
        Some(&self.slots[id])
    }

    /// Returns the newest version of a key at or below `at_ts`.
    pub(super) fn version_at<'a>(
        &'a self,
        slot: &'a Slot,
        at_ts: Timestamp,
    ) -> Result<Option<Version<'a>>, ReadError> {
        let found = if slot.newest.0 <= at_ts {
            Some(&slot.newest)
        } else {
            self.replaced.at(slot.previous, at_ts)
        };
        if let Some(found) = found {
            return Ok(Some(self.unless_deleted(&slot.key, found, at_ts)));
        }
        if slot.is_based || self.coverage.holds(&slot.key) {
            return Ok(None);
        }
        self.delete_after_tables(&slot.key, at_ts).map(Some).ok_or(ReadError::NotInMemory)
    }

    /// A delete without a timestamp is known from an SSTable, or from its absence there.
    pub(super) fn version<'a>(&self, (ts, value): &'a Dated) -> Version<'a> {
        let ts = if *ts == Timestamp::ZERO { self.watermark_ts } else { *ts };
        Version { ts, value: value.as_ref() }
    }

    pub(super) fn check(&self, at_ts: Timestamp) -> Result<(), Collected> {
        if at_ts < self.watermark_ts {
            return Err(Collected { at_ts, watermark_ts: self.watermark_ts });
        }
        Ok(())
    }
}

impl<'a> Version<'a> {
    /// Returns the timestamp and the value, or `None` for a delete.
    pub(super) fn row(self) -> Option<(Timestamp, &'a Bytes)> {
        Some((self.ts, self.value?))
    }
}
