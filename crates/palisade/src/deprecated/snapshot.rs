//! The snapshots of the deprecated databases.

use std::ops::{Bound, Deref};

use palisade_client::{
    BlockingSnapshot, Bytes, ClientError, KeySpan, Rejection, Row, Scan, Snapshot, Versioned,
};

/// A snapshot of a [`Database`](super::Database). It has all calls of [`Snapshot`].
#[deprecated = "use `palisade::open`, whose client returns a `Snapshot`"]
#[derive(Clone, Debug)]
pub struct DatabaseSnapshot(pub(super) Snapshot);

impl DatabaseSnapshot {
    /// Reads a key.
    ///
    /// # Errors
    ///
    /// As for [`Snapshot::get`], but with [`Rejection::Collected`] if the snapshot is too old.
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<Versioned>, ClientError> {
        self.0.get(key.into()).await.map_err(too_old_as_rejection)
    }

    /// Returns a scan of the keys from `begin` on, and before `end` if there is one.
    pub fn scan(&self, begin: impl Into<Bytes>, end: Option<Bytes>) -> Scan {
        self.0.scan(span(begin.into(), end))
    }

    /// Returns a scan of the keys that begin with `prefix`.
    pub fn scan_prefix(&self, prefix: impl Into<Bytes>) -> Scan {
        self.0.scan_prefix(prefix.into())
    }
}

impl Deref for DatabaseSnapshot {
    type Target = Snapshot;

    fn deref(&self) -> &Snapshot {
        &self.0
    }
}

/// A snapshot of a [`BlockingDatabase`](super::BlockingDatabase). It has all calls of
/// [`BlockingSnapshot`].
#[deprecated = "use `palisade::open_blocking`, whose client returns a `BlockingSnapshot`"]
#[derive(Clone, Debug)]
pub struct BlockingDatabaseSnapshot(pub(super) BlockingSnapshot);

impl BlockingDatabaseSnapshot {
    /// Reads a key.
    ///
    /// # Errors
    ///
    /// As for [`DatabaseSnapshot::get`].
    pub fn get(&self, key: impl Into<Bytes>) -> Result<Option<Versioned>, ClientError> {
        self.0.get(key.into()).map_err(too_old_as_rejection)
    }

    /// Returns the rows from `begin` on, and before `end` if there is one.
    ///
    /// # Errors
    ///
    /// As for [`Scan::all`], but with [`Rejection::Collected`] if the snapshot is too old.
    pub fn scan(
        &self,
        begin: impl Into<Bytes>,
        end: Option<Bytes>,
    ) -> Result<Vec<Row>, ClientError> {
        self.0.scan(span(begin.into(), end)).all().map_err(too_old_as_rejection)
    }

    /// Returns the rows whose keys begin with `prefix`.
    ///
    /// # Errors
    ///
    /// As for [`BlockingDatabaseSnapshot::scan`].
    pub fn scan_prefix(&self, prefix: impl Into<Bytes>) -> Result<Vec<Row>, ClientError> {
        self.0.scan_prefix(prefix.into()).all().map_err(too_old_as_rejection)
    }
}

impl Deref for BlockingDatabaseSnapshot {
    type Target = BlockingSnapshot;

    fn deref(&self) -> &BlockingSnapshot {
        &self.0
    }
}

fn span(begin: Bytes, end: Option<Bytes>) -> impl KeySpan {
    (Bound::Included(begin), end.map_or(Bound::Unbounded, Bound::Excluded))
}

/// Returns the error by which a program of release 1 recognizes a snapshot that is too old.
fn too_old_as_rejection(error: ClientError) -> ClientError {
    match error {
        ClientError::SnapshotTooOld { .. } => ClientError::Rejected(Rejection::Collected),
        other => other,
    }
}
