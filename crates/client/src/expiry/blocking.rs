//! The blocking forms of the calls of expiry.

use std::time::{Duration, Instant};

use palisade_wire::{BytesLike, Expiry, LeaseId};

use super::lease::Lease;
use crate::{BlockingClient, BlockingTransaction, ClientError, Committed, transport::block_on};

impl BlockingClient {
    /// Writes a key that the database deletes later, like
    /// [`Client::put_expiring`](crate::Client::put_expiring).
    ///
    /// # Errors
    ///
    /// As for [`Client::put_expiring`](crate::Client::put_expiring).
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// client.put_expiring("session/42", "ann", std::time::Duration::from_secs(1_800))?;
    /// assert!(matches!(client.expiry("session/42")?, Some(Expiry::After(_))));
    /// client.persist("session/42")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn put_expiring(
        &self,
        key: impl BytesLike,
        value: impl BytesLike,
        expiry: impl Into<Expiry>,
    ) -> Result<Committed, ClientError> {
        block_on(self.client.put_expiring(key, value, expiry))
    }

    /// Sets or replaces the expiry of a key, like [`Client::expire`](crate::Client::expire).
    ///
    /// # Errors
    ///
    /// As for [`Client::expire`](crate::Client::expire).
    pub fn expire(
        &self,
        key: impl BytesLike,
        expiry: impl Into<Expiry>,
    ) -> Result<Committed, ClientError> {
        block_on(self.client.expire(key, expiry))
    }

    /// Removes the expiry of a key, like [`Client::persist`](crate::Client::persist).
    ///
    /// # Errors
    ///
    /// As for [`Client::persist`](crate::Client::persist).
    pub fn persist(&self, key: impl BytesLike) -> Result<Committed, ClientError> {
        block_on(self.client.persist(key))
    }

    /// Returns the time that a key has left, or its lease, like
    /// [`Client::expiry`](crate::Client::expiry).
    ///
    /// # Errors
    ///
    /// As for [`Client::expiry`](crate::Client::expiry).
    pub fn expiry(&self, key: impl AsRef<[u8]>) -> Result<Option<Expiry>, ClientError> {
        block_on(self.client.expiry(key))
    }

    /// Grants a lease that is renewed in the background, like
    /// [`Client::lease`](crate::Client::lease).
    ///
    /// # Errors
    ///
    /// As for [`Client::lease`](crate::Client::lease).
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
    pub fn lease(&self, ttl: Duration) -> Result<BlockingLease, ClientError> {
        block_on(self.client.lease(ttl)).map(BlockingLease)
    }

    /// Grants a lease that the caller renews, like
    /// [`Client::grant_lease`](crate::Client::grant_lease).
    ///
    /// # Errors
    ///
    /// As for [`Client::grant_lease`](crate::Client::grant_lease).
    pub fn grant_lease(&self, ttl: Duration) -> Result<LeaseId, ClientError> {
        block_on(self.client.grant_lease(ttl))
    }

    /// Restarts the time of a lease, like [`Client::renew_lease`](crate::Client::renew_lease).
    ///
    /// # Errors
    ///
    /// As for [`Client::renew_lease`](crate::Client::renew_lease).
    pub fn renew_lease(&self, lease: LeaseId) -> Result<Committed, ClientError> {
        block_on(self.client.renew_lease(lease))
    }

    /// Ends a lease and waits until its keys are deleted, like
    /// [`Client::revoke_lease`](crate::Client::revoke_lease).
    ///
    /// # Errors
    ///
    /// As for [`Client::revoke_lease`](crate::Client::revoke_lease).
    pub fn revoke_lease(&self, lease: LeaseId) -> Result<(), ClientError> {
        block_on(self.client.revoke_lease(lease))
    }
}

/// A [`Lease`] whose calls block the calling thread; see [`BlockingClient::lease`].
#[derive(Debug)]
#[must_use = "dropping a lease revokes it"]
pub struct BlockingLease(Lease);

impl BlockingLease {
    /// Returns the id, like [`Lease::id`].
    pub fn id(&self) -> LeaseId {
        self.0.id()
    }

    /// Returns how long the lease lasts after each renewal.
    pub fn ttl(&self) -> Duration {
        self.0.ttl()
    }

    /// Returns the time before which the lease does not expire, like [`Lease::valid_until`].
    pub fn valid_until(&self) -> Instant {
        self.0.valid_until()
    }

    /// Waits until the lease has ended, like [`Lease::ended`].
    pub fn ended(&self) {
        block_on(self.0.ended());
    }

    /// Ends the lease and waits until its keys are deleted, like [`Lease::revoke`].
    ///
    /// # Errors
    ///
    /// As for [`Lease::revoke`].
    pub fn revoke(self) -> Result<(), ClientError> {
        block_on(self.0.revoke())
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

impl BlockingTransaction {
    /// Writes a key that the database deletes later, like
    /// [`Transaction::put_expiring`](crate::Transaction::put_expiring).
    ///
    /// # Errors
    ///
    /// As for [`Transaction::put_expiring`](crate::Transaction::put_expiring).
    pub fn put_expiring(
        &mut self,
        key: impl BytesLike,
        value: impl BytesLike,
        expiry: impl Into<Expiry>,
    ) -> Result<(), ClientError> {
        self.transaction.put_expiring(key, value, expiry)
    }

    /// Sets the expiry of a key, like [`Transaction::expire`](crate::Transaction::expire).
    ///
    /// # Errors
    ///
    /// As for [`Transaction::expire`](crate::Transaction::expire).
    pub fn expire(
        &mut self,
        key: impl BytesLike,
        expiry: impl Into<Expiry>,
    ) -> Result<(), ClientError> {
        self.transaction.expire(key, expiry)
    }

    /// Removes the expiry of a key, like [`Transaction::persist`](crate::Transaction::persist).
    ///
    /// # Errors
    ///
    /// As for [`Transaction::persist`](crate::Transaction::persist).
    pub fn persist(&mut self, key: impl BytesLike) -> Result<(), ClientError> {
        self.transaction.persist(key)
    }

    /// Keeps a key's expiry, like [`Transaction::keep_expiry`](crate::Transaction::keep_expiry).
    ///
    /// # Errors
    ///
    /// As for [`Transaction::keep_expiry`](crate::Transaction::keep_expiry).
    pub fn keep_expiry(&mut self, key: impl BytesLike) -> Result<(), ClientError> {
        block_on(self.transaction.keep_expiry(key))
    }

    /// Keeps the expiry of a key or sets one, like
    /// [`Transaction::expire_if_unset`](crate::Transaction::expire_if_unset).
    ///
    /// # Errors
    ///
    /// As for [`Transaction::keep_expiry`](crate::Transaction::keep_expiry).
    pub fn expire_if_unset(
        &mut self,
        key: impl BytesLike,
        expiry: impl Into<Expiry>,
    ) -> Result<(), ClientError> {
        block_on(self.transaction.expire_if_unset(key, expiry))
    }
}
