//! Reads a whole SSTable, to find damage before a request does.
//!
//! The problem: rows that are in memory, or that no request reads, may be damaged on the disk for
//! months. If the same rows are damaged at another replica meanwhile, they are lost.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;

use super::{
    index::SsTableIndex,
    table::{Damaged, SsTable, UNREADABLE},
};
use crate::{disk::Part, format::Item, memtable::AppliedWrite};

/// Bytes of blocks that are read at once, about.
const PART_BYTES: usize = 128 * 1024;

/// Compares an SSTable in the file with its checksums, part by part.
#[derive(Debug)]
pub(crate) struct Scrub {
    table: Arc<SsTable>,
    /// As it was read from the file. `None` until then.
    index: Option<SsTableIndex>,
    /// The blocks that are being read, or were read last.
    blocks: Range<usize>,
    /// The last key in the blocks before them.
    last_key: Option<Bytes>,
    /// The highest timestamp in them.
    newest_ts: Timestamp,
}

impl Scrub {
    pub(crate) fn new(table: Arc<SsTable>) -> Self {
        Self { table, index: None, blocks: 0..0, last_key: None, newest_ts: Timestamp::ZERO }
    }

    /// Checks an SSTable whose `content` is in memory. Returns the highest timestamp in it.
    ///
    /// # Errors
    ///
    /// As for [`Scrub::read`].
    pub(crate) fn of_content(table: Arc<SsTable>, content: &Bytes) -> Result<Timestamp, Damaged> {
        if content.len() as u64 != table.extent.bytes() {
            return Err(table.damaged("its length is wrong"));
        }
        let mut scrub = Self::new(table);
        while let Some(Part { offset, bytes, .. }) = scrub.next_part() {
            scrub.read(Some(content.slice(offset as usize..(offset + bytes) as usize)))?;
        }
        Ok(scrub.newest_ts)
    }

    /// Returns the next part to read, or `None` after the last one.
    pub(crate) fn next_part(&mut self) -> Option<Part> {
        let Some(index) = &self.index else { return Some(self.table.index_part(0)) };
        let first = self.blocks.end;
        let is_enough = |end: &usize| index.extent(&(first..*end)).len() >= PART_BYTES;
        let end = (first + 1..index.blocks()).find(is_enough).unwrap_or(index.blocks());
        self.blocks = first..end;
        (first < end).then(|| self.table.blocks_part(0, index, &self.blocks))
    }

    /// Takes in the part that was read, or `None` if the disk can't read it.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if it is not what was written, or if the rows contradict the index.
    pub(crate) fn read(&mut self, read: Option<Bytes>) -> Result<(), Damaged> {
        let Self { table, index, blocks, last_key, newest_ts } = self;
        let Some(index) = index else {
            *index = Some(table.decode_index(read)?);
            return Ok(());
        };
        let read = read.ok_or(table.damaged(UNREADABLE))?;
        let span = table.first_key.clone()..=table.last_key.clone();
        table.items(index, blocks.clone(), &read, Planted::default(), |item| {
            // Several writes may have one key. Those of spans come first.
            let (key, ts, may_repeat) = match item {
                Item::Row { key, row } => (key, row.map_or(Timestamp::ZERO, |(ts, _)| ts), false),
                Item::Write(AppliedWrite::Key(ts, key, _)) => (key, ts, true),
                Item::Write(AppliedWrite::DeletedSpan(ts, _)) => (Bytes::new(), ts, true),
                _ => return false,
            };
            *newest_ts = ts.max(*newest_ts);
            let is_in_place = blocks.contains(&index.block_of(&key)) && span.contains(&key);
            let is_next = |last: &Bytes| *last < key || may_repeat && *last == key;
            let is_sound = is_in_place && last_key.as_ref().is_none_or(is_next);
            is_sound && index.may_contain(last_key.insert(key))
        })
    }
}
