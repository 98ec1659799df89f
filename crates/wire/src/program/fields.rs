//! Reads the keys and the values of SQL's rows, whose formats are frozen. Each function returns
//! `None` for bytes that are damaged, or that a program does not handle.
//!
//! ```text
//! key      prefix   field   field …        an integer, 01 or fe for NULL, or 20 string 00
//! value    count   bits   column …         an integer, or a length and bytes, for each set bit
//! ```

use super::{
    definition::{Column, Format},
    number::{MAX_SCALE, Number},
    valid::MAX_COMPARED_BYTES,
};
use crate::sql_row::{Parts, ZERO, append_digits, take_integer, take_string};

/// The keys of NULL.
const NULL_FIRST: u8 = 0x01;
const NULL_LAST: u8 = 0xfe;

/// Within a key, these end a string, and precede its bytes 0 and 1.
const END: u8 = 0;
const ESCAPE: u8 = 1;

/// The content of a field in one row.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cell {
    Null,
    Number(Number),
    /// Its place in the key or in the value.
    String {
        start: u32,
        len: u32,
    },
    Opaque,
}

impl Cell {
    /// Returns the cell of a string that is a part of `whole`.
    #[inline]
    fn of_string(string: &[u8], whole: &[u8]) -> Option<Self> {
        let start = u32::try_from(string.as_ptr().addr() - whole.as_ptr().addr()).ok()?;
        (string.len() <= MAX_COMPARED_BYTES)
            .then_some(Self::String { start, len: string.len() as u32 })
    }
}

/// A numeric that is not finite has a negative scale.
#[inline]
fn numeric_of(mut stored: &[u8]) -> Option<Number> {
    let scale =
        u8::try_from(take_integer(&mut stored)?).ok().filter(|scale| *scale <= MAX_SCALE)?;
    let sign_bits = i64::from(stored.first()?.cast_signed() >> 7);
    Some(Number { digits: append_digits(sign_bits, stored)?, scale })
}

/// Sets a cell for each of the first fields of a key.
#[inline]
pub(super) fn read_key(
    key: &[u8],
    prefix_bytes: usize,
    formats: &[Format],
    cells: &mut [Cell],
) -> Option<()> {
    let mut rest = key.get(prefix_bytes..)?;
    for (format, cell) in formats.iter().zip(cells) {
        *cell = if let [NULL_FIRST | NULL_LAST, later @ ..] = rest {
            rest = later;
            Cell::Null
        } else if *format == Format::Integer {
            Cell::Number(take_integer(&mut rest)?.into())
        } else {
            let ended = rest.strip_prefix(&[ZERO])?;
            let (string, later) = ended.split_at(ended.iter().position(|byte| *byte == END)?);
            rest = &later[1..];
            match format {
                Format::Opaque => Cell::Opaque,
                _ if string.contains(&ESCAPE) => return None,
                _ => Cell::of_string(string, key)?,
            }
        };
    }
    Some(())
}

/// Sets a cell for each of the first columns of a value. Only the catalog knows the value of a
/// column that is newer than the row, so that yields `None`.
#[inline]
pub(super) fn read_value(value: &[u8], formats: &[Format], cells: &mut [Cell]) -> Option<()> {
    let mut parts = Parts::of(value).filter(|parts| parts.count >= formats.len())?;
    for (position, (format, cell)) in formats.iter().zip(cells).enumerate() {
        if !parts.has(position) {
            *cell = Cell::Null;
            continue;
        }
        let rest = &mut parts.columns;
        *cell = match format {
            Format::Integer => Cell::Number(take_integer(rest)?.into()),
            Format::Numeric => Cell::Number(numeric_of(take_string(rest)?)?),
            Format::Bytes => Cell::of_string(take_string(rest)?, value)?,
            Format::Padded => Cell::of_string(without_padding(take_string(rest)?)?, value)?,
            Format::Opaque => take_string(rest).map(|_| Cell::Opaque)?,
        };
    }
    Some(())
}

fn without_padding(string: &[u8]) -> Option<&[u8]> {
    if string.len() > MAX_COMPARED_BYTES {
        return None;
    }
    Some(&string[..string.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1)])
}

/// Appends a value that has only the kept columns. It may have appended a part if it fails.
#[inline]
pub(super) fn project(value: &[u8], columns: &[Column], out: &mut Vec<u8>) -> Option<()> {
    let mut parts = Parts::of(value)?;
    out.extend_from_slice(&value[..value.len() - parts.columns.len()]);
    let first_bits = out.len() - parts.bits.len();
    out[first_bits..].fill(0);
    for (position, column) in columns.iter().enumerate().take(parts.count) {
        if !parts.has(position) {
            continue;
        }
        let before = parts.columns;
        if column.is_integer {
            take_integer(&mut parts.columns)?;
        } else {
            take_string(&mut parts.columns)?;
        }
        if column.is_kept {
            out[first_bits + position / 8] |= 1 << (position % 8);
            out.extend_from_slice(&before[..before.len() - parts.columns.len()]);
        }
    }
    Some(())
}
