//! The layout of an SSTable in data format 9, byte by byte.
//!
//! An SSTable has no footer: the record of a flush names it, with the lengths of its parts.

use bytes::{Bytes, BytesMut};
use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_wal::SlotLayout;
use palisade_wire::Reader;

use super::{
    compression::{self, Compression},
    filter::{self, KeyBits},
    format::{TABLE_BYTES, TableFormat},
    table::SsTableRecord,
    writer::SsTableWriter,
};
use crate::{
    disk::{Disk, TableProgress},
    format::{Item, Items},
    memtable::{AppliedWrite, RecentWrite, WriteRef},
};

const CHANGED: &str = "a released format has changed. Stored tables and running nodes depend on \
                       it: restore it, and add the new layout with a new cluster version";

const TS: u64 = 0x0102_0304_0506_0708;

/// The rows of [`TABLE`]. A key without a value is deleted.
const ROWS: [(&str, Option<&str>); 3] =
    [("apple", Some("red")), ("apricot", None), ("avocado", Some(""))];

/// An SSTable with blocks of 40 bytes.
const TABLE: &[&[u8]] = &[
    // Block 0: a row with its key, timestamp and value, and a deleted key.
    b"\x03\x05\0\0\0apple\x08\x07\x06\x05\x04\x03\x02\x01\x03\0\0\0red",
    b"\x08\x07\0\0\0apricot",
    // Padding up to the size of a block.
    b"\0\0\0",
    // Block 1.
    b"\x03\x07\0\0\0avocado\x08\x07\x06\x05\x04\x03\x02\x01\0\0\0\0",
    // The index: two blocks, each with its beginning, length, CRC-32 and the end of its separator.
    b"\x02\0\0\0",
    b"\0\0\0\0\x25\0\0\0\x3d\xf9\x31\xde\0\0\0\0",
    b"\x28\0\0\0\x18\0\0\0\x5a\xcf\x71\xb9\x02\0\0\0",
    // The separator of block 1.
    b"av",
    // The filter: one block of eight words.
    b"\xa0\x00\x00\x10\x80\x00\x04\x08\x10\x40\x40\x00\x00\x00\x00\x13",
    b"\x80\x20\x00\x04\x00\x00\x54\x00\x04\x08\x02\x00\x00\x40\x00\x28",
];

/// How a flush names [`TABLE`].
const NAME: &[&[u8]] = &[
    // Its slot, the lengths of its blocks and of its index, and the CRC-32 of the index.
    b"\0\0\0\0\x40\0\0\0\x46\0\0\0\xdd\xb2\xe4\xbb",
    // Its first and its last key.
    b"\x05\0\0\0apple\x07\0\0\0avocado",
];

fn joined(parts: &[&[u8]]) -> Bytes {
    parts.concat().into()
}

fn rows() -> [(Bytes, Option<(Timestamp, Bytes)>); 3] {
    let row = |value: &'static str| (Timestamp::from_bits(TS), value.into());
    ROWS.map(|(key, value)| (key.into(), value.map(row)))
}

#[test]
fn rows_are_written_as_the_released_table() {
    let mut disk = Disk::default();
    disk.set_file(TableProgress { slots: 1, max_slots: 1, ..TableProgress::default() });
    let mut writer = SsTableWriter::new(TableFormat { block_bytes: 40, ..TableFormat::default() });
    for (key, row) in rows() {
        let row = row.as_ref().map(|(ts, value)| (*ts, value));
        writer.push(&key, row, &mut disk).unwrap();
    }
    let run = writer.finish(&mut disk).unwrap();
    assert_eq!(disk.take_writes()[0].table, joined(TABLE), "{CHANGED}");
    let mut name = BytesMut::new();
    run.iter().for_each(|table| table.encode(&mut name));
    assert_eq!(name, joined(NAME), "{CHANGED}");
}

#[test]
fn released_table_is_read_as_its_rows() {
    let record = SsTableRecord::decode(&mut Reader::new(joined(NAME))).expect(CHANGED);
    let (table, content) = (record.into_table(Disk::default().claim(0).unwrap()), joined(TABLE));
    assert_eq!([&table.first_key, &table.last_key], ["apple", "avocado"], "{CHANGED}");
    let index = content.slice(table.extent.data_bytes as usize..);
    let index = table.decode_index(Some(index)).expect(CHANGED);
    let mut found = Vec::new();
    let read = table.items(&index, 0..index.blocks(), &content, Planted::default(), |item| {
        let Item::Row { key, row } = item else { return false };
        found.push((key, row));
        true
    });
    assert_eq!((read, found), (Ok(()), rows().into()), "{CHANGED}");
    let places = ROWS
        .map(|(key, _)| key.as_bytes())
        .map(|key| (index.may_contain(key), index.block_of(key)));
    assert_eq!(places, [(true, 0), (true, 0), (true, 1)], "{CHANGED}");
}

