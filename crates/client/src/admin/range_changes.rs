//! The calls with which an administrator splits, merges and places ranges.

use bytes::Bytes;
use palisade_map::{Goal, ReplicaSetting};
use palisade_wire::{BytesLike, KeySpan, Mode, ShardId, Span, check_key};

use crate::{
    Client, ClientError,
    admin::goals::{reach, refused, resize},
};

impl Client {
    /// Splits the range that holds `key`, so that a range begins there. No automatic merge crosses
    /// that key afterwards. Both parts get new ids.
    ///
    /// Waits for the result, and tries again if the split is cancelled. Each request has the
    /// client's time limit, and the whole call has none. A step that has begun continues after an
    /// error, or if the call is dropped. Repeating the call is always safe.
    ///
    /// # Errors
    ///
    /// - [`ClientError::CannotChangeRanges`], retryable: a node with a replica is down, or four
    ///   tries were cancelled.
    /// - [`ClientError::CannotChangeRanges`], not retryable: the database is embedded with one
    ///   shard, its upgrade is not finalized, or no key lies below `key`.
    /// - [`ClientError::Rejected`]: the key is empty or too long, or the client has no key of an
    ///   administrator. Not retryable.
    /// - [`ClientError::Deadline`]: the leader of range 0 does not answer. Retryable.
    /// - [`ClientError::Closed`] and [`ClientError::Protocol`]. Not retryable.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.split_range("users/m").await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn split_range(&self, key: impl BytesLike) -> Result<(), ClientError> {
        reach(self, &Goal::Split(checked(key)?)).await
    }

    /// Merges the range that begins at `key` with the one before it. First moves it to the nodes of
    /// that one, if necessary. Does nothing if no range begins at `key`. Waits like
    /// [`Client::split_range`].
    ///
    /// # Errors
    ///
    /// As for [`Client::split_range`]. Ranges of different modes can't merge.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.merge_ranges("users/m").await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn merge_ranges(&self, key: impl BytesLike) -> Result<(), ClientError> {
        reach(self, &Goal::Merge(checked(key)?)).await
    }

    /// Moves each range with keys in `span` to another shard of its nodes, under a new id. Splits
    /// none. Waits like [`Client::split_range`]. Makes one pass in the order of the keys, during
    /// which automatic changes may move earlier ranges again.
    ///
    /// # Errors
    ///
    /// As for [`Client::split_range`]. The nodes must have a shard of this number.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.move_to_shard(Prefix("users/"), ShardId(1)).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn move_to_shard(
        &self,
        span: impl KeySpan,
        shard: ShardId,
    ) -> Result<(), ClientError> {
        let (begin, end) = span.into_bounds();
        reach(self, &Goal::Shard(Span { begin, end }, shard)).await
    }

    /// Sets the replication mode of the keys in `span`. First splits at its bounds, like
    /// [`Client::split_range`]. Later ranges within the span inherit the mode.
    ///
    /// # Errors
    ///
    /// As for [`Client::split_range`]. Some ranges may have the new mode after an error. An
    /// embedded database has no modes.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.set_span_mode(Prefix("events/"), Mode::Chain).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn set_span_mode(&self, span: impl KeySpan, mode: Mode) -> Result<(), ClientError> {
        reach(self, &Goal::Mode(checked_span(span)?, mode)).await
    }

    /// Sets the replicas per range to 1, 3, 5 or 7, except in spans that have their own setting.
    /// Waits until the ranges have that number. They serve meanwhile.
    ///
    /// A range with one replica does not serve while its node is down, and is lost with its disk.
    ///
    /// # Errors
    ///
    /// As for [`Client::split_range`], and [`ClientError::CannotChangeRanges`]:
    ///
    /// - Not retryable: the number is another one, it is 5 or 7 and exceeds the nodes that are not
    ///   drained, or the database is embedded.
    /// - Retryable: the ranges wait for a node. The setting stays, and they follow it later.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.set_replicas(5).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn set_replicas(&self, replicas: u8) -> Result<(), ClientError> {
        resize(self, ReplicaSetting::Cluster(replicas.try_into().map_err(refused)?)).await
    }

    /// Sets the replicas of the keys in `span`, like [`Client::set_replicas`]. First splits at its
    /// bounds, which no merge crosses while the settings differ.
    ///
    /// # Errors
    ///
    /// As for [`Client::set_replicas`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.set_span_replicas(Prefix("ledger/"), 5).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn set_span_replicas(
        &self,
        span: impl KeySpan,
        replicas: u8,
    ) -> Result<(), ClientError> {
        let count = replicas.try_into().map_err(refused)?;
        resize(self, ReplicaSetting::of_span(&checked_span(span)?, Some(count))).await
    }

    /// Returns the keys in `span` to the cluster's number of replicas, and waits for that.
    ///
    /// # Errors
    ///
    /// As for [`Client::set_replicas`]. An upgraded cluster refuses until that has set a number.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.reset_span_replicas(Prefix("ledger/")).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn reset_span_replicas(&self, span: impl KeySpan) -> Result<(), ClientError> {
        resize(self, ReplicaSetting::of_span(&checked_span(span)?, None)).await
    }

    /// Switches automatic splits, merges and moves by load on or off. Those that have begun are
    /// completed. Repairs and drains continue in both states.
    ///
    /// # Errors
    ///
    /// As for [`Client::split_range`], except that nodes may be down.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.set_automatic_ranges(true).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn set_automatic_ranges(&self, is_on: bool) -> Result<(), ClientError> {
        reach(self, &Goal::Automatic(is_on)).await
    }
}

fn checked(key: impl BytesLike) -> Result<Bytes, ClientError> {
    let key = key.into_bytes_like();
    check_key(&key).map_err(ClientError::rejected)?;
    Ok(key)
}

fn checked_span(span: impl KeySpan) -> Result<Span, ClientError> {
    let (begin, end) = span.into_bounds();
    for bound in [&begin].into_iter().chain(&end).filter(|bound| !bound.is_empty()) {
        check_key(bound).map_err(ClientError::rejected)?;
    }
    Ok(Span { begin, end })
}
