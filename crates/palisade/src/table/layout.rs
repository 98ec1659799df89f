//! The place of a table in the key space, and the conversion of its rows.
//!
//! ```text
//! key                                       value
//! NAME 00 01 KEY                            the row's value
//! NAME 00 02                                the schema
//! NAME 00 02 b                              the progress of an index build
//! NAME 00 03 INDEX 00 01 INDEX_KEY          KEY, in a unique index
//! NAME 00 03 INDEX 00 01 INDEX_KEY KEY      KEY, in any other index
//! ```
//!
//! Within a name, `00` is written as `00 ff`. So no key of one table is a key of another, and the
//! three parts of a table are adjacent: they share a range unless a split key divides the table.

use palisade_client::{Bytes, Cause, ClientError};

use super::{
    encoding::{Key, KeyFor, decode_whole, key_text},
    key_like::KeyLike,
    value::Value,
};
use crate::names::Tag;

const PARTS: [Tag; 3] = [Tag::TableRows, Tag::TableSchema, Tag::TableIndexes];

/// A key of up to this size is encoded without a reallocation.
const USUAL_KEY_BYTES: usize = 24;

/// The keys of one table.
#[derive(Debug)]
pub(super) struct Layout {
    name: String,
    row_prefix: Vec<u8>,
    schema_key: Bytes,
}

/// Returns the beginning of the keys of one part of a table.
fn part_prefix(name: &str, part: Tag) -> Vec<u8> {
    let mut prefix = Vec::new();
    KeyFor::<String>::encode(name, &mut prefix);
    // An encoded string ends with `00 01`.
    prefix.pop();
    prefix.extend(part.bytes());
    prefix
}

/// Returns the prefixes of all keys of a table: those of its rows, its schema and its indexes. A
/// role that grants them grants the table, and no key of another one.
///
/// A write of an opened table checks its schema, so it needs the right to read as well.
///
/// # Examples
///
/// ```
/// assert_eq!(palisade::table_prefixes("stock"), ["stock\0\x01", "stock\0\x02", "stock\0\x03"]);
/// ```
pub fn table_prefixes(name: &str) -> Vec<Bytes> {
    PARTS.map(|part| part_prefix(name, part).into()).into()
}

impl Layout {
    pub(super) fn new(name: &str) -> Self {
        let row_prefix = part_prefix(name, Tag::TableRows);
        let schema_key = part_prefix(name, Tag::TableSchema).into();
        Self { name: name.to_owned(), row_prefix, schema_key }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn row_prefix(&self) -> &[u8] {
        &self.row_prefix
    }

    pub(super) fn schema_key(&self) -> &Bytes {
        &self.schema_key
    }

    pub(super) fn build_key(&self) -> Bytes {
        [&self.schema_key[..], b"b"].concat().into()
    }

    /// Returns the beginning of the entries of all indexes.
    pub(super) fn indexes_prefix(&self) -> Vec<u8> {
        part_prefix(&self.name, Tag::TableIndexes)
    }

    /// Returns the beginning of the entries of one index.
    pub(super) fn index_prefix(&self, index: &str) -> Vec<u8> {
        let mut prefix = self.indexes_prefix();
        KeyFor::<String>::encode(index, &mut prefix);
        prefix
    }

    pub(super) fn row_key<K>(&self, key: &impl KeyLike<K>) -> Bytes {
        let mut bytes = Vec::with_capacity(self.row_prefix.len() + USUAL_KEY_BYTES);
        bytes.extend_from_slice(&self.row_prefix);
        key.append_key(&mut bytes);
        bytes.into()
    }

    /// Returns a row's key without the table's prefix. It is the value of the row's index entries.
    pub(super) fn primary_key<'a>(&self, row_key: &'a [u8]) -> &'a [u8] {
        &row_key[self.row_prefix.len()..]
    }

    /// Reverses [`Layout::primary_key`].
    pub(super) fn row_key_of(&self, primary_key: &[u8]) -> Bytes {
        [&self.row_prefix, primary_key].concat().into()
    }

    /// Decodes any key and value of the database as a row of this table.
    pub(super) fn decode_row<K: Key, V: Value>(
        &self,
        row_key: &Bytes,
        value: Bytes,
    ) -> Result<(K, V), ClientError> {
        let key = row_key.strip_prefix(self.row_prefix()).and_then(decode_whole);
        let key = key.ok_or_else(|| self.wrong_type(Some(row_key)))?;
        let value =
            V::decode_stored(value).map_err(|cause| self.undecodable::<K>(row_key, cause))?;
        Ok((key, value))
    }

    /// Decodes the result of a read of one of this table's keys.
    pub(super) fn decode_found<K: Key, V: Value>(
        &self,
        row_key: &Bytes,
        found: Option<Bytes>,
    ) -> Result<Option<V>, ClientError> {
        let value = found.map(V::decode_stored).transpose();
        value.map_err(|cause| self.undecodable::<K>(row_key, cause))
    }

    fn undecodable<K: Key>(&self, row_key: &Bytes, cause: Option<Cause>) -> ClientError {
        match cause {
            Some(cause) => self.invalid_row::<K>(row_key, cause),
            None => self.wrong_type(Some(row_key)),
        }
    }

    pub(super) fn wrong_type(&self, row_key: Option<&Bytes>) -> ClientError {
        ClientError::WrongType { table: self.name.clone(), key: row_key.cloned() }
    }

    pub(super) fn invalid_row<K: Key>(&self, row_key: &[u8], cause: Cause) -> ClientError {
        let key = key_text::<K>(self.primary_key(row_key));
        ClientError::InvalidRow { table: self.name.clone(), key, cause }
    }

    pub(super) fn duplicate_row<K: Key>(&self, row_key: &[u8]) -> ClientError {
        let key = key_text::<K>(self.primary_key(row_key));
        ClientError::DuplicateKey { table: self.name.clone(), index: None, key }
    }

    pub(super) fn mismatch(&self, reason: impl Into<String>) -> ClientError {
        ClientError::SchemaMismatch { table: self.name.clone(), reason: reason.into() }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::select};

    use super::*;

    proptest! {
        #[test]
        fn parts_of_tables_never_overlap(
            one in ("[\0-\u{3}]{0,3}", select(&PARTS)),
            other in ("[\0-\u{3}]{0,3}", select(&PARTS)),
        ) {
            let overlaps = part_prefix(&one.0, one.1).starts_with(&part_prefix(&other.0, other.1));
            prop_assert_eq!(overlaps, one == other);
        }
    }
}
