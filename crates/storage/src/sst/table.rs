//! An SSTable in the file, and how a record names it.

use std::{
    iter,
    ops::Range,
    sync::{Arc, Weak},
};

use bytes::{BufMut, Bytes, BytesMut};
use palisade_base::Planted;
use palisade_wire::{Encode, MAX_COMMIT_BYTES, MAX_VALUE_BYTES, Reader, Span, WireError};
use parking_lot::Mutex;

use super::{cached_index::CachedIndex, compression, index::SsTableIndex};
use crate::{
    disk::{Disk, Overflow, Part, Slot},
    fault::StorageFault,
    format::{EncodedRow, Item, Items, take_row},
    memtable::WriteRef,
};

/// Why a part that the disk can't read is damaged.
pub(crate) const UNREADABLE: &str = "the disk can't read it";

const WRONG_BLOCK: &str = "the checksum of a block is wrong";
const WRONG_ITEM: &str = "a block holds what does not belong there";

/// Bytes that an SSTable takes in a record beside its keys.
const RECORD_BYTES: u64 = 24;

/// A bit of the blocks' length in a record, which is set if the SSTable has an overflow.
const HAS_OVERFLOW: u32 = 1 << 31;

/// An SSTable in the file: blocks of rows, and their index.
#[derive(Debug)]
pub(crate) struct SsTable {
    pub(crate) slot: Arc<Slot>,
    /// Identifies it in the cache of blocks.
    number: u64,
    pub(crate) extent: SsTableExtent,
    pub(crate) first_key: Bytes,
    pub(crate) last_key: Bytes,
    pub(crate) index: CachedIndex,
    /// Its last durable copy in another slot. Engines that share the SSTable share the copy too.
    pub(super) copy: Mutex<Weak<Self>>,
}

/// An SSTable does not hold what was written to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damaged {
    /// Number of the slot.
    pub slot: u32,
    /// The check that failed.
    pub what: &'static str,
}

/// The lengths of an SSTable's parts in its slot, in bytes. The index follows the blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SsTableExtent {
    pub(crate) data_bytes: u32,
    pub(crate) index_bytes: u32,
    /// CRC-32 of the index, which has those of the blocks.
    pub(crate) index_checksum: u32,
}

/// An SSTable that a record names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SsTableRecord {
    pub(crate) slot: u32,
    overflow: Option<Overflow<u32>>,
    pub(crate) extent: SsTableExtent,
    pub(crate) first_key: Bytes,
    pub(crate) last_key: Bytes,
}

impl SsTable {
    pub(crate) fn new(
        slot: Slot,
        extent: SsTableExtent,
        (first_key, last_key): (Bytes, Bytes),
    ) -> Self {
        let (index, slot) = (CachedIndex::new(slot.index_bytes()), Arc::new(slot));
        let number = slot.blocks.next_table();
        Self { slot, number, extent, first_key, last_key, index, copy: Mutex::default() }
    }

    /// Lets other engines of the disk [find](SsTableRecord::find_shared) the SSTable while it is in
    /// use.
    pub(crate) fn share(self: &Arc<Self>, disk: &mut Disk) {
        disk.share(&self.slot, self);
    }

    /// Returns true if a span has one of the keys from the first to the last.
    pub(crate) fn overlaps(&self, Span { begin, end }: &Span) -> bool {
        *begin <= self.last_key && end.as_ref().is_none_or(|end| self.first_key < *end)
    }

    /// Returns where the index lies. `number` identifies the SSTable among those of a fetch.
    pub(crate) fn index_part(&self, number: u32) -> Part {
        Part::new(number, &self.slot, self.extent.data_bytes, self.extent.index_bytes)
    }

    /// Returns where some neighbouring blocks lie.
    pub(crate) fn blocks_part(
        &self,
        number: u32,
        index: &SsTableIndex,
        blocks: &Range<usize>,
    ) -> Part {
        let Range { start, end } = index.extent(blocks);
        Part::new(number, &self.slot, start, end - start)
    }

    /// Returns the part with the blocks and the index.
    pub(crate) fn whole_part(&self, number: u32) -> Part {
        let bytes = u32::try_from(self.extent.bytes()).expect("it fits its slots");
        Part::new(number, &self.slot, 0, bytes)
    }

