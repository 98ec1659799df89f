//! Writes rows together with their index entries.
//!
//! Invariants:
//! - A write of an opened table commits only while the recorded schema is the declared one. So a
//!   program that was started before an index was added can't leave rows out of it.
//! - A write buffers its row and all of its entries, or nothing: every read and check comes first.
//!   So a transaction may continue after an error, or after the future was dropped.
//! - A write locks the entry of a unique index before it takes it, even if the entry is absent. Of
//!   two concurrent writes of one index key, the second waits or runs again, and sees the first.

use std::{slice, sync::Arc};

use palisade_client::{
    Bytes, Client, ClientError, Commit, Committed, Expected, Expiry, Savepoint, Transaction,
};

use super::{
    encoding::Key,
    index_entries::{Indexer, entry_keys},
    layout::Layout,
    schema::Schema,
    source::Locking,
    value::Value,
};

/// A change of one row, with its encoded value.
pub(super) enum RowChange {
    Put(Bytes),
    /// A put that requires the row to be absent.
    Insert(Bytes),
    /// A put whose row and index entries expire.
    Expiring(Bytes, Expiry),
    Delete,
}

impl RowChange {
    fn value(&self) -> Option<&Bytes> {
        match self {
            Self::Put(value) | Self::Insert(value) | Self::Expiring(value, _) => Some(value),
            Self::Delete => None,
        }
    }
}

/// The writes of one table.
pub(super) struct Writer<K, V> {
    layout: Arc<Layout>,
    /// The bytes of the declared schema. `None` for `Table::unchecked`, which checks nothing.
    schema: Option<Bytes>,
    indexes: Vec<Indexer<K, V>>,
    /// True if index entries may expire.
    may_expire: bool,
}

impl<K: Key, V: Value> Writer<K, V> {
    pub(super) fn unchecked(layout: Arc<Layout>) -> Self {
        Self { layout, schema: None, indexes: Vec::new(), may_expire: false }
    }

    pub(super) fn new(layout: Arc<Layout>, schema: &Schema, indexes: Vec<Indexer<K, V>>) -> Self {
        Self { layout, schema: Some(schema.to_bytes()), indexes, may_expire: schema.may_expire }
    }

    /// Returns the bytes of the declared schema, if the table was opened.
    pub(super) fn schema(&self) -> Option<Bytes> {
        self.schema.clone()
    }

    /// Commits one change: with one call if the table has no index, else as a transaction.
    pub(super) async fn commit(
        &self,
        client: &Client,
        row_key: Bytes,
        change: RowChange,
    ) -> Result<Committed, ClientError> {
        if self.indexes.is_empty() {
            match self.commit_row(client, &row_key, &change).await {
                // The transaction below names the cause.
                Err(ClientError::ConditionFailed { .. }) => {}
                result => return result,
            }
        }
        let write = async |tx: &mut Transaction| self.write(tx, &row_key, &change).await;
        // Boxed, so that the future of a write without indexes stays small.
        let ((), committed) = Box::pin(client.transact_committed(write)).await?;
        Ok(committed.expect("the transaction has written a row"))
    }

    async fn commit_row(
        &self,
        client: &Client,
        row_key: &Bytes,
        change: &RowChange,
    ) -> Result<Committed, ClientError> {
        let Some(schema) = &self.schema else {
            return match change {
                RowChange::Put(value) => client.put(row_key, value).await,
                RowChange::Insert(value) => client.insert(row_key, value).await,
                RowChange::Expiring(value, expiry) => {
                    client.put_expiring(row_key, value, *expiry).await
                }
                RowChange::Delete => client.delete(row_key).await,
            };
        };
        let commit = Commit::new();
        let commit = match change {
            RowChange::Put(value) => commit.put(row_key, value),
            RowChange::Insert(value) => {
                commit.expect(row_key, Expected::Absent).put(row_key, value)
            }
            RowChange::Expiring(value, expiry) => commit.put_expiring(row_key, value, *expiry),
            RowChange::Delete => commit.delete(row_key),
        };
        client.commit_leased(self.layout.schema_key(), schema, commit).await
    }

    /// Reads a row under a shared lock, unless other types were recorded. Indexes may differ.
    pub(super) async fn read_row(
        &self,
        tx: &mut Transaction,
        row_key: &Bytes,
    ) -> Result<Option<Bytes>, ClientError> {
        if self.schema_needs_round_trip(tx) {
            return Ok(Box::pin(self.read_rows(tx, slice::from_ref(row_key))).await?.remove(0));
        }
        self.check_types(tx).await?;
        tx.get(row_key).await
    }

    /// Reads rows like `read_row`, side by side.
    pub(super) async fn read_rows(
        &self,
        tx: &mut Transaction,
        row_keys: &[Bytes],
    ) -> Result<Vec<Option<Bytes>>, ClientError> {
        let values = tx.get_guarded(self.schema_key(), row_keys, false).await?;
        self.check_types(tx).await?;
        Ok(values)
    }

