//! The items that records and SSTables consist of. The tags that are missing here belong to the
//! owner of the engine, which adds its own items to a record.
//!
//! Each begins with a tag of one byte. Numbers are little-endian; a key, a value or another field
//! of variable length follows its length, a `u32`.
//!
//! | tag | item | fields |
//! | --- | --- | --- |
//! | 3 | row | key, timestamp (`u64`), value |
//! | 8 | row of a deleted key | key |
//! | 9 | position of compaction: round (`u64`), key | bytes |
//! | 10 | position of compaction when some tables were written, and the tables | bytes |
//! | 11 | about how many keys have a value, and the bytes of keys and values | `u64`, `u64` |
//! | 12 | position of compaction when spans were deleted, and the spans | bytes |
//! | 13 | the tables of a run are those that the base before has: position of compaction | bytes |
//! | 14 | base of the history, whose tables follow: timestamp, its first segment | `u64`, `u64` |
//! | 15 | segments of the history: number, first and last timestamp (`u64` each), table | bytes |
//! | 16 | number of the open segment, whose writes follow | `u64` |
//! | 17 | write of a key | timestamp, key, 0 for a delete or 1 and the value |
//! | 18 | delete of a span | timestamp, its beginning, 0 or 1 and its end |
//! | 19 | a table: its name, then its blocks and its index | bytes |
//! | 32 | pin of an export, whose base and segments follow: its last timestamp | `u64` |
//! | 33 | staged chunk: its id (`u64`), its content | bytes |
//! | 34 | a table with staged chunks: its name, their ids (`u64` each) | bytes |
//!
//! An SSTable is named by its slot, the length of its blocks, the length and the checksum of its
//! index (`u32` each), its first key and its last key. An SSTable holds either rows (3, 8) or
//! writes (17, 18). Only an export has item 19, before the items that name the SSTables. The tags
//! from 32 on need cluster version 20.
//!
//! From that version on, the highest bit of the blocks' length marks an SSTable in several slots.
//! Its name continues with the size of a slot, and the numbers of the further slots (`u32` each).

