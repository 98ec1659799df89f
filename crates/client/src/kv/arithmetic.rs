//! Changes of integers without reading them first.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_wire::{Arithmetic, BytesLike, Commit};

use crate::{Client, ClientError, CommitResults, Committed, Rejection};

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

    /// Commits like [`Client::commit`], and returns the integers that it has computed. They come
    /// with the acknowledgement. If that is lost, the client reads them at the commit timestamp.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`]. If that read fails, the commit has taken effect, and the error is
    /// [`Rejection::Unknown`], for which [`ClientError::is_outcome_unknown`] is true.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.add("account/ann", 100).await?;
    /// let transfer = Commit::new()
    ///     .add_bounded("account/ann", -70, 0)
    ///     .compute("account/bob", Arithmetic::Add(70));
    /// assert_eq!(client.commit_returning(transfer.clone()).await?.get("account/ann"), Some(30));
    /// let overdrawn = client.commit_returning(transfer).await;
    /// assert_eq!(overdrawn, Err(ClientError::ConditionFailed { condition: 0 }));
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn commit_returning(
        &self,
        commit: crate::Commit,
    ) -> Result<CommitResults, ClientError> {
        self.admit_expiries(&commit.expiries).await?;
        let (kept, mut commit) = (commit.expiries.kept(), commit.internal());
        let last_writes: BTreeMap<_, _> = commit.writes.iter().map(|it| (&it.key, it)).collect();
        let computed = last_writes.into_values().filter(|write| write.is_computed());
        let keys: Vec<_> = computed.map(|write| write.key.clone()).collect();
        commit.wants_results = !keys.is_empty();
        let (committed, results) = self.commit_with_results(commit, &kept).await?;
        let results = match results {
            Some(results) => Some(results.into_iter().collect()),
            None => self.read_results(keys, committed).await,
        };
        let results = results.ok_or(ClientError::Rejected(Rejection::Unknown))?;
        Ok(CommitResults { committed, results })
    }

    async fn read_results(&self, keys: Vec<Bytes>, of: Committed) -> Option<BTreeMap<Bytes, i64>> {
        let found = self.snapshot_at(of.commit_ts).get_many(keys.clone()).await.ok()?;
        let pairs = keys.into_iter().zip(found);
        pairs
            .map(|(key, it)| Some((key, i64::from_be_bytes(it?.value[..].try_into().ok()?))))
            .collect()
    }
}
