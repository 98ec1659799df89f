//! Reads the versions of a clone that the readable manifest lacks, while writes go on.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::Span;

use crate::memtable::{KeyBounds, Memtable, WriteRef, cursor::WriteCursor};

/// Passing over a key or a write takes about as long as copying this many bytes.
const KEY_BYTES: usize = 16;
const WRITE_BYTES: usize = 64;

/// Finding a recent write takes up to this long in the same unit. It follows the links between the
/// versions of its key, which are not in the processor's cache.
const SEARCH_BYTES: usize = 4_096;

/// A step of any size has room for this many searches.
const MIN_SEARCHES: usize = 16;

/// Divides the writes of a clone from the streamed ones.
#[derive(Debug, Default)]
pub(super) struct Cut {
    /// No write of the clone is above this.
    pub(super) last_ts: Timestamp,
    /// The streamed writes that are not above it either: outcomes of prepared transactions.
    late: BTreeSet<(Timestamp, bool, Bytes)>,
}

impl Cut {
    pub(super) fn add_streamed(&mut self, WriteRef { ts, is_span, key, .. }: WriteRef<'_>) {
        if ts <= self.last_ts {
            self.late.insert((ts, is_span, Bytes::copy_from_slice(key)));
        }
    }

    fn is_late(&self, WriteRef { ts, is_span, key, .. }: WriteRef<'_>) -> bool {
        !self.late.is_empty() && self.late.contains(&(ts, is_span, Bytes::copy_from_slice(key)))
    }
}

/// The position of a clone in the memtable.
#[derive(Debug)]
pub(super) struct MemtableReader {
    bounds: Span,
    /// The range tombstones up to the GC watermark that are left.
    spans: Vec<(Timestamp, KeyBounds)>,
    /// The number of the next key whose version at the GC watermark is read, and of all keys at
    /// first.
    next_key: u64,
    keys: u64,
    /// The position among the writes above the GC watermark.
    cursor: WriteCursor,
}

impl MemtableReader {
    pub(super) fn new(memtable: &Memtable, bounds: Span) -> Self {
        let spans = memtable.unwritten_spans().map(|(ts, span)| (ts, span.clone())).collect();
        let (keys, cursor) = (memtable.key_numbers(), WriteCursor::at_watermark(memtable));
        Self { bounds, spans, next_key: 0, keys, cursor }
    }

    /// Appends the next writes to `out`. The step costs about as much as copying `max_bytes` bytes.
    /// Returns true after the last one.
    pub(super) fn read(
        &mut self,
        memtable: &Memtable,
        cut: &Cut,
        max_bytes: usize,
        out: &mut BytesMut,
    ) -> bool {
        let mut put = |write: WriteRef<'_>| {
            let within = write.within(&self.bounds).inspect(|write| write.put(out));
            WRITE_BYTES + within.map_or(0, WriteRef::bytes)
        };
        let mut cost = 0;
        while let Some((ts, span)) = self.spans.pop_if(|_| cost < max_bytes) {
            let write = WriteRef::span(ts, &span);
            cost += if cut.is_late(write) { WRITE_BYTES } else { put(write) };
        }
        while cost < max_bytes && self.next_key < self.keys {
            cost += match memtable.visible_change_at_watermark(self.next_key) {
                Some((key, version)) => put(WriteRef::key(version.ts, key, version.value)),
                None => KEY_BYTES,
            };
            self.next_key += 1;
        }
        if cost >= max_bytes {
            return false;
        }
        let search_bytes = SEARCH_BYTES.min(max_bytes / MIN_SEARCHES);
        self.cursor.advance(memtable, cut.last_ts, max_bytes - cost, |write| {
            search_bytes + if cut.is_late(write) { WRITE_BYTES } else { put(write) }
        })
    }
}