/// With another hash, a filter would rule out keys that its SSTable has.
#[test]
fn keys_keep_their_hashes_and_their_bits_in_a_filter() {
    // CRC-32 takes another path for long keys.
    let keys = [&b""[..], b"a", b"apple", &[0xab; 4_096]];
    let hashes = [
        0x0000_0000_0000_0000,
        0x88a0_d901_00e5_c556,
        0xecc5_30e6_ee9c_75e0,
        0x5519_0423_06eb_55f0,
    ];
    assert_eq!(keys.map(filter::filter_hash), hashes, "{CHANGED}");

    // Each key sets one bit in each word of one of the three blocks.
    let released: [[u32; 8]; 3] = [
        [0x4001, 0x11, 0x5, 0x401, 0x20001, 0x2000001, 0x800001, 0x81],
        [0x100000, 0x8000000, 0x2, 0x40000000, 0x2000000, 0x1000, 0x8, 0x4000000],
        [0x20, 0x80, 0x10, 0x2000000, 0x80, 0x40000, 0x4, 0x8000000],
    ];
    let released: Vec<_> = released.as_flattened().iter().flat_map(|it| it.to_le_bytes()).collect();
    assert_eq!(filter::build(&hashes, 513), released, "{CHANGED}");
    assert!(hashes.iter().all(|hash| filter::may_contain(&released, *hash)), "{CHANGED}");
    assert_eq!([KeyBits::Compacted as u8, KeyBits::Changed as u8], [10, 13], "{CHANGED}");
}

/// Another version of the compressor may choose other matches, so only the header of its output is
/// compared.
#[test]
fn compressed_block_keeps_its_tag_and_its_format() {
    let rows = Bytes::from(b"abcd".repeat(10));
    // The tag 0, and the length of the rows.
    let header = b"\0\x28\0\0\0";
    // In LZ4's block format: 4 literals, a match of 30 bytes at distance 4, and 6 literals.
    let block = joined(&[header, b"\x4fabcd\x04\0\x0b", b"\x60cdabcd"]);
    assert_eq!(compression::rows_of(block).as_ref(), Some(&rows), "{CHANGED}");

    let mut written = BytesMut::from(rows.clone());
    Compression::Lz4.compress(&mut written, 0);
    assert!(written.starts_with(header), "{CHANGED}");
    assert_eq!(compression::rows_of(written.freeze()), Some(rows), "{CHANGED}");
}

#[test]
fn writes_in_the_history_keep_their_bytes() {
    let (ts, key, other) = (Timestamp::from_bits(TS), Bytes::from("k"), Some(Bytes::from("v")));
    let writes: [(_, &[u8], &[u8]); 4] = [
        (AppliedWrite::Key(ts, key.clone(), other.clone()), b"\x11", b"\x01\x01\0\0\0v"),
        (AppliedWrite::Key(ts, key.clone(), None), b"\x11", b"\0"),
        (AppliedWrite::DeletedSpan(ts, (key.clone(), other)), b"\x12", b"\x01\x01\0\0\0v"),
        (AppliedWrite::DeletedSpan(ts, (key, None)), b"\x12", b"\0"),
    ];
    for (write, tag, end) in writes {
        let released = joined(&[tag, &TS.to_le_bytes(), b"\x01\0\0\0k", end]);
        let mut written = BytesMut::new();
        WriteRef::from(RecentWrite::from(&write)).put(&mut written);
        assert_eq!(written, released, "{CHANGED}");
        let (read, _) = Items::new(released).next().unwrap().expect(CHANGED);
        assert!(matches!(read, Item::Write(read) if read == write), "{CHANGED}");
    }
}

/// No file records these sizes. With others, an SSTable would be looked for at another place.
#[test]
fn slots_and_blocks_keep_their_sizes() {
    let block_bytes = |is_encrypted| TableFormat::new(Compression::None, is_encrypted).block_bytes;
    assert_eq!([false, true].map(block_bytes), [4_096, 4_056], "{CHANGED}");
    assert_eq!(Compression::Lz4.rows_bytes(4_096), 8_192, "{CHANGED}");
    assert_eq!([TABLE_BYTES, TableFormat::default().table_bytes], [1_114_112; 2], "{CHANGED}");
    let third_slot = SlotLayout::new(TABLE_BYTES, 0, None).pages_of(2, &(0..1));
    assert_eq!(third_slot, 2_228_224..2_232_320, "{CHANGED}");
}
