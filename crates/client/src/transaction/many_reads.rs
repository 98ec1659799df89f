//! Reads many keys of a transaction in waves of pipelined requests.
//!
//! Invariants:
//! - The transaction has its age before a wave of several reads, so all ranges see the same one.
//! - A wave is awaited whole: a range does not vote on a transaction whose read still waits.
//! - Each key is noted for the rollback before its read starts, so the future may be dropped.

use std::time::Instant;

use bytes::Bytes;
use futures_lite::future::poll_once;
use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use palisade_router::{Call, Locks, ReadMode, ScanSpan};
use palisade_wire::{Basis, BytesLike, Outcome, ReadItem, ReadTarget, Strength};

use super::Transaction;
use crate::{ClientError, Snapshot, error::unexpected};

/// Limit on the pending reads of one call.
pub(super) const MAX_WAVE_READS: usize = 1024;

/// From so many keys on, those of one range share a request. A key that others have locked then
/// takes a second round trip, which outweighs a few requests.
const MIN_SHARING_READS: usize = 8;

/// A key, and true if its lock is exclusive.
pub(super) type Read<'a> = (&'a Bytes, bool);

pub(super) type Answer = Result<Outcome, ClientError>;

/// The value of each key, in the order of the keys.
type Values = Vec<Option<Bytes>>;

impl Transaction {
    /// Reads several keys and locks them against writes. Returns the values in the order of the
    /// keys, as [`Transaction::get`] would.
    ///
    /// The keys may repeat, and lie in any ranges. Their number is not limited: up to 1,024 share a
    /// round trip. From eight keys on, those of one range also share a request, and a key that is
    /// locked by others or on the disk takes a second round trip. If the future is dropped, the
    /// transaction may continue, but its commit may wait for the locks that were requested.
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

