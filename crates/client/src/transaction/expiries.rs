//! Expiries in a transaction. Their records are buffered like other writes.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use palisade_router::ScanSpan;
use palisade_wire::{BytesLike, Expiry, ExpiryRecord, LEASE_LIVE, Prefix, RecordKey, Write};

use super::{Transaction, write_buffer::Buffered};
use crate::{
    ClientError, expiry::records::check_expiring_key, frozen::commit_expiries::record_writes,
};

impl Transaction {
    /// Writes a key that the database deletes later, like
    /// [`Client::put_expiring`](crate::Client::put_expiring). A time to live counts from the
    /// commit. The write is buffered, and waits for nothing.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::put`], and [`ClientError::InvalidExpiry`]. The commit fails with
    /// [`ClientError::LeaseEnded`] or [`ClientError::ExpiryUnavailable`]. None is retryable.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// tx.put_expiring("reservation/7", "ann", std::time::Duration::from_secs(600))?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn put_expiring(
        &mut self,
        key: impl BytesLike,
        value: impl BytesLike,
        expiry: impl Into<Expiry>,
    ) -> Result<(), ClientError> {
        let key = key.into_bytes_like();
        check_expiring_key(&key)?;
        self.put(key.clone(), value)?;
        self.expire(key, expiry)
    }

    /// Sets the expiry of the value that a key has after the commit. Has no effect on a key without
    /// a value. A later [`Transaction::put`] of the key takes it back; arithmetic does not.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::put_expiring`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// tx.add("requests/ann", 1)?;
    /// tx.expire("requests/ann", std::time::Duration::from_secs(60))?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn expire(
        &mut self,
        key: impl BytesLike,
        expiry: impl Into<Expiry>,
    ) -> Result<(), ClientError> {
        self.set_expiry(&key.into_bytes_like(), Some(expiry.into().into()))
    }

    /// Removes the expiry of a key, and keeps its value.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::put_expiring`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// if tx.get_for_update("reservation/7").await?.is_some() {
    ///     tx.persist("reservation/7")?;
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn persist(&mut self, key: impl BytesLike) -> Result<(), ClientError> {
        self.set_expiry(&key.into_bytes_like(), None)
    }

    /// Gives the value that a key has after the commit the expiry of its stored value. Reads the
    /// key for update, so the transaction commits before that deadline or runs again. A later
    /// [`Transaction::put`] of the key takes the expiry back.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get_for_update`] and [`Transaction::put_expiring`].
    /// [`ClientError::ExpiryUnavailable`] before cluster version 21.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// tx.put("session/42", "bob")?;
    /// tx.keep_expiry("session/42").await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn keep_expiry(&mut self, key: impl BytesLike) -> Result<(), ClientError> {
        self.keep_expiry_or(key.into_bytes_like(), None).await
    }

    /// Like [`Transaction::keep_expiry`], but gives the key an expiry if it has none.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::keep_expiry`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// tx.add("requests/ann", 1)?;
    /// tx.expire_if_unset("requests/ann", std::time::Duration::from_secs(60)).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn expire_if_unset(
        &mut self,
        key: impl BytesLike,
        expiry: impl Into<Expiry>,
    ) -> Result<(), ClientError> {
        self.keep_expiry_or(key.into_bytes_like(), Some(expiry.into())).await
    }

    pub(super) async fn keep_expiry_or(
        &mut self,
        key: Bytes,
        otherwise: Option<Expiry>,
    ) -> Result<(), ClientError> {
        let stored = self.stored_expiry(key.clone()).await?;
        self.set_expiry(&key, stored.or(otherwise.map(Into::into)))
    }

    /// Locks a key, and returns a record that continues the expiry of its stored value.
    async fn stored_expiry(&mut self, key: Bytes) -> Result<Option<ExpiryRecord>, ClientError> {
        check_expiring_key(&key)?;
        self.client.learn_version().await?;
        if !self.client.has_deadlines() {
            return Err(ClientError::ExpiryUnavailable);
        }
        let record_key = RecordKey::Expiry(&key).to_bytes();
        let (key_ts, Some(_)) = self.read_locked(key, true).await? else { return Ok(None) };
        let (record_ts, record) = self.read_locked(record_key, true).await?;
        let record = record.filter(|_| ExpiryRecord::is_current(record_ts, Some(key_ts)));
        Ok(record.and_then(|record| ExpiryRecord::from_bytes(&record)?.kept(record_ts)))
    }

    fn set_expiry(&mut self, key: &[u8], record: Option<ExpiryRecord>) -> Result<(), ClientError> {
        check_expiring_key(key)?;
        self.has_expiries = true;
        if let Some(Buffered::Known(Some(earlier))) =
            self.writes.get(&RecordKey::Expiry(key).to_bytes())
            && let Some(ExpiryRecord::Lease(lease)) = ExpiryRecord::from_bytes(earlier)
        {
            self.buffer(|writes| writes.set(RecordKey::Attachment(lease, key).to_bytes(), None))?;
        }
        record_writes(key, record).try_for_each(|Write { key, value }| {
            self.buffer(|writes| writes.set(key, value.stored()))
        })
    }

    /// Removes the expiry that this transaction has set for a key, which it writes again.
    pub(super) fn take_expiry_back(&mut self, key: &Bytes) -> Result<(), ClientError> {
        if self.has_expiries && self.writes.get(&RecordKey::Expiry(key).to_bytes()).is_some() {
            return self.set_expiry(key, None);
        }
        Ok(())
    }

    /// Checks that the buffered expiries may commit, and locks their leases. An earlier lock would
    /// delay the renewals for as long as the transaction runs.
    pub(super) fn admit_expiries(&mut self) -> BoxFuture<'_, Result<(), ClientError>> {
        Box::pin(async move {
            self.client.require_expiry().await?;
            let mut leases = BTreeSet::new();
            for (key, buffered) in
                self.writes.rows_in(&ScanSpan::over(Prefix(RecordKey::ATTACHMENTS)))
            {
                if let Some(RecordKey::Attachment(lease, _)) = RecordKey::parse(key)
                    && matches!(buffered, Buffered::Known(Some(_)))
                {
                    leases.insert(lease);
                }
            }
            for lease in leases {
                let stored = self.get(RecordKey::Lease(lease).to_bytes()).await?;
                if stored.as_deref() != Some(LEASE_LIVE) {
                    return Err(ClientError::LeaseEnded { lease });
                }
            }
            Ok(())
        })
    }
}
