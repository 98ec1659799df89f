//! A database whose calls are futures.

use std::{ops::Deref, time::Duration};

use palisade_client::{
    Bytes, Client, ClientError, ClientOptions, Commit, Committed, Expected, Scan, Timestamp,
    Versioned,
};

use super::{error::OpenError, snapshot::DatabaseSnapshot};

/// A database in memory, in a directory, or a cluster. It has all calls of [`Client`].
///
/// # Examples
///
/// ```
/// # #![allow(deprecated)]
/// # futures_lite::future::block_on(async {
/// let db = palisade::Database::open("mem:").await?;
/// db.put("visits", "1").await?;
/// assert_eq!(db.scan("", None).all().await?.len(), 1);
/// # Ok::<(), palisade::OpenError>(()) }).unwrap();
/// ```
#[deprecated = "use `palisade::open`, which returns a `Client`"]
#[derive(Clone, Debug)]
pub struct Database {
    pub(super) client: Client,
}

impl Database {
    /// Opens a database by its address, like [`open`](crate::open).
    ///
    /// # Errors
    ///
    /// See [`OpenError`]. Nothing was changed.
    pub async fn open(address: &str) -> Result<Self, OpenError> {
        Self::open_with(address, ClientOptions::default()).await
    }

    /// Opens a database with options for its calls, like [`open_with`](crate::open_with).
    ///
    /// # Errors
    ///
    /// As for [`Database::open`].
    pub async fn open_with(address: &str, options: ClientOptions) -> Result<Self, OpenError> {
        let client =
            crate::DatabaseBuilder::from(options).open(address).await.map_err(OpenError::of)?;
        Ok(Self { client })
    }

    /// Writes a key.
    ///
    /// # Errors
    ///
    /// As for [`Client::put`].
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Committed, ClientError> {
        self.client.put(key.into(), value.into()).await
    }

    /// Writes a key that has no value yet.
    ///
    /// # Errors
    ///
    /// As for [`Client::insert`].
    pub async fn insert(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Committed, ClientError> {
        self.client.insert(key.into(), value.into()).await
    }

    /// Writes a key if it matches `expected`.
    ///
    /// # Errors
    ///
    /// As for [`Client::compare_and_set`].
    pub async fn compare_and_set(
        &self,
        key: impl Into<Bytes>,
        expected: Expected,
        value: impl Into<Bytes>,
    ) -> Result<Committed, ClientError> {
        self.client.compare_and_set(key.into(), expected, value.into()).await
    }

    /// Deletes a key.
    ///
    /// # Errors
    ///
    /// As for [`Client::delete`].
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<Committed, ClientError> {
        self.client.delete(key.into()).await
    }

    /// Reads the latest value of a key.
    ///
    /// # Errors
    ///
    /// As for [`Client::get`].
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<Versioned>, ClientError> {
        self.client.get(key.into()).await
    }

    /// Returns a scan of a new snapshot, from `begin` on and before `end` if there is one.
    pub fn scan(&self, begin: impl Into<Bytes>, end: Option<Bytes>) -> Scan {
        self.snapshot().scan(begin, end)
    }

    /// Returns a scan of the keys that begin with `prefix`, in a new snapshot.
    pub fn scan_prefix(&self, prefix: impl Into<Bytes>) -> Scan {
        self.snapshot().scan_prefix(prefix)
    }

    /// Returns a snapshot of all ranges, like [`Client::snapshot`].
    pub fn snapshot(&self) -> DatabaseSnapshot {
        DatabaseSnapshot(self.client.snapshot())
    }

    /// Returns a snapshot at a given timestamp, like [`Client::snapshot_at`].
    pub fn snapshot_at(&self, at_ts: Timestamp) -> DatabaseSnapshot {
        DatabaseSnapshot(self.client.snapshot_at(at_ts))
    }

    /// Returns a snapshot of limited age, like [`Client::stale_snapshot`].
    pub fn stale_snapshot(&self, max_staleness: Duration) -> DatabaseSnapshot {
        DatabaseSnapshot(self.client.stale_snapshot(max_staleness))
    }

    /// Deletes the keys from `begin` on, and before `end` if there is one. Returns their number.
    /// Each page of keys is a commit of its own, so keys that are written meanwhile may remain.
    ///
    /// # Errors
    ///
    /// As for [`Scan::next_page`] and [`Client::commit`]. The earlier pages stay deleted.
    pub async fn delete_span(
        &self,
        begin: impl Into<Bytes>,
        end: Option<Bytes>,
    ) -> Result<u64, ClientError> {
        let mut scan = self.scan(begin, end);
        let mut deleted = 0;
        while let Some(rows) = scan.next_page().await? {
            deleted += rows.len() as u64;
            // The keys of a page are within the limits of a commit.
            let commit = rows.into_iter().fold(Commit::new(), |commit, row| commit.delete(row.key));
            self.client.commit(commit).await?;
        }
        Ok(deleted)
    }
}

impl Deref for Database {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}
