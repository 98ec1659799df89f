//! A database whose calls block.

use std::{ops::Deref, time::Duration};

use futures_lite::future::block_on;
use palisade_client::{
    BlockingClient, Bytes, ClientError, ClientOptions, Committed, Expected, Row, Timestamp,
    Versioned,
};

use super::{database::Database, error::OpenError, snapshot::BlockingDatabaseSnapshot};

/// A [`Database`] whose calls block the calling thread. It has all calls of [`BlockingClient`], and
/// must not be used inside an executor.
///
/// # Examples
///
/// ```
/// # #![allow(deprecated)]
/// let db = palisade::BlockingDatabase::open("mem:")?;
/// db.put("visits", "1")?;
/// assert_eq!(db.delete_span("", None)?, 1);
/// # Ok::<(), palisade::OpenError>(())
/// ```
#[deprecated = "use `palisade::open_blocking`, which returns a `BlockingClient`"]
#[derive(Clone, Debug)]
pub struct BlockingDatabase {
    client: BlockingClient,
}

impl BlockingDatabase {
    /// Opens a database by its address, like [`open`](crate::open).
    ///
    /// # Errors
    ///
    /// As for [`Database::open`].
    pub fn open(address: &str) -> Result<Self, OpenError> {
        Self::open_with(address, ClientOptions::default())
    }

    /// Opens a database with options for its calls, like [`open_with`](crate::open_with).
    ///
    /// # Errors
    ///
    /// As for [`Database::open`].
    pub fn open_with(address: &str, options: ClientOptions) -> Result<Self, OpenError> {
        let client =
            crate::DatabaseBuilder::from(options).open_blocking(address).map_err(OpenError::of)?;
        Ok(Self { client })
    }

    /// Writes a key.
    ///
    /// # Errors
    ///
    /// As for [`BlockingClient::put`].
    pub fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Committed, ClientError> {
        self.client.put(key.into(), value.into())
    }

    /// Writes a key that has no value yet.
    ///
    /// # Errors
    ///
    /// As for [`BlockingClient::insert`].
    pub fn insert(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Committed, ClientError> {
        self.client.insert(key.into(), value.into())
    }

    /// Writes a key if it matches `expected`.
    ///
    /// # Errors
    ///
    /// As for [`BlockingClient::compare_and_set`].
    pub fn compare_and_set(
        &self,
        key: impl Into<Bytes>,
        expected: Expected,
        value: impl Into<Bytes>,
    ) -> Result<Committed, ClientError> {
        self.client.compare_and_set(key.into(), expected, value.into())
    }

    /// Deletes a key.
    ///
    /// # Errors
    ///
    /// As for [`BlockingClient::delete`].
    pub fn delete(&self, key: impl Into<Bytes>) -> Result<Committed, ClientError> {
        self.client.delete(key.into())
    }

    /// Reads the latest value of a key.
    ///
    /// # Errors
    ///
    /// As for [`BlockingClient::get`].
    pub fn get(&self, key: impl Into<Bytes>) -> Result<Option<Versioned>, ClientError> {
        self.client.get(key.into())
    }

    /// Returns the rows of a new snapshot, from `begin` on and before `end` if there is one.
    ///
    /// # Errors
    ///
    /// As for [`BlockingDatabaseSnapshot::scan`].
    pub fn scan(
        &self,
        begin: impl Into<Bytes>,
        end: Option<Bytes>,
    ) -> Result<Vec<Row>, ClientError> {
        self.snapshot().scan(begin, end)
    }

    /// Returns the rows whose keys begin with `prefix`, in a new snapshot.
    ///
    /// # Errors
    ///
    /// As for [`BlockingDatabaseSnapshot::scan`].
    pub fn scan_prefix(&self, prefix: impl Into<Bytes>) -> Result<Vec<Row>, ClientError> {
        self.snapshot().scan_prefix(prefix)
    }

    /// Returns a snapshot of all ranges, like [`BlockingClient::snapshot`].
    pub fn snapshot(&self) -> BlockingDatabaseSnapshot {
        BlockingDatabaseSnapshot(self.client.snapshot())
    }

    /// Returns a snapshot at a given timestamp, like [`BlockingClient::snapshot_at`].
    pub fn snapshot_at(&self, at_ts: Timestamp) -> BlockingDatabaseSnapshot {
        BlockingDatabaseSnapshot(self.client.snapshot_at(at_ts))
    }

    /// Returns a snapshot of limited age, like [`BlockingClient::stale_snapshot`].
    pub fn stale_snapshot(&self, max_staleness: Duration) -> BlockingDatabaseSnapshot {
        BlockingDatabaseSnapshot(self.client.stale_snapshot(max_staleness))
    }

    /// Deletes a span of keys by pages and returns their number, like [`Database::delete_span`].
    ///
    /// # Errors
    ///
    /// As for [`Database::delete_span`].
    pub fn delete_span(
        &self,
        begin: impl Into<Bytes>,
        end: Option<Bytes>,
    ) -> Result<u64, ClientError> {
        let database = Database { client: self.client.inner().clone() };
        block_on(database.delete_span(begin, end))
    }
}

impl Deref for BlockingDatabase {
    type Target = BlockingClient;

    fn deref(&self) -> &BlockingClient {
        &self.client
    }
}
