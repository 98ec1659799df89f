//! The reads and writes of a table with an asynchronous client.

use palisade_client::{Client, ClientError, Committed, Prefix, Snapshot, Transaction};

use super::{Key, KeyLike, PrefixFor, Table, Value, ValueFor, writer::RowChange};

impl<K: Key, V: Value> Table<K, V, Client> {
    /// Reads the latest value of a key, like [`Client::get`].
    ///
    /// # Errors
    ///
    /// As for [`Client::get`] and [`Table::row`].
    ///
    /// # Examples
    ///
    /// ```
    /// # futures_lite::future::block_on(async {
    /// let db = palisade::open("mem:").await?;
    /// let names: palisade::Table<u64, String> = palisade::Table::open(&db, "names").await?;
    /// assert_eq!(names.get(7).await?, None);
    /// # Ok::<(), palisade::Error>(()) }).unwrap();
    /// ```
    pub async fn get(&self, key: impl KeyLike<K>) -> Result<Option<V>, ClientError> {
        let key = self.key(key);
        let found = self.database.get(&key).await?.map(|found| found.value);
        self.layout.decode_found::<K, V>(&key, found)
    }

    /// Writes a row, like [`Client::put`]. With indexes, it runs a transaction.
    ///
    /// # Errors
    ///
    /// As for [`Client::put`], and [those of a typed write](Table#errors).
    ///
    /// # Examples
    ///
    /// ```
    /// # futures_lite::future::block_on(async {
    /// let db = palisade::open("mem:").await?;
    /// let names: palisade::Table<u64, String> = palisade::Table::open(&db, "names").await?;
    /// names.put(7, "ann").await?;
    /// # Ok::<(), palisade::Error>(()) }).unwrap();
    /// ```
    pub async fn put(
        &self,
        key: impl KeyLike<K>,
        value: &(impl ValueFor<V> + ?Sized),
    ) -> Result<Committed, ClientError> {
        let (key, value) = self.encode_row(key, value)?;
        self.writer.commit(&self.database, key, RowChange::Put(value)).await
    }

    /// Deletes a row, like [`Client::delete`]. With indexes, it runs a transaction.
    ///
    /// # Errors
    ///
    /// As for [`Client::delete`], and [those of a typed write](Table#errors).
    ///
    /// # Examples
    ///
    /// ```
    /// # futures_lite::future::block_on(async {
    /// let db = palisade::open("mem:").await?;
    /// let names: palisade::Table<u64, String> = palisade::Table::open(&db, "names").await?;
    /// names.delete(7).await?;
    /// # Ok::<(), palisade::Error>(()) }).unwrap();
    /// ```
    pub async fn delete(&self, key: impl KeyLike<K>) -> Result<Committed, ClientError> {
        self.writer.commit(&self.database, self.key(key), RowChange::Delete).await
    }

    /// Writes a row whose key is not in the table yet.
    ///
    /// # Errors
    ///
    /// As for [`Client::put`], and [those of a typed write](Table#errors).
    /// [`ClientError::DuplicateKey`] without an index states that the row exists.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock").await?;
    /// stock.insert("nails", &100).await?;
    /// assert!(stock.insert("nails", &5).await.is_err());
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn insert(
        &self,
        key: impl KeyLike<K>,
        value: &(impl ValueFor<V> + ?Sized),
    ) -> Result<Committed, ClientError> {
        let (key, value) = self.encode_row(key, value)?;
        self.writer.commit(&self.database, key, RowChange::Insert(value)).await
    }

