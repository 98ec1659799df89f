//! The index of an SSTable: its blocks, their checksums, and a filter of its keys.
//!
//! Numbers are little-endian `u32`:
//!
//! | part | content |
//! | --- | --- |
//! | header | number of blocks |
//! | blocks | for each block: its beginning, its length, its CRC-32, the end of its separator |
//! | separators | for each block but the first: a key above those before it, not above its own |
//! | filter | see [`filter`](super::filter) |

use std::{cmp::Ordering, ops::Range};

use bytes::{BufMut, Bytes, BytesMut};
use palisade_wire::crc;

use super::filter::{self, KeyBits, filter_hash};

const HEADER_BYTES: usize = 4;

/// Bytes that a block takes in the index, beside its separator.
const ENTRY_BYTES: usize = 16;

/// Bits that the padding before a block takes in memory.
const PADDING_BITS: u32 = 10;

/// Limits on the beginning of a block and on the padding before it, in bytes, exclusive.
const MAX_TABLE_BYTES: u32 = 1 << (32 - PADDING_BITS);
const MAX_PADDING_BYTES: u32 = 1 << PADDING_BITS;

/// The index of an SSTable in memory, where it takes about half as much for each block as in the
/// file.
#[derive(Clone, Debug)]
pub(crate) struct SsTableIndex {
    blocks: Box<[Block]>,
    /// Where the last block ends. With a large row, that does not fit its `extent`.
    last_end: u32,
    /// The common prefix of the separators, then the rest of each. The first block has none.
    separators: Box<[u8]>,
    filter: Box<[u8]>,
}

#[derive(Clone, Copy, Debug)]
struct Block {
    /// Where it ends in the SSTable. The low [`PADDING_BITS`] are the padding before it.
    extent: u32,
    checksum: u32,
    /// Where its separator ends. For the first block, where the common prefix ends.
    separator_end: u32,
}

/// Builds the index of an SSTable, block by block.
#[derive(Debug, Default)]
pub(crate) struct IndexBuilder {
    entries: BytesMut,
    separators: BytesMut,
    /// The hashes of all keys.
    hashes: Vec<u64>,
    /// Size of their filter, in bits.
    filter_bits: usize,
}

impl IndexBuilder {
    /// Adds a key.
    #[inline]
    pub(crate) fn add_key(&mut self, key: &[u8], bits: KeyBits) {
        self.hashes.push(filter_hash(key));
        self.filter_bits += bits as usize;
    }

    /// Begins a block. `separator` is empty for the first one.
    pub(crate) fn begin_block(&mut self, separator: &[u8]) {
        self.separators.extend_from_slice(separator);
    }

    /// Ends the block, which begins at `begin` of the SSTable.
    pub(crate) fn end_block(&mut self, begin: usize, block: &[u8]) {
        for number in [begin, block.len()] {
            self.entries.put_u32_le(u32::try_from(number).expect("a table is far below 4 GiB"));
        }
        self.entries.put_u32_le(crc(block));
        self.entries.put_u32_le(self.separators.len() as u32);
    }

    /// Returns the size of the index at most, if one more key of `key_bytes` bytes is added.
    pub(crate) fn bytes_with(&self, key_bytes: usize) -> usize {
        let blocks_bytes = self.entries.len() + 2 * ENTRY_BYTES + self.separators.len() + key_bytes;
        HEADER_BYTES
            + blocks_bytes
            + filter::filter_bytes(self.filter_bits + KeyBits::Changed as usize)
    }

    /// Returns the index, and begins that of the next SSTable.
    pub(crate) fn finish(&mut self) -> Bytes {
        let Self { entries, separators, hashes, filter_bits } = std::mem::take(self);
        let mut bytes = BytesMut::new();
        bytes.put_u32_le((entries.len() / ENTRY_BYTES) as u32);
        bytes.extend_from_slice(&entries);
        bytes.extend_from_slice(&separators);
        bytes.extend_from_slice(&filter::build(&hashes, filter_bits));
        bytes.freeze()
    }
}

