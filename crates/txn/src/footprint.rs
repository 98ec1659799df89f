//! The keys of a large transaction, in about ten bytes each.
//!
//! Its writes are on disk, and a lock for each key would not fit the memory. One lock from its
//! first key to its last would stall all keys in between. So each chunk keeps its bounds, the
//! hashes of its keys, and their [outline](crate::key_outline):
//!
//! ```text
//! chunk 0: user/1 to user/1999, 512 hashes        chunk 1: user/2003 to user/4000, 512 hashes
//! ```
//!
//! A key of the transaction is always found. With 512 keys in a chunk, one in eight million other
//! keys within its bounds is found too, and waits. The outline decides about a span within the
//! bounds. A chunk of cluster version 20 has none, and conflicts with each such span.

use std::{cmp::Ordering, sync::Arc};

use bytes::{BufMut, Bytes, BytesMut};
use palisade_wire::{Commit, Decode, Encode, Reader, Span, WireError, crc};

use crate::key_outline::KeyOutline;

/// Bytes of a stored row beside its key and its value, about.
const ROW_OVERHEAD_BYTES: u64 = 20;

/// Describes a chunk of staged writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// Index of the entry that staged it, which is its id in the storage engine.
    pub index: u64,
    /// Size of its keys and values.
    pub written_bytes: u32,
    /// See [`StageRequest::later_bytes`](palisade_wire::StageRequest::later_bytes).
    pub later_bytes: u32,
    first_key: Bytes,
    last_key: Bytes,
    /// The CRC-32 of each key, big-endian and ascending.
    hashes: Bytes,
    outline: Option<KeyOutline>,
}

/// All chunks of a transaction in one range, in the order of their keys. Never empty.
#[derive(Clone, Debug)]
pub struct Footprint(Arc<[Chunk]>);

impl Chunk {
    /// Describes the writes of a [checked](palisade_wire::StageRequest::check) request.
    pub(crate) fn new(index: u64, commit: &Commit, later_bytes: u32, has_outline: bool) -> Self {
        let writes = &commit.writes;
        let mut hashes: Vec<_> = writes.iter().map(|write| crc(&write.key)).collect();
        hashes.sort_unstable();
        let outline = || KeyOutline::new(&Vec::from_iter(writes.iter().map(|it| &it.key[..])));
        Self {
            index,
            written_bytes: commit.bytes().try_into().expect("a chunk fits an entry"),
            later_bytes,
            first_key: Bytes::copy_from_slice(&writes[0].key),
            last_key: Bytes::copy_from_slice(&writes[writes.len() - 1].key),
            hashes: hashes.into_iter().flat_map(u32::to_be_bytes).collect(),
            outline: has_outline.then(outline),
        }
    }

    /// Returns the shortest span that holds its keys.
    pub fn bounds(&self) -> Span {
        Span { begin: self.first_key.clone(), ..Span::key(&self.last_key) }
    }

    /// Returns about how many bytes its rows take in an SSTable or in a checkpoint.
    pub fn rows_bytes(&self) -> u64 {
        u64::from(self.written_bytes) + ROW_OVERHEAD_BYTES * self.hashes().len() as u64
    }

    /// Returns the [`Chunk::rows_bytes`] of a chunk with these writes.
    pub fn rows_bytes_of(writes: &Commit) -> u64 {
        writes.bytes() as u64 + ROW_OVERHEAD_BYTES * writes.parts() as u64
    }

    /// Returns at most how many bytes this description takes in a snapshot.
    pub(crate) fn bytes(&self) -> u64 {
        let outline_bytes = self.outline.as_ref().map_or(0, |it| it.as_bytes().len() + 4);
        (self.first_key.len() + self.last_key.len() + self.hashes.len() + outline_bytes + 64) as u64
    }

    /// Returns true if `next` has higher keys, or the next piece of a large value.
    fn precedes(&self, next: &Self) -> bool {
        if self.later_bytes == 0 {
            return self.last_key < next.first_key;
        }
        let piece_bytes = next.written_bytes.checked_sub(next.first_key.len() as u32);
        [&next.first_key, &next.last_key] == [&self.last_key; 2]
            && piece_bytes.and_then(|bytes| bytes.checked_add(next.later_bytes))
                == Some(self.later_bytes)
    }

    fn hashes(&self) -> &[[u8; 4]] {
        self.hashes.as_chunks().0
    }

    /// Returns true if it may have a key in a span that begins at or below its last key.
    fn meets(&self, begin: &[u8], end: Option<&[u8]>) -> bool {
        let Some(end) = end.filter(|end| self.last_key >= end) else { return true };
        self.first_key < end && self.outline.as_ref().is_none_or(|it| it.meets(begin, end))
    }

    fn intersects(&self, other: &Self) -> bool {
        if self.last_key < other.first_key || other.last_key < self.first_key {
            return false;
        }
        let (mut own, mut others) = (self.hashes(), other.hashes());
        while let ([one, own_rest @ ..], [another, other_rest @ ..]) = (own, others) {
            match u32::from_be_bytes(*one).cmp(&u32::from_be_bytes(*another)) {
                Ordering::Less => own = own_rest,
                Ordering::Greater => others = other_rest,
                Ordering::Equal => return true,
            }
        }
        false
    }
}

impl Footprint {
    /// Returns `None` unless there are chunks, their keys ascend, and their values are complete.
    pub(crate) fn new(chunks: Arc<[Chunk]>) -> Option<Self> {
        let ascend = chunks.is_sorted_by(Chunk::precedes);
        (ascend && chunks.last()?.later_bytes == 0).then_some(Self(chunks))
    }