    /// Reads a row in a snapshot.
    ///
    /// # Errors
    ///
    /// As for [`Snapshot::get`] and [`Table::row`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock").await?;
    /// let snapshot = db.snapshot();
    /// assert_eq!(stock.get_at(&snapshot, "nails").await?, None);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get_at(
        &self,
        snapshot: &Snapshot,
        key: impl KeyLike<K>,
    ) -> Result<Option<V>, ClientError> {
        let key = self.key(key);
        let found = snapshot.get(&key).await?.map(|found| found.value);
        self.layout.decode_found::<K, V>(&key, found)
    }

    /// Reads a row in a transaction, and locks it against writes by others.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get`] and [`Table::row`], and
    /// [`ClientError::SchemaMismatch`] if other types were recorded since the table was opened.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock").await?;
    /// let nails = db.transact(async |tx| stock.get_in(tx, "nails").await).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get_in(
        &self,
        tx: &mut Transaction,
        key: impl KeyLike<K>,
    ) -> Result<Option<V>, ClientError> {
        let key = self.key(key);
        let found = self.writer.read_row(tx, &key).await?;
        self.layout.decode_found::<K, V>(&key, found)
    }

    /// Reads a row that the transaction will write, and locks it against reads and writes by
    /// others.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get`] and [`Table::row`], and [`ClientError::SchemaMismatch`] as for a
    /// write.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock").await?;
    /// db.transact(async |tx| {
    ///     let nails = stock.get_for_update(tx, "nails").await?.unwrap_or(0);
    ///     stock.put_in(tx, "nails", &(nails + 30)).await
    /// }).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get_for_update(
        &self,
        tx: &mut Transaction,
        key: impl KeyLike<K>,
    ) -> Result<Option<V>, ClientError> {
        let key = self.key(key);
        let found = self.writer.lock_row(tx, &key).await?;
        self.layout.decode_found::<K, V>(&key, found)
    }

    /// Writes a row and its index entries in a transaction. May wait for locks on the schema, the
    /// row and its unique index keys.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get`] and [`Transaction::put`], and [those of a typed
    /// write](Table#errors).
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock").await?;
    /// db.transact(async |tx| stock.put_in(tx, "nails", &100).await).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn put_in(
        &self,
        tx: &mut Transaction,
        key: impl KeyLike<K>,
        value: &(impl ValueFor<V> + ?Sized),
    ) -> Result<(), ClientError> {
        let (key, value) = self.encode_row(key, value)?;
        self.writer.write(tx, &key, &RowChange::Put(value)).await
    }

    /// Writes a row whose key is not in the table yet, in a transaction.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get`] and [`Transaction::put`], and [those of a typed
    /// write](Table#errors). [`ClientError::DuplicateKey`] without an index states that the row
    /// exists.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock").await?;
    /// db.transact(async |tx| stock.insert_in(tx, "nails", &100).await).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn insert_in(
        &self,
        tx: &mut Transaction,
        key: impl KeyLike<K>,
        value: &(impl ValueFor<V> + ?Sized),
    ) -> Result<(), ClientError> {
        let (key, value) = self.encode_row(key, value)?;
        self.writer.write(tx, &key, &RowChange::Insert(value)).await
    }

    /// Deletes a row and its index entries in a transaction. Succeeds also if the row is absent.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get`] and [`Transaction::delete`], and [those of a typed
    /// write](Table#errors).
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock").await?;
    /// db.transact(async |tx| stock.delete_in(tx, "nails").await).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn delete_in(
        &self,
        tx: &mut Transaction,
        key: impl KeyLike<K>,
    ) -> Result<(), ClientError> {
        self.writer.write(tx, &self.key(key), &RowChange::Delete).await
    }

    /// Reads the rows whose keys begin with the given parts into memory, at one timestamp.
    ///
    /// # Errors
    ///
    /// As for [`Scan::all`](crate::Scan::all) and [`Table::row`].
    #[deprecated = "use `rows(Prefix(first)).all()`"]
    pub async fn scan(&self, first: impl PrefixFor<K>) -> Result<Vec<(K, V)>, ClientError> {
        let rows = self.database.scan(self.starting_with(first)).all().await?;
        rows.into_iter().map(|row| self.row(row)).collect()
    }

    /// Reads all rows into memory, at one timestamp.
    ///
    /// # Errors
    ///
    /// As for [`Scan::all`](crate::Scan::all) and [`Table::row`].
    #[deprecated = "use `rows(..).all()`"]
    pub async fn all(&self) -> Result<Vec<(K, V)>, ClientError> {
        let rows = self.database.scan(Prefix(self.layout.row_prefix())).all().await?;
        rows.into_iter().map(|row| self.row(row)).collect()
    }
}