use bytes::{Buf, BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::{
    MAX_COMMIT_BYTES, MAX_STORED_VALUE_BYTES, Reader, Span, WireError, check_key, put_bytes,
    take_bytes,
};

use crate::memtable::{AppliedWrite, LiveData, WriteRef};

const ROW: u8 = 3;
const DELETED: u8 = 8;
pub(crate) const CURSOR: u8 = 9;
pub(crate) const TABLES: u8 = 10;
const LIVE: u8 = 11;
pub(crate) const RANGE_TOMBSTONES: u8 = 12;
pub(crate) const SHARED_RUN: u8 = 13;
const BASE: u8 = 14;
pub(crate) const SEGMENTS: u8 = 15;
const OPEN_SEGMENT: u8 = 16;
const KEY_WRITE: u8 = 17;
const SPAN_DELETE: u8 = 18;
pub(crate) const TABLE: u8 = 19;
const PIN: u8 = 32;
pub(crate) const CHUNK: u8 = 33;
pub(crate) const CHUNK_TABLE: u8 = 34;

/// Limit on the size of a [staged](crate::Engine::stage) chunk, in bytes.
pub const MAX_CHUNK_BYTES: usize = MAX_COMMIT_BYTES + (16 << 10);

/// Bytes before the key of a row: a tag and a length.
pub(crate) const KEY_AT: usize = 5;

/// Bytes before the key of a write, which has a timestamp there too.
pub(crate) const WRITE_KEY_AT: usize = KEY_AT + 8;

/// An item of a record or an SSTable.
#[derive(Debug)]
pub(crate) enum Item {
    /// A key with its newest version, or a deleted key.
    Row {
        key: Bytes,
        row: Option<(Timestamp, Bytes)>,
    },
    Cursor(Bytes),
    Tables(Bytes),
    RangeTombstones(Bytes),
    Live(LiveData),
    SharedRun(Bytes),
    Base {
        at_ts: Timestamp,
        first_segment: u64,
    },
    Segments(Bytes),
    OpenSegment(u64),
    Write(AppliedWrite),
    SsTable(Bytes),
    Pin(Timestamp),
    Chunk(u64, Bytes),
    ChunkTable(Bytes),
}

/// Decodes items, each with its encoding.
#[derive(Debug)]
pub(crate) struct Items {
    bytes: Bytes,
    reader: Reader,
}

impl Items {
    pub(crate) fn new(bytes: Bytes) -> Self {
        Self { reader: Reader::new(bytes.clone()), bytes }
    }

    fn decode(&mut self) -> Result<Item, WireError> {
        let reader = &mut self.reader;
        Ok(match reader.u8()? {
            ROW | DELETED => {
                let mut rest = &self.bytes[..];
                let invalid = WireError::Invalid("a row is cut off, or exceeds the limits");
                let (key, row) = take_row(&mut rest).ok_or(invalid)?;
                *reader = Reader::new(self.bytes.slice(self.bytes.len() - rest.len()..));
                let row = row.map(|(ts, value)| (ts, self.bytes.slice_ref(value)));
                Item::Row { key: self.bytes.slice_ref(key), row }
            }
            CURSOR => Item::Cursor(reader.bytes()?),
            TABLES => Item::Tables(reader.bytes()?),
            RANGE_TOMBSTONES => Item::RangeTombstones(reader.bytes()?),
            LIVE => Item::Live(LiveData::decode(reader)?),
            SHARED_RUN => Item::SharedRun(reader.bytes()?),
            BASE => {
                let at_ts = Timestamp::from_bits(reader.u64()?);
                Item::Base { at_ts, first_segment: reader.u64()? }
            }
            SEGMENTS => Item::Segments(reader.bytes()?),
            OPEN_SEGMENT => Item::OpenSegment(reader.u64()?),
            tag @ (KEY_WRITE | SPAN_DELETE) => {
                let (ts, key) = (Timestamp::from_bits(reader.u64()?), reader.bytes()?);
                let other = if reader.bool()? { Some(reader.bytes()?) } else { None };
                let other_or_empty = other.as_deref().unwrap_or_default();
                let (is_valid, write) = if tag == KEY_WRITE {
                    let is_valid =
                        check_key(&key).is_ok() && other_or_empty.len() <= MAX_STORED_VALUE_BYTES;
                    (is_valid, AppliedWrite::Key(ts, key, other))
                } else {
                    let is_valid = other.as_ref().is_none_or(|end| key < *end);
                    (is_valid, AppliedWrite::DeletedSpan(ts, (key, other)))
                };
                if !is_valid {
                    return Err(WireError::Invalid("a write exceeds the limits"));
                }
                Item::Write(write)
            }
            PIN => Item::Pin(Timestamp::from_bits(reader.u64()?)),
            CHUNK => {
                let mut field = Reader::new(reader.bytes()?);
                let (id, chunk) = (field.u64()?, field.rest());
                if !(1..=MAX_CHUNK_BYTES).contains(&chunk.len()) {
                    return Err(WireError::Invalid("a staged chunk exceeds the limits"));
                }
                Item::Chunk(id, chunk)
            }
            CHUNK_TABLE => Item::ChunkTable(reader.bytes()?),
            TABLE => Item::SsTable(reader.bytes()?),
            tag => return Err(WireError::UnknownTag { what: "part of a snapshot", tag }),
        })
    }
}

impl Iterator for Items {
    type Item = Result<(Item, Bytes), WireError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.bytes.is_empty() {
            return None;
        }
        let item = match self.decode() {
            Ok(item) => item,
            Err(error) => {
                self.bytes.clear();
                return Some(Err(error));
            }
        };
        let encoded = self.bytes.split_to(self.bytes.len() - self.reader.remaining());
        Some(Ok((item, encoded)))
    }
}

/// An item of the engine in a record.
#[derive(Debug)]
pub struct RecordItem(pub(crate) Item);

impl RecordItem {
    /// Decodes the first item of `bytes`, and removes it from them.
    ///
    /// # Errors
    ///
    /// [`WireError`] if they do not begin with an item of the engine.
    pub fn take(bytes: &mut Bytes) -> Result<Self, WireError> {
        let mut items = Items::new(bytes.clone());
        let item = items.decode()?;
        bytes.advance(bytes.len() - items.reader.remaining());
        Ok(Self(item))
    }
}

