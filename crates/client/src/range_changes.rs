//! The calls with which an administrator splits, merges and places ranges.

use bytes::Bytes;
use palisade_control::Goal;
use palisade_wire::{BytesLike, KeySpan, Mode, ShardId, Span, check_key};

use crate::{Client, ClientError, goals::reach};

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
        let (begin, end) = span.into_bounds();
        for bound in [&begin].into_iter().chain(&end).filter(|bound| !bound.is_empty()) {
            check_key(bound).map_err(ClientError::rejected)?;
        }
        reach(self, &Goal::Mode(Span { begin, end }, mode)).await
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