    /// Does the work of [`Transaction::get_many`] and [`Transaction::get_many_for_update`] in one
    /// round trip. Returns the values of `shared`, followed by those of `for_update`. A key in both
    /// gets an exclusive lock.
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
    /// if let [Some(price), None] = &tx.get_many_mixed(["price"], ["seats/1"]).await?[..] {
    ///     tx.put("seats/1", price)?;
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get_many_mixed<K: BytesLike>(
        &mut self,
        shared: impl IntoIterator<Item = K>,
        for_update: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Bytes>>, ClientError> {
        let shared: Vec<_> = shared.into_iter().map(K::into_bytes_like).collect();
        let for_update: Vec<_> = for_update.into_iter().map(K::into_bytes_like).collect();
        let reads = [reads_of(&shared, false), reads_of(&for_update, true)].concat();
        self.read_and_cache(&reads, &[], self.call_deadline()).await
    }

    /// Reads `keys`, and in the same round trip caches `guard` for `get_cached`, under a shared
    /// lock or a read lease. For typed tables; no part of the public API.
    #[doc(hidden)]
    pub async fn get_guarded(
        &mut self,
        guard: Option<&Bytes>,
        keys: &[Bytes],
        exclusive: bool,
    ) -> Result<Values, ClientError> {
        self.cache_leased(guard).await;
        let guard = guard.map(|key| (key, false));
        self.read_and_cache(&reads_of(keys, exclusive), guard.as_slice(), self.call_deadline())
            .await
    }

    /// Caches `keys` for `get_cached` under exclusive locks, and `guard` as `get_guarded` does. For
    /// typed tables; no part of the public API.
    #[doc(hidden)]
    pub async fn prefetch_for_update(
        &mut self,
        guard: Option<&Bytes>,
        keys: &[Bytes],
    ) -> Result<(), ClientError> {
        self.cache_leased(guard).await;
        let mut reads = reads_of(keys, true);
        reads.extend(guard.map(|key| (key, false)));
        self.read_and_cache(&[], &reads, self.call_deadline()).await.map(drop)
    }

    /// Reads `keys` in a snapshot under the transaction's own writes, and locks nothing. For SQL;
    /// no part of the public API.
    #[doc(hidden)]
    pub async fn get_many_in(
        &mut self,
        snapshot: &Snapshot,
        keys: &[Bytes],
    ) -> Result<Values, ClientError> {
        self.has_unlocked_reads = true;
        let needed = keys.iter().filter(|key| self.writes.needs_stored(key));
        let mut stored = snapshot.get_many(needed).await?.into_iter();
        let resolve = |key: &Bytes| {
            let row = if self.writes.needs_stored(key) { stored.next().flatten() } else { None };
            self.writes.resolve(key, row.map(|row| row.value))
        };
        keys.iter().map(resolve).collect()
    }

    /// Returns true if `get_cached` would take a round trip to a cluster. For typed tables; no part
    /// of the public API.
    #[doc(hidden)]
    pub fn needs_round_trip(&self, key: &Bytes) -> bool {
        !self.client.transport.is_in_process() && self.cached_value(key, false).is_none()
    }

    pub(super) async fn read_many(
        &mut self,
        keys: &[Bytes],
        exclusive: bool,
        deadline: Instant,
    ) -> Result<Values, ClientError> {
        self.read_and_cache(&reads_of(keys, exclusive), &[], deadline).await
    }

    /// Returns the values of `reads`, and caches those of `to_cache`.
    pub(super) async fn read_and_cache(
        &mut self,
        reads: &[Read<'_>],
        to_cache: &[Read<'_>],
        deadline: Instant,
    ) -> Result<Values, ClientError> {
        let missing = self.missing(reads, to_cache)?;
        let values = self.read_stored(&missing, deadline).await?;
        let stored = |key: &Bytes| {
            missing.binary_search_by_key(&key, |(key, _)| key).ok().map(|at| values[at].clone())
        };
        self.cached
            .extend(to_cache.iter().filter_map(|&(key, _)| Some((key.clone(), stored(key)?))));
        reads.iter().map(|(key, _)| self.writes.resolve(key, stored(key).flatten())).collect()
    }

    /// Checks the sizes of the keys, and returns the reads that need a request.
    fn missing<'a>(
        &self,
        reads: &[Read<'a>],
        to_cache: &[Read<'a>],
    ) -> Result<Vec<Read<'a>>, ClientError> {
        let uncached = to_cache.iter().filter(|it| self.cached_value(it.0, it.1).is_none());
        let mut missing = Vec::with_capacity(reads.len());
        for &read in reads.iter().chain(uncached) {
            missing.extend(self.needs_stored(read.0)?.then_some(read));
        }
        Ok(distinct(missing))
    }

    /// Locks distinct keys, and returns their stored values.
    pub(super) async fn read_stored(
        &mut self,
        reads: &[Read<'_>],
        deadline: Instant,
    ) -> Result<Values, ClientError> {
        let mut stored = Vec::with_capacity(reads.len());
        for wave in reads.chunks(MAX_WAVE_READS) {
            let (tokens, unanswered) = (self.locks.tokens.len(), self.locks.unanswered.len());
            let (answers, mut speculated) =
                (self.read_wave(wave, self.speculates(), deadline).await, Vec::new());
            for (&(key, _), answer) in wave.iter().zip(answers) {
                let error = match answer {
                    Ok(Outcome::Value { basis, value, .. }) => {
                        if matches!(basis, Basis::Speculative(_)) {
                            speculated.push((key.clone(), value.clone()));
                        }
                        stored.push(value);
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
            // Not after a failure: a condition without its lock's token would wait for that lock.
            self.speculated.extend(speculated);
        }
        Ok(stored)
    }

    /// Reads distinct keys side by side, and returns all answers in their order. Records the
    /// grants, but no failure, and leaves the keys noted as unanswered.
    pub(super) async fn read_wave(
        &mut self,
        reads: &[Read<'_>],
        may_speculate: bool,
        deadline: Instant,
    ) -> Vec<Answer> {
        debug_assert!(!self.is_patient(), "a patient transaction logs its reads");
        if let Err(error) = self.admit() {
            return vec![Err(error); reads.len()];
        }
        if reads.len() > 1 {
            self.fix_start_ts();
        }
        self.locks.unanswered.reserve(reads.len());
        let client = self.client.clone();
        let (mut pending, mut answers) = (FuturesUnordered::new(), vec![None; reads.len()]);
        // Only a read of its own can speculate.
        if reads.len() >= MIN_SHARING_READS
            && !client.transport.is_in_process()
            && !(may_speculate && reads.iter().any(|(_, for_update)| *for_update))
        {
            answers = Box::pin(self.read_free_keys(reads, deadline)).await;
        }
        for (at, &(key, for_update)) in reads.iter().enumerate() {
            if answers[at].is_some() {
                continue;
            }
            let exclusive = for_update || self.writes.get(key).is_some();
            let mut locks = self.locks(ScanSpan::new(key.clone(), None), exclusive);
            locks.speculates = may_speculate && for_update;
            let mode = ReadMode::Locked(locks);
            self.locks.unanswered.extend(self.reading.take());
            let read = client.call_until(Call::Get { key: key.clone(), mode }, deadline);
            pending.push(read.map(move |answer| (at, exclusive, answer)));
            // The next read of an embedded database may block, while this lock needs renewals.
            if let Some(Some((at, exclusive, answer))) = poll_once(pending.next()).await {
                answers[at] = Some(answer.and_then(|it| self.accept(reads[at].0, exclusive, it)));
            }
        }
        while let Some((at, exclusive, answer)) = pending.next().await {
            answers[at] = Some(answer.and_then(|it| self.accept(reads[at].0, exclusive, it)));
        }
        answers.into_iter().map(|answer| answer.expect("each read has ended")).collect()
    }

    /// Locks and reads the keys that need no wait, with one request for each range. Returns `None`
    /// for the others.
    async fn read_free_keys(
        &mut self,
        reads: &[Read<'_>],
        deadline: Instant,
    ) -> Vec<Option<Answer>> {
        let is_exclusive =
            |&(key, for_update): &Read<'_>| for_update || self.writes.get(key).is_some();
        let exclusive = Vec::from_iter(reads.iter().map(is_exclusive));
        let items = reads.iter().zip(&exclusive).map(|(&(key, _), exclusive)| {
            let strength = if *exclusive { Strength::Exclusive } else { Strength::Shared };
            ReadItem { target: ReadTarget::Key(key.clone()), strength, number: 0 }
        });
        let spans = reads.iter().map(|&(key, _)| ScanSpan::new(key.clone(), None));
        self.locks.unanswered.extend(self.reading.take().into_iter().chain(spans));
        let locks = Locks {
            tokens: self.locks.tokens.clone(),
            ..Locks::new(self.locks.owner, self.locks.start_ts)
        };
        let call = Call::ReadMany { items: items.collect(), mode: ReadMode::Locked(locks) };
        let found = match self.client.call_until(call, deadline).await {
            Ok(Outcome::Many(found)) => found,
            Ok(other) => return vec![Some(Err(unexpected(&other))); reads.len()],
            Err(error) => return vec![Some(Err(error)); reads.len()],
        };
        let accept = |((&(key, _), exclusive), answer): ((&Read<'_>, bool), Option<Outcome>)| {
            let value = answer.filter(|it| matches!(it, Outcome::Value { .. }))?;
            Some(self.accept(key, exclusive, value))
        };
        reads.iter().zip(exclusive).zip(found).map(accept).collect()
    }

    /// Records the lock of a pipelined read. Fails if its range has granted two tokens, because the
    /// locks of one are lost. The range can't detect that in a read which was sent without a token.
    fn accept(
        &mut self,
        key: &Bytes,
        exclusive: bool,
        outcome: Outcome,
    ) -> Result<Outcome, ClientError> {
        if let Outcome::Value { basis, .. } = &outcome
            && let Basis::Locked(grant) | Basis::Speculative(grant) = basis
        {
            if self.locks.claim_in(grant.token.range).token.is_some_and(|it| it != grant.token) {
                return Err(ClientError::Aborted);
            }
            self.record_grant(*grant);
            self.read_for_update.extend(exclusive.then(|| key.clone()));
        }
        Ok(outcome)
    }
}

fn reads_of(keys: &[Bytes], exclusive: bool) -> Vec<Read<'_>> {
    keys.iter().map(|key| (key, exclusive)).collect()
}

/// Returns one read of each key, with its strongest lock, in the order of the keys.
pub(super) fn distinct(mut reads: Vec<Read<'_>>) -> Vec<Read<'_>> {
    reads.sort_unstable_by_key(|&(key, exclusive)| (key, !exclusive));
    reads.dedup_by_key(|(key, _)| *key);
    reads
}
