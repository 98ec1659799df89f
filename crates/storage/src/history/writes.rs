//! A segment of the history in memory.
//!
//! A write only appends its encoding. The segment is sorted once, when it is sealed.

use std::{cmp::Reverse, iter, sync::Arc};

use bytes::{Bytes, BytesMut};
use palisade_base::prefetch;
use palisade_clock::Timestamp;
use palisade_wire::Span;

use super::span_index::SpanIndex;
use crate::{
    format::{WriteRef, open_segment_item},
    sst::common_prefix,
};

/// Bytes after which writes go to the next piece of a record.
const PIECE_BYTES: usize = 32 * 1024;

/// Distance from a write that is read to the one that is prefetched.
const PREFETCH_WRITES: usize = 4;

/// So few writes are sorted faster without a list of their keys.
const FEW_WRITES: usize = 3;

/// The lowest and the highest timestamp of some writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Period {
    pub(super) first_ts: Timestamp,
    pub(super) last_ts: Timestamp,
}

impl Default for Period {
    fn default() -> Self {
        Self { first_ts: Timestamp::MAX, last_ts: Timestamp::ZERO }
    }
}

impl Period {
    fn include(&mut self, ts: Timestamp) {
        *self = Self { first_ts: self.first_ts.min(ts), last_ts: self.last_ts.max(ts) };
    }
}

/// Writes that follow each other in the log.
#[derive(Debug, Default)]
pub(super) struct Writes {
    /// The number of the segment. Later segments have higher ones.
    pub(super) number: u64,
    /// May include writes that were split off.
    pub(super) period: Period,
    encoded: BytesMut,
}

/// The writes of a segment in the order of an SSTable: range tombstones, then keys. The newest
/// version of a key comes first, and no two have the same timestamp.
#[derive(Debug)]
pub(super) struct SortedWrites {
    pub(super) number: u64,
    pub(super) period: Period,
    encoded: BytesMut,
    /// Where each write begins.
    offsets: Vec<u32>,
    pub(super) spans: Arc<SpanIndex>,
}

impl Writes {
    pub(super) fn new(number: u64, capacity_bytes: usize) -> Self {
        Self { number, period: Period::default(), encoded: BytesMut::with_capacity(capacity_bytes) }
    }

    /// Returns the size of the encoded writes.
    pub(super) fn bytes(&self) -> usize {
        self.encoded.len()
    }

    /// Adds a write. It replaces an earlier one of the same key and timestamp.
    #[inline]
    pub(super) fn add(&mut self, write: WriteRef<'_>) {
        self.period.include(write.ts);
        write.put(&mut self.encoded);
    }

    /// Removes the writes after the first `bytes` bytes, and returns them.
    pub(super) fn split_off(&mut self, bytes: usize) -> Self {
        let later = Self { encoded: self.encoded[bytes..].into(), ..*self };
        self.encoded.truncate(bytes);
        later
    }

