//! The blocking client.

#[cfg(feature = "remote")]
use std::net::SocketAddr;
use std::time::Duration;

use super::{
    BlockingChangeFeed, BlockingLease, BlockingScan, BlockingSnapshot, BlockingTransaction,
    BlockingWatch, declare::blocking_calls,
};
#[cfg(feature = "remote")]
use crate::ClientOptions;
use crate::{
    BytesLike, Change, ChangeFeedError, ChangeFeedInfo, ChangeFeedOptions, Client, ClientError,
    ClientStats, ClusterStatus, Commit, CommitResults, Committed, Compaction, Expected, Expiry,
    KeySpan, LeaseId, Mode, NodeStatus, PeerAddress, RangeId, Restore, ShardId, ShardStatus,
    Timestamp, Topology, TransactionPriority, Versioned, transaction::tries::Tries,
    transport::block_on,
};

/// A [`Client`] whose calls block the calling thread, at most for the time limit of
/// [`ClientOptions::timeout`](crate::ClientOptions::timeout). With an embedded database, a call may
/// also run a sync of the log, and ends when that has ended. It must not be used inside an
/// executor, whose thread it would block. With a client of [`Client::connect_local`], calls on the
/// thread of its `LocalSet` never return.
///
/// Sizes and limits are those of [`Client`].
///
/// # Examples
///
/// ```
/// let db = palisade::open_blocking("mem:")?;
/// db.put("user/42", "Ann")?;
/// for row in db.scan_prefix("user/") {
///     assert_eq!(row?.value, "Ann");
/// }
/// # Ok::<(), palisade::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct BlockingClient(Client);

impl From<Client> for BlockingClient {
    fn from(client: Client) -> Self {
        Self(client)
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
        block_on(Client::connect(addresses, options)).map(Self)
    }

    /// Returns the asynchronous client that this client uses.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let for_tasks: Client = client.inner().clone();
    /// # Ok::<(), Error>(())
    /// ```
    pub fn inner(&self) -> &Client {
        &self.0
    }

