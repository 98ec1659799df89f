//! Collects rows into blocks, and blocks into SSTables.

use std::{mem, ops::Range, sync::Arc};

use bytes::{Bytes, BytesMut};
use palisade_clock::Timestamp;

use super::{
    compression::Compression,
    filter::KeyBits,
    format::TableFormat,
    index::{IndexBuilder, SsTableIndex, common_prefix},
    table::{SsTable, SsTableExtent},
    table_list::SsTableList,
};
use crate::{
    disk::{Disk, Slot},
    format::{KEY_AT, put_row, row_bytes},
};

/// A block begins at a multiple of the block size if that leaves no more than this part of a block
/// unused. Most reads then touch one page of the disk, not two.
const MAX_UNUSED: usize = 8;

/// The file has no free slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoSlot;

/// Writes rows, which come in the order of their keys, to as many SSTables as they need.
#[derive(Debug)]
pub(crate) struct SsTableWriter {
    format: TableFormat,
    /// The blocks of the next SSTable, of which the last one is not complete.
    data: BytesMut,
    /// Where the last block begins.
    block_at: usize,
    index: IndexBuilder,
    /// What the next keys take in the filter.
    pub(crate) key_bits: KeyBits,
    first_key: Bytes,
    /// Where the last key lies in `data`, until its block is compressed.
    last_key: Range<usize>,
    written: Vec<Written>,
    /// Slots that are used before any other, the last one first.
    reserved: Vec<Slot>,
}

/// An SSTable that is being written to the file.
#[derive(Debug)]
struct Written {
    slot: Slot,
    extent: SsTableExtent,
    index: Arc<SsTableIndex>,
    keys: (Bytes, Bytes),
}

impl SsTableWriter {
    pub(crate) fn new(format: TableFormat) -> Self {
        Self {
            format,
            data: BytesMut::new(),
            block_at: 0,
            index: IndexBuilder::default(),
            key_bits: KeyBits::Compacted,
            first_key: Bytes::new(),
            last_key: 0..0,
            written: Vec::new(),
            reserved: Vec::new(),
        }
    }

    /// Returns at most how many bytes stay unused before a block.
    pub(crate) fn max_padding_bytes(format: TableFormat) -> usize {
        format.block_bytes / MAX_UNUSED
    }

    /// Takes up to `tables` free slots now, so that no flush counts on them.
    pub(crate) fn reserve(&mut self, tables: u32, disk: &mut Disk) {
        self.reserved.extend((0..tables).map_while(|_| disk.take()));
        self.reserved.reverse();
    }

    /// Appends a row, and starts to write the SSTable before it if that is full. Returns the row's
    /// size in bytes.
    ///
    /// # Errors
    ///
    /// [`NoSlot`] if the row was not appended.
    pub(crate) fn push(
        &mut self,
        key: &[u8],
        row: Option<(Timestamp, &Bytes)>,
        disk: &mut Disk,
    ) -> Result<usize, NoSlot> {
        let bytes = row_bytes(key, row);
        self.push_item((key, KEY_AT), (bytes, |out| put_row(out, key, row)), disk)?;
        Ok(bytes)
    }

    /// Appends an item of `bytes` bytes with its key at `key_at`, like [`SsTableWriter::push`]. The
    /// items of a key are in one block, unless the SSTable ends between them.
    pub(crate) fn push_item(
        &mut self,
        (key, key_at): (&[u8], usize),
        (bytes, put): (usize, impl FnOnce(&mut BytesMut)),
        disk: &mut Disk,
    ) -> Result<(), NoSlot> {
        let TableFormat { table_bytes, block_bytes, compression, .. } = self.format;
        // At most, if the row begins a block.
        let table_end = |data: &BytesMut, index: &IndexBuilder| {
            data.len().next_multiple_of(block_bytes) + bytes + index.bytes_with(key.len())
        };
        let (end, mut large_slots) = (table_end(&self.data, &self.index), None);
        if end > table_bytes {
            if bytes + IndexBuilder::default().bytes_with(key.len()) > table_bytes {
                // The row joins those before it, so that the slots are more than half full.
                large_slots = Some(self.take_slots(end.div_ceil(table_bytes), disk)?);
            } else {
                self.end_table(disk)?;
            }
        }
        if self.data.is_empty() {
            self.data.reserve(table_bytes);
            self.first_key = Bytes::copy_from_slice(key);
            self.index.begin_block(&[]);
        } else if self.data.len() - self.block_at + bytes > compression.rows_bytes(block_bytes)
            && key != self.last_key()
        {
            let separator = separator(self.last_key(), key);
            self.end_block(compression);
            let unused = self.data.len().next_multiple_of(block_bytes) - self.data.len();
            if unused <= Self::max_padding_bytes(self.format) {
                self.data.resize(self.data.len() + unused, 0);
            }
            self.block_at = self.data.len();
            self.index.begin_block(separator);
        }
        if large_slots.is_some() {
            self.data.reserve(end - self.data.len());
        }
        self.last_key = self.data.len() + key_at..self.data.len() + key_at + key.len();
        put(&mut self.data);
        self.index.add_key(key, self.key_bits);
        if let Some(slots) = large_slots {
            // Compressing a large row would hold up the shard.
            self.write_table(slots, Compression::None, disk);
        }
        Ok(())
    }

    fn last_key(&self) -> &[u8] {
        &self.data[self.last_key.clone()]
    }