    /// Returns each write with its offset.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, WriteRef<'_>)> {
        let mut rest = &self.encoded[..];
        iter::from_fn(move || {
            let offset =
                u32::try_from(self.bytes() - rest.len()).expect("a segment is below 4 GiB");
            Some((offset, WriteRef::take(&mut rest)?))
        })
    }

    /// Returns a sorted copy of some writes.
    pub(super) fn select(&self, is_wanted: impl Fn(WriteRef<'_>) -> bool) -> SortedWrites {
        let mut copy = Self::new(self.number, 0);
        self.iter().filter(|(_, write)| is_wanted(*write)).for_each(|(_, write)| copy.add(write));
        copy.sort()
    }

    pub(super) fn sort(self) -> SortedWrites {
        let mut period = Period::default();
        let (mut offsets, mut keys, mut prefix) = (Vec::new(), Vec::new(), None);
        for (offset, WriteRef { ts, is_span, key, .. }) in self.iter() {
            period.include(ts);
            if is_span {
                offsets.push(offset);
            } else {
                prefix = Some(prefix.map_or(key, |prefix| common_prefix(prefix, key)));
                keys.push((0, offset));
            }
        }
        let at = |offset: u32| write_at(&self.encoded, offset);
        let spans = Arc::new(SpanIndex::new(offsets.iter().map(|offset| at(*offset))));
        // Most keys differ in the eight bytes after their common prefix.
        for (head, offset) in &mut keys {
            *head = head_of(&at(*offset).key[prefix.map_or(0, <[u8]>::len)..]);
        }
        keys.sort_unstable_by_key(|(head, _)| *head);
        let version = |offset: u32| (at(offset).key, Reverse(at(offset).ts));
        for same in keys.chunk_by_mut(|(head, _), (next, _)| head == next) {
            let order = |(_, offset): &(u64, u32)| (version(*offset), Reverse(*offset));
            match same.len() {
                1 => {}
                2..=FEW_WRITES => same.sort_unstable_by_key(order),
                _ => same.sort_by_cached_key(order),
            }
        }
        keys.dedup_by(|earlier, last| earlier.0 == last.0 && version(earlier.1) == version(last.1));
        offsets.extend(keys.into_iter().map(|(_, offset)| offset));
        SortedWrites { number: self.number, period, encoded: self.encoded, offsets, spans }
    }

    /// Returns the items that hold the segment in a record, several in each piece.
    pub(super) fn to_items(&self) -> Vec<Bytes> {
        let (mut pieces, mut piece) = (vec![open_segment_item(self.number)], BytesMut::new());
        for write in self.select(|_| true).after(0) {
            write.put(&mut piece);
            if piece.len() >= PIECE_BYTES {
                pieces.push(piece.split().freeze());
            }
        }
        pieces.push(piece.freeze());
        pieces
    }
}

impl SortedWrites {
    /// Returns the size of the encoded writes, at most.
    pub(super) fn bytes(&self) -> usize {
        self.encoded.len()
    }

    /// Returns all writes but the first `skipped`.
    pub(super) fn after(&self, skipped: usize) -> impl Iterator<Item = WriteRef<'_>> {
        self.encoded_after(skipped).map(|(write, _)| write)
    }

    /// Like [`SortedWrites::after`], with the encoding of each write.
    #[inline]
    pub(super) fn encoded_after(
        &self,
        skipped: usize,
    ) -> impl Iterator<Item = (WriteRef<'_>, &[u8])> {
        (skipped..self.offsets.len()).map(|at| {
            if let Some(later) = self.offsets.get(at + PREFETCH_WRITES) {
                prefetch(&self.encoded[*later as usize..]);
            }
            let write = write_at(&self.encoded, self.offsets[at]);
            (write, &self.encoded[self.offsets[at] as usize..][..write.bytes()])
        })
    }

    /// Returns the writes of the keys of a span that is not empty.
    pub(super) fn within(
        &self,
        Span { begin, end }: &Span,
    ) -> impl DoubleEndedIterator<Item = WriteRef<'_>> + use<'_> {
        let (keys, at) =
            (&self.offsets[self.spans.len()..], |it: &u32| write_at(&self.encoded, *it));
        let below = |bound: &Bytes| keys.partition_point(|offset| at(offset).key < bound);
        keys[below(begin)..end.as_ref().map_or(keys.len(), below)].iter().map(at)
    }
}

#[inline]
fn write_at(encoded: &[u8], offset: u32) -> WriteRef<'_> {
    WriteRef::take(&mut &encoded[offset as usize..]).expect("a write was encoded there")
}

/// Returns the first eight bytes, padded with zeros.
fn head_of(bytes: &[u8]) -> u64 {
    let (mut head, len) = ([0; 8], bytes.len().min(8));
    head[..len].copy_from_slice(&bytes[..len]);
    u64::from_be_bytes(head)
}
