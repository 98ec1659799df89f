//! The writes of rows that expire.

use palisade_client::{
    BlockingClient, BlockingTransaction, Client, ClientError, Committed, Expiry, Transaction,
    block_on,
};

use super::{Key, KeyLike, Table, Value, ValueFor, writer::RowChange};

impl<K: Key, V: Value> Table<K, V, Client> {
    /// Writes a row that expires together with its index entries, like [`Client::put_expiring`]. A
    /// table with indexes must come from [`Table::open_expiring`]. A later `put` ends the expiry.
    ///
    /// # Errors
    ///
    /// As for [`Client::put_expiring`], and [those of a typed write](Table#errors).
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// let codes: Table<String, u32, _> = Table::open(&db, "codes").await?;
    /// codes.put_expiring("ann", &481_516, std::time::Duration::from_secs(300)).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn put_expiring(
        &self,
        key: impl KeyLike<K>,
        value: &(impl ValueFor<V> + ?Sized),
        expiry: impl Into<Expiry>,
    ) -> Result<Committed, ClientError> {
        let (key, value) = self.encode_row(key, value)?;
        self.writer.commit(&self.database, key, RowChange::Expiring(value, expiry.into())).await
    }

    /// Writes a row that expires, in a transaction.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::put_expiring`], and [those of a typed write](Table#errors).
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// # let codes: Table<String, u32, _> = Table::open(&db, "codes").await?;
    /// let ttl = std::time::Duration::from_secs(300);
    /// db.transact(async |tx| codes.put_expiring_in(tx, "ann", &481_516, ttl).await).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn put_expiring_in(
        &self,
        tx: &mut Transaction,
        key: impl KeyLike<K>,
        value: &(impl ValueFor<V> + ?Sized),
        expiry: impl Into<Expiry>,
    ) -> Result<(), ClientError> {
        let (key, value) = self.encode_row(key, value)?;
        self.writer.write(tx, &key, &RowChange::Expiring(value, expiry.into())).await
    }
}

impl<K: Key, V: Value> Table<K, V, BlockingClient> {
    /// Writes a row that expires together with its index entries.
    ///
    /// # Errors
    ///
    /// As with an asynchronous client.
    pub fn put_expiring(
        &self,
        key: impl KeyLike<K>,
        value: &(impl ValueFor<V> + ?Sized),
        expiry: impl Into<Expiry>,
    ) -> Result<Committed, ClientError> {
        let (key, value) = self.encode_row(key, value)?;
        let change = RowChange::Expiring(value, expiry.into());
        block_on(self.writer.commit(self.database.inner(), key, change))
    }

    /// Writes a row that expires, in a transaction.
    ///
    /// # Errors
    ///
    /// As with an asynchronous client.
    pub fn put_expiring_in(
        &self,
        tx: &mut BlockingTransaction,
        key: impl KeyLike<K>,
        value: &(impl ValueFor<V> + ?Sized),
        expiry: impl Into<Expiry>,
    ) -> Result<(), ClientError> {
        let (key, value) = self.encode_row(key, value)?;
        block_on(self.writer.write(tx.as_async(), &key, &RowChange::Expiring(value, expiry.into())))
    }
}
