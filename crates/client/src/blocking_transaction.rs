//! The blocking form of a transaction.

use std::time::Duration;

use bytes::Bytes;
use palisade_wire::BytesLike;

use crate::{
    ClientError, Committed, Expected, KeySpan, Savepoint, Transaction, TransactionPriority,
    TransactionScan, transport::block_on,
};

/// A [`Transaction`] whose calls block the calling thread.
#[derive(Debug)]
pub struct BlockingTransaction {
    pub(crate) transaction: Transaction,
}

impl BlockingTransaction {
    /// Returns the asynchronous transaction. For typed tables; no part of the public API.
    #[doc(hidden)]
    pub fn as_async(&mut self) -> &mut Transaction {
        &mut self.transaction
    }

    /// Reads a key and locks it against writes, like [`Transaction::get`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// let value = tx.get("key")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get(&mut self, key: impl BytesLike) -> Result<Option<Bytes>, ClientError> {
        block_on(self.transaction.get(key))
    }

    /// Reads a key that will be written, like [`Transaction::get_for_update`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// let length = tx.get_for_update("key")?.map_or(0, |value| value.len());
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get_for_update(&mut self, key: impl BytesLike) -> Result<Option<Bytes>, ClientError> {
        block_on(self.transaction.get_for_update(key))
    }

    /// Reads a rarely written key, like [`Transaction::get_leased`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get_leased`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// let is_open = tx.get_leased("shop/closed")?.is_none();
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get_leased(&mut self, key: impl BytesLike) -> Result<Option<Bytes>, ClientError> {
        block_on(self.transaction.get_leased(key))
    }

    /// Writes a key, like [`Transaction::put`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::put`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// tx.put("key", "value")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn put(&mut self, key: impl BytesLike, value: impl BytesLike) -> Result<(), ClientError> {
        self.transaction.put(key, value)
    }

    /// Reads a key that will be written, unless another transaction has locked it, like
    /// [`Transaction::try_get_for_update`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::try_get_for_update`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// let last = tx.try_get_for_update("lock/report")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn try_get_for_update(
        &mut self,
        key: impl BytesLike,
    ) -> Result<Option<Bytes>, ClientError> {
        block_on(self.transaction.try_get_for_update(key))
    }

    /// Writes a key that has no value yet, like [`Transaction::insert`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::insert`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// tx.insert("key", "value")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn insert(
        &mut self,
        key: impl BytesLike,
        value: impl BytesLike,
    ) -> Result<(), ClientError> {
        block_on(self.transaction.insert(key, value))
    }

    /// Writes a key if it matches `expected`, like [`Transaction::compare_and_set`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::compare_and_set`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// tx.put("state", "ready")?;
    /// tx.compare_and_set("state", Expected::Value("ready".into()), "running")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn compare_and_set(
        &mut self,
        key: impl BytesLike,
        expected: Expected,
        value: impl BytesLike,
    ) -> Result<(), ClientError> {
        block_on(self.transaction.compare_and_set(key, expected, value))
    }

    /// Deletes a key, like [`Transaction::delete`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::delete`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// tx.delete("key")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn delete(&mut self, key: impl BytesLike) -> Result<(), ClientError> {
        self.transaction.delete(key)
    }

    /// Returns a scan of a span of keys, like [`Transaction::scan`]. It reads nothing yet.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// let users = tx.scan("users/a".."users/b").all()?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn scan(&mut self, span: impl KeySpan) -> BlockingTransactionScan<'_> {
        BlockingTransactionScan { scan: self.transaction.scan(span) }
    }

    /// Returns a scan of the keys that begin with `prefix`, like [`Transaction::scan_prefix`]. It
    /// reads nothing yet.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// let users = tx.scan_prefix("users/").all()?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn scan_prefix(&mut self, prefix: impl AsRef<[u8]>) -> BlockingTransactionScan<'_> {
        BlockingTransactionScan { scan: self.transaction.scan_prefix(prefix) }
    }

    /// Deletes the keys of a span, like [`Transaction::delete_span`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::delete_span`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// let deleted = tx.delete_span("users/a".."users/b")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn delete_span(&mut self, span: impl KeySpan) -> Result<u64, ClientError> {
        block_on(self.transaction.delete_span(span))
    }

    /// Reads several keys and locks them against writes, like [`Transaction::get_many`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get_many`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// tx.put("one", "1")?;
    /// assert_eq!(tx.get_many(["one", "other"])?, [Some("1".into()), None]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get_many<K: BytesLike>(
        &mut self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Bytes>>, ClientError> {
        block_on(self.transaction.get_many(keys))
    }

    /// Reads several keys that will be written, like [`Transaction::get_many_for_update`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get_many_for_update`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// if tx.get_many_for_update(["seats/1", "seats/2"])?.iter().all(Option::is_none) {
    ///     tx.put("seats/1", "ann")?;
    ///     tx.put("seats/2", "bob")?;
    /// }
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get_many_for_update<K: BytesLike>(
        &mut self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Bytes>>, ClientError> {
        block_on(self.transaction.get_many_for_update(keys))
    }

    /// Reads keys under both kinds of lock in one round trip, like [`Transaction::get_many_mixed`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get_many_mixed`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// if let [Some(price), None] = &tx.get_many_mixed(["price"], ["seats/1"])?[..] {
    ///     tx.put("seats/1", price)?;
    /// }
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get_many_mixed<K: BytesLike>(
        &mut self,
        shared: impl IntoIterator<Item = K>,
        for_update: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Bytes>>, ClientError> {
        block_on(self.transaction.get_many_mixed(shared, for_update))
    }

    /// Adds a number to the integer of a key, like [`Transaction::add`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::add`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// tx.add("visits", 3)?;
    /// tx.add("visits", -1)?;
    /// assert_eq!(tx.get("visits")?.unwrap()[..], 2_i64.to_be_bytes());
    /// # Ok::<(), Error>(())
    /// ```
    pub fn add(&mut self, key: impl BytesLike, number: i64) -> Result<(), ClientError> {
        self.transaction.add(key, number)
    }

    /// Writes a number if the key has no value or a larger integer, like [`Transaction::min`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::min`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// tx.min("fastest_lap_ms", 71_352)?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn min(&mut self, key: impl BytesLike, number: i64) -> Result<(), ClientError> {
        self.transaction.min(key, number)
    }

    /// Writes a number if the key has no value or a smaller integer, like [`Transaction::max`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::max`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// tx.max("last_seen_s", 1_797_000_000)?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn max(&mut self, key: impl BytesLike, number: i64) -> Result<(), ClientError> {
        self.transaction.max(key, number)
    }

    /// Marks the present state of the writes, like [`Transaction::savepoint`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// let savepoint = tx.savepoint();
    /// tx.put("key", "value")?;
    /// tx.rollback_to(savepoint)?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn savepoint(&mut self) -> Savepoint {
        self.transaction.savepoint()
    }

    /// Reverts the writes since a savepoint, like [`Transaction::rollback_to`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::rollback_to`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// let savepoint = tx.savepoint();
    /// tx.put("key", "value")?;
    /// tx.rollback_to(savepoint)?;
    /// assert_eq!(tx.get("key")?, None);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn rollback_to(&mut self, savepoint: Savepoint) -> Result<(), ClientError> {
        self.transaction.rollback_to(savepoint)
    }

    /// Ends a savepoint and all later ones, like [`Transaction::release_savepoint`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::release_savepoint`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// let savepoint = tx.savepoint();
    /// tx.put("key", "value")?;
    /// tx.release_savepoint(savepoint)?;
    /// assert!(tx.rollback_to(savepoint).is_err());
    /// # Ok::<(), Error>(())
    /// ```
    pub fn release_savepoint(&mut self, savepoint: Savepoint) -> Result<(), ClientError> {
        self.transaction.release_savepoint(savepoint)
    }

    /// Returns the priority for a later try, like [`Transaction::priority`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// let priority = tx.priority();
    /// if let Err(ClientError::Aborted) = tx.commit() {
    ///     let next_try = client.begin_with_priority(priority);
    /// }
    /// # Ok::<(), Error>(())
    /// ```
    pub fn priority(&mut self) -> TransactionPriority {
        self.transaction.priority()
    }

    /// Deletes all keys of a span without reading them, like [`Transaction::clear_span`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::clear_span`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// tx.clear_span(Prefix("prices/"))?;
    /// tx.put("prices/tea", "3")?;
    /// assert_eq!(tx.scan_prefix("prices/").all()?.len(), 1);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn clear_span(&mut self, span: impl KeySpan) -> Result<(), ClientError> {
        self.transaction.clear_span(span)
    }

    /// Limits the time of each later call, like [`Transaction::set_call_timeout`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// tx.set_call_timeout(std::time::Duration::from_secs(2));
    /// let value = tx.get_for_update("key")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn set_call_timeout(&mut self, timeout: Duration) {
        self.transaction.set_call_timeout(timeout);
    }

    /// Lets later reads for update return the values of pending commits, like
    /// [`Transaction::allow_speculative_reads`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// tx.allow_speculative_reads();
    /// let stock = tx.get_for_update("stock/tea")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn allow_speculative_reads(&mut self) {
        self.transaction.allow_speculative_reads();
    }

    /// Commits the transaction, like [`Transaction::commit`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::commit`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let mut tx = client.begin();
    /// tx.put("key", "value")?;
    /// tx.commit()?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn commit(self) -> Result<Option<Committed>, ClientError> {
        block_on(self.transaction.commit())
    }

    /// Ends the transaction without changing anything, like [`Transaction::rollback`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let mut tx = client.begin();
    /// tx.put("key", "value")?;
    /// tx.rollback();
    /// # Ok::<(), Error>(())
    /// ```
    pub fn rollback(self) {
        self.transaction.rollback();
    }
}

