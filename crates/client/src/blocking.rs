//! The blocking client, for callers without an executor.

#[cfg(feature = "remote")]
use std::net::SocketAddr;
use std::time::Duration;

use palisade_clock::Timestamp;
use palisade_wire::BytesLike;

#[cfg(feature = "remote")]
use crate::ClientOptions;
use crate::{
    BlockingScan, BlockingWatch, Client, ClientError, Commit, CommitResults, Committed, Expected,
    KeySpan, NodeStatus, Snapshot, TransactionPriority, Versioned,
    blocking_transaction::BlockingTransaction, transaction::tries::Tries, transport::block_on,
};

/// A [`Client`] whose calls block the calling thread, at most for the time limit of
/// [`ClientOptions::timeout`](crate::ClientOptions::timeout). With an embedded database, a call may
/// also run a sync of the log, and ends when that has ended. It must not be used inside an
/// executor, whose thread it would block. With a client of [`Client::connect_local`], calls on the
/// thread of its `LocalSet` never return.
///
/// Sizes and limits are those of [`Client`].
#[derive(Clone, Debug)]
pub struct BlockingClient {
    pub(crate) client: Client,
}

impl From<Client> for BlockingClient {
    fn from(client: Client) -> Self {
        Self { client }
    }
}

impl BlockingClient {
    /// Connects to a cluster, like [`Client::connect`].
    ///
    /// # Errors
    ///
    /// As for [`Client::connect`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade_client::*; fn example() -> Result<(), ClientError> {
    /// let nodes = [std::net::SocketAddr::from(([127, 0, 0, 1], 7000))];
    /// let client = BlockingClient::connect(&nodes, ClientOptions::default())?;
    /// # Ok(()) }
    /// ```
    #[cfg(feature = "remote")]
    pub fn connect(addresses: &[SocketAddr], options: ClientOptions) -> Result<Self, ClientError> {
        Ok(Self { client: block_on(Client::connect(addresses, options))? })
    }