    /// Decodes the index, as it was read from the file. `None` is what the disk can't read.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if its checksum is wrong.
    pub(crate) fn decode_index(&self, read: Option<Bytes>) -> Result<SsTableIndex, Damaged> {
        let read = read.ok_or(self.damaged(UNREADABLE))?;
        let is_intact = crc32fast::hash(&read) == self.extent.index_checksum;
        let index = SsTableIndex::decode(&read, self.extent.data_bytes).filter(|_| is_intact);
        index.ok_or(self.damaged("the checksum of its index is wrong"))
    }

    /// Compares the whole SSTable, as it was read from the file, with its checksums.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if one is wrong.
    pub(crate) fn verify_checksums(&self, content: &Bytes) -> Result<(), Damaged> {
        let index = self.decode_index(Some(content.slice(self.extent.data_bytes as usize..)))?;
        let is_intact =
            (0..index.blocks()).all(|block| index.verified(block, 0, content).is_some());
        if is_intact { Ok(()) } else { Err(self.damaged(WRONG_BLOCK)) }
    }

    /// Returns the rows of a block. `read` begins with the block `first`, as in the file.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if the checksum of the block is wrong.
    pub(crate) fn block(
        &self,
        index: &SsTableIndex,
        (block, first): (usize, usize),
        read: &Bytes,
        planted: Planted<StorageFault>,
    ) -> Result<Bytes, Damaged> {
        let content = if planted.is(StorageFault::TrustDamagedTables) {
            index.content(block, first, read)
        } else {
            index.verified(block, first, read)
        };
        let rows = compression::rows_of(content.ok_or(self.damaged(WRONG_BLOCK))?);
        rows.ok_or(self.damaged("a block can't be decompressed"))
    }

    /// Returns the rows of a block if they are in the cache.
    pub(crate) fn cached_block(&self, block: usize) -> Option<Bytes> {
        self.slot.blocks.get((self.number, block))
    }

    /// Adds the rows of a block to the cache.
    pub(crate) fn cache_block(&self, block: usize, rows: Bytes) {
        self.slot.blocks.insert((self.number, block), rows);
    }

    /// Decodes the rows of a [block](SsTable::block). Ends after an error.
    pub(crate) fn rows<'a>(
        &self,
        mut block: &'a [u8],
    ) -> impl Iterator<Item = Result<EncodedRow<'a>, Damaged>> + use<'a> {
        let damaged = self.damaged(WRONG_ITEM);
        iter::from_fn(move || {
            let row = (!block.is_empty()).then(|| take_row(&mut block).ok_or(damaged))?;
            Some(row.inspect_err(|_| block = &[]))
        })
    }

    /// Decodes a block of the history, like [`SsTable::rows`].
    pub(crate) fn writes<'a>(
        &self,
        mut block: &'a [u8],
    ) -> impl Iterator<Item = Result<WriteRef<'a>, Damaged>> + use<'a> {
        let damaged = self.damaged(WRONG_ITEM);
        iter::from_fn(move || {
            let write = (!block.is_empty()).then(|| WriteRef::take(&mut block).ok_or(damaged))?;
            Some(write.inspect_err(|_| block = &[]))
        })
    }

    /// Passes the items of neighbouring blocks, as they were read from the file, to `take`. It
    /// returns false for one that does not belong there.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if the checksum of a block is wrong, or if `take` refuses an item.
    pub(crate) fn items(
        &self,
        index: &SsTableIndex,
        blocks: Range<usize>,
        read: &Bytes,
        planted: Planted<StorageFault>,
        mut take: impl FnMut(Item) -> bool,
    ) -> Result<(), Damaged> {
        for block in blocks.clone() {
            let mut items = Items::new(self.block(index, (block, blocks.start), read, planted)?);
            if !items.all(|item| item.is_ok_and(|(item, _)| take(item))) {
                return Err(self.damaged(WRONG_ITEM));
            }
        }
        Ok(())
    }

    pub(crate) fn damaged(&self, what: &'static str) -> Damaged {
        Damaged { slot: self.slot.number(), what }
    }

    /// Returns about how many bytes of log it takes to name the SSTable.
    pub(crate) fn record_bytes(&self) -> u64 {
        let overflow_bytes = self.slot.overflow.as_ref().map_or(0, |it| 4 + 4 * it.slots.len());
        RECORD_BYTES + (self.first_key.len() + self.last_key.len() + overflow_bytes) as u64
    }

    /// Appends the name of the SSTable.
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        let SsTableExtent { data_bytes, index_bytes, index_checksum } = self.extent;
        let flag = if self.slot.overflow.is_some() { HAS_OVERFLOW } else { 0 };
        for number in [self.slot.number(), data_bytes | flag, index_bytes, index_checksum] {
            out.put_u32_le(number);
        }
        self.first_key.encode(out);
        self.last_key.encode(out);
        if let Some(overflow) = &self.slot.overflow {
            out.put_u32_le(overflow.slot_bytes);
            overflow.slots.iter().for_each(|slot| out.put_u32_le(slot.number()));
        }
    }
}

