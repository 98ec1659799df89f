//! The entries that rows have in an index, for any type of index key.

use std::sync::Arc;

use palisade_client::{Bytes, Cause, ClientError, MAX_KEY_BYTES};

use super::{encoding::Key, layout::Layout, schema::IndexKind, value::Value};

/// The most indexes that a table may have.
pub const MAX_INDEXES: usize = 32;

/// Returns the encoded index key of a row, or `None` if the index leaves the row out.
type KeyOf<K, V> = dyn Fn(&K, &V) -> Option<Vec<u8>> + Send + Sync;

/// An index without the type of its keys.
pub struct Indexer<K, V> {
    pub(super) name: &'static str,
    pub(super) kind: IndexKind,
    pub(super) key_of: Arc<KeyOf<K, V>>,
    /// Shows an encoded index key in an error.
    pub(super) key_text: fn(&[u8]) -> String,
}

impl<K: Key, V: Value> Indexer<K, V> {
    /// Returns the key of a row's entry, or `None` if the index leaves the row out.
    pub(super) fn entry_key(
        &self,
        layout: &Layout,
        row_key: &[u8],
        (key, value): &(K, V),
    ) -> Result<Option<Bytes>, ClientError> {
        let Some(index_key) = (self.key_of)(key, value) else { return Ok(None) };
        let mut entry_key = layout.index_prefix(self.name);
        entry_key.extend(index_key);
        if !self.kind.is_unique {
            entry_key.extend(layout.primary_key(row_key));
        }
        if entry_key.len() > MAX_KEY_BYTES {
            let cause = format!(
                "its key in the index {:?} has {} bytes, and the limit is {MAX_KEY_BYTES}",
                self.name,
                entry_key.len()
            );
            return Err(layout.invalid_row::<K>(row_key, Cause::new(cause)));
        }
        Ok(Some(entry_key.into()))
    }

    /// Returns true if the row that an entry names has another index key. Only a write that
    /// bypasses the index leaves such an entry. A row that can't be decoded keeps its entry.
    pub(super) fn is_stale(
        &self,
        layout: &Layout,
        entry_key: &Bytes,
        row_key: &Bytes,
        value: &Bytes,
    ) -> bool {
        layout.decode_row(row_key, value.clone()).is_ok_and(|row| {
            self.entry_key(layout, row_key, &row).ok().flatten().as_ref() != Some(entry_key)
        })
    }

    /// Returns the error for a second row with this entry in a unique index.
    pub(super) fn duplicate(&self, layout: &Layout, entry_key: &[u8]) -> ClientError {
        let key = (self.key_text)(&entry_key[layout.index_prefix(self.name).len()..]);
        ClientError::DuplicateKey {
            table: layout.name().into(),
            index: Some(self.name.into()),
            key,
        }
    }
}

/// Returns the key of a stored row's entry for each of the indexes, in their order.
pub(super) fn entry_keys<K: Key, V: Value>(
    layout: &Layout,
    indexes: &[Indexer<K, V>],
    row_key: &Bytes,
    value: &Bytes,
) -> Result<Vec<Option<Bytes>>, ClientError> {
    let row = layout.decode_row(row_key, value.clone())?;
    indexes.iter().map(|index| index.entry_key(layout, row_key, &row)).collect()
}

impl<K, V> Clone for Indexer<K, V> {
    fn clone(&self) -> Self {
        Self { kind: self.kind.clone(), key_of: self.key_of.clone(), ..*self }
    }
}
