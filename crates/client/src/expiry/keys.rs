//! Sets, removes and reads the expiry of a key.

use std::time::Duration;

use palisade_router::{Call, has_expiries};
use palisade_wire::{
    self as wire, BytesLike, ClusterVersion, Expiry, ExpiryRecord, Outcome, RecordKey, check_key,
};

use super::records::check_expiring_key;
use crate::{
    Client, ClientError, Commit, Committed, error::unexpected, frozen::commit_expiries::Expiries,
};

impl Client {
    /// Writes a key that the database deletes later: after a [`Duration`], or when a
    /// [`Lease`](crate::Lease) ends.
    ///
    /// A key with a time to live is absent from its deadline on, and watches get its delete shortly
    /// after. Before cluster version 21, it can be read until that delete. A later write of the key
    /// removes its expiry, unless it [keeps](Commit::keep_expiry) it.
    ///
    /// # Errors
    ///
    /// As for [`Client::put`]. With these, nothing was changed, and the call is not retryable:
    ///
    /// - [`ClientError::LeaseEnded`]: the lease has expired, or was revoked.
    /// - [`ClientError::InvalidExpiry`]: the key is longer than
    ///   [`MAX_EXPIRING_KEY_BYTES`](crate::MAX_EXPIRING_KEY_BYTES), or a system key.
    /// - [`ClientError::ExpiryUnavailable`]: the cluster has version 19.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.put_expiring("session/42", "ann", std::time::Duration::from_secs(1_800)).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn put_expiring(
        &self,
        key: impl BytesLike,
        value: impl BytesLike,
        expiry: impl Into<Expiry>,
    ) -> Result<Committed, ClientError> {
        self.commit(Commit::new().put_expiring(key, value, expiry)).await
    }

    /// Sets or replaces the expiry of a key, and keeps its value and its version. Has no effect on
    /// a key without a value.
    ///
    /// # Errors
    ///
    /// As for [`Client::put_expiring`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.put("session/42", "ann").await?;
    /// client.expire("session/42", std::time::Duration::from_secs(1_800)).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn expire(
        &self,
        key: impl BytesLike,
        expiry: impl Into<Expiry>,
    ) -> Result<Committed, ClientError> {
        self.internal().making_room().commit(Commit::new().expire(key, expiry)).await
    }

    /// Removes the expiry of a key, if it has one. Keeps its value and its version.
    ///
    /// # Errors
    ///
    /// As for [`Client::put_expiring`], except for a lease that has ended.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.put_expiring("draft/7", "text", std::time::Duration::from_secs(60)).await?;
    /// client.persist("draft/7").await?;
    /// assert_eq!(client.expiry("draft/7").await?, None);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn persist(&self, key: impl BytesLike) -> Result<Committed, ClientError> {
        self.commit(Commit::new().persist(key)).await
    }

    /// Returns the time that a key has left, or its lease. Returns `None` if it has no value or no
    /// expiry.
    ///
    /// # Errors
    ///
    /// As for [`Client::get`]. The user needs the rights to read and to write the key, because a
    /// lease id permits ending the lease.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// if let Some(Expiry::After(left)) = client.expiry("session/42").await? {
    ///     println!("the session ends in {left:?}");
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn expiry(&self, key: impl AsRef<[u8]>) -> Result<Option<Expiry>, ClientError> {
        let (key, snapshot) = (key.as_ref(), self.snapshot());
        check_key(key).map_err(ClientError::rejected)?;
        if !RecordKey::may_expire(key) {
            return Ok(None);
        }
        let Some(record) = snapshot.get(RecordKey::Expiry(key).to_bytes()).await? else {
            return Ok(None);
        };
        let key_ts = snapshot.get(key).await?.map(|value| value.version_ts);
        if !ExpiryRecord::is_current(record.version_ts, key_ts) {
            return Ok(None);
        }
        let (set_ts, now_ts) = (record.version_ts, snapshot.at_ts().unwrap_or(record.version_ts));
        Ok(ExpiryRecord::from_bytes(&record.value).and_then(|it| it.left(set_ts, now_ts)))
    }

    /// Checks the expiries of a commit before it is sent.
    pub(crate) async fn admit_expiries(&self, expiries: &Expiries) -> Result<(), ClientError> {
        expiries.keys().try_for_each(|key| check_expiring_key(key))?;
        if expiries.keys().next().is_some() { self.require_expiry().await } else { Ok(()) }
    }

    /// Checks that the database runs a reaper. Asks a cluster for its version, and asks again each
    /// second while that has no deadlines.
    pub(crate) async fn require_expiry(&self) -> Result<(), ClientError> {
        let is_recent = self.state.expiry_version.lock().is_some_and(|(version, asked)| {
            version > ClusterVersion::OLDEST && self.now() - asked < Duration::from_secs(1)
        });
        if !is_recent {
            self.learn_version().await?;
        }
        let has_reaper = self.known_version() > ClusterVersion::OLDEST;
        has_reaper.then_some(()).ok_or(ClientError::ExpiryUnavailable)
    }

    /// Asks a cluster for its version, unless that is known to have deadlines.
    pub(crate) async fn learn_version(&self) -> Result<(), ClientError> {
        if self.has_deadlines() { Ok(()) } else { self.request_version().await }
    }

    /// Asks a cluster for its version.
    pub(crate) async fn request_version(&self) -> Result<(), ClientError> {
        // Boxed, so that the futures of all other commits stay small.
        let version = match Box::pin(self.call(Call::Versions)).await? {
            Outcome::Versions(versions) => versions.cluster.max(self.known_version()),
            other => return Err(unexpected(&other)),
        };
        *self.state.expiry_version.lock() = Some((version, self.now()));
        Ok(())
    }

    /// Returns a version that the database has, as far as [`Client::learn_version`] has seen.
    pub(crate) fn known_version(&self) -> ClusterVersion {
        if self.transport.is_in_process() {
            return ClusterVersion::NEWEST;
        }
        self.state.expiry_version.lock().map_or(ClusterVersion::OLDEST, |(version, _)| version)
    }

    /// Returns true if rows may have deadlines.
    pub(crate) fn has_deadlines(&self) -> bool {
        self.known_version() >= ClusterVersion::DEADLINES
    }

    /// Returns true if a commit must give its rows deadlines. A restore does that in a last step.
    pub(crate) fn needs_deadlines(&self, commit: &wire::Commit) -> bool {
        has_expiries(commit) && !self.is_restore && self.has_deadlines()
    }
}
