//! Rows and index entries as keys and values.
//!
//! A value has the number of columns, a bit for each column that it holds, and those columns. It
//! holds neither NULLs nor the columns that can be read from the key. Later columns take their
//! value from the descriptor.

use std::rc::Rc;

use bytes::Bytes;
use palisade_sql_values::{
    error::{Error, Field, Result},
    integer_encoding::{read_integer, write_integer},
    rows::{
        Direction, is_kept_by_key, read_column, read_index_key, read_key, write_column, write_key,
    },
    types::{Style, Value},
};
use palisade_wire::SQL_PREFIX;

use super::{Buckets, Catalog, Column, Index, Object, ROWS};

/// A table, with the encoding of its rows.
#[derive(Clone, Debug)]
pub struct Table {
    /// Its descriptor.
    pub object: Rc<Object>,
    /// It has the id of the database, and the labels of enums.
    pub catalog: Rc<Catalog>,
}

/// Returns true if the bits at the start of a value state that it holds a column.
#[inline]
pub(crate) fn is_stored(bits: &[u8], position: usize) -> bool {
    bits[position / 8] >> (position % 8) & 1 == 1
}

/// Returns the part of a key behind the numbers of the database, the table and the index, and
/// behind its bucket.
#[inline]
fn columns_of(key: &[u8], buckets: Option<Buckets>) -> &[u8] {
    let mut rest = &key[SQL_PREFIX.len()..];
    for _ in 0..3 {
        read_integer(&mut rest);
    }
    if buckets.is_some() {
        rest.split_off_first();
    }
    rest
}

impl Table {
    /// Returns the beginning of the keys of an index. A bucket follows it, if the index has any.
    pub fn prefix(&self, index_number: u32) -> Vec<u8> {
        self.catalog.keys.prefix(&[self.object.id, index_number])
    }

