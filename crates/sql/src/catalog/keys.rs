//! The keys of a database. Their bytes have the order of their values.
//!
//! ```text
//! 0                                    the format, and the ids of the databases
//! database  0       0      counter     the last number that was reserved
//! database  0       1                  the version of the catalog
//! database  0       1      object      a descriptor
//! database  0       2      name        an advisory lock
//! database  object  0                  the guard: the version of that descriptor
//! database  object  1      row key     the columns that the key does not give
//! database  object  index  columns     the row key, which also ends the key unless that is unique
//! ```

use bigdecimal::{BigDecimal, num_bigint::Sign};
use bytes::{BufMut, Bytes};
use palisade_access::SqlDatabases;
use palisade_wire::SQL_PREFIX;

use super::Oid;
use crate::{
    syntax::ast::Direction,
    types::{Value, jsonb_key, numeric},
};

/// The first byte of any other value lies between these two, also if it is inverted.
pub(crate) const NULL_FIRST: u8 = 0x01;
pub(crate) const NULL_LAST: u8 = 0xfe;

/// The first byte of the integer 0, and of values that begin with no integer.
const ZERO: u8 = 0x20;

/// Integers below this take one byte.
const SMALL: u8 = 0xc0;

/// The keys of the database with this id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Keys(pub(crate) Oid);

impl Keys {
    pub(crate) fn of_databases() -> Bytes {
        SqlDatabases::key()
    }

    pub(crate) fn prefix(self, numbers: &[u32]) -> Vec<u8> {
        let mut key = Vec::with_capacity(32);
        key.extend(SQL_PREFIX);
        [self.0].iter().chain(numbers).for_each(|number| write_integer((*number).into(), &mut key));
        key
    }

    /// Counters come first, so that no lock on a span of other keys covers them.
    pub(crate) fn counter(self, id: Oid) -> Bytes {
        self.prefix(&[0, 0, id]).into()
    }

    pub(crate) fn version(self) -> Bytes {
        self.prefix(&[0, 1]).into()
    }

    pub(crate) fn descriptor(self, id: Oid) -> Bytes {
        self.prefix(&[0, 1, id]).into()
    }

    pub(crate) fn advisory_lock(self, name: i128) -> Bytes {
        let mut key = self.prefix(&[0, 2]);
        key.put_i128(name);
        key.into()
    }

    pub(crate) fn guard(self, id: Oid) -> Bytes {
        self.prefix(&[id, 0]).into()
    }
}

/// The first byte gives the sign and the length: 5 is `25`, 300 is `e2 01 2c`, and -2 is `1e fe`.
pub(crate) fn write_integer(number: i64, out: &mut Vec<u8>) {
    let length = 8 - number.max(!number).leading_zeros() as u8 / 8;
    match u8::try_from(number) {
        Ok(small @ ..SMALL) => out.push(ZERO + small),
        _ => {
            out.push(if number < 0 { ZERO - 1 - length } else { ZERO + SMALL + length });
            out.extend(&number.to_be_bytes()[usize::from(8 - length)..]);
        }
    }
}

pub(crate) fn read_integer(bytes: &mut &[u8]) -> Option<i64> {
    let first = *bytes.split_off_first()?;
    let (sign, length) = match first.checked_sub(ZERO) {
        None => (-1, ZERO - 1 - first),
        Some(small @ ..SMALL) => return Some(small.into()),
        Some(large) => (0, large - SMALL),
    };
    Some(
        bytes
            .split_off(..usize::from(length))?
            .iter()
            .fold(sign, |sum, byte| sum << 8 | i64::from(*byte)),
    )
}

/// Equal values have equal bytes, and no value's bytes begin with those of another.
pub(crate) fn write_value(value: &Value, direction: Direction, out: &mut Vec<u8>) {
    let start = out.len();
    match value {
        Value::Null => {
            return out.push(if direction.has_nulls_first { NULL_FIRST } else { NULL_LAST });
        }
        Value::Int(_) | Value::Named(..) => write_integer(value.int(), out),
        Value::Float(number) => {
            out.push(ZERO);
            out.put_u64(Value::ordered_bits(*number));
        }
        Value::Numeric(number) => write_numeric(number, out),
        Value::Text(_) | Value::Bytes(_) => write_bytes(value.bytes(), out),
        Value::Padded(text) => write_bytes(text.trim_end_matches(' ').as_bytes(), out),
        Value::Jsonb(text) => write_value(&jsonb_key(text), Direction::default(), out),
        Value::Interval(interval) => {
            out.push(ZERO);
            out.put_i128(interval.total_us() ^ i128::MIN);
        }
        Value::Array(elements) => {
            out.push(ZERO);
            elements.iter().for_each(|element| write_value(element, Direction::default(), out));
            out.push(0);
        }
    }
    if direction.is_descending {
        invert(&mut out[start..]);
    }
}

fn invert(bytes: &mut [u8]) {
    bytes.iter_mut().for_each(|byte| *byte = !*byte);
}

/// A zero ends the bytes. Before it, 0 becomes `01 01`, and 1 becomes `01 02`.
fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(ZERO);
    for &byte in bytes {
        if byte < 2 { out.extend([1, byte + 1]) } else { out.push(byte) }
    }
    out.push(0);
}

pub(crate) fn read_bytes(bytes: &mut &[u8]) -> Option<Vec<u8>> {
    bytes.split_off_first()?;
    let mut content = Vec::with_capacity(bytes.len());
    loop {
        content.push(match *bytes.split_off_first()? {
            0 => return Some(content),
            1 => bytes.split_off_first()?.checked_sub(1)?,
            byte => byte,
        });
    }
}

/// Writes the sign, the magnitude and the digits.
fn write_numeric(number: &BigDecimal, out: &mut Vec<u8>) {
    out.push(match number.sign() {
        Sign::Minus => ZERO - 1,
        Sign::NoSign => return out.push(ZERO),
        Sign::Plus => ZERO + 1,
    });
    let start = out.len();
    write_integer(numeric::magnitude(number), out);
    out.extend(
        number.as_bigint_and_scale().0.magnitude().to_string().trim_end_matches('0').bytes(),
    );
    out.push(0);
    if number.sign() == Sign::Minus {
        invert(&mut out[start..]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grant_of_a_database_has_the_prefix_of_its_keys() {
        for id in [0, 1, 191, 192, 255, 256, 65_536, Oid::MAX] {
            assert_eq!(Keys(id).prefix(&[]), SqlDatabases::prefix_of(id));
        }
    }
}
