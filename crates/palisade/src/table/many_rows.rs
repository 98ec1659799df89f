//! The reads and writes of many rows, which share their round trips.

use std::borrow::Borrow;

use palisade_client::{
    BlockingClient, BlockingSnapshot, BlockingTransaction, Bytes, Client, ClientError, Snapshot,
    Transaction, block_on,
};

use super::{Key, KeyLike, Table, Value, writer::RowChange};

impl<K: Key, V: Value> Table<K, V, Client> {
    /// Reads any number of rows at one timestamp, like [`Client::get_many`]. Returns the values in
    /// the order of the keys.
    ///
    /// # Errors
    ///
    /// As for `get_at`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock").await?;
    /// stock.put("nails", &100).await?;
    /// assert_eq!(stock.get_many(["nails", "bolts"]).await?, [Some(100), None]);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get_many(
        &self,
        keys: impl IntoIterator<Item = impl KeyLike<K>>,
    ) -> Result<Vec<Option<V>>, ClientError> {
        self.get_many_at(&self.database.snapshot(), keys).await
    }

    /// Reads any number of rows as `get_at` does, with the round trips of [`Snapshot::get_many`].
    /// Returns the values in the order of the keys.
    ///
    /// # Errors
    ///
    /// As for `get_at`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock").await?;
    /// assert_eq!(stock.get_many_at(&db.snapshot(), ["nails", "bolts"]).await?, [None, None]);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get_many_at(
        &self,
        snapshot: &Snapshot,
        keys: impl IntoIterator<Item = impl KeyLike<K>>,
    ) -> Result<Vec<Option<V>>, ClientError> {
        let keys: Vec<_> = keys.into_iter().map(|key| self.key(key)).collect();
        let found = snapshot.get_many(&keys).await?;
        self.decode_values(&keys, found.into_iter().map(|found| Some(found?.value)).collect())
    }

    /// Reads and locks any number of rows as `get_in` does, with the round trips of
    /// [`Transaction::get_many`]. Returns the values in the order of the keys.
    ///
    /// # Errors
    ///
    /// As for `get_in`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock").await?;
    /// # let mut tx = db.begin();
    /// assert_eq!(stock.get_many_in(&mut tx, ["nails", "bolts"]).await?, [None, None]);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get_many_in(
        &self,
        tx: &mut Transaction,
        keys: impl IntoIterator<Item = impl KeyLike<K>>,
    ) -> Result<Vec<Option<V>>, ClientError> {
        let keys: Vec<_> = keys.into_iter().map(|key| self.key(key)).collect();
        let found = self.writer.read_rows(tx, &keys).await?;
        self.decode_values(&keys, found)
    }

    /// Reads and locks any number of rows as `get_for_update` does, with the round trips of
    /// [`Transaction::get_many`]. Returns the values in the order of the keys.
    ///
    /// # Errors
    ///
    /// As for `get_for_update`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock").await?;
    /// # let mut tx = db.begin();
    /// assert_eq!(stock.get_many_for_update(&mut tx, ["nails", "bolts"]).await?, [None, None]);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get_many_for_update(
        &self,
        tx: &mut Transaction,
        keys: impl IntoIterator<Item = impl KeyLike<K>>,
    ) -> Result<Vec<Option<V>>, ClientError> {
        let keys: Vec<_> = keys.into_iter().map(|key| self.key(key)).collect();
        let found = self.writer.lock_rows(tx, &keys).await?;
        self.decode_values(&keys, found)
    }

    /// Writes rows in their order as `put_in` does, with the round trips of
    /// [`Transaction::get_many`]. The limits of a [`Transaction`] apply.
    ///
    /// # Errors
    ///
    /// As for `put_in`. None of the rows is written after an error, or if the future is dropped.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock").await?;
    /// # let mut tx = db.begin();
    /// stock.put_many_in(&mut tx, [("nails", 100), ("bolts", 20)]).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn put_many_in(
        &self,
        tx: &mut Transaction,
        rows: impl IntoIterator<Item = (impl KeyLike<K>, impl Borrow<V>)>,
    ) -> Result<(), ClientError> {
        let changes = self.encode_changes(rows, RowChange::Put)?;
        self.writer.write_many(tx, &changes).await
    }

    /// Writes rows in their order as `insert_in` does, with the round trips of
    /// [`Transaction::get_many`]. The limits of a [`Transaction`] apply.
    ///
    /// # Errors
    ///
    /// As for `insert_in`. None of the rows is written after an error, or if the future is dropped.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock").await?;
    /// # let mut tx = db.begin();
    /// stock.insert_many_in(&mut tx, [("nails", 100), ("bolts", 20)]).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn insert_many_in(
        &self,
        tx: &mut Transaction,
        rows: impl IntoIterator<Item = (impl KeyLike<K>, impl Borrow<V>)>,
    ) -> Result<(), ClientError> {
        let changes = self.encode_changes(rows, RowChange::Insert)?;
        self.writer.write_many(tx, &changes).await
    }
}

