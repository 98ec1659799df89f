//! The index of a table: its blocks, their checksums, and a filter of its keys.
//!
//! Numbers are little-endian `u32`:
//!
//! | part | content |
//! | --- | --- |
//! | header | number of blocks |
//! | blocks | for each block: its beginning, its length, its CRC-32, the end of its separator |
//! | separators | for each block but the first: a key above those before it, not above its own |
//! | filter | see [`filter`](super::filter) |

use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};

use super::filter;

const HEADER_BYTES: usize = 4;

/// Bytes that a block takes in the index, beside its separator.
const ENTRY_BYTES: usize = 16;

/// The index of a table.
#[derive(Clone, Debug)]
pub(crate) struct TableIndex {
    bytes: Bytes,
    blocks: usize,
    /// Where the filter begins.
    filter_at: usize,
}

/// Builds the index of a table, block by block.
#[derive(Debug, Default)]
pub(super) struct IndexBuilder {
    entries: BytesMut,
    separators: BytesMut,
    /// The hashes of all keys.
    hashes: Vec<u64>,
}

impl IndexBuilder {
    /// Adds a key.
    pub(super) fn add_key(&mut self, key: &[u8]) {
        self.hashes.push(filter::hash(key));
    }

    /// Begins a block. `separator` is empty for the first one.
    pub(super) fn begin_block(&mut self, separator: &[u8]) {
        self.separators.extend_from_slice(separator);
    }

    /// Ends the block, which begins at `begin` of the table.
    pub(super) fn end_block(&mut self, begin: usize, block: &[u8]) {
        for number in [begin, block.len()] {
            self.entries.put_u32_le(u32::try_from(number).expect("a table is far below 4 GiB"));
        }
        self.entries.put_u32_le(crc32fast::hash(block));
        self.entries.put_u32_le(self.separators.len() as u32);
    }

    /// Returns the size of the index at most, if one more key of `key_bytes` bytes is added.
    pub(super) fn bytes_with(&self, key_bytes: usize) -> usize {
        let blocks_bytes = self.entries.len() + 2 * ENTRY_BYTES + self.separators.len() + key_bytes;
        HEADER_BYTES + blocks_bytes + filter::filter_bytes(self.hashes.len() + 1)
    }

    /// Returns the index, and begins that of the next table.
    pub(super) fn finish(&mut self) -> Bytes {
        let Self { entries, separators, hashes } = std::mem::take(self);
        let mut bytes = BytesMut::new();
        bytes.put_u32_le((entries.len() / ENTRY_BYTES) as u32);
        bytes.extend_from_slice(&entries);
        bytes.extend_from_slice(&separators);
        bytes.extend_from_slice(&filter::build(&hashes));
        bytes.freeze()
    }
}

impl TableIndex {
    /// Decodes the index of a table with `data_bytes` bytes of blocks. Returns `None` if it is no
    /// index of such a table.
    pub(crate) fn decode(bytes: Bytes, data_bytes: u32) -> Option<Self> {
        let blocks = u32_at(&bytes, 0)? as usize;
        let separators_at = blocks.checked_mul(ENTRY_BYTES)?.checked_add(HEADER_BYTES)?;
        let index = Self { bytes, blocks, filter_at: 0 };
        let mut last = (0, 0);
        for block in 0..blocks {
            let [begin, bytes, _, separator_end] = index.entry(block)?;
            let end = begin.checked_add(bytes)?;
            if begin < last.0 || end > data_bytes || separator_end < last.1 {
                return None;
            }
            last = (end, separator_end);
        }
        let filter_at = separators_at.checked_add(last.1 as usize)?;
        let filter_bytes = index.bytes.len().checked_sub(filter_at)?;
        let is_whole = blocks > 0 && filter::is_length(filter_bytes);
        is_whole.then_some(Self { filter_at, ..index })
    }

    fn entry(&self, block: usize) -> Option<[u32; 4]> {
        let at = HEADER_BYTES + block * ENTRY_BYTES;
        let number = |number: usize| u32_at(&self.bytes, at + 4 * number);
        Some([number(0)?, number(1)?, number(2)?, number(3)?])
    }

    fn known_entry(&self, block: usize) -> [u32; 4] {
        self.entry(block).expect("the index was verified")
    }

    /// Returns its size in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the number of blocks, which is not 0.
    pub(crate) fn blocks(&self) -> usize {
        self.blocks
    }

    /// Returns a key above those of earlier blocks and not above those of this one.
    pub(crate) fn separator(&self, block: usize) -> &[u8] {
        let begin = if block == 0 { 0 } else { self.known_entry(block - 1)[3] };
        let separators = &self.bytes[HEADER_BYTES + self.blocks * ENTRY_BYTES..];
        &separators[begin as usize..self.known_entry(block)[3] as usize]
    }