/// Encodes an item with one field of variable length.
pub fn item(tag: u8, field: &[u8]) -> Bytes {
    item_start(tag, field.len(), field)
}

/// Encodes an item with one field of `field_bytes` bytes, up to the end of `start`.
fn item_start(tag: u8, field_bytes: usize, start: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(KEY_AT + start.len());
    out.put_u8(tag);
    out.put_u32_le(u32::try_from(field_bytes).expect("an item fits a part of a record"));
    out.put_slice(start);
    out.freeze()
}

/// An encoded item whose end shares the memory of others, until a part of a record needs it.
#[derive(Clone, Debug)]
pub struct SharedItem {
    start: Bytes,
    rest: Vec<Bytes>,
}

impl SharedItem {
    /// Encodes an item with one field, which consists of `start` and `rest`.
    pub(crate) fn new(tag: u8, start: &[u8], rest: Vec<Bytes>) -> Self {
        let field_bytes = start.len() + rest.iter().map(Bytes::len).sum::<usize>();
        Self { start: item_start(tag, field_bytes, start), rest }
    }

    /// Appends the item.
    pub fn put(&self, out: &mut BytesMut) {
        out.put_slice(&self.start);
        self.rest.iter().for_each(|bytes| out.put_slice(bytes));
    }

    /// Returns a copy of the item in one piece.
    pub(crate) fn joined(self) -> Bytes {
        let mut out = BytesMut::new();
        self.put(&mut out);
        out.freeze()
    }
}

impl From<Bytes> for SharedItem {
    fn from(item: Bytes) -> Self {
        Self { start: item, rest: Vec::new() }
    }
}

/// Encodes how many rows a range has whose rows are in SSTables.
pub(crate) fn live_item(live: LiveData) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u8(LIVE);
    out.put_u64_le(live.keys);
    out.put_u64_le(live.bytes);
    out.freeze()
}

/// Encodes the beginning of a base of the history.
pub(crate) fn base_item(at_ts: Timestamp, first_segment: u64) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u8(BASE);
    out.put_u64_le(at_ts.to_bits());
    out.put_u64_le(first_segment);
    out.freeze()
}

/// Encodes the number of the history's open segment.
pub(crate) fn open_segment_item(number: u64) -> Bytes {
    [&[OPEN_SEGMENT][..], &number.to_le_bytes()].concat().into()
}

/// Encodes the beginning of a pin that serves reads up to `until_ts`.
pub(crate) fn pin_item(until_ts: Timestamp) -> Bytes {
    [&[PIN][..], &until_ts.to_bits().to_le_bytes()].concat().into()
}

impl<'a> WriteRef<'a> {
    /// Returns the part of the write that lies within `bounds`, if there is one.
    pub(crate) fn within(self, bounds: &'a Span) -> Option<Self> {
        if !self.is_span {
            return bounds.holds(self.key).then_some(self);
        }
        let begin = self.key.max(&bounds.begin);
        let end = self.value.into_iter().chain(bounds.end.as_deref()).min();
        end.is_none_or(|end| begin < end).then_some(Self { key: begin, value: end, ..self })
    }

    /// Removes the first write from `bytes`. Returns `None` if they begin with none.
    #[inline]
    pub(crate) fn take(bytes: &mut &'a [u8]) -> Option<Self> {
        let tag = bytes.try_get_u8().ok().filter(|tag| matches!(*tag, KEY_WRITE | SPAN_DELETE))?;
        let ts = Timestamp::from_bits(bytes.try_get_u64_le().ok()?);
        let key = take_bytes(bytes)?;
        let value = if bytes.try_get_u8().ok()? == 0 { None } else { Some(take_bytes(bytes)?) };
        Some(Self { ts, is_span: tag == SPAN_DELETE, key, value })
    }

    /// Returns the key and the timestamp of the write at the beginning of `bytes`.
    ///
    /// # Panics
    ///
    /// If it is cut short.
    #[inline(always)]
    pub(crate) fn version_of(bytes: &'a [u8]) -> (&'a [u8], Timestamp) {
        let mut head = &bytes[1..WRITE_KEY_AT];
        let ts = Timestamp::from_bits(head.get_u64_le());
        (&bytes[WRITE_KEY_AT..][..head.get_u32_le() as usize], ts)
    }

