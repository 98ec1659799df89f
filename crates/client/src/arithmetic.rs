//! Changes of integers without reading them first.

use palisade_wire::{Arithmetic, BytesLike, Commit};

use crate::{Client, ClientError, Committed};

impl Client {
    /// Adds a number, which may be negative, to the integer of a key. A key without a value counts
    /// as 0. The value is stored as the 8 bytes of [`i64::to_be_bytes`], like an `i64` in a typed
    /// table.
    ///
    /// The client reads nothing, and concurrent calls do not wait for each other's locks: use this
    /// for counters. To change other keys with it, see
    /// [`Commit::compute`](crate::Commit::compute).
    ///
    /// # Errors
    ///
    /// As for [`Client::put`]. [`ClientError::NotInteger`]: the value has another length, or the
    /// sum is out of range.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.add("visits", 1).await?;
    /// let visits = client.get("visits").await?.expect("it was written");
    /// println!("{}", i64::from_be_bytes(visits.value[..].try_into().unwrap()));
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn add(&self, key: impl BytesLike, number: i64) -> Result<Committed, ClientError> {
        self.commit_internal(Commit::new().compute(key, Arithmetic::Add(number))).await
    }

    /// Writes a number if the key has no value or a larger integer. Otherwise like [`Client::add`].
    ///
    /// # Errors
    ///
    /// As for [`Client::add`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.min("fastest_lap_ms", 71_352).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn min(&self, key: impl BytesLike, number: i64) -> Result<Committed, ClientError> {
        self.commit_internal(Commit::new().compute(key, Arithmetic::Min(number))).await
    }

    /// Writes a number if the key has no value or a smaller integer. Otherwise like
    /// [`Client::add`].
    ///
    /// # Errors
    ///
    /// As for [`Client::add`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.max("last_seen_s", 1_797_000_000).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn max(&self, key: impl BytesLike, number: i64) -> Result<Committed, ClientError> {
        self.commit_internal(Commit::new().compute(key, Arithmetic::Max(number))).await
    }
}
