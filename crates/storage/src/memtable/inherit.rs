//! Passes the versions of a memtable on to that of a child, which reads the same SSTables.

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::{KeyBounds, LiveData, Memtable, RecentWrite, Version};

impl Memtable {
    /// Returns exactly those range tombstones up to the GC watermark that the SSTables lack. A
    /// child that flushed another one again would hide the rows that were written after it.
    pub(crate) fn unwritten_spans(&self) -> impl Iterator<Item = (Timestamp, &KeyBounds)> {
        let written = self.range_tombstones_written().into_iter();
        let spans = written.flat_map(|written| self.range_tombstones.after(written));
        spans.filter(|(ts, _)| *ts <= self.watermark_ts)
    }

    /// Like [`Memtable::change_at_watermark`], with a tombstone for a value that a range tombstone
    /// hides. A tombstone is dated just before its timestamp: it may stem from a range tombstone,
    /// whose transaction can still write the key. That write must be the later version.
    ///
    /// A tombstone without a timestamp stays so. It may be later than the range tombstone, and the
    /// SSTables may have a row of that tombstone's transaction.
    pub(crate) fn visible_change_at_watermark(&self, number: u64) -> Option<(&[u8], Version<'_>)> {
        let (key, version) = self.change_at_watermark(number)?;
        if version.value.is_none() && version.ts == Timestamp::ZERO {
            return Some((key, version));
        }
        let deleted_ts = self.range_tombstones.last_delete(key, self.watermark_ts);
        let tombstone = deleted_ts.filter(|ts| *ts > version.ts);
        let tombstone = tombstone.or(version.value.is_none().then_some(version.ts));
        Some((key, tombstone.map_or(version, |ts| Version { ts: ts.previous(), value: None })))
    }

    /// Adds a copy of a write of a parent whose GC watermark is at `watermark_ts`. The writes up to
    /// that GC watermark must come first, and the others in the order of their timestamps.
    pub(crate) fn inherit(&mut self, write: RecentWrite<'_>, watermark_ts: Timestamp) {
        let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        match write {
            RecentWrite::DeletedSpan(ts, (begin, end)) => {
                let bounds = (copy(begin), end.as_ref().map(copy));
                self.recent.push_span(ts, bounds.clone());
                self.add_range_tombstone(ts, bounds);
            }
            RecentWrite::Key(key, Version { ts, value }) if ts > watermark_ts => {
                self.write_at(ts, key, value.map(copy));
            }
            // The parent has collected the key, and a streamed write has added it again.
            RecentWrite::Key(key, _) if self.slot(key).is_some() => {}
            RecentWrite::Key(key, Version { ts, value }) => {
                self.restore(key, value.map(|value| (ts, copy(value))));
            }
        }
    }

    /// Ends the inherited writes. `live` estimates all rows, those in memory included.
    pub(crate) fn end_inheritance(
        &mut self,
        watermark_ts: Timestamp,
        last_ts: Timestamp,
        live: LiveData,
    ) {
        self.restored(watermark_ts);
        // A clone has no version above a streamed write of the same key.
        self.restored_ts = Timestamp::ZERO;
        self.raise(last_ts);
        if let Some(tables) = &mut self.tables {
            (tables.live, tables.stale_rows) = (live.without(self.live), 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A flush can write a row of a large transaction before it writes that transaction's range
    /// tombstone. Only a tombstone without a timestamp hides this row.
    #[test]
    fn inherited_tombstone_is_not_dated_by_an_earlier_range_tombstone() {
        let [span_ts, deleted_ts, watermark_ts] = [1, 2, 3].map(Timestamp::from_physical_us);
        let mut memtable = Memtable::in_tables(LiveData::default());
        memtable.inherit(RecentWrite::DeletedSpan(span_ts, &("a".into(), None)), watermark_ts);
        let tombstone = Version { ts: deleted_ts, value: None };
        memtable.inherit(RecentWrite::Key(b"b", tombstone), watermark_ts);
        memtable.end_inheritance(watermark_ts, watermark_ts, LiveData::default());
        let undated = Version { ts: Timestamp::ZERO, value: None };
        assert_eq!(memtable.visible_change_at_watermark(0), Some((&b"b"[..], undated)));
    }
}
