//! Sorted runs of records, and their merge.
//!
//! ```text
//! record   length of the key │ length of the row │ key │ row        the lengths have 32 bits
//! ```

use std::{
    cmp::Ordering,
    collections::{BinaryHeap, VecDeque, binary_heap::PeekMut},
};

use palisade_sql_values::error::Result;

use super::block_file::BlockFile;
use crate::spill::BlockId;

pub(super) const HEADER_BYTES: usize = 2 * size_of::<u32>();

/// A row with the key by whose bytes it is sorted.
#[derive(Clone, Copy)]
pub(super) struct Record<'a> {
    pub(super) bytes: &'a [u8],
    key_bytes: usize,
}

impl<'a> Record<'a> {
    /// Returns the header of a record.
    pub(super) fn header(key_bytes: usize, row_bytes: usize) -> [u8; HEADER_BYTES] {
        let length = |bytes| u64::from(u32::try_from(bytes).expect("a statement has less memory"));
        (length(key_bytes) << 32 | length(row_bytes)).to_le_bytes()
    }

    /// Returns the record with which some bytes begin.
    #[inline]
    pub(super) fn first_of(bytes: &'a [u8]) -> Self {
        let header = u64::from_le_bytes(*bytes.first_chunk().expect("a record has a header"));
        let (key_bytes, row_bytes) = ((header >> 32) as usize, header as u32 as usize);
        Self { bytes: &bytes[..HEADER_BYTES + key_bytes + row_bytes], key_bytes }
    }

    #[inline]
    pub(super) fn key(self) -> &'a [u8] {
        &self.bytes[HEADER_BYTES..][..self.key_bytes]
    }

    #[inline]
    pub(super) fn row(self) -> &'a [u8] {
        &self.bytes[HEADER_BYTES + self.key_bytes..]
    }

    /// Returns the first bytes of its key, which decide most comparisons.
    #[inline]
    pub(super) fn abbreviation(self) -> u128 {
        let (key, mut padded) = (self.key(), [0; _]);
        match key.first_chunk() {
            Some(first) => padded = *first,
            None => padded[..key.len()].copy_from_slice(key),
        }
        u128::from_be_bytes(padded)
    }
}

/// Records in the order of their keys. No record crosses the end of a block, and no block is empty.
#[derive(Debug, Default)]
pub(super) struct Run {
    blocks: VecDeque<Block>,
    pub(super) rows: usize,
    pub(super) memory_bytes: usize,
    /// What a reader of the run adds to the memory.
    pub(super) reader_bytes: usize,
}

#[derive(Debug)]
enum Block {
    Memory(Vec<u8>),
    File(BlockId),
}

impl Run {
    pub(super) fn push(&mut self, block: Vec<u8>) {
        self.memory_bytes += block.capacity();
        self.blocks.push_back(Block::Memory(block));
    }

    pub(super) async fn push_to_file(&mut self, block: Vec<u8>, file: &BlockFile) -> Result<()> {
        self.reader_bytes = self.reader_bytes.max(block.len());
        self.blocks.push_back(Block::File(file.append(block).await?));
        Ok(())
    }
}

/// The next record of a run.
struct Head {
    abbreviation: u128,
    /// The position of the run. Of equal records, that of the earlier run comes first.
    number: usize,
    block: Vec<u8>,
    offset: usize,
    later_blocks: VecDeque<Block>,
}

impl Head {
    #[inline]
    fn record(&self) -> Record<'_> {
        Record::first_of(&self.block[self.offset..])
    }

    /// Returns false at the end of the block.
    #[inline]
    fn advance(&mut self, bytes: usize) -> bool {
        self.offset += bytes;
        if self.offset == self.block.len() {
            return false;
        }
        self.abbreviation = self.record().abbreviation();
        true
    }

    /// Returns false at the end of the run.
    async fn load_block(&mut self, file: &BlockFile) -> Result<bool> {
        self.block = match self.later_blocks.pop_front() {
            Some(Block::Memory(block)) => block,
            Some(Block::File(id)) => file.read(id).await?,
            None => return Ok(false),
        };
        self.offset = 0;
        Ok(self.advance(0))
    }
}

/// The least record is the greatest head, because a heap yields that first.
impl Ord for Head {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let by_keys = || other.record().key().cmp(self.record().key());
        other
            .abbreviation
            .cmp(&self.abbreviation)
            .then_with(by_keys)
            .then(other.number.cmp(&self.number))
    }
}

impl PartialOrd for Head {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for Head {}

/// The records of several runs, in order. It frees each block that it has passed.
pub(super) struct Merge {
    heads: BinaryHeap<Box<Head>>,
    file: BlockFile,
}

impl Merge {
    pub(super) async fn new(runs: Vec<Run>, file: BlockFile) -> Result<Self> {
        let mut heads = BinaryHeap::with_capacity(runs.len());
        for (number, Run { blocks: later_blocks, .. }) in runs.into_iter().enumerate() {
            let block = Vec::new();
            let mut head =
                Box::new(Head { abbreviation: 0, number, block, offset: 0, later_blocks });
            if head.load_block(&file).await? {
                heads.push(head);
            }
        }
        Ok(Self { heads, file })
    }

    pub(super) fn has_ended(&self) -> bool {
        self.heads.is_empty()
    }

    /// Passes the next records to `take`, until that returns false or none is left.
    pub(super) async fn drain(&mut self, mut take: impl FnMut(Record<'_>) -> bool) -> Result<()> {
        while let Some(mut head) = self.heads.peek_mut() {
            let record = head.record();
            let (wants_more, bytes) = (take(record), record.bytes.len());
            if !head.advance(bytes) && !head.load_block(&self.file).await? {
                PeekMut::pop(head);
            }
            if !wants_more {
                break;
            }
        }
        Ok(())
    }
}