impl<K: Key, V: Value> Table<K, V, BlockingClient> {
    /// Reads any number of rows at one timestamp, like [`Client::get_many`]. Returns the values in
    /// the order of the keys.
    ///
    /// # Errors
    ///
    /// As for `get_at`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// stock.put("nails", &100)?;
    /// assert_eq!(stock.get_many(["nails", "bolts"])?, [Some(100), None]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get_many(
        &self,
        keys: impl IntoIterator<Item = impl KeyLike<K>>,
    ) -> Result<Vec<Option<V>>, ClientError> {
        self.get_many_at(&self.database.snapshot(), keys)
    }

    /// Reads any number of rows as `get_at` does, with the round trips of [`Snapshot::get_many`].
    /// Returns the values in the order of the keys.
    ///
    /// # Errors
    ///
    /// As for `get_at`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// assert_eq!(stock.get_many_at(&db.snapshot(), ["nails", "bolts"])?, [None, None]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get_many_at(
        &self,
        snapshot: &BlockingSnapshot,
        keys: impl IntoIterator<Item = impl KeyLike<K>>,
    ) -> Result<Vec<Option<V>>, ClientError> {
        let keys: Vec<_> = keys.into_iter().map(|key| self.key(key)).collect();
        let found = snapshot.get_many(&keys)?;
        self.decode_values(&keys, found.into_iter().map(|found| Some(found?.value)).collect())
    }

    /// Reads and locks any number of rows as `get_in` does, with the round trips of
    /// [`Transaction::get_many`]. Returns the values in the order of the keys.
    ///
    /// # Errors
    ///
    /// As for `get_in`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// # let mut tx = db.begin();
    /// assert_eq!(stock.get_many_in(&mut tx, ["nails", "bolts"])?, [None, None]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get_many_in(
        &self,
        tx: &mut BlockingTransaction,
        keys: impl IntoIterator<Item = impl KeyLike<K>>,
    ) -> Result<Vec<Option<V>>, ClientError> {
        let keys: Vec<_> = keys.into_iter().map(|key| self.key(key)).collect();
        let found = block_on(self.writer.read_rows(tx.as_async(), &keys))?;
        self.decode_values(&keys, found)
    }

    /// Reads and locks any number of rows as `get_for_update` does, with the round trips of
    /// [`Transaction::get_many`]. Returns the values in the order of the keys.
    ///
    /// # Errors
    ///
    /// As for `get_for_update`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// # let mut tx = db.begin();
    /// assert_eq!(stock.get_many_for_update(&mut tx, ["nails", "bolts"])?, [None, None]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get_many_for_update(
        &self,
        tx: &mut BlockingTransaction,
        keys: impl IntoIterator<Item = impl KeyLike<K>>,
    ) -> Result<Vec<Option<V>>, ClientError> {
        let keys: Vec<_> = keys.into_iter().map(|key| self.key(key)).collect();
        let found = block_on(self.writer.lock_rows(tx.as_async(), &keys))?;
        self.decode_values(&keys, found)
    }

    /// Writes rows in their order as `put_in` does, with the round trips of
    /// [`Transaction::get_many`]. The limits of a [`Transaction`] apply.
    ///
    /// # Errors
    ///
    /// As for `put_in`. None of the rows is written after an error.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// # let mut tx = db.begin();
    /// stock.put_many_in(&mut tx, [("nails", 100), ("bolts", 20)])?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn put_many_in(
        &self,
        tx: &mut BlockingTransaction,
        rows: impl IntoIterator<Item = (impl KeyLike<K>, impl Borrow<V>)>,
    ) -> Result<(), ClientError> {
        let changes = self.encode_changes(rows, RowChange::Put)?;
        block_on(self.writer.write_many(tx.as_async(), &changes))
    }

    /// Writes rows in their order as `insert_in` does, with the round trips of
    /// [`Transaction::get_many`]. The limits of a [`Transaction`] apply.
    ///
    /// # Errors
    ///
    /// As for `insert_in`. None of the rows is written after an error.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// # let mut tx = db.begin();
    /// stock.insert_many_in(&mut tx, [("nails", 100), ("bolts", 20)])?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn insert_many_in(
        &self,
        tx: &mut BlockingTransaction,
        rows: impl IntoIterator<Item = (impl KeyLike<K>, impl Borrow<V>)>,
    ) -> Result<(), ClientError> {
        let changes = self.encode_changes(rows, RowChange::Insert)?;
        block_on(self.writer.write_many(tx.as_async(), &changes))
    }
}

impl<K: Key, V: Value, D> Table<K, V, D> {
    fn decode_values(
        &self,
        keys: &[Bytes],
        found: Vec<Option<Bytes>>,
    ) -> Result<Vec<Option<V>>, ClientError> {
        let rows = keys.iter().zip(found);
        rows.map(|(key, found)| self.layout.decode_found::<K, V>(key, found)).collect()
    }

    fn encode_changes(
        &self,
        rows: impl IntoIterator<Item = (impl KeyLike<K>, impl Borrow<V>)>,
        change: fn(Bytes) -> RowChange,
    ) -> Result<Vec<(Bytes, RowChange)>, ClientError> {
        let rows = rows.into_iter().map(|(key, value)| self.encode_row(key, value.borrow()));
        rows.map(|row| row.map(|(key, value)| (key, change(value)))).collect()
    }
}