    fn take_slots(&mut self, count: usize, disk: &mut Disk) -> Result<Vec<Slot>, NoSlot> {
        disk.expect_table(count);
        (0..count).map(|_| self.reserved.pop().or_else(|| disk.take()).ok_or(NoSlot)).collect()
    }

    fn end_block(&mut self, compression: Compression) {
        compression.compress(&mut self.data, self.block_at);
        self.index.end_block(self.block_at, &self.data[self.block_at..]);
    }

    /// Starts to write the rows so far as an SSTable, if there are some.
    ///
    /// # Errors
    ///
    /// [`NoSlot`] if they were not written.
    pub(crate) fn end_table(&mut self, disk: &mut Disk) -> Result<(), NoSlot> {
        if self.data.is_empty() {
            return Ok(());
        }
        let slots = self.take_slots(1, disk)?;
        self.write_table(slots, self.format.compression, disk);
        Ok(())
    }

    /// Ends the last block. Writes the blocks and their index to as many slots as they need.
    fn write_table(&mut self, mut slots: Vec<Slot>, compression: Compression, disk: &mut Disk) {
        let keys = (mem::take(&mut self.first_key), Bytes::copy_from_slice(self.last_key()));
        self.end_block(compression);
        let (data_bytes, index) = (self.data.len() as u32, self.index.finish());
        let extent = SsTableExtent {
            data_bytes,
            index_bytes: index.len() as u32,
            index_checksum: crc32fast::hash(&index),
        };
        self.data.extend_from_slice(&index);
        slots.truncate(self.data.len().div_ceil(self.format.table_bytes));
        let slot = Slot::join(slots, self.format.table_bytes as u32);
        disk.write(&slot, self.data.split().freeze());
        self.block_at = 0;
        let index = SsTableIndex::decode(&index, data_bytes).expect("it was built just now");
        let index = Arc::new(index);
        self.written.push(Written { slot, extent, index, keys });
    }

    /// Writes the last SSTable. Returns all SSTables.
    ///
    /// # Errors
    ///
    /// [`NoSlot`] if the last SSTable was not written.
    pub(crate) fn finish(&mut self, disk: &mut Disk) -> Result<SsTableList, NoSlot> {
        self.end_table(disk)?;
        let table = |Written { slot, extent, index, keys }| {
            let table = SsTable::new(slot, extent, keys);
            table.index.set(index);
            Arc::new(table)
        };
        Ok(SsTableList::new(self.written.drain(..).map(table).collect()))
    }
}

/// Returns the shortest key above `before` and not above `key`.
pub(crate) fn separator<'a>(before: &[u8], key: &'a [u8]) -> &'a [u8] {
    &key[..(common_prefix(key, before).len() + 1).min(key.len())]
}

#[cfg(test)]
mod tests {
    use palisade_wire::Reader;

    use super::*;
    use crate::{
        disk::TableProgress,
        sst::{Scrub, SsTableRecord},
    };

    /// Returns an SSTable of two blocks and its bytes: `a` and `b` have values, and `d` was
    /// deleted.
    fn table() -> (Arc<SsTable>, Bytes) {
        let mut disk = Disk::default();
        disk.set_file(TableProgress { slots: 1, max_slots: 1, ..TableProgress::default() });
        let format = TableFormat { block_bytes: 40, ..TableFormat::default() };
        let mut writer = SsTableWriter::new(format);
        let value = Bytes::from_static(b"v");
        let row = |us| Some((Timestamp::from_physical_us(us), &value));
        for (key, row) in [(b"a", row(1)), (b"b", row(2)), (b"d", None)] {
            writer.push(key, row, &mut disk).unwrap();
        }
        let run = writer.finish(&mut disk).unwrap();
        (run.get(0).unwrap().clone(), disk.take_writes().remove(0).table)
    }

    /// SSTables outlive the build that wrote them, and reach nodes with other builds. The example
    /// is explained in `docs/design/tables.md`.
    #[test]
    fn format_has_not_changed() {
        let (table, content) = table();
        let hex: String = content.iter().map(|byte| format!("{byte:02x}")).collect();
        let parts = [
            "03 01000000 61 0010000000000000 01000000 76",
            "03 01000000 62 0020000000000000 01000000 76",
            "0000",
            "08 01000000 64",
            "02000000",
            "00000000 26000000 006c0043 00000000",
            "28000000 06000000 3faf2e2a 01000000",
            "64",
            "00021002 02004008 02010400 04020040 40000012 00120000 08a00000 01400004",
        ];
        assert_eq!(hex, parts.concat().replace(' ', ""));
        let mut name = BytesMut::new();
        table.encode(&mut name);
        let SsTableRecord { slot, extent, first_key, last_key, .. } =
            SsTableRecord::decode(&mut Reader::new(name.freeze())).unwrap();
        assert_eq!((slot, extent, first_key, last_key), (0, table.extent, "a".into(), "d".into()));
    }

    #[test]
    fn each_flipped_bit_is_found_unless_it_is_padding() {
        let (table, content) = table();
        let is_missed = |bit: &usize| {
            let mut damaged = content.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            Scrub::of_content(table.clone(), &damaged.into()).is_ok()
        };
        let missed: Vec<_> = (0..8 * content.len()).filter(is_missed).collect();
        assert_eq!(missed, Vec::from_iter(8 * 38..8 * 40));
    }
}