    /// Returns the part of a row's key that has its primary key, or its hidden one.
    pub fn row_key<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        columns_of(key, self.object.buckets)
    }

    /// Returns the bucket in the key of a row, or 0 if the rows have none.
    pub(crate) fn bucket_of_row(&self, key: &[u8]) -> u8 {
        let bucket = self.object.buckets.and_then(|_| columns_of(key, None).first());
        bucket.copied().unwrap_or(0)
    }

    /// Returns the whole key for a [row key](Table::row_key).
    pub fn key_of_row(&self, row_key: &[u8]) -> Bytes {
        let mut key = self.prefix(ROWS);
        let start = key.len();
        key.extend(row_key);
        if let Some(buckets) = self.object.buckets {
            buckets.insert_into(&mut key, start);
        }
        key.into()
    }

    /// Returns the key in an index for the values of a row, and true if no other row may have it.
    pub fn entry<'a>(
        &self,
        index: &Index,
        values: impl IntoIterator<Item = &'a Value>,
        row_key: &[u8],
    ) -> (Bytes, bool) {
        let (mut key, mut is_unique) = (self.prefix(index.number), index.has_unique_entries());
        let start = key.len();
        for (part, value) in index.keys.iter().zip(values) {
            write_key(value, part.direction, &mut key);
            is_unique &= !value.is_null() || index.has_equal_nulls;
        }
        if let Some(buckets) = self.object.buckets_of(index) {
            buckets.insert_into(&mut key, start);
        }
        if !is_unique {
            key.extend(row_key);
        }
        (key.into(), is_unique)
    }

    /// Fails with `23502` if a row has a NULL in a column that may have none.
    pub fn check_nulls(&self, row: &[Value], style: &Style) -> Result<()> {
        let Object { name, columns, .. } = &*self.object;
        let mut values = columns.iter().zip(row);
        let violated = values.find(|(column, value)| !column.is_nullable && value.is_null());
        let Some((column, _)) = violated else { return Ok(()) };
        let error = error!(
            NotNullViolation,
            "null value in column \"{}\" of relation \"{name}\" violates not-null constraint",
            column.name
        );
        Err(self.with_failing_row(error, row, style).with(Field::Column, &column.name))
    }

    /// Adds the table and a row to the error of a constraint. Long values are cut.
    pub fn with_failing_row(&self, error: Error, row: &[Value], style: &Style) -> Error {
        const MAX_SHOWN_BYTES: usize = 64;
        let show = |(position, column): (usize, &Column)| {
            let text = column.ty.describe(&row[position], style);
            let shown = &text[..text.floor_char_boundary(MAX_SHOWN_BYTES)];
            [shown, if shown.len() < text.len() { "..." } else { "" }].concat()
        };
        let values = self.object.live_columns().map(show).collect::<Vec<_>>().join(", ");
        let error = error.with(Field::Detail, format_args!("Failing row contains ({values})."));
        self.catalog.with_table(error, &self.object)
    }

    /// Returns the first columns of the primary key, as long as the key loses nothing of them.
    pub(crate) fn columns_in_key(&self) -> impl Iterator<Item = usize> {
        let columns = self.object.clustered_index().into_iter().flat_map(Index::columns);
        columns.take_while(|position| is_kept_by_key(self.object.columns[*position].ty))
    }

    /// Returns the first columns of an index, as long as its keys lose nothing of them.
    pub(crate) fn columns_in_index<'a>(
        &'a self,
        index: &'a Index,
    ) -> impl Iterator<Item = (usize, Direction)> {
        let columns = index.keys.iter().map_while(|key| Some((key.column()?, key.direction)));
        columns.take_while(|(position, _)| is_kept_by_key(self.object.columns[*position].ty))
    }

    /// Returns the columns that can be read from an entry of an index.
    pub(crate) fn columns_in_entry<'a>(&'a self, index: &'a Index) -> impl Iterator<Item = usize> {
        self.columns_in_index(index).map(|(position, _)| position).chain(self.columns_in_key())
    }

    /// Returns the columns with which the keys of an index begin, as long as they ascend and lose
    /// nothing. `None` stands for the rows.
    pub(crate) fn ascending_key_columns(&self, index: Option<&Index>) -> Vec<usize> {
        let Some(index) = index else { return self.columns_in_key().collect() };
        let columns = self.columns_in_index(index);
        let ascending = columns.take_while(|(_, direction)| !direction.is_descending);
        ascending.map(|(position, _)| position).collect()
    }

    /// Sets the columns of `row` that an entry of an index has. Fails with `XX001` for damaged
    /// bytes.
    pub fn decode_entry(
        &self,
        index: &Index,
        (key, row_key): (&[u8], &[u8]),
        row: &mut [Value],
    ) -> Result<()> {
        let mut key = columns_of(key, index.buckets);
        let decoded = self.columns_in_index(index).try_for_each(|(position, direction)| {
            row[position] = read_index_key(&mut key, self.object.columns[position].ty, direction)?;
            Some(())
        });
        decoded.and_then(|()| self.decode_row_key(row_key, row)).ok_or_else(|| {
            error!(DataCorrupted, "an entry of \"{}\" does not match its columns", index.name)
        })
    }

    /// Returns the stored value of a row.
    pub fn encode(&self, row: &[Value]) -> Bytes {
        let mut out = Vec::with_capacity(64);
        write_integer(row.len() as i64, &mut out);
        let bits = out.len();
        out.resize(bits + row.len().div_ceil(8), 0);
        for (position, (value, column)) in row.iter().zip(&self.object.columns).enumerate() {
            if value.is_null() || self.columns_in_key().any(|in_key| in_key == position) {
                continue;
            }
            out[bits + position / 8] |= 1 << (position % 8);
            write_column(value, column.ty, &*self.catalog, &mut out);
        }
        out.into()
    }

    /// Sets the wanted columns of `row`, and may set others. Fails with `XX001` for damaged bytes.
    pub fn decode(
        &self,
        (key, value): (&[u8], &[u8]),
        is_wanted: impl Fn(usize) -> bool,
        row: &mut [Value],
    ) -> Result<()> {
        let decoded = self
            .decode_value(value, is_wanted, row)
            .and_then(|()| self.decode_row_key(self.row_key(key), row));
        decoded.ok_or_else(|| self.damage())
    }

    /// Returns the error for a row that can't be decoded.
    pub(crate) fn damage(&self) -> Error {
        error!(DataCorrupted, "a row of \"{}\" does not match its columns", self.object.name)
    }

    fn decode_value(
        &self,
        mut value: &[u8],
        is_wanted: impl Fn(usize) -> bool,
        row: &mut [Value],
    ) -> Option<()> {
        let count = usize::try_from(read_integer(&mut value)?).ok()?;
        let bits = value.split_off(..count.div_ceil(8))?;
        for (position, (slot, column)) in row.iter_mut().zip(&self.object.columns).enumerate() {
            let read = |bytes| read_column(bytes, column.ty, is_wanted(position), &*self.catalog);
            *slot = if position < count && is_stored(bits, position) {
                read(&mut value)?
            } else if position >= count && !column.missing.is_empty() {
                read_column(&mut &column.missing[..], column.ty, true, &*self.catalog)?
            } else {
                Value::Null
            };
        }
        value.is_empty().then_some(())
    }

    fn decode_row_key(&self, mut key: &[u8], row: &mut [Value]) -> Option<()> {
        for position in self.columns_in_key() {
            row[position] = read_key(&mut key, self.object.columns[position].ty)?;
        }
        Some(())
    }
}