    /// Returns the same client with another time limit for its calls; see
    /// [`ClientOptions::timeout`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let impatient = client.with_timeout(std::time::Duration::from_millis(200));
    /// # Ok::<(), Error>(())
    /// ```
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { client: self.client.with_timeout(timeout) }
    }

    /// Writes a key, like [`Client::put`].
    ///
    /// # Errors
    ///
    /// As for [`Client::put`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let committed = client.put("key", "value")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn put(
        &self,
        key: impl BytesLike,
        value: impl BytesLike,
    ) -> Result<Committed, ClientError> {
        block_on(self.client.put(key, value))
    }

    /// Writes a key that has no value yet, like [`Client::insert`].
    ///
    /// # Errors
    ///
    /// As for [`Client::insert`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// client.insert("locks/printer", "ann")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn insert(
        &self,
        key: impl BytesLike,
        value: impl BytesLike,
    ) -> Result<Committed, ClientError> {
        block_on(self.client.insert(key, value))
    }

    /// Writes a key if it matches `expected`, like [`Client::compare_and_set`].
    ///
    /// # Errors
    ///
    /// As for [`Client::compare_and_set`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// client.put("state", "ready")?;
    /// client.compare_and_set("state", Expected::Value("ready".into()), "running")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn compare_and_set(
        &self,
        key: impl BytesLike,
        expected: Expected,
        value: impl BytesLike,
    ) -> Result<Committed, ClientError> {
        block_on(self.client.compare_and_set(key, expected, value))
    }

    /// Deletes a key, like [`Client::delete`].
    ///
    /// # Errors
    ///
    /// As for [`Client::delete`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// client.delete("key")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn delete(&self, key: impl BytesLike) -> Result<Committed, ClientError> {
        block_on(self.client.delete(key))
    }

    /// Adds a number to the integer of a key, like [`Client::add`].
    ///
    /// # Errors
    ///
    /// As for [`Client::add`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// client.add("visits", 1)?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn add(&self, key: impl BytesLike, number: i64) -> Result<Committed, ClientError> {
        block_on(self.client.add(key, number))
    }

    /// Writes a number if the key has no value or a larger integer, like [`Client::min`].
    ///
    /// # Errors
    ///
    /// As for [`Client::add`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// client.min("fastest_lap_ms", 71_352)?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn min(&self, key: impl BytesLike, number: i64) -> Result<Committed, ClientError> {
        block_on(self.client.min(key, number))
    }

    /// Writes a number if the key has no value or a smaller integer, like [`Client::max`].
    ///
    /// # Errors
    ///
    /// As for [`Client::add`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// client.max("last_seen_s", 1_797_000_000)?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn max(&self, key: impl BytesLike, number: i64) -> Result<Committed, ClientError> {
        block_on(self.client.max(key, number))
    }

    /// Commits several writes atomically, like [`Client::commit`].
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// client.commit(Commit::new().put("seats/2", "ann").delete("seats/1"))?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn commit(&self, commit: Commit) -> Result<Committed, ClientError> {
        block_on(self.client.commit(commit))
    }

    /// Commits if a rarely written key has this value, like [`Client::commit_leased`].
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// client.put("orders/format", "2")?;
    /// client.commit_leased("orders/format", "2", Commit::new().put("orders/7", "tea"))?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn commit_leased(
        &self,
        key: impl BytesLike,
        value: impl BytesLike,
        commit: Commit,
    ) -> Result<Committed, ClientError> {
        block_on(self.client.commit_leased(key, value, commit))
    }

    /// Commits, and returns the computed integers, like [`Client::commit_returning`].
    ///
    /// # Errors
    ///
    /// As for [`Client::commit_returning`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let next = Commit::new().compute("order/last", Arithmetic::Add(1));
    /// assert_eq!(client.commit_returning(next)?.get("order/last"), Some(1));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn commit_returning(&self, commit: Commit) -> Result<CommitResults, ClientError> {
        block_on(self.client.commit_returning(commit))
    }

    /// Watches a span of keys from now on, like [`Client::watch`].
    ///
    /// # Errors
    ///
    /// As for [`Client::watch`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade_client::*; fn example(client: BlockingClient) -> Result<(), ClientError> {
    /// let mut watch = client.watch(Prefix("settings/"))?;
    /// let changes = watch.next_changes()?;
    /// # Ok(()) }
    /// ```
    pub fn watch(&self, span: impl KeySpan) -> Result<BlockingWatch, ClientError> {
        block_on(self.client.watch(span)).map(BlockingWatch)
    }

    /// Watches a span of keys after a timestamp, like [`Client::watch_after`].
    ///
    /// # Errors
    ///
    /// As for [`Client::watch_after`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let committed = client.put("key", "value")?;
    /// let later = client.watch_after(.., committed.commit_ts)?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn watch_after(
        &self,
        span: impl KeySpan,
        seen_ts: Timestamp,
    ) -> Result<BlockingWatch, ClientError> {
        self.client.watch_after(span, seen_ts).map(BlockingWatch)
    }

    /// Deletes all keys of a span at one timestamp, like [`Client::delete_span`].
    ///
    /// # Errors
    ///
    /// As for [`Client::delete_span`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// client.delete_span("users/a".."users/b")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn delete_span(&self, span: impl KeySpan) -> Result<Committed, ClientError> {
        block_on(self.client.delete_span(span))
    }

    /// Returns a scan of a span of keys, like [`Client::scan`]. It reads nothing yet.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// for row in client.scan("users/a".."users/b") {
    ///     println!("{:?}", row?.key);
    /// }
    /// # Ok::<(), Error>(())
    /// ```
    pub fn scan(&self, span: impl KeySpan) -> BlockingScan {
        BlockingScan::new(self.client.scan(span))
    }

    /// Returns a scan of the keys that begin with `prefix`, like [`Client::scan_prefix`]. It reads
    /// nothing yet.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let newest = client.scan_prefix("events/").backward().limit(10).all()?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> BlockingScan {
        BlockingScan::new(self.client.scan_prefix(prefix))
    }

    /// Reads the latest value of a key, like [`Client::get`].
    ///
    /// # Errors
    ///
    /// As for [`Client::get`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let value = client.get("key")?.map(|read| read.value);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Versioned>, ClientError> {
        block_on(self.client.get(key))
    }

    /// Reads several keys at one timestamp, like [`Client::get_many`].
    ///
    /// # Errors
    ///
    /// As for [`Client::get_many`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let values = client.get_many(["one", "other"])?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get_many<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Versioned>>, ClientError> {
        block_on(self.client.get_many(keys))
    }

    /// Reads the latest value of a key, like [`Client::get_linearizable_by_key`].
    ///
    /// # Errors
    ///
    /// As for [`Client::get`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let value = client.get_linearizable_by_key("key")?.map(|read| read.value);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get_linearizable_by_key(
        &self,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<Versioned>, ClientError> {
        block_on(self.client.get_linearizable_by_key(key))
    }

    /// Returns a snapshot of all ranges, like [`Client::snapshot`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let value = client.snapshot().get("key")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn snapshot(&self) -> BlockingSnapshot {
        BlockingSnapshot { snapshot: self.client.snapshot() }
    }

    /// Returns a snapshot at a given timestamp, like [`Client::snapshot_at`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let written = client.put("key", "value")?;
    /// let value = client.snapshot_at(written.commit_ts).get("key")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn snapshot_at(&self, at_ts: Timestamp) -> BlockingSnapshot {
        BlockingSnapshot { snapshot: self.client.snapshot_at(at_ts) }
    }

    /// Returns a snapshot of limited age, like [`Client::stale_snapshot`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let value = client.stale_snapshot(std::time::Duration::from_millis(500)).get("key")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn stale_snapshot(&self, max_staleness: Duration) -> BlockingSnapshot {
        BlockingSnapshot { snapshot: self.client.stale_snapshot(max_staleness) }
    }

    /// Runs a transaction, like [`Client::run`].
    ///
    /// # Errors
    ///
    /// As for [`Client::run`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// client.run(|tx: &mut BlockingTransaction| {
    ///     let length = tx.get_for_update("key")?.map_or(0, |value| value.len());
    ///     tx.put("key", vec![b'x'; length + 1])
    /// })?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn run<T, E: From<ClientError>>(
        &self,
        body: impl FnMut(&mut BlockingTransaction) -> Result<T, E>,
    ) -> Result<T, E> {
        self.run_committed(body).map(|(value, _)| value)
    }

    /// Runs a transaction and also returns its commit, like [`Client::run_committed`].
    ///
    /// # Errors
    ///
    /// As for [`Client::run`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let ((), committed) = client.run_committed(|tx| tx.put("key", "value"))?;
    /// assert_eq!(client.get("key")?.unwrap().version_ts, committed.unwrap().commit_ts);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn run_committed<T, E: From<ClientError>>(
        &self,
        mut body: impl FnMut(&mut BlockingTransaction) -> Result<T, E>,
    ) -> Result<(T, Option<Committed>), E> {
        let mut tries = Tries::new(self.client.clone());
        loop {
            let mut transaction = BlockingTransaction { transaction: tries.begin() };
            let result = body(&mut transaction);
            if let Some(result) = block_on(tries.end(transaction.transaction, result)) {
                return result;
            }
        }
    }

    /// Begins a transaction that the caller ends, like [`Client::begin`].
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
    pub fn begin(&self) -> BlockingTransaction {
        BlockingTransaction { transaction: self.client.begin() }
    }

    /// Begins a transaction with the priority of an earlier try, like
    /// [`Client::begin_with_priority`].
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
    pub fn begin_with_priority(&self, priority: TransactionPriority) -> BlockingTransaction {
        BlockingTransaction { transaction: self.client.begin_with_priority(priority) }
    }

    /// Returns the status of every node, like [`Client::status`]. A database in this process is one
    /// node with one shard.
    ///
    /// # Errors
    ///
    /// As for [`Client::status`].
    ///
    /// # Panics
    ///
    /// As for [`Client::status`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let shard = &client.status()?[0].shards[0];
    /// println!("{}", shard.storage);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn status(&self) -> Result<Vec<NodeStatus>, ClientError> {
        block_on(self.client.status())
    }

    /// Closes the database if it runs in this process, like [`Client::close`].
    ///
    /// # Errors
    ///
    /// As for [`Client::close`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// client.close()?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn close(self) -> Result<(), ClientError> {
        self.client.close()
    }

    /// Returns the asynchronous client that this client uses.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// println!("{} retries", client.inner().stats().retries);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn inner(&self) -> &Client {
        &self.client
    }
}

