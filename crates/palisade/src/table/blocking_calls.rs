//! The reads and writes of a table with a blocking client.

use palisade_client::{
    BlockingClient, BlockingSnapshot, BlockingTransaction, ClientError, Committed, Prefix, block_on,
};

use super::{Key, KeyLike, PrefixFor, Table, Value, ValueFor, writer::RowChange};

impl<K: Key, V: Value> Table<K, V, BlockingClient> {
    /// Reads the latest value of a key, like [`BlockingClient::get`].
    ///
    /// # Errors
    ///
    /// As for [`BlockingClient::get`] and [`Table::row`].
    ///
    /// # Examples
    ///
    /// ```
    /// let db = palisade::open_blocking("mem:")?;
    /// let names: palisade::Table<u64, String, _> = palisade::Table::open(&db, "names")?;
    /// assert_eq!(names.get(7)?, None);
    /// # Ok::<(), palisade::Error>(())
    /// ```
    pub fn get(&self, key: impl KeyLike<K>) -> Result<Option<V>, ClientError> {
        let key = self.key(key);
        let found = self.database.get(&key)?.map(|found| found.value);
        self.layout.decode_found::<K, V>(&key, found)
    }

    /// Writes a row, like [`BlockingClient::put`]. With indexes, it runs a transaction.
    ///
    /// # Errors
    ///
    /// As for [`BlockingClient::put`], and [those of a typed write](Table#errors).
    ///
    /// # Examples
    ///
    /// ```
    /// let db = palisade::open_blocking("mem:")?;
    /// let names: palisade::Table<u64, String, _> = palisade::Table::open(&db, "names")?;
    /// names.put(7, "ann")?;
    /// # Ok::<(), palisade::Error>(())
    /// ```
    pub fn put(
        &self,
        key: impl KeyLike<K>,
        value: &(impl ValueFor<V> + ?Sized),
    ) -> Result<Committed, ClientError> {
        let (key, value) = self.encode_row(key, value)?;
        block_on(self.writer.commit(self.database.inner(), key, RowChange::Put(value)))
    }

    /// Deletes a row, like [`BlockingClient::delete`]. With indexes, it runs a transaction.
    ///
    /// # Errors
    ///
    /// As for [`BlockingClient::delete`], and [those of a typed write](Table#errors).
    ///
    /// # Examples
    ///
    /// ```
    /// let db = palisade::open_blocking("mem:")?;
    /// let names: palisade::Table<u64, String, _> = palisade::Table::open(&db, "names")?;
    /// names.delete(7)?;
    /// # Ok::<(), palisade::Error>(())
    /// ```
    pub fn delete(&self, key: impl KeyLike<K>) -> Result<Committed, ClientError> {
        block_on(self.writer.commit(self.database.inner(), self.key(key), RowChange::Delete))
    }

    /// Writes a row whose key is not in the table yet.
    ///
    /// # Errors
    ///
    /// As for [`BlockingClient::put`], and [those of a typed write](Table#errors).
    /// [`ClientError::DuplicateKey`] without an index states that the row exists.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// stock.insert("nails", &100)?;
    /// assert!(stock.insert("nails", &5).is_err());
    /// # Ok::<(), Error>(())
    /// ```
    pub fn insert(
        &self,
        key: impl KeyLike<K>,
        value: &(impl ValueFor<V> + ?Sized),
    ) -> Result<Committed, ClientError> {
        let (key, value) = self.encode_row(key, value)?;
        block_on(self.writer.commit(self.database.inner(), key, RowChange::Insert(value)))
    }