    fn schema_key(&self) -> Option<&Bytes> {
        self.schema.as_ref().map(|_| self.layout.schema_key())
    }

    /// Returns true if the read of a row should share its round trip with that of the schema.
    fn schema_needs_round_trip(&self, tx: &Transaction) -> bool {
        self.schema_key().is_some_and(|key| tx.needs_round_trip(key))
    }

    async fn check_types(&self, tx: &mut Transaction) -> Result<(), ClientError> {
        if self.schema.is_some() {
            let stored = tx.get_leased(self.layout.schema_key()).await?;
            Schema::check_stored_types(&self.layout, stored.as_deref(), self.schema.as_deref())?;
        }
        Ok(())
    }

    /// Reads a row that will be written. With indexes, the transaction keeps the value for that
    /// write.
    pub(super) async fn lock_row(
        &self,
        tx: &mut Transaction,
        row_key: &Bytes,
    ) -> Result<Option<Bytes>, ClientError> {
        if self.schema_needs_round_trip(tx) {
            return Ok(Box::pin(self.lock_rows(tx, slice::from_ref(row_key))).await?.remove(0));
        }
        self.lock_schema(tx).await?;
        if self.indexes.is_empty() {
            tx.get_for_update(row_key).await
        } else {
            tx.get_cached(row_key, true).await
        }
    }

    /// Reads rows like `lock_row`, side by side.
    pub(super) async fn lock_rows(
        &self,
        tx: &mut Transaction,
        row_keys: &[Bytes],
    ) -> Result<Vec<Option<Bytes>>, ClientError> {
        let values = if self.indexes.is_empty() {
            tx.get_guarded(self.schema_key(), row_keys, true).await?
        } else {
            tx.prefetch_for_update(self.schema_key(), row_keys).await?;
            Locking::Exclusive.read_all(tx, row_keys).await?
        };
        self.lock_schema(tx).await?;
        Ok(values)
    }

    /// Buffers all of the changes or none. Reads their rows and unique entries side by side.
    pub(super) async fn write_many(
        &self,
        tx: &mut Transaction,
        changes: &[(Bytes, RowChange)],
    ) -> Result<(), ClientError> {
        let keys = self.keys_read_by(changes)?;
        tx.prefetch_for_update(self.schema_key(), &keys).await?;
        self.lock_schema(tx).await?;
        let mut batch = Batch { start: tx.savepoint(), tx, is_complete: false };
        for (row_key, change) in changes {
            self.write(batch.tx, row_key, change).await?;
        }
        batch.is_complete = true;
        Ok(())
    }

    /// Returns the rows and the unique entries that the changes must lock.
    fn keys_read_by(&self, changes: &[(Bytes, RowChange)]) -> Result<Vec<Bytes>, ClientError> {
        let mut keys = Vec::new();
        for (row_key, change) in changes {
            if self.reads_row(change) {
                keys.push(row_key.clone());
            }
            if self.indexes.iter().any(|index| index.kind.is_unique) {
                let entries = self.indexes.iter().zip(self.entry_keys(row_key, change.value())?);
                keys.extend(
                    entries.filter_map(|(index, key)| key.filter(|_| index.kind.is_unique)),
                );
            }
        }
        Ok(keys)
    }

    fn reads_row(&self, change: &RowChange) -> bool {
        !self.indexes.is_empty() || matches!(change, RowChange::Insert(_))
    }

    /// Buffers a change and its index entries in a transaction.
    pub(super) async fn write(
        &self,
        tx: &mut Transaction,
        row_key: &Bytes,
        change: &RowChange,
    ) -> Result<(), ClientError> {
        if self.reads_row(change) && self.schema_needs_round_trip(tx) {
            Box::pin(tx.prefetch_for_update(self.schema_key(), slice::from_ref(row_key))).await?;
        }
        self.lock_schema(tx).await?;
        if matches!(change, RowChange::Insert(_)) && tx.get_cached(row_key, true).await?.is_some() {
            return Err(self.layout.duplicate_row::<K>(row_key));
        }
        let entries = self.changed_entries(tx, row_key, change.value()).await?;
        if let RowChange::Expiring(value, expiry) = change {
            return self.put_expiring(tx, (row_key, value), entries, *expiry);
        }
        // The row comes first: its size may be refused, and that of the entries is checked.
        match change.value() {
            Some(value) => tx.put(row_key, value)?,
            None => tx.delete(row_key)?,
        }
        entries.removed.into_iter().try_for_each(|entry_key| tx.delete(entry_key))?;
        let primary_key = self.layout.primary_key(row_key);
        entries.added.into_iter().try_for_each(|entry_key| tx.put(entry_key, primary_key))
    }

