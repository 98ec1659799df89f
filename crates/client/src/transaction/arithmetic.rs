//! Changes of integers in a transaction, without reading them first.

use bytes::Bytes;
use palisade_wire::{Arithmetic, BytesLike, check_key};

use super::Transaction;
use crate::ClientError;

impl Transaction {
    /// Adds a number to the integer of a key. A key without a value counts as 0, and the value has
    /// the 8 bytes of [`i64::to_be_bytes`].
    ///
    /// The change is buffered and computed by the commit, so the key is not locked until then. A
    /// read of the key in this transaction locks it, and sees the result. Consecutive additions to
    /// a key may be summed before they are applied.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::delete`]. If the value has another length or the sum is out of range,
    /// reads of the key and the commit fail with [`ClientError::NotInteger`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// tx.add("visits", 3)?;
    /// tx.add("visits", -1)?;
    /// assert_eq!(tx.get("visits").await?.unwrap()[..], 2_i64.to_be_bytes());
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn add(&mut self, key: impl BytesLike, number: i64) -> Result<(), ClientError> {
        self.compute(key.into_bytes_like(), Arithmetic::Add(number))
    }

    /// Writes a number if the key has no value or a larger integer. Otherwise like
    /// [`Transaction::add`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::add`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// tx.min("fastest_lap_ms", 71_352)?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn min(&mut self, key: impl BytesLike, number: i64) -> Result<(), ClientError> {
        self.compute(key.into_bytes_like(), Arithmetic::Min(number))
    }

    /// Writes a number if the key has no value or a smaller integer. Otherwise like
    /// [`Transaction::add`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::add`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// tx.max("last_seen_s", 1_797_000_000)?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn max(&mut self, key: impl BytesLike, number: i64) -> Result<(), ClientError> {
        self.compute(key.into_bytes_like(), Arithmetic::Max(number))
    }

    fn compute(&mut self, key: Bytes, change: Arithmetic) -> Result<(), ClientError> {
        check_key(&key).map_err(ClientError::rejected)?;
        self.buffer(|writes| writes.compute(key, change))
    }
}