    /// Reads a row in a snapshot.
    ///
    /// # Errors
    ///
    /// As for [`BlockingSnapshot::get`] and [`Table::row`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// let snapshot = db.snapshot();
    /// assert_eq!(stock.get_at(&snapshot, "nails")?, None);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get_at(
        &self,
        snapshot: &BlockingSnapshot,
        key: impl KeyLike<K>,
    ) -> Result<Option<V>, ClientError> {
        let key = self.key(key);
        let found = snapshot.get(&key)?.map(|found| found.value);
        self.layout.decode_found::<K, V>(&key, found)
    }

    /// Reads a row in a transaction, and locks it against writes by others.
    ///
    /// # Errors
    ///
    /// As for [`BlockingTransaction::get`] and [`Table::row`], and
    /// [`ClientError::SchemaMismatch`] if other types were recorded since the table was opened.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// let nails = db.transact(|tx| stock.get_in(tx, "nails"))?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get_in(
        &self,
        tx: &mut BlockingTransaction,
        key: impl KeyLike<K>,
    ) -> Result<Option<V>, ClientError> {
        let key = self.key(key);
        let found = block_on(self.writer.read_row(tx.as_async(), &key))?;
        self.layout.decode_found::<K, V>(&key, found)
    }

    /// Reads a row that the transaction will write, and locks it against reads and writes by
    /// others.
    ///
    /// # Errors
    ///
    /// As for [`BlockingTransaction::get`] and [`Table::row`], and [`ClientError::SchemaMismatch`]
    /// as for a write.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// db.transact(|tx| {
    ///     let nails = stock.get_for_update(tx, "nails")?.unwrap_or(0);
    ///     stock.put_in(tx, "nails", &(nails + 30))
    /// })?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get_for_update(
        &self,
        tx: &mut BlockingTransaction,
        key: impl KeyLike<K>,
    ) -> Result<Option<V>, ClientError> {
        let key = self.key(key);
        let found = block_on(self.writer.lock_row(tx.as_async(), &key))?;
        self.layout.decode_found::<K, V>(&key, found)
    }

    /// Writes a row and its index entries in a transaction. May wait for locks on the schema, the
    /// row and its unique index keys.
    ///
    /// # Errors
    ///
    /// As for [`BlockingTransaction::get`] and [`BlockingTransaction::put`], and [those of a typed
    /// write](Table#errors).
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// db.transact(|tx| stock.put_in(tx, "nails", &100))?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn put_in(
        &self,
        tx: &mut BlockingTransaction,
        key: impl KeyLike<K>,
        value: &(impl ValueFor<V> + ?Sized),
    ) -> Result<(), ClientError> {
        let (key, value) = self.encode_row(key, value)?;
        block_on(self.writer.write(tx.as_async(), &key, &RowChange::Put(value)))
    }

    /// Writes a row whose key is not in the table yet, in a transaction.
    ///
    /// # Errors
    ///
    /// As for [`BlockingTransaction::get`] and [`BlockingTransaction::put`], and [those of a typed
    /// write](Table#errors). [`ClientError::DuplicateKey`] without an index states that the row
    /// exists.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// db.transact(|tx| stock.insert_in(tx, "nails", &100))?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn insert_in(
        &self,
        tx: &mut BlockingTransaction,
        key: impl KeyLike<K>,
        value: &(impl ValueFor<V> + ?Sized),
    ) -> Result<(), ClientError> {
        let (key, value) = self.encode_row(key, value)?;
        block_on(self.writer.write(tx.as_async(), &key, &RowChange::Insert(value)))
    }

    /// Deletes a row and its index entries in a transaction. Succeeds also if the row is absent.
    ///
    /// # Errors
    ///
    /// As for [`BlockingTransaction::get`] and [`BlockingTransaction::delete`], and [those of a
    /// typed write](Table#errors).
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// db.transact(|tx| stock.delete_in(tx, "nails"))?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn delete_in(
        &self,
        tx: &mut BlockingTransaction,
        key: impl KeyLike<K>,
    ) -> Result<(), ClientError> {
        block_on(self.writer.write(tx.as_async(), &self.key(key), &RowChange::Delete))
    }

    /// Reads the rows whose keys begin with the given parts into memory, at one timestamp.
    ///
    /// # Errors
    ///
    /// As for [`Scan::all`](crate::Scan::all) and [`Table::row`].
    #[deprecated = "use `rows(Prefix(first)).all()`"]
    pub fn scan(&self, first: impl PrefixFor<K>) -> Result<Vec<(K, V)>, ClientError> {
        let rows = self.database.scan(self.starting_with(first)).all()?;
        rows.into_iter().map(|row| self.row(row)).collect()
    }

    /// Reads all rows into memory, at one timestamp.
    ///
    /// # Errors
    ///
    /// As for [`Scan::all`](crate::Scan::all) and [`Table::row`].
    #[deprecated = "use `rows(..).all()`"]
    pub fn all(&self) -> Result<Vec<(K, V)>, ClientError> {
        let rows = self.database.scan(Prefix(self.layout.row_prefix())).all()?;
        rows.into_iter().map(|row| self.row(row)).collect()
    }
}