    /// Appends the item.
    #[inline]
    pub(crate) fn put(self, out: &mut impl BufMut) {
        let mut head = [if self.is_span { SPAN_DELETE } else { KEY_WRITE }; WRITE_KEY_AT];
        head[1..9].copy_from_slice(&self.ts.to_bits().to_le_bytes());
        head[9..].copy_from_slice(&length_of(self.key));
        out.put_slice(&head);
        out.put_slice(self.key);
        let Some(value) = self.value else { return out.put_slice(&[0]) };
        let mut head = [1; 5];
        head[1..].copy_from_slice(&length_of(value));
        out.put_slice(&head);
        out.put_slice(value);
    }

    /// Returns how many bytes [`WriteRef::put`] appends.
    pub(crate) fn bytes(self) -> usize {
        WRITE_KEY_AT + 1 + self.key.len() + self.value.map_or(0, |value| 4 + value.len())
    }
}

/// Encodes the length of a field.
#[inline]
fn length_of(field: &[u8]) -> [u8; 4] {
    u32::try_from(field.len()).expect("fields are far below 4 GiB").to_le_bytes()
}

/// Appends a row: a key with its newest version, or a deleted key.
pub fn put_row(out: &mut BytesMut, key: &[u8], row: Option<(Timestamp, &Bytes)>) {
    out.extend_from_slice(&[if row.is_some() { ROW } else { DELETED }]);
    put_bytes(out, key);
    if let Some((ts, value)) = row {
        out.extend_from_slice(&ts.to_bits().to_le_bytes());
        put_bytes(out, value);
    }
}

/// A key with its newest version, or a deleted key, in the memory of its encoding.
pub(crate) type EncodedRow<'a> = (&'a [u8], Option<(Timestamp, &'a [u8])>);

/// Removes the first row from `bytes`. Returns `None` if they begin with none. Unlike [`Items`],
/// this changes no reference count.
pub(crate) fn take_row<'a>(bytes: &mut &'a [u8]) -> Option<EncodedRow<'a>> {
    let tag = bytes.try_get_u8().ok()?;
    let key = take_bytes(bytes).filter(|key| check_key(key).is_ok())?;
    match tag {
        ROW => {
            let ts = Timestamp::from_bits(bytes.try_get_u64_le().ok()?);
            let value = take_bytes(bytes).filter(|value| value.len() <= MAX_STORED_VALUE_BYTES)?;
            Some((key, Some((ts, value))))
        }
        DELETED => Some((key, None)),
        _ => None,
    }
}

/// Returns how many bytes [`put_row`] appends.
pub fn row_bytes(key: &[u8], row: Option<(Timestamp, &Bytes)>) -> usize {
    KEY_AT + key.len() + row.map_or(0, |(_, value)| 12 + value.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_round_trip_with_their_size() {
        let value = Bytes::from_static(b"value");
        let ts = Timestamp::from_physical_us(7);
        let mut out = BytesMut::new();
        for (key, row) in [(&b"a"[..], Some((ts, &value))), (b"bb", None)] {
            let before = out.len();
            put_row(&mut out, key, row);
            assert_eq!(out.len() - before, row_bytes(key, row));
        }
        let items: Vec<_> = Items::new(out.clone().freeze()).map(Result::unwrap).collect();
        let [(Item::Row { key, row }, _), (Item::Row { row: None, .. }, last)] = &items[..] else {
            panic!("{items:?}")
        };
        assert_eq!((&key[..], row), (&b"a"[..], &Some((ts, value))));
        assert_eq!(last.len(), row_bytes(b"bb", None));
        let mut rest = &out[..];
        assert_eq!(take_row(&mut rest), Some((&b"a"[..], Some((ts, &b"value"[..])))));
        assert_eq!((take_row(&mut rest), take_row(&mut rest)), (Some((&b"bb"[..], None)), None));
        assert!((0..out.len() - last.len()).all(|end| take_row(&mut &out[..end]).is_none()));
        let cut = out.freeze().slice(..9);
        let mut cut = Items::new(cut);
        assert!(cut.next().is_some_and(|item| item.is_err()) && cut.next().is_none());
    }
}
