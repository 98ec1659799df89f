//! The blocking forms of snapshots, watches, change feeds and leases.

use std::time::{Duration, Instant};

use super::{BlockingScan, declare::blocking_calls};
use crate::{
    ChangeFeed, ChangeFeedError, ChangeFeedInfo, ClientError, CommittedTransaction, Expiry,
    KeySpan, Lease, LeaseId, Snapshot, Timestamp, Versioned, Watch, WatchEvent,
};

/// A [`Snapshot`] whose calls block the calling thread.
#[derive(Clone, Debug)]
pub struct BlockingSnapshot(pub(super) Snapshot);

impl BlockingSnapshot {
    /// Returns the asynchronous snapshot. For typed tables; no part of the public API.
    #[doc(hidden)]
    pub fn as_async(&self) -> &Snapshot {
        &self.0
    }

    blocking_calls! { Snapshot:
        fn at_ts(&self) -> Option<Timestamp>;
        async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Versioned>, ClientError>;
        async fn get_many<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>)
            -> Result<Vec<Option<Versioned>>, ClientError>;
        fn scan(&self, span: impl KeySpan) -> BlockingScan as BlockingScan::new;
        fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> BlockingScan as BlockingScan::new;
    }
}

/// A [`Watch`] whose calls block the calling thread.
#[derive(Debug)]
pub struct BlockingWatch(pub(super) Watch);

impl BlockingWatch {
    blocking_calls! { Watch:
        fn seen_ts(&self) -> Timestamp;
        async fn next_changes(&mut self) -> Result<Vec<WatchEvent>, ClientError>;
        async fn next_changes_within(&mut self, limit: Duration)
            -> Result<Vec<WatchEvent>, ClientError>;
    }
}

/// A [`ChangeFeed`] whose calls block the calling thread.
///
/// # Examples
///
/// ```
/// # use palisade::*; let client = open_blocking("mem:")?;
/// client.create_change_feed("search", Prefix("user/"), ChangeFeedOptions::new())?;
/// client.put("user/42", "Ann")?;
///
/// let mut feed = client.open_change_feed("search")?;
/// while feed.seen_ts() < feed.opened_ts() {
///     println!("{:?}", feed.next_transactions()?);
///     feed.acknowledge(feed.seen_ts())?;
/// }
/// assert_eq!(client.change_feeds()?[0].position_ts, feed.seen_ts());
/// client.delete_change_feed("search")?;
/// # Ok::<(), Error>(())
/// ```
#[derive(Debug)]
pub struct BlockingChangeFeed(pub(super) ChangeFeed);

impl BlockingChangeFeed {
    blocking_calls! { ChangeFeed:
        fn info(&self) -> ChangeFeedInfo;
        fn opened_ts(&self) -> Timestamp;
        fn seen_ts(&self) -> Timestamp;
        fn skip_to(&mut self, seen_ts: Timestamp);
        async fn next_transactions(&mut self) -> Result<Vec<CommittedTransaction>, ChangeFeedError>;
        async fn acknowledge(&mut self, position_ts: Timestamp) -> Result<(), ChangeFeedError>;
    }
}

/// A [`Lease`] whose calls block the calling thread.
///
/// # Examples
///
/// ```
/// # use palisade::*; let client = open_blocking("mem:")?;
/// let lease = client.lease(std::time::Duration::from_secs(10))?;
/// client.put_expiring("workers/7", "10.0.0.7", &lease)?;
/// lease.revoke()?;
/// assert_eq!(client.get("workers/7")?, None);
/// # Ok::<(), Error>(())
/// ```
#[derive(Debug)]
#[must_use = "dropping a lease revokes it"]
pub struct BlockingLease(pub(super) Lease);

impl BlockingLease {
    blocking_calls! { Lease:
        fn id(&self) -> LeaseId;
        fn ttl(&self) -> Duration;
        fn valid_until(&self) -> Instant;
        async fn ended(&self);
        async fn revoke(self) -> Result<(), ClientError>;
    }
}

impl From<BlockingLease> for Lease {
    fn from(lease: BlockingLease) -> Self {
        lease.0
    }
}

impl From<&BlockingLease> for Expiry {
    fn from(lease: &BlockingLease) -> Self {
        Self::from(&lease.0)
    }
}