    /// Returns the chunks.
    pub fn chunks(&self) -> &[Chunk] {
        &self.0
    }

    /// Returns the shortest span that holds its keys.
    pub fn bounds(&self) -> Span {
        Span { begin: self.0[0].first_key.clone(), ..self.0[self.0.len() - 1].bounds() }
    }

    /// Returns true if the transaction may write a key.
    pub fn holds(&self, key: &[u8]) -> bool {
        let chunk = self.first_reaching(key).filter(|chunk| chunk.first_key <= key);
        chunk.is_some_and(|it| it.hashes().binary_search(&crc(key).to_be_bytes()).is_ok())
    }

    /// Returns true if the transaction may write a key from `begin` on and below `end`.
    pub(crate) fn meets(&self, begin: &[u8], end: Option<&[u8]>) -> bool {
        if end.and_then(|end| end.strip_suffix(&[0])) == Some(begin) {
            return self.holds(begin);
        }
        self.first_reaching(begin).is_some_and(|chunk| chunk.meets(begin, end))
    }

    /// Returns true if the transaction may write a key of one of some spans.
    pub(crate) fn meets_any<'a>(&self, spans: impl IntoIterator<Item = &'a Span>) -> bool {
        spans.into_iter().any(|span| self.meets(&span.begin, span.end.as_deref()))
    }

    /// Returns true if two transactions may write the same key.
    pub(crate) fn intersects(&self, other: &Self) -> bool {
        let (mut own, mut others) = (self.chunks(), other.chunks());
        while let ([one, own_rest @ ..], [another, other_rest @ ..]) = (own, others) {
            if one.intersects(another) {
                return true;
            }
            if one.last_key < another.last_key { own = own_rest } else { others = other_rest }
        }
        false
    }

    fn first_reaching(&self, key: &[u8]) -> Option<&Chunk> {
        self.0.get(self.0.partition_point(|chunk| chunk.last_key < key))
    }
}

impl Encode for Chunk {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.index);
        out.put_u32_le(self.written_bytes);
        out.put_u32_le(self.later_bytes);
        self.first_key.encode(out);
        self.last_key.encode(out);
        self.hashes.encode(out);
        self.outline.iter().for_each(|outline| outline.as_bytes().encode(out));
    }
}

/// A chunk is the last field of its record, because its outline is optional.
impl Decode for Chunk {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let (index, written_bytes, later_bytes) = (reader.u64()?, reader.u32()?, reader.u32()?);
        let mut copy = || reader.bytes().map(|bytes| Bytes::copy_from_slice(&bytes));
        let (first_key, last_key, hashes) = (copy()?, copy()?, copy()?);
        let outline = (reader.remaining() > 0).then(|| KeyOutline::decode(reader)).transpose()?;
        let chunk =
            Self { index, written_bytes, later_bytes, first_key, last_key, hashes, outline };
        if chunk.first_key > chunk.last_key || !chunk.hashes().is_sorted() {
            return Err(WireError::Invalid("the keys of a chunk are not in order"));
        }
        Ok(chunk)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn key(number: u32) -> Vec<u8> {
        format!("user/{number:05}").into_bytes()
    }

    /// Returns the footprint of some keys, in chunks of ten.
    pub(crate) fn footprint(numbers: impl IntoIterator<Item = u32>) -> Footprint {
        footprint_with(numbers, true)
    }

    fn footprint_with(numbers: impl IntoIterator<Item = u32>, has_outline: bool) -> Footprint {
        let numbers: Vec<_> = numbers.into_iter().collect();
        let writes = |some: &[u32]| some.iter().fold(Commit::new(), |all, n| all.delete(key(*n)));
        let chunks = numbers.chunks(10).map(|it| Chunk::new(1, &writes(it), 0, has_outline));
        let decoded = |chunk: Chunk| {
            let mut encoded = BytesMut::new();
            chunk.encode(&mut encoded);
            Chunk::decode(&mut Reader::new(encoded.freeze())).unwrap()
        };
        Footprint::new(chunks.map(decoded).collect()).unwrap()
    }

    #[test]
    fn keys_between_those_of_the_transaction_are_free() {
        let even = footprint((100..1_000).step_by(2));
        for number in 0..1_100 {
            let is_written = (100..1_000).contains(&number) && number % 2 == 0;
            assert_eq!(even.meets_any([&Span::key(&key(number))]), is_written, "{number}");
            let other = footprint([number, 2_000]);
            assert_eq!([even.intersects(&other), other.intersects(&even)], [is_written; 2]);
        }
        assert!(!even.intersects(&footprint((1..2_000).step_by(2))));
    }

    #[test]
    fn span_meets_the_bounds_of_chunks() {
        let two = footprint((10..20).chain(50..60));
        let spans = [(0, 10), (0, 11), (19, 50), (20, 50), (59, 70), (60, 70)];
        let met = spans.map(|(begin, end)| two.meets(&key(begin), Some(&key(end))));
        assert_eq!(met, [false, true, true, false, true, false]);
    }

    #[test]
    fn span_between_the_keys_of_a_chunk_is_free_only_with_an_outline() {
        for has_outline in [false, true] {
            let one = footprint_with([10, 20, 30], has_outline);
            let spans = [(10, 15), (11, 20), (11, 21), (21, 30), (21, 31)];
            let met = spans.map(|(begin, end)| one.meets(&key(begin), Some(&key(end))));
            assert_eq!(met, [true, !has_outline, true, !has_outline, true]);
        }
    }
}