impl SsTableIndex {
    /// Decodes the index of an SSTable with `data_bytes` bytes of blocks. Returns `None` if it is
    /// no index of such an SSTable.
    pub(crate) fn decode(bytes: &[u8], data_bytes: u32) -> Option<Self> {
        let count = u32_at(bytes, 0)? as usize;
        let entries_bytes = count.checked_mul(ENTRY_BYTES)?;
        let (entries, rest) = bytes[HEADER_BYTES..].split_at_checked(entries_bytes)?;
        let (mut blocks, mut whole) = (Vec::with_capacity(count), Vec::with_capacity(count));
        let (mut last_end, mut filter_at) = (0, 0);
        for entry in entries.as_chunks::<ENTRY_BYTES>().0 {
            let [begin, bytes, checksum, separator_end] = [0, 4, 8, 12].map(|at| u32_at(entry, at));
            let padding = begin?.checked_sub(last_end).filter(|it| *it < MAX_PADDING_BYTES)?;
            last_end = begin.filter(|begin| *begin < MAX_TABLE_BYTES)?.checked_add(bytes?)?;
            whole.push(rest.get(filter_at..separator_end? as usize)?);
            filter_at = separator_end? as usize;
            let extent = last_end << PADDING_BITS | padding;
            blocks.push(Block { extent, checksum: checksum?, separator_end: 0 });
        }
        let (first, later) = blocks.split_first_mut()?;
        let prefix = whole[1..].iter().copied().reduce(common_prefix).unwrap_or_default();
        let mut separators = prefix.to_vec();
        first.separator_end = prefix.len() as u32;
        for (block, separator) in later.iter_mut().zip(&whole[1..]) {
            separators.extend_from_slice(&separator[prefix.len()..]);
            block.separator_end = separators.len() as u32;
        }
        let filter = &rest[filter_at..];
        let is_valid =
            last_end <= data_bytes && filter::is_length(filter.len()) && whole[1..].is_sorted();
        is_valid.then(|| Self {
            blocks: blocks.into(),
            last_end,
            separators: separators.into(),
            filter: filter.into(),
        })
    }