    /// Runs a transaction, like [`Client::transact`].
    ///
    /// # Errors
    ///
    /// As for [`Client::transact`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// client.transact(|tx| {
    ///     let length = tx.get_for_update("key")?.map_or(0, |value| value.len());
    ///     tx.put("key", vec![b'x'; length + 1])
    /// })?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn transact<T, E: From<ClientError>>(
        &self,
        body: impl FnOnce(&mut BlockingTransaction) -> Result<T, E> + Clone,
    ) -> Result<T, E> {
        self.run(|tx| body.clone()(tx))
    }

    /// Runs a transaction and also returns its commit, like [`Client::transact_committed`].
    ///
    /// # Errors
    ///
    /// As for [`Client::transact`].
    pub fn transact_committed<T, E: From<ClientError>>(
        &self,
        body: impl FnOnce(&mut BlockingTransaction) -> Result<T, E> + Clone,
    ) -> Result<(T, Option<Committed>), E> {
        self.run_committed(|tx| body.clone()(tx))
    }

    /// Runs a transaction whose body changes variables outside of it, like [`Client::run`].
    ///
    /// # Errors
    ///
    /// As for [`Client::run`].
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
    pub fn run_committed<T, E: From<ClientError>>(
        &self,
        mut body: impl FnMut(&mut BlockingTransaction) -> Result<T, E>,
    ) -> Result<(T, Option<Committed>), E> {
        let mut tries = Tries::new(self.0.clone());
        loop {
            let mut transaction = BlockingTransaction(tries.begin());
            let result = body(&mut transaction);
            if let Some(result) = block_on(tries.end(&mut transaction.0, result)) {
                return result;
            }
        }
    }

    blocking_calls! { Client:
        #[must_use]
        fn with_timeout(&self, timeout: Duration) -> Self as Self;
        fn close(self) -> Result<(), ClientError>;
        fn stats(&self) -> ClientStats;
        fn last_denial(&self) -> Option<String>;

        async fn put(&self, key: impl BytesLike, value: impl BytesLike)
            -> Result<Committed, ClientError>;
        async fn insert(&self, key: impl BytesLike, value: impl BytesLike)
            -> Result<Committed, ClientError>;
        async fn compare_and_set(
            &self,
            key: impl BytesLike,
            expected: Expected,
            value: impl BytesLike,
        ) -> Result<Committed, ClientError>;
        async fn delete(&self, key: impl BytesLike) -> Result<Committed, ClientError>;
        async fn clear_span(&self, span: impl KeySpan) -> Result<Committed, ClientError>;
        #[deprecated = "use `clear_span`"]
        #[expect(deprecated, reason = "the asynchronous form is deprecated too")]
        async fn delete_span(&self, span: impl KeySpan) -> Result<Committed, ClientError>;
        async fn add(&self, key: impl BytesLike, number: i64) -> Result<Committed, ClientError>;
        async fn min(&self, key: impl BytesLike, number: i64) -> Result<Committed, ClientError>;
        async fn max(&self, key: impl BytesLike, number: i64) -> Result<Committed, ClientError>;
        async fn commit(&self, commit: Commit) -> Result<Committed, ClientError>;
        async fn commit_returning(&self, commit: Commit) -> Result<CommitResults, ClientError>;
        async fn commit_leased(&self, key: impl BytesLike, value: impl BytesLike, commit: Commit)
            -> Result<Committed, ClientError>;

        async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Versioned>, ClientError>;
        async fn get_many<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>)
            -> Result<Vec<Option<Versioned>>, ClientError>;
        async fn get_linearizable_by_key(&self, key: impl AsRef<[u8]>)
            -> Result<Option<Versioned>, ClientError>;
        fn scan(&self, span: impl KeySpan) -> BlockingScan as BlockingScan::new;
        fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> BlockingScan as BlockingScan::new;
        fn snapshot(&self) -> BlockingSnapshot as BlockingSnapshot;
        fn snapshot_at(&self, at_ts: Timestamp) -> BlockingSnapshot as BlockingSnapshot;
        fn stale_snapshot(&self, max_staleness: Duration) -> BlockingSnapshot as BlockingSnapshot;
        fn session_token(&self) -> Timestamp;
        fn observe(&self, session_token: Timestamp);

        fn begin(&self) -> BlockingTransaction as BlockingTransaction;
        fn begin_with_priority(&self, priority: TransactionPriority)
            -> BlockingTransaction as BlockingTransaction;

        async fn put_expiring(
            &self,
            key: impl BytesLike,
            value: impl BytesLike,
            expiry: impl Into<Expiry>,
        ) -> Result<Committed, ClientError>;
        async fn expire(&self, key: impl BytesLike, expiry: impl Into<Expiry>)
            -> Result<Committed, ClientError>;
        async fn persist(&self, key: impl BytesLike) -> Result<Committed, ClientError>;
        async fn expiry(&self, key: impl AsRef<[u8]>) -> Result<Option<Expiry>, ClientError>;
        async fn lease(&self, ttl: Duration) -> Result<BlockingLease, ClientError> => BlockingLease;
        async fn grant_lease(&self, ttl: Duration) -> Result<LeaseId, ClientError>;
        async fn renew_lease(&self, lease: LeaseId) -> Result<Committed, ClientError>;
        async fn revoke_lease(&self, lease: LeaseId) -> Result<(), ClientError>;

        async fn watch(&self, span: impl KeySpan)
            -> Result<BlockingWatch, ClientError> => BlockingWatch;
        fn watch_after(&self, span: impl KeySpan, seen_ts: Timestamp)
            -> Result<BlockingWatch, ClientError> => BlockingWatch;
        async fn create_change_feed(
            &self,
            name: &str,
            span: impl KeySpan,
            options: ChangeFeedOptions,
        ) -> Result<ChangeFeedInfo, ChangeFeedError>;
        async fn change_feeds(&self) -> Result<Vec<ChangeFeedInfo>, ChangeFeedError>;
        async fn open_change_feed(&self, name: &str)
            -> Result<BlockingChangeFeed, ChangeFeedError> => BlockingChangeFeed;
        async fn delete_change_feed(&self, name: &str) -> Result<(), ChangeFeedError>;

        async fn topology(&self) -> Result<Topology, ClientError>;
        async fn fetch_topology(&self) -> Result<Topology, ClientError>;
        async fn shard_status(&self, at: PeerAddress) -> Result<ShardStatus, ClientError>;
        async fn status(&self) -> Result<Vec<NodeStatus>, ClientError>;
        async fn change_ranges(&self, change: &Change) -> Result<(), ClientError>;
        async fn transfer_leadership(&self, range: RangeId, to: PeerAddress)
            -> Result<(), ClientError>;
        async fn cluster_status(&self) -> Result<ClusterStatus, ClientError>;
        async fn compact(&self) -> Result<Compaction, ClientError>;
        async fn split_range(&self, key: impl BytesLike) -> Result<(), ClientError>;
        async fn merge_ranges(&self, key: impl BytesLike) -> Result<(), ClientError>;
        async fn move_to_shard(&self, span: impl KeySpan, shard: ShardId)
            -> Result<(), ClientError>;
        async fn set_span_mode(&self, span: impl KeySpan, mode: Mode) -> Result<(), ClientError>;
        async fn set_replicas(&self, replicas: u8) -> Result<(), ClientError>;
        async fn set_span_replicas(&self, span: impl KeySpan, replicas: u8)
            -> Result<(), ClientError>;
        async fn reset_span_replicas(&self, span: impl KeySpan) -> Result<(), ClientError>;
        async fn set_automatic_ranges(&self, is_on: bool) -> Result<(), ClientError>;
        async fn prepare_restore(&self) -> Result<BlockingRestore, ClientError> => BlockingRestore;
    }
}

/// A [`Restore`] whose calls block the calling thread.
#[derive(Debug)]
pub struct BlockingRestore(Restore);

impl BlockingRestore {
    /// Returns the client for the restore's own calls, like [`Restore::client`].
    pub fn client(&self) -> BlockingClient {
        BlockingClient(self.0.client().clone())
    }

    blocking_calls! { Restore:
        async fn begin(&self) -> Result<(), ClientError>;
        async fn end(&self) -> Result<(), ClientError>;
    }
}
