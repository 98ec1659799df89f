//! A segment of the history in memory.
//!
//! A write only appends its encoding. The segment is sorted once, when it is sealed.

use std::{cmp::Reverse, iter, sync::Arc};

use bytes::{Bytes, BytesMut};
use palisade_base::{abbreviate, prefetch, prefetch_after, prefetch_start};
use palisade_clock::Timestamp;
use palisade_wire::Span;

use super::span_index::SpanIndex;
use crate::{
    format::{WRITE_KEY_AT, open_segment_item},
    memtable::WriteRef,
    sst::common_prefix,
};

/// Bytes after which writes go to the next piece of a record.
const PIECE_BYTES: usize = 32 * 1024;

/// Distance from a write that is read to the one that is prefetched.
const PREFETCH_WRITES: usize = 4;

/// The same if only the keys are read.
const PREFETCH_HEADS: usize = 16;

/// Keys are sorted by integers of so many bytes.
const HEAD_BYTES: usize = size_of::<u64>();

/// So few writes, and those that differ only after so many bytes, are sorted by their whole keys.
const FEW_WRITES: usize = 3;
const MAX_DEPTH_BYTES: usize = 128;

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
    encoded: Vec<u8>,
    /// The timestamp of the last write, and where the writes with that timestamp begin.
    last_run: (Timestamp, usize),
    /// Size of the longest such run. It may include writes that were split off.
    pub(super) longest_run_bytes: usize,
}

/// The writes of a segment in the order of an SSTable: range tombstones, then keys. The newest
/// version of a key comes first, and no two have the same timestamp.
#[derive(Debug)]
pub(super) struct SortedWrites {
    pub(super) number: u64,
    pub(super) period: Period,
    encoded: Vec<u8>,
    /// Where each write begins.
    offsets: Vec<u32>,
    pub(super) spans: Arc<SpanIndex>,
}

impl Writes {
    pub(super) fn new(number: u64, capacity_bytes: usize) -> Self {
        Self { number, encoded: Vec::with_capacity(capacity_bytes), ..Self::default() }
    }

    /// Returns the size of the encoded writes.
    pub(super) fn bytes(&self) -> usize {
        self.encoded.len()
    }

    /// Adds a write. It replaces an earlier one of the same key and timestamp.
    #[inline]
    pub(super) fn add(&mut self, write: WriteRef<'_>) {
        self.period.include(write.ts);
        if write.ts != self.last_run.0 {
            self.last_run = (write.ts, self.bytes());
        }
        write.put(&mut self.encoded);
        prefetch_after(&self.encoded);
        self.longest_run_bytes = self.longest_run_bytes.max(self.bytes() - self.last_run.1);
    }

    /// Removes the writes after the first `bytes` bytes, and returns them sorted.
    pub(super) fn split_off(&mut self, bytes: usize) -> SortedWrites {
        let later = Self { encoded: self.encoded[bytes..].into(), ..*self };
        self.encoded.truncate(bytes);
        self.last_run.1 = self.last_run.1.min(bytes);
        later.sort()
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
        let (mut period, mut last_offset) = (Period::default(), 0);
        let (mut offsets, mut keys, mut prefix) = (Vec::new(), Vec::new(), None);
        for (offset, WriteRef { ts, is_span, key, .. }) in self.iter() {
            // Neighbours often have similar sizes.
            let later = offset as usize + PREFETCH_HEADS * (offset - last_offset) as usize;
            self.encoded.get(later..).into_iter().for_each(prefetch_start);
            last_offset = offset;
            period.include(ts);
            if is_span {
                offsets.push(offset);
            } else {
                let head = |len| head_of(&self.encoded[offset as usize + WRITE_KEY_AT..], len);
                // A short prefix is compared without a call.
                let has_prefix = |(prefix, prefix_head): (&[u8], u64)| match prefix.len() {
                    len @ ..=8 => len <= key.len() && head(len) == prefix_head,
                    _ => key.starts_with(prefix),
                };
                if !prefix.is_some_and(has_prefix) {
                    let common = prefix.map_or(key, |(prefix, _)| common_prefix(prefix, key));
                    prefix = Some((common, head(common.len())));
                }
                keys.push((key.len() as u64, offset));
            }
        }
        let at = |offset: u32| write_at(&self.encoded, offset);
        let spans = Arc::new(SpanIndex::new(offsets.iter().map(|offset| at(*offset))));
        // Most keys differ in the eight bytes after their common prefix. These replace the length.
        let prefix_bytes = prefix.map_or(0, |(prefix, _)| prefix.len());
        for (head, offset) in &mut keys {
            let rest = &self.encoded[*offset as usize + WRITE_KEY_AT + prefix_bytes..];
            *head = head_of(rest, *head as usize - prefix_bytes);
        }
        offsets.reserve_exact(keys.len());
        self.sort_by_heads(&mut keys, prefix_bytes + HEAD_BYTES, &mut offsets);
        SortedWrites { number: self.number, period, encoded: self.encoded, offsets, spans }
    }