    /// Returns its size in memory, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        size_of_val(&*self.blocks) + self.separators.len() + self.filter.len()
    }

    /// Returns the number of blocks, which is not 0.
    pub(crate) fn blocks(&self) -> usize {
        self.blocks.len()
    }

    /// Returns a key above those of earlier blocks and not above those of this one.
    ///
    /// # Panics
    ///
    /// For the first block.
    pub(crate) fn separator(&self, block: usize) -> Bytes {
        [self.prefix(), self.separator_suffix(block)].concat().into()
    }

    fn prefix(&self) -> &[u8] {
        &self.separators[..self.blocks[0].separator_end as usize]
    }

    fn separator_suffix(&self, block: usize) -> &[u8] {
        let [begin, end] = [block - 1, block].map(|at| self.blocks[at].separator_end as usize);
        &self.separators[begin..end]
    }

    /// Returns the only block that can hold a key of the SSTable.
    pub(crate) fn block_of(&self, key: &[u8]) -> usize {
        self.blocks_below(key, Ordering::is_le) - 1
    }

    /// Returns the number of blocks with keys below `end`, if the first one has some.
    pub(crate) fn blocks_before(&self, end: &[u8]) -> usize {
        self.blocks_below(end, Ordering::is_lt)
    }

    /// Counts the first block, and those whose separators are below a key.
    fn blocks_below(&self, key: &[u8], is_below: fn(Ordering) -> bool) -> usize {
        let Some(suffix) = key.strip_prefix(self.prefix()) else {
            return if key < self.prefix() { 1 } else { self.blocks() };
        };
        let (mut low, mut high) = (1, self.blocks());
        while low < high {
            let middle = low.midpoint(high);
            if is_below(self.separator_suffix(middle).cmp(suffix)) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    /// Returns where some neighbouring blocks lie in the SSTable.
    pub(crate) fn extent(&self, blocks: &Range<usize>) -> Range<u32> {
        self.begin(blocks.start)..self.end(blocks.end - 1)
    }

    fn begin(&self, block: usize) -> u32 {
        let last_end = block.checked_sub(1).map_or(0, |before| self.end(before));
        last_end + self.blocks[block].extent % MAX_PADDING_BYTES
    }

    fn end(&self, block: usize) -> u32 {
        if block + 1 == self.blocks() {
            self.last_end
        } else {
            self.blocks[block].extent >> PADDING_BITS
        }
    }

    /// Returns the content of a block that was read at its [`SsTableIndex::extent`], or `None` if
    /// its checksum is wrong. `read` begins with the block `first`.
    pub(crate) fn verified(&self, block: usize, first: usize, read: &Bytes) -> Option<Bytes> {
        let content = self.content(block, first, read)?;
        (crc(&content) == self.blocks[block].checksum).then_some(content)
    }

    /// Returns the content of a block without a look at its checksum. `None` if too little was
    /// read.
    pub(crate) fn content(&self, block: usize, first: usize, read: &Bytes) -> Option<Bytes> {
        let [begin, end] = [self.begin(block), self.end(block)].map(|at| at - self.begin(first));
        (read.len() >= end as usize).then(|| read.slice(begin as usize..end as usize))
    }

    /// Returns false if the key is not in the SSTable.
    pub(crate) fn may_contain(&self, key: &[u8]) -> bool {
        self.may_have_hash(filter_hash(key))
    }

    pub(crate) fn prefetch_filter(&self, hash: u64) {
        filter::prefetch(&self.filter, hash);
    }

    /// Returns false if no key of the table has this [hash](filter::filter_hash).
    pub(crate) fn may_have_hash(&self, hash: u64) -> bool {
        filter::may_contain(&self.filter, hash)
    }
}

/// Returns the bytes that two keys both begin with.
pub(crate) fn common_prefix<'a>(key: &'a [u8], other: &[u8]) -> &'a [u8] {
    &key[..key.iter().zip(other).take_while(|(byte, other)| byte == other).count()]
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    let bytes = bytes.get(at..at.checked_add(4)?)?;
    Some(u32::from_le_bytes(bytes.try_into().expect("these are four bytes")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two blocks, with the keys `b`, `c` and `f`.
    fn index() -> (Bytes, SsTableIndex) {
        let mut builder = IndexBuilder::default();
        builder.begin_block(b"");
        [b"b", b"c"].iter().for_each(|key| builder.add_key(*key, KeyBits::Compacted));
        builder.end_block(0, b"first");
        builder.begin_block(b"d");
        builder.add_key(b"f", KeyBits::Compacted);
        builder.end_block(8, b"second");
        let bytes = builder.finish();
        (bytes.clone(), SsTableIndex::decode(&bytes, 14).unwrap())
    }

    #[test]
    fn key_is_found_in_its_block() {
        let (_, index) = index();
        assert_eq!(["a", "c", "d", "x"].map(|key| index.block_of(key.as_bytes())), [0, 0, 1, 1]);
        assert_eq!(["a", "d", "e"].map(|end| index.blocks_before(end.as_bytes())), [1, 1, 2]);
        assert!(index.may_contain(b"b") && index.may_contain(b"f") && !index.may_contain(b"a"));
        assert_eq!((index.blocks(), index.separator(1)), (2, "d".into()));
    }

    #[test]
    fn separators_are_compared_with_their_common_prefix() {
        let separators = ["", "user", "user 2", "user 25", "user 3"];
        let mut builder = IndexBuilder::default();
        for (block, separator) in separators.iter().enumerate() {
            builder.begin_block(separator.as_bytes());
            builder.end_block(block, b"-");
        }
        let index = SsTableIndex::decode(&builder.finish(), 5).unwrap();
        assert_eq!(index.bytes(), 5 * size_of::<Block>() + "user 2 25 3".len());
        assert!((1..5).all(|block| index.separator(block) == separators[block]));
        for key in ["a", "use", "usa ", "user", "user 2", "user 24", "user 3", "user 4", "uses"] {
            let up_to = separators.iter().filter(|separator| **separator <= key).count();
            assert_eq!(index.block_of(key.as_bytes()), up_to - 1, "{key}");
            let below = separators.iter().filter(|separator| **separator < key).count();
            assert_eq!(index.blocks_before(key.as_bytes()), below, "{key}");
        }
    }

    #[test]
    fn unordered_separators_are_refused() {
        let mut builder = IndexBuilder::default();
        for (block, separator) in ["", "b", "a"].iter().enumerate() {
            builder.begin_block(separator.as_bytes());
            builder.end_block(block, b"-");
        }
        assert!(SsTableIndex::decode(&builder.finish(), 3).is_none());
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
        assert!(SsTableIndex::decode(&bytes, 13).is_none());
        for end in 0..bytes.len() - 32 {
            assert!(SsTableIndex::decode(&bytes[..end], 14).is_none(), "{end}");
        }
        // Nothing that is decoded makes a search panic.
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let mut damaged = bytes.to_vec();
            damaged[random.usize(..bytes.len())] ^= 1 << random.u8(0..8);
            if let Some(index) = SsTableIndex::decode(&damaged, 14) {
                let _ = (index.block_of(b"c"), index.may_contain(b"c"));
                let _ = index.extent(&(0..index.blocks()));
            }
        }
    }
}
