//! Reads many keys of a transaction in waves of pipelined requests.
//!
//! Invariants:
//! - The transaction has its age before a wave of several reads, so all ranges see the same one.
//! - A wave is awaited whole: a range does not vote on a transaction whose read still waits.
//! - Each key is noted for the rollback before its read starts, so the future may be dropped.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

use bytes::Bytes;
use futures_lite::future::poll_once;
use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use palisade_wire::{Basis, BytesLike, Outcome, check_key};

use super::Transaction;
use crate::{
    ClientError,
    calls::{Call, ReadMode, ScanSpan},
    error::unexpected,
};

/// Limit on the pending reads of one call.
const MAX_WAVE_READS: usize = 1024;

/// The answer to the read of each key.
pub(super) type Answers = BTreeMap<Bytes, Result<Outcome, ClientError>>;

impl Transaction {
    /// Reads several keys and locks them against writes. Returns the values in the order of the
    /// keys, as [`Transaction::get`] would.
    ///
    /// The keys may repeat, and lie in any ranges. Their number is not limited: up to 1,024 share a
    /// round trip. If the future is dropped, the transaction may continue, but its commit may wait
    /// for the locks that were requested.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get`]. Nothing is read if a key has an invalid size.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// tx.put("one", "1")?;
    /// assert_eq!(tx.get_many(["one", "other"]).await?, [Some("1".into()), None]);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get_many<K: BytesLike>(
        &mut self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Bytes>>, ClientError> {
        let keys: Vec<_> = keys.into_iter().map(K::into_bytes_like).collect();
        self.read_many(&keys, false, self.call_deadline()).await
    }

    /// Reads several keys that will be written. Works as [`Transaction::get_many`] does, with the
    /// locks of [`Transaction::get_for_update`].
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get_many`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// if tx.get_many_for_update(["seats/1", "seats/2"]).await?.iter().all(Option::is_none) {
    ///     tx.put("seats/1", "ann")?;
    ///     tx.put("seats/2", "bob")?;
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get_many_for_update<K: BytesLike>(
        &mut self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Bytes>>, ClientError> {
        let keys: Vec<_> = keys.into_iter().map(K::into_bytes_like).collect();
        self.read_many(&keys, true, self.call_deadline()).await
    }

    /// Locks keys exclusively, so that `get_cached` needs no call for them. For typed tables; no
    /// part of the public API.
    #[doc(hidden)]
    pub async fn prefetch_for_update(&mut self, keys: &[Bytes]) -> Result<(), ClientError> {
        let mut missing = self.keys_to_read(keys)?;
        missing.retain(|key| self.cached_value(key, true).is_none());
        let stored = self.read_stored(missing, true, self.call_deadline()).await?;
        self.cached.extend(stored);
        Ok(())
    }

    pub(super) async fn read_many(
        &mut self,
        keys: &[Bytes],
        exclusive: bool,
        deadline: Instant,
    ) -> Result<Vec<Option<Bytes>>, ClientError> {
        let missing = self.keys_to_read(keys)?;
        let stored = self.read_stored(missing, exclusive, deadline).await?;
        keys.iter()
            .map(|key| self.writes.resolve(key, stored.get(key).cloned().flatten()))
            .collect()
    }

    /// Checks the sizes of keys, and returns those whose stored values are needed.
    fn keys_to_read(&self, keys: &[Bytes]) -> Result<BTreeSet<Bytes>, ClientError> {
        keys.iter().try_for_each(|key| check_key(key)).map_err(ClientError::rejected)?;
        Ok(keys.iter().filter(|key| self.writes.needs_stored(key)).cloned().collect())
    }

    /// Locks keys, and returns their stored values.
    async fn read_stored(
        &mut self,
        keys: BTreeSet<Bytes>,
        exclusive: bool,
        deadline: Instant,
    ) -> Result<BTreeMap<Bytes, Option<Bytes>>, ClientError> {
        let (mut keys, mut stored) = (keys.into_iter().peekable(), BTreeMap::new());
        while keys.peek().is_some() {
            let (tokens, unanswered) = (self.locks.tokens.len(), self.locks.unanswered.len());
            let wave = keys.by_ref().take(MAX_WAVE_READS).map(|key| (key, exclusive)).collect();
            for (key, answer) in self.read_wave(wave, deadline).await {
                let error = match answer {
                    Ok(Outcome::Value { value, .. }) => {
                        stored.insert(key, value);
                        continue;
                    }
                    Ok(other) => unexpected(&other),
                    Err(error) => error,
                };
                // The wave's new ranges are released by key: a later read may have a newer token.
                self.locks.tokens.truncate(tokens);
                self.record_failure(&error);
                return Err(error);
            }
            self.locks.unanswered.truncate(unanswered);
        }
        Ok(stored)
    }

    /// Reads keys side by side, and waits for all of them. A key comes with true if its lock is
    /// exclusive. Records the grants, but no failure, and leaves the keys noted as unanswered.
    pub(super) async fn read_wave(
        &mut self,
        reads: BTreeMap<Bytes, bool>,
        deadline: Instant,
    ) -> Answers {
        if let Err(error) = self.admit() {
            return reads.into_keys().map(|key| (key, Err(error.clone()))).collect();
        }
        if reads.len() > 1 {
            self.fix_start_ts();
        }
        let client = self.client.clone();
        let (mut pending, mut answers) = (FuturesUnordered::new(), Answers::new());
        for (key, exclusive) in reads {
            let exclusive = exclusive || self.writes.get(&key).is_some();
            let mode = ReadMode::Locked(self.locks(ScanSpan::new(key.clone(), None), exclusive));
            self.locks.unanswered.extend(self.reading.take());
            let read = client.call_until(Call::Get { key: key.clone(), mode }, deadline);
            pending.push(read.map(move |answer| (key, exclusive, answer)));
            // The next read of an embedded database may block, while this lock needs renewals.
            if let Some(Some((key, exclusive, answer))) = poll_once(pending.next()).await {
                answers.insert(key.clone(), answer.and_then(|it| self.accept(key, exclusive, it)));
            }
        }
        while let Some((key, exclusive, answer)) = pending.next().await {
            answers.insert(key.clone(), answer.and_then(|it| self.accept(key, exclusive, it)));
        }
        answers
    }

    /// Records the lock of a pipelined read. Fails if its range has granted two tokens, because the
    /// locks of one are lost. The range can't detect that in a read which was sent without a token.
    fn accept(
        &mut self,
        key: Bytes,
        exclusive: bool,
        outcome: Outcome,
    ) -> Result<Outcome, ClientError> {
        if let Outcome::Value { basis: Basis::Locked(grant), .. } = &outcome {
            if self.locks.claim_in(grant.token.range).token.is_some_and(|it| it != grant.token) {
                return Err(ClientError::Aborted);
            }
            self.record_grant(*grant);
            self.read_for_update.extend(exclusive.then_some(key));
        }
        Ok(outcome)
    }
}