    /// Buffers a row and its entries with one expiry, or nothing.
    fn put_expiring(
        &self,
        tx: &mut Transaction,
        (row_key, value): (&Bytes, &Bytes),
        entries: ChangedEntries,
        expiry: Expiry,
    ) -> Result<(), ClientError> {
        if !self.may_expire && !self.indexes.is_empty() {
            let reason = "its index entries can't expire: open it with `Table::open_expiring`";
            return Err(self.layout.mismatch(reason));
        }
        let mut batch = Batch { start: tx.savepoint(), tx, is_complete: false };
        batch.tx.put_expiring(row_key, value, expiry)?;
        entries.removed.into_iter().try_for_each(|entry_key| batch.tx.delete(entry_key))?;
        for entry_key in entries.added {
            batch.tx.put_expiring(entry_key, self.layout.primary_key(row_key), expiry)?;
        }
        batch.is_complete = true;
        Ok(())
    }

    /// Checks the recorded schema, and keeps it from changing until the transaction ends.
    async fn lock_schema(&self, tx: &mut Transaction) -> Result<(), ClientError> {
        let Some(declared) = &self.schema else { return Ok(()) };
        let layout = &*self.layout;
        if let Some(recorded) = tx.get_leased(layout.schema_key()).await? {
            if recorded == declared {
                return Ok(());
            }
            let declared = Schema::from_bytes(layout, declared)?;
            Schema::from_bytes(layout, &recorded)?.check(layout, &declared)?;
        }
        Err(layout
            .mismatch("its schema or an index was dropped after it was opened: open it again"))
    }

    /// Returns the entries that change if a row gets this value. Locks the new unique ones.
    async fn changed_entries(
        &self,
        tx: &mut Transaction,
        row_key: &Bytes,
        value: Option<&Bytes>,
    ) -> Result<ChangedEntries, ClientError> {
        let mut changed = ChangedEntries::default();
        if self.indexes.is_empty() {
            return Ok(changed);
        }
        let new = self.entry_keys(row_key, value)?;
        let stored = self.lock_row(tx, row_key).await?;
        // An invalid row can be replaced or deleted. Its entries become stale.
        let old = self.entry_keys(row_key, stored.as_ref()).unwrap_or_else(|_| self.no_entries());
        for ((index, old), new) in self.indexes.iter().zip(old).zip(new) {
            // An entry that may expire gets the expiry of the new row, or loses the old row's.
            if old == new && !self.may_expire {
                continue;
            }
            if index.kind.is_unique
                && let Some(entry_key) = &new
            {
                self.claim(tx, index, entry_key, row_key).await?;
            }
            if let Some(old) = old.filter(|old| new.as_ref() != Some(old))
                && !(self.may_expire
                    && index.kind.is_unique
                    && self.has_lost(tx, &old, row_key).await?)
            {
                changed.removed.push(old);
            }
            changed.added.extend(new);
        }
        Ok(changed)
    }

    fn entry_keys(
        &self,
        row_key: &Bytes,
        value: Option<&Bytes>,
    ) -> Result<Vec<Option<Bytes>>, ClientError> {
        match value {
            Some(value) => entry_keys(&self.layout, &self.indexes, row_key, value),
            None => Ok(self.no_entries()),
        }
    }

    fn no_entries(&self) -> Vec<Option<Bytes>> {
        vec![None; self.indexes.len()]
    }

    /// Returns true if an entry of a unique index has expired before its row, and is another's now.
    async fn has_lost(
        &self,
        tx: &mut Transaction,
        entry_key: &Bytes,
        row_key: &Bytes,
    ) -> Result<bool, ClientError> {
        let holder = tx.get_cached(entry_key, true).await?;
        Ok(holder.is_some_and(|primary_key| self.layout.row_key_of(&primary_key) != row_key))
    }

    /// Locks an entry of a unique index for a row, and checks that no other row has it.
    async fn claim(
        &self,
        tx: &mut Transaction,
        index: &Indexer<K, V>,
        entry_key: &Bytes,
        row_key: &Bytes,
    ) -> Result<(), ClientError> {
        let Some(primary_key) = tx.get_cached(entry_key, true).await? else { return Ok(()) };
        let holder_key = self.layout.row_key_of(&primary_key);
        if holder_key != row_key
            && let Some(value) = tx.get(&holder_key).await?
            && !index.is_stale(&self.layout, entry_key, &holder_key, &value)
        {
            return Err(index.duplicate(&self.layout, entry_key));
        }
        Ok(())
    }
}

/// The keys of the index entries that one write changes.
#[derive(Default)]
struct ChangedEntries {
    removed: Vec<Bytes>,
    added: Vec<Bytes>,
}

/// Reverts the writes since `start` if it is dropped before it is complete.
struct Batch<'a> {
    tx: &'a mut Transaction,
    start: Savepoint,
    is_complete: bool,
}

impl Drop for Batch<'_> {
    fn drop(&mut self) {
        if !self.is_complete {
            self.tx.rollback_to(self.start).expect("only the batch ends its savepoint");
        }
        self.tx.release_savepoint(self.start).expect("only the batch ends its savepoint");
    }
}
