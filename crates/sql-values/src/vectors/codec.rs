//! Any value as bytes, for the rows that a statement sorts or spills.
//!
//! The bytes outlast neither their statement nor their codec, so they are no data format. A value
//! is a tag and its parts, and comes back identical.

use std::rc::Rc;

use bytes::{Buf, BufMut};

use super::{column::Column, datum::Datum, vector::Vector};
use crate::{
    decimal::{Decimal, NonFinite, Small},
    integer_encoding::{read_integer, write_integer},
    time::Interval,
    types::{Dimension, Field, Record, Value},
};

const NULL: u8 = 0;
const INT: u8 = 1;
const SMALL_DECIMAL: u8 = 2;
const TEXT: u8 = 3;
const PADDED: u8 = 4;
const FLOAT: u8 = 5;
const BIG_DECIMAL: u8 = 6;
const NON_FINITE: u8 = 7;
const CASELESS: u8 = 8;
const JSONB: u8 = 9;
const BYTES: u8 = 10;
const INTERVAL: u8 = 11;
const NAMED: u8 = 12;
const ARRAY: u8 = 13;
const SHAPED_ARRAY: u8 = 14;
const RECORD: u8 = 15;

/// Writes values, and reads those that it has written.
#[derive(Clone, Debug, Default)]
pub struct RowCodec {
    /// A record names its fields by their position in this list.
    record_types: Vec<Rc<[Field]>>,
}

#[inline]
fn write_sized(tag: u8, bytes: &[u8], out: &mut Vec<u8>) {
    out.push(tag);
    write_integer(bytes.len() as i64, out);
    out.extend_from_slice(bytes);
}

#[inline]
fn read_count(bytes: &mut &[u8]) -> Option<usize> {
    read_integer(bytes)?.try_into().ok()
}

#[inline]
fn read_sized<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = read_count(bytes)?;
    bytes.split_off(..length)
}

#[inline]
fn read_text<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    str::from_utf8(read_sized(bytes)?).ok()
}

/// Returns `None` for the tags of other values, and then takes nothing.
#[inline(always)]
fn read_datum<'a>(tag: u8, bytes: &mut &'a [u8]) -> Option<Datum<'a>> {
    Some(match tag {
        NULL => Datum::Null,
        INT => Datum::Int(read_integer(bytes)?),
        SMALL_DECIMAL => Datum::Decimal(Small::new(read_integer(bytes)?, read_integer(bytes)?)?),
        TEXT => Datum::Text(read_text(bytes)?),
        PADDED => Datum::Padded(read_text(bytes)?),
        _ => return None,
    })
}

impl RowCodec {
    /// Appends the value that a column has in a row.
    #[inline]
    pub fn write(&mut self, column: &Column, row: usize, out: &mut Vec<u8>) {
        self.write_datum(column.datum(row), out);
    }

    #[inline]
    fn write_datum(&mut self, datum: Datum<'_>, out: &mut Vec<u8>) {
        match datum {
            Datum::Null => out.push(NULL),
            Datum::Int(number) => {
                out.push(INT);
                write_integer(number, out);
            }
            Datum::Decimal(Small { digits, scale }) => {
                out.push(SMALL_DECIMAL);
                write_integer(digits, out);
                write_integer(scale.into(), out);
            }
            Datum::Text(text) => write_sized(TEXT, text.as_bytes(), out),
            Datum::Padded(text) => write_sized(PADDED, text.as_bytes(), out),
            Datum::Other(value) => self.write_other(value, out),
        }
    }

