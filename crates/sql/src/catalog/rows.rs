//! Rows and index entries as keys and values.
//!
//! A value has the number of columns, a bit for each column that it holds, and those columns. It
//! holds neither NULLs nor the columns that can be read from the key.

use std::rc::Rc;

use bigdecimal::num_bigint::BigInt;
use bytes::Bytes;

use super::{
    Index, Object,
    keys::{Keys, ROWS, read_bytes, read_integer, write_integer, write_value},
};
use crate::{
    error::{Field, Result},
    types::{Type, Value, binary, numeric},
};

/// A table, with the encoding of its rows.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    pub(crate) object: Rc<Object>,
    pub(crate) keys: Keys,
}

fn is_stored_as_integer(ty: Type) -> bool {
    use Type::{Bool, Date, Oid, Time, Timestamp, Timestamptz};
    ty.is_integer() || matches!(ty, Bool | Oid | Date | Time | Timestamp | Timestamptz)
}

impl Table {
    pub(crate) fn prefix(&self, index_number: u32) -> Vec<u8> {
        self.keys.prefix(&[self.object.id, index_number])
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

    /// Returns the key of a row in an index, and true if no other row may have that key.
    pub(crate) fn entry(&self, index: &Index, row: &[Value], row_key: &[u8]) -> (Bytes, bool) {
        let (mut key, mut is_unique) = (self.prefix(index.number), index.is_unique());
        for &(column, direction) in &index.columns {
            write_value(&row[column], direction, &mut key);
            is_unique &= !row[column].is_null();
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
        let columns = self.object.primary_key().into_iter().flat_map(|index| &index.columns);
        columns.map(|(column, _)| *column).take_while(|column| {
            let ty = self.object.columns[*column].ty;
            is_stored_as_integer(ty)
                || matches!(ty, Type::Text | Type::Varchar | Type::Bytea | Type::Uuid)
        })
    }

    pub(crate) fn encode(&self, row: &[Value]) -> Bytes {
        let (mut out, mut bytes) = (Vec::with_capacity(32), Vec::new());
        write_integer(row.len() as i64, &mut out);
        let bits = out.len();
        out.resize(bits + row.len().div_ceil(8), 0);
        for (at, (value, column)) in row.iter().zip(&self.object.columns).enumerate() {
            if value.is_null() || self.columns_in_key().any(|in_key| in_key == at) {
                continue;
            }
            out[bits + at / 8] |= 1 << (at % 8);
            match value {
                Value::Int(number) => {
                    write_integer(*number, &mut out);
                    continue;
                }
                Value::Numeric(number) => {
                    write_integer(numeric::scale(number), &mut bytes);
                    bytes.extend(number.as_bigint_and_scale().0.to_signed_bytes_be());
                }
                _ => binary::write(value, column.ty, &mut bytes),
            }
            write_integer(bytes.len() as i64, &mut out);
            out.append(&mut bytes);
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
            *slot = if bits.get(at / 8).is_none_or(|byte| byte >> (at % 8) & 1 == 0) {
                Value::Null
            } else if is_stored_as_integer(column.ty) {
                read_integer(&mut value)?.into()
            } else {
                let length = usize::try_from(read_integer(&mut value)?).ok()?;
                let mut bytes = value.split_off(..length)?;
                match column.ty {
                    _ if !is_wanted(at) => Value::Null,
                    Type::Numeric => {
                        let scale = read_integer(&mut bytes)?.try_into().ok()?;
                        numeric::scaled(BigInt::from_signed_bytes_be(bytes), scale)
                    }
                    ty => binary::parse(bytes, ty).ok()?,
                }
            };
        }
        value.is_empty().then_some(())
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