    /// Returns the only block that can hold a key of the table.
    pub(crate) fn block_of(&self, key: &[u8]) -> usize {
        self.blocks_below(|separator| separator <= key).saturating_sub(1)
    }

    /// Returns the number of blocks with keys below `end`, if the first one has some.
    pub(crate) fn blocks_before(&self, end: &[u8]) -> usize {
        self.blocks_below(|separator| separator < end)
    }

    /// Returns how many separators satisfy a condition that later ones don't.
    fn blocks_below(&self, is_below: impl Fn(&[u8]) -> bool) -> usize {
        let (mut low, mut high) = (0, self.blocks);
        while low < high {
            let middle = low.midpoint(high);
            if is_below(self.separator(middle)) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    /// Returns where some neighbouring blocks lie in the table.
    pub(crate) fn extent(&self, blocks: &Range<usize>) -> Range<u32> {
        let [begin, ..] = self.known_entry(blocks.start);
        let [last, bytes, ..] = self.known_entry(blocks.end - 1);
        begin..last + bytes
    }

    /// Returns the content of a block that was read at its [`TableIndex::extent`], or `None` if its
    /// checksum is wrong. `read` begins with the block `first`.
    pub(crate) fn verified(&self, block: usize, first: usize, read: &Bytes) -> Option<Bytes> {
        let content = self.content(block, first, read)?;
        let [_, _, checksum, _] = self.known_entry(block);
        (crc32fast::hash(&content) == checksum).then_some(content)
    }

    /// Returns the content of a block without a look at its checksum. `None` if too little was
    /// read.
    pub(crate) fn content(&self, block: usize, first: usize, read: &Bytes) -> Option<Bytes> {
        let [begin, bytes, ..] = self.known_entry(block);
        let at = (begin - self.known_entry(first)[0]) as usize;
        (read.len() >= at + bytes as usize).then(|| read.slice(at..at + bytes as usize))
    }

    /// Returns false if the key is not in the table.
    pub(crate) fn may_contain(&self, key: &[u8]) -> bool {
        self.may_have_hash(filter::hash(key))
    }

    /// Returns false if no key of the table has this [hash](filter::hash).
    pub(super) fn may_have_hash(&self, hash: u64) -> bool {
        filter::may_contain(&self.bytes[self.filter_at..], hash)
    }
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    let bytes = bytes.get(at..at.checked_add(4)?)?;
    Some(u32::from_le_bytes(bytes.try_into().expect("these are four bytes")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two blocks, with the keys `b`, `c` and `f`.
    fn index() -> (Bytes, TableIndex) {
        let mut builder = IndexBuilder::default();
        builder.begin_block(b"");
        [b"b", b"c"].iter().for_each(|key| builder.add_key(*key));
        builder.end_block(0, b"first");
        builder.begin_block(b"d");
        builder.add_key(b"f");
        builder.end_block(8, b"second");
        let bytes = builder.finish();
        (bytes.clone(), TableIndex::decode(bytes, 14).unwrap())
    }

    #[test]
    fn key_is_found_in_its_block() {
        let (_, index) = index();
        assert_eq!(["a", "c", "d", "x"].map(|key| index.block_of(key.as_bytes())), [0, 0, 1, 1]);
        assert_eq!(["a", "d", "e"].map(|end| index.blocks_before(end.as_bytes())), [1, 1, 2]);
        assert!(index.may_contain(b"b") && index.may_contain(b"f") && !index.may_contain(b"a"));
        assert_eq!((index.blocks(), index.separator(1)), (2, &b"d"[..]));
    }

    #[test]
    fn damaged_block_or_index_is_refused() {
        let (bytes, index) = index();
        assert_eq!((index.extent(&(0..2)), index.extent(&(1..2))), (0..14, 8..14));
        let read = Bytes::from_static(b"first\0\0\0second");
        assert_eq!(index.verified(1, 0, &read).unwrap(), "second");
        assert_eq!(index.verified(1, 1, &read.slice(8..)).unwrap(), "second");
        assert_eq!(index.verified(0, 0, &Bytes::from_static(b"First")), None);
        assert_eq!(index.verified(1, 0, &read.slice(..13)), None);
        assert!(TableIndex::decode(bytes.clone(), 13).is_none());
        for end in 0..bytes.len() - 32 {
            assert!(TableIndex::decode(bytes.slice(..end), 14).is_none(), "{end}");
        }
        // Nothing that is decoded makes a search panic.
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let mut damaged = bytes.to_vec();
            damaged[random.usize(..bytes.len())] ^= 1 << random.u8(0..8);
            if let Some(index) = TableIndex::decode(damaged.into(), 14) {
                let _ = (index.block_of(b"c"), index.may_contain(b"c"));
                let _ = index.extent(&(0..index.blocks()));
            }
        }
    }
}
