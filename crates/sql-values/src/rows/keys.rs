//! Values as keys.
//!
//! Invariants:
//! - The bytes of two values of one type have the order of those values.
//! - Equal values have equal bytes, so the key of a `numeric` lacks its scale.
//! - The bytes of no value begin with those of another, so keys of several columns keep that order.

use std::fmt;

use bytes::BufMut;

use crate::{
    characters::CharacterRules,
    decimal::{Decimal, NonFinite},
    integer_encoding::{ZERO, read_integer, write_integer},
    types::{Record, Storage, Type, Value, WithoutCatalog, jsonb_key},
};

/// The key of a NULL that comes first. Any other value begins with a higher byte.
pub const NULL_FIRST: u8 = 0x01;

/// The key of a NULL that comes last. Any other value begins with a lower byte.
pub const NULL_LAST: u8 = 0xfe;

/// Begins a value that is no integer. It lies between the two NULLs, also if it is inverted.
const START: u8 = ZERO;

/// Ends bytes or a list. It is lower than each continuation.
const END: u8 = 0;

/// Follows the elements of an array that has its own dimensions. It lies between [`END`] and each
/// further element.
const DIMENSIONS: u8 = 1;

/// Ends a record, in place of the NULLs at its end. So a key stays when its type gains a field.
const ONLY_NULLS: u8 = 0xff;

/// Within bytes, this comes before 0 and before 1, which then become 1 and 2.
const ESCAPE: u8 = 1;

/// The order of a key in an index or a sort.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Direction {
    /// True for `DESC`.
    pub is_descending: bool,
    /// True for `NULLS FIRST`, which is the default of `DESC`.
    pub has_nulls_first: bool,
}

/// Shows the words that differ from the defaults, each after a space.
impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.is_descending, self.has_nulls_first) {
            (false, false) => "",
            (false, true) => " NULLS FIRST",
            (true, true) => " DESC",
            (true, false) => " DESC NULLS LAST",
        })
    }
}

/// Appends the key of a value.
pub fn write_key(value: &Value, direction: Direction, out: &mut Vec<u8>) {
    let start = out.len();
    match value {
        Value::Null => {
            return out.push(if direction.has_nulls_first { NULL_FIRST } else { NULL_LAST });
        }
        Value::Int(_) | Value::Named(..) => write_integer(value.int(), out),
        Value::Float(number) => {
            out.push(START);
            out.put_u64(Value::ordered_bits(*number));
        }
        Value::Numeric(number) => write_numeric(number, out),
        Value::NonFinite(NonFinite::NegativeInfinity) => out.push(ZERO - 2),
        Value::NonFinite(NonFinite::Infinity) => out.push(ZERO + 2),
        Value::NonFinite(NonFinite::NaN) => out.push(ZERO + 3),
        Value::Text(_) | Value::Bytes(_) => write_bytes(value.bytes(), out),
        Value::Caseless(text) => write_bytes(CharacterRules::Unicode.lower(text).as_bytes(), out),
        Value::Padded(text) => write_bytes(text.trim_end_matches(' ').as_bytes(), out),
        Value::Jsonb(text) => write_key(&jsonb_key(text), Direction::default(), out),
        Value::Interval(interval) => {
            out.push(START);
            out.put_i128(interval.total_us() ^ i128::MIN);
        }
        Value::Array(_) | Value::Shaped(_) => write_array(value, out),
        Value::Record(record) => write_record(record, out),
    }
    if direction.is_descending {
        invert(&mut out[start..]);
    }
}

/// Appends the key of a text that is given as its bytes.
pub(crate) fn write_text_key(text: &[u8], direction: Direction, out: &mut Vec<u8>) {
    let start = out.len();
    write_bytes(text, out);
    if direction.is_descending {
        invert(&mut out[start..]);
    }
}

/// Returns true if a row leaves out a column of this type that its key has.
pub fn is_kept_by_key(ty: Type) -> bool {
    matches!(ty.declaration().storage, Storage::Integer)
        || matches!(ty, Type::Text | Type::Varchar | Type::Bytea | Type::Uuid)
}

/// Takes a value from the front of an ascending key. Its type must be [kept](is_kept_by_key).
/// Returns `None` if the bytes are damaged.
#[inline]
pub fn read_key(key: &mut &[u8], ty: Type) -> Option<Value> {
    match ty.declaration().storage {
        Storage::Integer => read_integer(key).map(Value::from),
        _ => ty.parse_binary(&read_bytes(key)?, &WithoutCatalog::DEFAULT).ok(),
    }
}

/// Like [`read_key`], for a value that may be NULL and have any direction.
pub fn read_index_key(key: &mut &[u8], ty: Type, direction: Direction) -> Option<Value> {
    if let [NULL_FIRST | NULL_LAST, rest @ ..] = *key {
        *key = rest;
        return Some(Value::Null);
    }
    if !direction.is_descending {
        return read_key(key, ty);
    }
    let mut ascending = key.to_vec();
    invert(&mut ascending);
    let mut rest = &ascending[..];
    let value = read_key(&mut rest, ty)?;
    *key = &key[key.len() - rest.len()..];
    Some(value)
}

fn invert(bytes: &mut [u8]) {
    for byte in bytes {
        *byte = !*byte;
    }
}

fn write_array(array: &Value, out: &mut Vec<u8>) {
    out.push(START);
    for element in array.array() {
        write_key(element, Direction::default(), out);
    }
    let shape = array.shape_order();
    out.push(if shape.is_empty() { END } else { DIMENSIONS });
    for number in shape {
        write_integer(number, out);
    }
}

fn write_record(record: &Record, out: &mut Vec<u8>) {
    out.push(START);
    let last = record.values().iter().rposition(|value| !value.is_null());
    for (field, value) in record.entries().take(last.map_or(0, |last| last + 1)) {
        write_integer(field.ty.oid().into(), out);
        write_key(value, Direction::default(), out);
    }
    out.push(ONLY_NULLS);
}

fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(START);
    if bytes.iter().min().is_none_or(|least| *least > ESCAPE) {
        out.extend_from_slice(bytes);
    } else {
        for &byte in bytes {
            if byte <= ESCAPE { out.extend([ESCAPE, byte + 1]) } else { out.push(byte) }
        }
    }
    out.push(END);
}

fn read_bytes(key: &mut &[u8]) -> Option<Vec<u8>> {
    key.split_off_first()?;
    let mut bytes = Vec::with_capacity(key.len());
    loop {
        bytes.push(match *key.split_off_first()? {
            END => return Some(bytes),
            ESCAPE => key.split_off_first()?.checked_sub(1)?,
            byte => byte,
        });
    }
}

/// Writes the sign, the magnitude, and the digits without trailing zeros.
fn write_numeric(number: &Decimal, out: &mut Vec<u8>) {
    let Some(magnitude) = number.magnitude() else { return out.push(ZERO) };
    let (mut small_digits, big_digits);
    let signed_digits = match number.small() {
        Some(small) => {
            small_digits = itoa::Buffer::new();
            small_digits.format(small.digits)
        }
        None => {
            big_digits = number.big().as_bigint_and_scale().0.to_string();
            &big_digits
        }
    };
    let is_negative = signed_digits.starts_with('-');
    out.push(if is_negative { ZERO - 1 } else { ZERO + 1 });
    let start = out.len();
    write_integer(magnitude, out);
    out.extend(signed_digits.trim_start_matches('-').trim_end_matches('0').as_bytes());
    out.push(END);
    if is_negative {
        invert(&mut out[start..]);
    }
}
