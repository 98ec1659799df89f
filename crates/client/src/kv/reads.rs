//! Reads of the latest values.

use bytes::Bytes;
use palisade_router::{Call, ReadMode};
use palisade_wire::{ReadKind, check_key};

use crate::{Client, ClientError, results::Versioned};

impl Client {
    /// Reads the latest value of a key. Strictly serializable with operations on all keys.
    ///
    /// Served by the replica that sequences the key's writes: Raft's leader or the chain's head.
    /// Waits for pending writes of this key only, and for one round to the followers if Raft's
    /// leader has no lease.
    ///
    /// # Errors
    ///
    /// A read changes nothing, with any error.
    ///
    /// - [`ClientError::Deadline`]: no majority or no head answers in time. Retryable.
    /// - [`ClientError::Rejected`] with [`Rejection::KeySize`]: the key is empty or longer than
    ///   [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES). Not retryable.
    /// - [`ClientError::Closed`] and [`ClientError::Protocol`]. Not retryable.
    ///
    /// [`Rejection::KeySize`]: crate::Rejection::KeySize
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// if let Some(read) = client.get("key").await? {
    ///     println!("{:?}, written at {}", read.value, read.version_ts);
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Versioned>, ClientError> {
        self.get_as(key.as_ref(), ReadMode::Latest).await
    }

    /// Reads several keys at one timestamp: a new [`Client::snapshot`]. Returns the values in the
    /// order of the keys.
    ///
    /// # Errors
    ///
    /// As for [`Snapshot::get`](crate::Snapshot::get).
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let values = client.get_many(["one", "other"]).await?;
    /// assert_eq!(values.len(), 2);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get_many<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Versioned>>, ClientError> {
        self.snapshot().get_many(keys).await
    }

    /// Reads the latest value of a key. Linearizable for this key alone.
    ///
    /// It sees every write of this key that was acknowledged before the call. It may miss a pending
    /// write of this key that is ordered before an acknowledged write of *another* key. Use
    /// [`Client::get`] if the order of several keys matters.
    ///
    /// Served by Raft's leader, or by any member of a chain (CRAQ), without waiting for pending
    /// writes. So the members of a chain share the load of these reads.
    ///
    /// # Errors
    ///
    /// As for [`Client::get`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let read = client.get_linearizable_by_key("key").await?;
    /// assert!(read.is_none_or(|read| read.value.len() <= MAX_VALUE_BYTES));
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get_linearizable_by_key(
        &self,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<Versioned>, ClientError> {
        self.get_as(key.as_ref(), ReadMode::LatestOfKey { anywhere: true }).await
    }

    async fn get_as(&self, key: &[u8], mode: ReadMode) -> Result<Option<Versioned>, ClientError> {
        check_key(key).map_err(ClientError::rejected)?;
        if let Some(outcome) = self.unless_restored(self.transport.get(key, ReadKind::Latest)) {
            return Versioned::of(self.seen(outcome));
        }
        let key = Bytes::copy_from_slice(key);
        Versioned::of(self.call(Call::Get { key, mode }).await?)
    }
}