    /// Sorts writes, and appends their offsets to `sorted`. Each comes with the bytes of its key
    /// before `depth`, of which only the last [`HEAD_BYTES`] may differ. This is a radix sort.
    fn sort_by_heads(&self, writes: &mut [(u64, u32)], depth: usize, sorted: &mut Vec<u32>) {
        let version = |offset: u32| {
            let (key, ts) = WriteRef::version_of(&self.encoded[offset as usize..]);
            (key, Reverse(ts))
        };
        let key = |offset| version(offset).0;
        writes.sort_unstable_by_key(|(head, _)| *head);
        for same in writes.chunk_by_mut(|(head, _), (next, _)| head == next) {
            if let [(_, only)] = same {
                sorted.push(*only);
                continue;
            }
            let len = key(same[0].1).len();
            if len <= depth && same[1..].iter().all(|(_, offset)| key(*offset).len() == len) {
                // These are the versions of one key.
                same.iter_mut().for_each(|(head, offset)| *head = version(*offset).1.0.to_bits());
                same.sort_unstable_by_key(|(ts, _)| *ts);
                let versions = same.chunk_by(|(ts, _), (next, _)| ts == next).rev();
                sorted.extend(versions.filter_map(|writes| writes.iter().map(|it| it.1).max()));
            } else if same.len() > FEW_WRITES && depth < MAX_DEPTH_BYTES {
                same.iter_mut().for_each(|(head, offset)| *head = abbreviate(key(*offset), depth));
                self.sort_by_heads(same, depth + HEAD_BYTES, sorted);
            } else {
                same.sort_unstable_by_key(|(_, offset)| (version(*offset), Reverse(*offset)));
                let versions = same.chunk_by(|(_, one), (_, next)| version(*one) == version(*next));
                sorted.extend(versions.map(|writes| writes[0].1));
            }
        }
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
            let from = |offset: u32| &self.encoded[offset as usize..];
            let mut rest = from(self.offsets[at]);
            let (all, write) =
                (rest, WriteRef::take(&mut rest).expect("a write was encoded there"));
            let encoded = &all[..all.len() - rest.len()];
            if let Some(later) = self.offsets.get(at + PREFETCH_WRITES).copied().map(from) {
                // Neighbours often have similar sizes.
                prefetch(later.get(..encoded.len()).unwrap_or(later));
            }
            (write, encoded)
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

/// Returns the first eight of `len` bytes, padded with zeros.
#[inline]
fn head_of(bytes: &[u8], len: usize) -> u64 {
    let padding = u64::MAX.unbounded_shr(8 * len.min(8) as u32);
    abbreviate(bytes, 0) & !padding
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn sort_keeps_the_last_write_of_each_version_with_any_common_prefix() {
        let mut random = fastrand::Rng::with_seed(1);
        for prefix_bytes in (0..12).cycle().take(1_200) {
            let (mut writes, mut expected) = (Writes::default(), BTreeMap::new());
            let long_bytes =
                [0, 0, HEAD_BYTES, 3 * HEAD_BYTES - 1, MAX_DEPTH_BYTES][random.usize(..5)];
            for value in 0..random.u8(..60) {
                let mut key = vec![7; prefix_bytes];
                key.extend(vec![random.u8(..2); long_bytes]);
                key.extend((0..random.u8(1..4)).map(|_| random.u8(..2)));
                let ts = Timestamp::from_bits(random.u64(1..3));
                writes.add(WriteRef { ts, is_span: false, key: &key, value: Some(&[value]) });
                expected.insert((key, Reverse(ts)), value);
            }
            let values: Vec<_> = writes.sort().after(0).map(|it| it.value.unwrap()[0]).collect();
            assert_eq!(values, Vec::from_iter(expected.into_values()));
        }
    }
}