/// A [`Snapshot`] whose calls block the calling thread.
#[derive(Clone, Debug)]
pub struct BlockingSnapshot {
    snapshot: Snapshot,
}

impl BlockingSnapshot {
    /// Returns the asynchronous snapshot. For typed tables; no part of the public API.
    #[doc(hidden)]
    pub fn as_async(&self) -> &Snapshot {
        &self.snapshot
    }

    /// Returns the timestamp of the snapshot, or `None` before the first read.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// assert_eq!(client.snapshot().at_ts(), None);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn at_ts(&self) -> Option<Timestamp> {
        self.snapshot.at_ts()
    }

    /// Reads a key, like [`Snapshot::get`].
    ///
    /// # Errors
    ///
    /// As for [`Snapshot::get`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let snapshot = client.snapshot();
    /// let (one, other) = (snapshot.get("one")?, snapshot.get("other")?);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Versioned>, ClientError> {
        block_on(self.snapshot.get(key))
    }

    /// Reads several keys, like [`Snapshot::get_many`].
    ///
    /// # Errors
    ///
    /// As for [`Snapshot::get`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// assert_eq!(client.snapshot().get_many(["one", "other"])?.len(), 2);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn get_many<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Versioned>>, ClientError> {
        block_on(self.snapshot.get_many(keys))
    }

    /// Returns a scan of a span of keys, like [`Snapshot::scan`]. It reads nothing yet.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// for row in client.snapshot().scan("users/a".."users/b") {
    ///     println!("{:?}", row?.key);
    /// }
    /// # Ok::<(), Error>(())
    /// ```
    pub fn scan(&self, span: impl KeySpan) -> BlockingScan {
        BlockingScan::new(self.snapshot.scan(span))
    }

    /// Returns a scan of the keys that begin with `prefix`, like [`Snapshot::scan_prefix`]. It
    /// reads nothing yet.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let newest = client.snapshot().scan_prefix("events/").backward().limit(10).all()?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> BlockingScan {
        BlockingScan::new(self.snapshot.scan_prefix(prefix))
    }
}
