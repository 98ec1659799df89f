//! The answer of a program: its rows in one buffer, and its totals.

use std::iter;

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;

use super::{
    number::{MAX_SCALE, Subtotal},
    valid::MAX_TOTALS,
};
use crate::{
    Decode, Encode, Reader, WireError, put_bytes,
    scan::{optional, put_optional},
};

/// Keys with their values. Each of the two follows its length as a little-endian `u32`.
///
/// The buffer ends with a whole row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PackedRows(pub(super) Bytes);

/// The result of a program over a part of a span. It may be empty although `resume` is set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackedPage {
    /// The timestamp of the state that was read.
    pub at_ts: Timestamp,
    /// The rows that the program has read, including those that it has dropped or counted.
    pub scanned_rows: u32,
    /// Those of them that it has added to its totals.
    pub counted_rows: u32,
    /// The rows that it returns, in the order of the scan.
    pub rows: PackedRows,
    /// One for each [total](super::Program::totals). They include none of `rows`.
    pub totals: Vec<Subtotal>,
    /// See [`Page::resume`](crate::Page::resume).
    pub resume: Option<Bytes>,
}

#[inline]
fn take_part<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (part, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *bytes = rest;
    Some(part)
}

impl PackedRows {
    /// Returns each key with its value.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> + Clone {
        let mut rest = &self.0[..];
        iter::from_fn(move || Some((take_part(&mut rest)?, take_part(&mut rest)?)))
    }

    /// Returns the size of the buffer.
    pub fn bytes(&self) -> usize {
        self.0.len()
    }
}

impl Decode for PackedRows {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let buffer = reader.bytes()?;
        let mut rest = &buffer[..];
        while !rest.is_empty() {
            let value = take_part(&mut rest).and_then(|_| take_part(&mut rest));
            value.ok_or(WireError::Invalid("a page ends within a row"))?;
        }
        Ok(Self(buffer))
    }
}

impl Decode for Subtotal {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let count = reader.u32()?;
        let digits = i128::from_le_bytes(reader.array()?);
        match reader.u8()? {
            scale @ ..=MAX_SCALE => Ok(Self { count, digits, scale }),
            _ => Err(WireError::Invalid("the scale of a total is too high")),
        }
    }
}

impl Encode for PackedPage {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.at_ts.to_bits());
        out.put_u32_le(self.scanned_rows);
        out.put_u32_le(self.counted_rows);
        put_optional(out, self.resume.as_ref());
        out.put_u8(self.totals.len().try_into().expect("a program has fewer totals"));
        for Subtotal { count, digits, scale } in &self.totals {
            out.put_u32_le(*count);
            out.put_i128_le(*digits);
            out.put_u8(*scale);
        }
        put_bytes(out, &self.rows.0);
    }
}

impl Decode for PackedPage {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let at_ts = Timestamp::from_bits(reader.u64()?);
        let (scanned_rows, counted_rows) = (reader.u32()?, reader.u32()?);
        let resume = optional(reader)?;
        let totals = match usize::from(reader.u8()?) {
            count @ ..=MAX_TOTALS => reader.list(count)?,
            _ => return Err(WireError::Invalid("a page has too many totals")),
        };
        let rows = PackedRows::decode(reader)?;
        Ok(Self { at_ts, scanned_rows, counted_rows, rows, totals, resume })
    }
}