    fn write_other(&mut self, value: &Value, out: &mut Vec<u8>) {
        match value {
            Value::Float(number) => {
                out.push(FLOAT);
                out.put_f64_le(*number);
            }
            Value::Numeric(number) => {
                let mut digits = Vec::new();
                number.write_digit_bytes(&mut digits);
                write_sized(BIG_DECIMAL, &digits, out);
                write_integer(number.scale(), out);
            }
            Value::NonFinite(number) => out.extend([NON_FINITE, *number as u8]),
            Value::Caseless(text) => write_sized(CASELESS, text.as_bytes(), out),
            Value::Jsonb(text) => write_sized(JSONB, text.as_bytes(), out),
            Value::Bytes(bytes) => write_sized(BYTES, bytes, out),
            Value::Interval(interval) => {
                out.push(INTERVAL);
                interval.parts().into_iter().for_each(|part| write_integer(part as i64, out));
            }
            Value::Named(number, name) => {
                write_sized(NAMED, name.as_bytes(), out);
                out.put_u32_le(*number);
            }
            Value::Array(elements) => self.write_list(ARRAY, elements, out),
            Value::Shaped(_) => {
                self.write_list(SHAPED_ARRAY, value.array(), out);
                let dimensions = value.dimensions();
                write_integer(dimensions.len() as i64, out);
                for Dimension { lower, length } in dimensions {
                    write_integer(lower, out);
                    write_integer(length as i64, out);
                }
            }
            Value::Record(record) => {
                self.write_list(RECORD, record.values(), out);
                write_integer(self.number_of(record.fields()) as i64, out);
            }
            Value::Null | Value::Int(_) | Value::Text(_) | Value::Padded(_) => {
                unreachable!("a datum has its own variant for it")
            }
        }
    }

    fn write_list(&mut self, tag: u8, values: &[Value], out: &mut Vec<u8>) {
        out.push(tag);
        write_integer(values.len() as i64, out);
        values.iter().for_each(|value| self.write_datum(Datum::of(value), out));
    }

    fn number_of(&mut self, fields: &[Field]) -> usize {
        self.record_types.iter().position(|known| **known == *fields).unwrap_or_else(|| {
            self.record_types.push(fields.into());
            self.record_types.len() - 1
        })
    }

    /// Moves a value from the front of some bytes to each vector.
    ///
    /// # Panics
    ///
    /// If this codec has not written those bytes.
    #[inline]
    pub fn read_row(&self, bytes: &mut &[u8], vectors: &mut [Vector]) {
        const IS_OWN: &str = "the codec has written the row";
        for vector in vectors {
            let tag = *bytes.split_off_first().expect(IS_OWN);
            match read_datum(tag, bytes) {
                Some(datum) => vector.push_datum(datum),
                None => vector.push(self.read_other(tag, bytes).expect(IS_OWN)),
            }
        }
    }

    fn read_other(&self, tag: u8, bytes: &mut &[u8]) -> Option<Value> {
        Some(match tag {
            FLOAT => Value::Float(bytes.try_get_f64_le().ok()?),
            BIG_DECIMAL => {
                let digits = read_sized(bytes)?;
                Decimal::from_digit_bytes(digits, read_integer(bytes)?.try_into().ok()?).into()
            }
            NON_FINITE => (*NonFinite::ALL.get(usize::from(*bytes.split_off_first()?))?).into(),
            CASELESS => Value::Caseless(read_text(bytes)?.into()),
            JSONB => Value::Jsonb(read_text(bytes)?.into()),
            BYTES => read_sized(bytes)?.into(),
            INTERVAL => {
                let (months, days) = (read_integer(bytes)?, read_integer(bytes)?);
                Interval::new(months, days, read_integer(bytes)?).ok()?.into()
            }
            NAMED => {
                let name = read_text(bytes)?;
                Value::Named(bytes.try_get_u32_le().ok()?, name.into())
            }
            ARRAY => Value::Array(self.read_list(bytes)?.into()),
            SHAPED_ARRAY => {
                let (elements, mut dimensions) = (self.read_list(bytes)?, Vec::new());
                for _ in 0..read_count(bytes)? {
                    let lower = read_integer(bytes)?;
                    dimensions.push(Dimension { lower, length: read_count(bytes)? });
                }
                Value::with_dimensions(dimensions, elements).ok()?
            }
            RECORD => {
                let values = self.read_list(bytes)?;
                Record::new(self.record_types.get(read_count(bytes)?)?.clone(), values).ok()?.into()
            }
            _ => return None,
        })
    }

    fn read_list(&self, bytes: &mut &[u8]) -> Option<Vec<Value>> {
        let count = read_count(bytes)?;
        let read = |_| {
            let tag = *bytes.split_off_first()?;
            read_datum(tag, bytes).map(Datum::to_value).or_else(|| self.read_other(tag, bytes))
        };
        (0..count).map(read).collect()
    }
}