impl SsTableRecord {
    /// Decodes the name of an SSTable. Copies the keys: the item may be a part of a long record.
    ///
    /// # Errors
    ///
    /// [`WireError`] if this build did not write it.
    pub(crate) fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let slot = reader.u32()?;
        let (flagged, index_bytes) = (reader.u32()?, reader.u32()?);
        let data_bytes = flagged & !HAS_OVERFLOW;
        let extent = SsTableExtent { data_bytes, index_bytes, index_checksum: reader.u32()? };
        let mut key = || Ok::<_, WireError>(Bytes::copy_from_slice(&reader.bytes()?));
        let (first_key, last_key) = (key()?, key()?);
        let overflow =
            (flagged & HAS_OVERFLOW != 0).then(|| decode_overflow(extent, reader)).transpose()?;
        Ok(Self { slot, overflow, extent, first_key, last_key })
    }

    fn slots(&self) -> impl Iterator<Item = u32> {
        iter::once(self.slot).chain(self.overflow.iter().flat_map(|it| &it.slots).copied())
    }

    /// Marks its slots as used. Returns `None` if another record names one of them.
    pub(crate) fn claim(&self, disk: &mut Disk) -> Option<Slot> {
        disk.claim_all(self.slots(), self.overflow.as_ref().map_or(u32::MAX, |it| it.slot_bytes))
    }

    /// Returns at most how long the SSTable can be with slots of `slot_bytes` bytes.
    pub(crate) fn max_bytes(&self, slot_bytes: usize) -> usize {
        slot_bytes + if self.overflow.is_some() { MAX_VALUE_BYTES + MAX_COMMIT_BYTES } else { 0 }
    }

    /// Returns the SSTable that another engine shares, if it equals this one in all fields.
    pub(crate) fn find_shared(&self, disk: &Disk) -> Option<Arc<SsTable>> {
        disk.shared::<SsTable>(self.slot).filter(|table| {
            table.extent == self.extent
                && table.slot.numbers().eq(self.slots())
                && table.first_key == self.first_key
                && table.last_key == self.last_key
        })
    }

    /// Returns the SSTable in a slot.
    pub(crate) fn into_table(self, slot: Slot) -> SsTable {
        SsTable::new(slot, self.extent, (self.first_key, self.last_key))
    }
}

fn decode_overflow(extent: SsTableExtent, reader: &mut Reader) -> Result<Overflow<u32>, WireError> {
    let slot_bytes = reader.u32()?;
    let bytes =
        u32::try_from(extent.bytes()).ok().filter(|bytes| (1..*bytes).contains(&slot_bytes));
    let bytes = bytes.ok_or(WireError::Invalid("a table does not fit its slots"))?;
    let slots = (1..bytes.div_ceil(slot_bytes)).map(|_| reader.u32());
    Ok(Overflow { slot_bytes, slots: slots.collect::<Result<_, _>>()? })
}

impl SsTableExtent {
    /// Returns the size of the SSTable with its index.
    pub(crate) fn bytes(self) -> u64 {
        u64::from(self.data_bytes) + u64::from(self.index_bytes)
    }
}
