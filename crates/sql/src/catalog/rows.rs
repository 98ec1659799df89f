//! Rows and index entries as keys and values.
//!
//! A value has the number of columns, a bit for each column that it holds, and those columns. It
//! holds neither NULLs nor the columns that can be read from the key. Later columns take their
//! value from the descriptor.

use std::rc::Rc;

use bigdecimal::num_bigint::BigInt;
use bytes::Bytes;

use super::{
    Catalog, Index, Object, ROWS,
    keys::{read_bytes, read_integer, write_integer, write_value},
};
use crate::{
    error::{Field, Result},
    types::{Type, Value, binary, numeric},
};

/// A table, with the encoding of its rows.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    pub(crate) object: Rc<Object>,
    pub(crate) catalog: Rc<Catalog>,
}

fn is_stored_as_integer(ty: Type) -> bool {
    use Type::{Bool, Date, Oid, Time, Timestamp, Timestamptz};
    ty.is_integer() || matches!(ty, Bool | Oid | Date | Time | Timestamp | Timestamptz)
}

/// Writes an integer, or a length and bytes. Writes nothing for NULL.
pub(crate) fn write_column(value: &Value, ty: Type, out: &mut Vec<u8>) {
    let mut encoded = Vec::new();
    let bytes = match value {
        Value::Null => return,
        Value::Int(_) | Value::Named(..) => return write_integer(value.int(), out),
        Value::Text(text) | Value::Padded(text) if ty != Type::Char => text.as_bytes(),
        Value::Numeric(number) => {
            write_integer(numeric::scale(number), &mut encoded);
            encoded.extend(number.as_bigint_and_scale().0.to_signed_bytes_be());
            &encoded
        }
        _ => {
            binary::write(value, ty, &mut encoded);
            &encoded
        }
    };
    write_integer(bytes.len() as i64, out);
    out.extend(bytes);
}

impl Table {
    pub(crate) fn prefix(&self, index_number: u32) -> Vec<u8> {
        self.catalog.keys.prefix(&[self.object.id, index_number])
    }

    /// Returns the part of a row's key behind the prefix of the table.
    pub(crate) fn row_key<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        let mut rest = &key[palisade_wire::SQL_PREFIX.len()..];
        for _ in 0..3 {
            read_integer(&mut rest);
        }
        rest
    }

    pub(crate) fn key_of_row(&self, row_key: &[u8]) -> Bytes {
        let mut key = self.prefix(ROWS);
        key.extend(row_key);
        key.into()
    }

    /// Returns the key in an index for the values of a row, and true if no other row may have it.
    pub(crate) fn entry<'a>(
        &self,
        index: &Index,
        values: impl IntoIterator<Item = &'a Value>,
        row_key: &[u8],
    ) -> (Bytes, bool) {
        let (mut key, mut is_unique) = (self.prefix(index.number), index.is_unique());
        for (part, value) in index.keys.iter().zip(values) {
            write_value(value, part.direction, &mut key);
            is_unique &= !value.is_null();
        }
        if !is_unique {
            key.extend(row_key);
        }
        (key.into(), is_unique)
    }

    pub(crate) fn check_nulls(&self, row: &[Value]) -> Result<()> {
        let Object { name, columns, .. } = &*self.object;
        let Some((column, _)) =
            columns.iter().zip(row).find(|(column, value)| !column.is_nullable && value.is_null())
        else {
            return Ok(());
        };
        let error = error!(
            NotNullViolation,
            "null value in column \"{}\" of relation \"{name}\" violates not-null constraint",
            column.name
        );
        Err(error.with(Field::Table, name).with(Field::Column, &column.name))
    }

    /// Returns the first columns of the primary key, as long as the key loses nothing of them.
    fn columns_in_key(&self) -> impl Iterator<Item = usize> {
        let columns = self.object.clustered_index().into_iter().flat_map(Index::columns);
        columns.take_while(|column| {
            let ty = self.object.columns[*column].ty;
            is_stored_as_integer(ty)
                || matches!(ty, Type::Text | Type::Varchar | Type::Bytea | Type::Uuid)
        })
    }

    pub(crate) fn encode(&self, row: &[Value]) -> Bytes {
        let mut out = Vec::with_capacity(64);
        write_integer(row.len() as i64, &mut out);
        let bits = out.len();
        out.resize(bits + row.len().div_ceil(8), 0);
        for (at, (value, column)) in row.iter().zip(&self.object.columns).enumerate() {
            if value.is_null() || self.columns_in_key().any(|in_key| in_key == at) {
                continue;
            }
            out[bits + at / 8] |= 1 << (at % 8);
            write_column(value, column.ty, &mut out);
        }
        out.into()
    }

    /// Sets the wanted columns of `row`, and may set others.
    pub(crate) fn decode(
        &self,
        (key, value): (&[u8], &[u8]),
        is_wanted: impl Fn(usize) -> bool,
        row: &mut [Value],
    ) -> Result<()> {
        let decoded =
            self.decode_value(value, is_wanted, row).and_then(|()| self.decode_key(key, row));
        decoded.ok_or_else(|| {
            error!(DataCorrupted, "a row of \"{}\" does not match its columns", self.object.name)
        })
    }

    fn decode_value(
        &self,
        mut value: &[u8],
        is_wanted: impl Fn(usize) -> bool,
        row: &mut [Value],
    ) -> Option<()> {
        let count = usize::try_from(read_integer(&mut value)?).ok()?;
        let bits = value.split_off(..count.div_ceil(8))?;
        for (at, (slot, column)) in row.iter_mut().zip(&self.object.columns).enumerate() {
            *slot = if at < count && bits[at / 8] >> (at % 8) & 1 == 1 {
                self.read_column(&mut value, column.ty, is_wanted(at))?
            } else if at >= count && !column.missing.is_empty() {
                self.read_column(&mut &column.missing[..], column.ty, is_wanted(at))?
            } else {
                Value::Null
            };
        }
        value.is_empty().then_some(())
    }

    fn read_column(&self, rest: &mut &[u8], ty: Type, is_wanted: bool) -> Option<Value> {
        let number = read_integer(rest)?;
        let mut bytes = match ty {
            Type::Enum(id) => return self.catalog.enum_value(id, number.try_into().ok()?),
            _ if is_stored_as_integer(ty) => return Some(number.into()),
            _ => rest.split_off(..usize::try_from(number).ok()?)?,
        };
        Some(match ty {
            _ if !is_wanted => Value::Null,
            Type::Numeric => {
                let scale = read_integer(&mut bytes)?.try_into().ok()?;
                numeric::scaled(BigInt::from_signed_bytes_be(bytes), scale)
            }
            Type::Jsonb => Value::Jsonb(str::from_utf8(bytes.get(1..)?).ok()?.into()),
            _ => binary::parse(bytes, ty).ok()?,
        })
    }

    fn decode_key(&self, key: &[u8], row: &mut [Value]) -> Option<()> {
        let mut key = self.row_key(key);
        for at in self.columns_in_key() {
            row[at] = match self.object.columns[at].ty {
                ty if is_stored_as_integer(ty) => read_integer(&mut key)?.into(),
                ty => binary::parse(&read_bytes(&mut key)?, ty).ok()?,
            };
        }
        Some(())
    }
}
