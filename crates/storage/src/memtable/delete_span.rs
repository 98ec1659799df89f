//! Deletes all keys of a span at once, however many there are.

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::{Memtable, Version, key::KeyBounds, slots::SlotId, versions::Dated};

/// A span with so few keys is deleted key by key.
const FEW_KEYS: usize = 4;

impl Memtable {
    /// Deletes all keys of a span at a timestamp, as [`Memtable::write_at`] deletes one. It leaves
    /// what was written at the same timestamp, before or after this call. Spans that a transaction
    /// deletes must not overlap.
    ///
    /// [`Memtable::collect`] then deletes the rows in memory one by one, which no read notices.
    pub fn delete_span_at(&mut self, ts: Timestamp, bounds: KeyBounds) {
        self.recent.push_span(ts, bounds.clone());
        if let Some(keys) = self.few_keys(&bounds.0, bounds.1.as_deref()) {
            for id in keys {
                let slot = &mut self.slots[id];
                if slot.newest.0 < ts && slot.newest.1.is_some() {
                    let before_bytes = slot.newest.1.as_ref().map_or(0, Bytes::len);
                    self.changes.record(&mut slot.changed_in, &slot.key, before_bytes, None);
                    self.replace(id, (ts, None));
                }
            }
            return;
        }
        self.add_range_tombstone(ts, bounds);
    }

    pub(super) fn add_range_tombstone(&mut self, ts: Timestamp, bounds: KeyBounds) {
        let changed_in = match &self.tables {
            Some(_) => self.changes.delete_span(bounds.clone()),
            None => 0,
        };
        self.range_tombstones.add(ts, bounds, changed_in);
    }

    /// Returns the keys of a span if they are few and all in memory.
    fn few_keys(&self, begin: &[u8], end: Option<&[u8]>) -> Option<Vec<SlotId>> {
        let covered = self.coverage.end_after(begin)?;
        if covered.is_some_and(|covered| end.is_none_or(|end| covered < end)) {
            return None;
        }
        let few: Vec<_> = self.keys.range(begin, end, &self.slots).take(FEW_KEYS + 1).collect();
        Some(few).filter(|few| few.len() <= FEW_KEYS)
    }

    /// Returns a version, or the delete of a span that hides it from reads at `at_ts`.
    pub(super) fn unless_deleted<'a>(
        &self,
        key: &[u8],
        found: &'a Dated,
        at_ts: Timestamp,
    ) -> Version<'a> {
        if !self.range_tombstones.is_empty()
            && found.1.is_some()
            && let Some(ts) = self.range_tombstones.last_delete(key, at_ts)
            && ts > found.0
        {
            return Version { ts, value: None };
        }
        self.version(found)
    }

    /// Returns the delete of a span that hides all that SSTables have of a key. The memtable must
    /// not have a later version.
    pub(super) fn delete_after_tables(&self, key: &[u8], at_ts: Timestamp) -> Option<Version<'_>> {
        let ts = self.range_tombstones.last_delete(key, at_ts)?;
        (ts > self.tables_ts()).then_some(Version { ts, value: None })
    }

    /// Returns true if the delete of a span hides a version from `row_ts`, which an SSTable has,
    /// from reads at `at_ts`.
    pub fn is_deleted(&self, key: &[u8], row_ts: Timestamp, at_ts: Timestamp) -> bool {
        self.range_tombstones.last_delete(key, at_ts).is_some_and(|ts| ts > row_ts)
    }

    /// Deletes a key whose newest version is hidden by the delete of a span, at the timestamp of
    /// the last one. The delete is no change that SSTables must have: they know the span.
    pub(super) fn delete_hidden(&mut self, id: SlotId) {
        let (key, (ts, value)) = (&self.slots[id].key, &self.slots[id].newest);
        if let Some(value) = value
            && let Some(deleted_ts) = self.range_tombstones.last_delete(key, Timestamp::MAX)
            && deleted_ts > *ts
        {
            self.changes.sweep(self.slots[id].changed_in, key, value.len());
            let is_written = self.is_written(&self.slots[id]);
            self.replace(id, (deleted_ts, None));
            if is_written {
                // It need not wait for the deletes that SSTables must have.
                self.written_deletes.extend(self.deleted.pop_back());
            }
        }
    }

    /// Takes the next step towards the end of a range tombstone. Returns false if there is none.
    pub(super) fn collect_range_tombstone(&mut self) -> bool {
        let Some((next, end)) = self.range_tombstones.to_sweep() else {
            let written = self.range_tombstones_written();
            return self.range_tombstones.advance(written, self.last_ts, self.watermark_ts);
        };
        let found = self.keys.range(next, end.as_deref(), &self.slots).next();
        let Some(id) = found else {
            self.range_tombstones.set_swept(None);
            return true;
        };
        let after = [&self.slots[id].key[..], b"\0"].concat();
        self.range_tombstones.set_swept(Some(after.into()));
        self.delete_hidden(id);
        true
    }

    /// Returns true if [`Memtable::collect`] can work on a range tombstone while the GC watermark
    /// is at `watermark_ts`.
    pub(super) fn has_range_tombstones(&self, watermark_ts: Timestamp) -> bool {
        self.range_tombstones.can_advance(self.range_tombstones_written(), watermark_ts)
    }
}