/// A [`TransactionScan`] whose rows are read by blocking the calling thread.
#[derive(Debug)]
pub struct BlockingTransactionScan<'a> {
    scan: TransactionScan<'a>,
}

impl BlockingTransactionScan<'_> {
    /// Makes the scan return keys in descending order.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// let last = tx.scan_prefix("events/").backward().limit(1).all()?;
    /// # Ok::<(), Error>(())
    /// ```
    #[must_use]
    pub fn backward(self) -> Self {
        Self { scan: self.scan.backward() }
    }

    /// Ends the scan after a number of rows, like [`TransactionScan::limit`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// let first = tx.scan_prefix("jobs/").limit(10).all()?;
    /// # Ok::<(), Error>(())
    /// ```
    #[must_use]
    pub fn limit(self, rows: usize) -> Self {
        Self { scan: self.scan.limit(rows) }
    }

    /// Locks the rows against reads by others too, like [`TransactionScan::for_update`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// for (key, _) in tx.scan_prefix("jobs/").for_update().all()? {
    ///     tx.put(key, "done")?;
    /// }
    /// # Ok::<(), Error>(())
    /// ```
    #[must_use]
    pub fn for_update(self) -> Self {
        Self { scan: self.scan.for_update() }
    }

    /// Leaves out the rows that other transactions have locked, like
    /// [`TransactionScan::skip_locked`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// for (key, _) in tx.scan_prefix("jobs/").skip_locked().limit(1).all()? {
    ///     tx.delete(key)?;
    /// }
    /// # Ok::<(), Error>(())
    /// ```
    #[must_use]
    pub fn skip_locked(self) -> Self {
        Self { scan: self.scan.skip_locked() }
    }

    /// Returns the next rows, or `None` at the end, like [`TransactionScan::next_page`].
    ///
    /// # Errors
    ///
    /// As for [`TransactionScan::next_page`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// let mut jobs = tx.scan_prefix("jobs/");
    /// while let Some(page) = jobs.next_page()? {
    ///     println!("{} more jobs", page.len());
    /// }
    /// # Ok::<(), Error>(())
    /// ```
    pub fn next_page(&mut self) -> Result<Option<Vec<(Bytes, Bytes)>>, ClientError> {
        block_on(self.scan.next_page())
    }

    /// Reads all rows into memory. Their total size is not limited.
    ///
    /// # Errors
    ///
    /// As for [`TransactionScan::all`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// # let mut tx = client.begin();
    /// let rows = tx.scan(..).all()?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn all(self) -> Result<Vec<(Bytes, Bytes)>, ClientError> {
        block_on(self.scan.all())
    }
}
