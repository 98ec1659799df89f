//! Interactive transactions, which read, compute and write.

mod batches;
pub(crate) mod tries;
mod usage;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::{
    self as wire, Basis, BytesLike, Commit, Outcome, Span, check_key, check_value,
};

use crate::{
    Client, ClientError, Expected, Rejection,
    calls::{Call, Locks, ReadMode, ScanSpan},
    error::unexpected,
    results::Committed,
};
use usage::Usage;

/// The reason of a deadline that has passed between two calls.
const TIME_USED_UP: &str = "all calls of a transaction share this limit, and it had passed";

/// Returns true if a key with this version and value matches what is expected.
fn matches(
    expected: &wire::Expected,
    version_ts: Option<Timestamp>,
    found: Option<&Bytes>,
) -> bool {
    match expected {
        wire::Expected::Absent => found.is_none(),
        wire::Expected::Value(value) => found == Some(value),
        wire::Expected::Version(ts) => found.is_some() && version_ts == Some(*ts),
    }
}

/// A transaction that was begun by [`Client::begin`], or one try of [`Client::run`].
///
/// Keys that it reads are locked until it ends, and so are the gaps between the keys of a scan. Its
/// own reads see its writes at once; other clients see them after the commit. Its keys may lie in
/// any ranges. Its writes are buffered in memory: at most
/// [`MAX_COMMIT_PARTS`](crate::MAX_COMMIT_PARTS) keys, and
/// [`MAX_COMMIT_BYTES`](crate::MAX_COMMIT_BYTES) bytes of keys and values.
///
/// All calls of all tries share the deadline of [`Client::run`].
#[derive(Debug)]
pub struct Transaction {
    client: Client,
    deadline: Instant,
    locks: Locks,
    /// The last read that takes locks, until its answer has come.
    reading: Option<ScanSpan>,
    writes: BTreeMap<Bytes, Option<Bytes>>,
    /// The spans that its commit deletes before these writes. Its own reads do not know of them.
    deleted_spans: Vec<Span>,
    /// The keys on which it has exclusive locks, unless it has lost them.
    read_for_update: BTreeSet<Bytes>,
    /// The stored values that `get_cached` has read. Their locks keep them current.
    cached: BTreeMap<Bytes, Option<Bytes>>,
    /// True once a call has found that the locks are lost.
    is_aborted: bool,
    /// The last error of a call other than `Aborted`. `commit` returns it, because the body may
    /// have ignored it and computed from a read that failed.
    failed: Option<ClientError>,
    usage: Usage,
}

impl Transaction {
    fn new(client: Client, deadline: Instant, start_ts: Option<Timestamp>) -> Self {
        let owner = client.next_owner();
        let (tokens, unanswered) = (Vec::new(), Vec::new());
        Self {
            client,
            deadline,
            locks: Locks { owner, start_ts, tokens, exclusive: false, waits: true, unanswered },
            reading: None,
            writes: BTreeMap::new(),
            deleted_spans: Vec::new(),
            read_for_update: BTreeSet::new(),
            cached: BTreeMap::new(),
            is_aborted: false,
            failed: None,
            usage: Usage::default(),
        }
    }

    /// Reads a key and locks it against writes by others. Waits for the locks of older
    /// transactions, and takes those of younger ones. Reads the transaction's own write of the key
    /// without a call.
    ///
    /// # Errors
    ///
    /// Nothing was changed, and nothing will be: after any of these errors except for the last, the
    /// transaction does not commit.
    ///
    /// - [`ClientError::Aborted`]: the locks are lost. Retryable as a new transaction, which
    ///   [`Client::run`] starts.
    /// - [`ClientError::Deadline`]: no answer in time, or others hold the locks for too long.
    ///   Retryable as a new transaction.
    /// - [`ClientError::TooManyLocks`]. Not retryable.
    /// - [`ClientError::Closed`] and [`ClientError::Protocol`]. Not retryable.
    /// - [`ClientError::Rejected`] with [`Rejection::KeySize`](crate::Rejection::KeySize): the key
    ///   is empty or longer than [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES). Not retryable.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let greeting = tx.get("greeting").await?.unwrap_or_else(|| "hello".into());
    /// tx.put("greeting/copy", greeting)?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get(&mut self, key: impl BytesLike) -> Result<Option<Bytes>, ClientError> {
        self.read(key.into_bytes_like(), false).await
    }

    /// Reads a key that will be written, and locks it against reads and writes by others. With
    /// [`Transaction::get`] followed by a write, two transactions that do the same to one key
    /// conflict, and one of them runs again.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let length = tx.get_for_update("key").await?.map_or(0, |value| value.len());
    /// tx.put("key", vec![b'x'; length + 1])?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get_for_update(
        &mut self,
        key: impl BytesLike,
    ) -> Result<Option<Bytes>, ClientError> {
        self.read(key.into_bytes_like(), true).await
    }

    /// Reads a key that will be written as [`Transaction::get_for_update`] does, unless another
    /// transaction has locked it. Does not wait for that one, and does not take its lock.
    ///
    /// # Errors
    ///
    /// - [`ClientError::Rejected`] with [`Rejection::LockHeld`](crate::Rejection::LockHeld):
    ///   another transaction has locked the key. This one may continue, and commit. Retryable at
    ///   any time.
    /// - As for [`Transaction::get`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// match tx.try_get_for_update("lock/report").await {
    ///     Err(ClientError::Rejected(Rejection::LockHeld)) => {} // Another process writes it.
    ///     last => tx.put("lock/report", format!("after {:?}", last?))?,
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn try_get_for_update(
        &mut self,
        key: impl BytesLike,
    ) -> Result<Option<Bytes>, ClientError> {
        let key = key.into_bytes_like();
        if let Some(own) = self.writes.get(&key) {
            return Ok(own.clone());
        }
        let locks = Locks { waits: false, ..self.locks(ScanSpan::new(key.clone(), None), true) };
        Ok(self.get_locked(key, locks).await?.1)
    }

    /// Writes a key. The write is buffered and sent with the commit. Waits for nothing.
    ///
    /// # Errors
    ///
    /// [`ClientError::Rejected`] with [`Rejection::KeySize`](crate::Rejection::KeySize) or
    /// [`Rejection::ValueSize`](crate::Rejection::ValueSize): a key has 1 to
    /// [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES) bytes, a value at most
    /// [`MAX_VALUE_BYTES`](crate::MAX_VALUE_BYTES). The write is not buffered. Not retryable.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// tx.put("key", "value")?;
    /// assert_eq!(tx.get("key").await?.unwrap(), "value");
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn put(&mut self, key: impl BytesLike, value: impl BytesLike) -> Result<(), ClientError> {
        let value = value.into_bytes_like();
        check_value(&value).map_err(ClientError::rejected)?;
        self.write(key.into_bytes_like(), Some(value))
    }

    /// Writes a key that has no value yet. Reads the key as [`Transaction::get_for_update`] does.
    ///
    /// # Errors
    ///
    /// - [`ClientError::ConditionFailed`]: the key has a value. The transaction may continue. Not
    ///   retryable in the same transaction.
    /// - As for [`Transaction::get`] and [`Transaction::put`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// if let Err(ClientError::ConditionFailed { .. }) = tx.insert("key", "first").await {
    ///     tx.put("key", "second")?;
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn insert(
        &mut self,
        key: impl BytesLike,
        value: impl BytesLike,
    ) -> Result<(), ClientError> {
        self.compare_and_set(key, Expected::Absent, value).await
    }

    /// Writes a key if it matches `expected`. Reads the key as [`Transaction::get_for_update`]
    /// does. A key that this transaction has written has no version yet.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::insert`]. [`ClientError::ConditionFailed`] states that the key does
    /// not match.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// tx.put("state", "ready")?;
    /// tx.compare_and_set("state", Expected::Value("ready".into()), "running").await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn compare_and_set(
        &mut self,
        key: impl BytesLike,
        expected: Expected,
        value: impl BytesLike,
    ) -> Result<(), ClientError> {
        let key = key.into_bytes_like();
        let (version_ts, found) = match self.writes.get(&key) {
            Some(own) => (None, own.clone()),
            None => {
                let (version_ts, found) = self.read_locked(key.clone(), true).await?;
                (Some(version_ts), found)
            }
        };
        if !matches(&expected.internal(), version_ts, found.as_ref()) {
            return Err(ClientError::ConditionFailed { condition: 0 });
        }
        self.put(key, value)
    }

    /// Deletes a key. Succeeds also if the key has no value. The delete is buffered and sent with
    /// the commit. Waits for nothing.
    ///
    /// # Errors
    ///
    /// [`ClientError::Rejected`] with [`Rejection::KeySize`](crate::Rejection::KeySize), as for
    /// [`Transaction::put`]. Not retryable.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// tx.delete("key")?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn delete(&mut self, key: impl BytesLike) -> Result<(), ClientError> {
        self.write(key.into_bytes_like(), None)
    }

    /// Commits the transaction: all of its writes take effect at once, in all ranges. Returns
    /// `None` if it has neither read nor written anything. Waits as [`Client::commit`] does.
    ///
    /// # Errors
    ///
    /// - [`ClientError::Aborted`]: the locks are lost, and nothing was changed. Retryable as a new
    ///   transaction.
    /// - The last error of an earlier call, even if it was ignored. Nothing was changed. `LockHeld`
    ///   and errors of sizes and conditions are excepted.
    /// - Those of [`Client::commit`], except for a failed condition.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let mut tx = client.begin();
    /// tx.put("key", "value")?;
    /// let committed = tx.commit().await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn commit(mut self) -> Result<Option<Committed>, ClientError> {
        if self.is_aborted {
            return Err(ClientError::Aborted);
        }
        self.commit_writes().await
    }

    /// Ends the transaction without changing anything, as dropping it does. Does not wait until the
    /// locks are released.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let mut tx = client.begin();
    /// tx.put("key", "value")?;
    /// tx.rollback();
    /// assert!(client.get("key").await?.is_none());
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn rollback(self) {}

    /// Reads and locks a key, without a call if this function has done so before. For typed tables;
    /// no part of the public API.
    #[doc(hidden)]
    pub async fn get_cached(
        &mut self,
        key: &Bytes,
        exclusive: bool,
    ) -> Result<Option<Bytes>, ClientError> {
        let is_locked = !self.is_aborted && (!exclusive || self.read_for_update.contains(key));
        let cached = self.cached.get(key).filter(|_| is_locked);
        if let Some(known) = self.writes.get(key).or(cached) {
            return Ok(known.clone());
        }
        let (_, value) = self.read_locked(key.clone(), exclusive).await?;
        self.cached.insert(key.clone(), value.clone());
        Ok(value)
    }

    fn write(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), ClientError> {
        check_key(&key).map_err(ClientError::rejected)?;
        self.writes.insert(key, value);
        Ok(())
    }

    async fn read(&mut self, key: Bytes, exclusive: bool) -> Result<Option<Bytes>, ClientError> {
        if let Some(own) = self.writes.get(&key) {
            return Ok(own.clone());
        }
        Ok(self.read_locked(key, exclusive).await?.1)
    }

    async fn read_locked(
        &mut self,
        key: Bytes,
        exclusive: bool,
    ) -> Result<(Timestamp, Option<Bytes>), ClientError> {
        let locks = self.locks(ScanSpan::new(key.clone(), None), exclusive);
        self.get_locked(key, locks).await
    }

    async fn get_locked(
        &mut self,
        key: Bytes,
        locks: Locks,
    ) -> Result<(Timestamp, Option<Bytes>), ClientError> {
        check_key(&key).map_err(ClientError::rejected)?;
        let read_for_update = locks.exclusive.then(|| key.clone());
        match self.call(Call::Get { key, mode: ReadMode::Locked(locks) }).await? {
            Outcome::Value { version_ts, value, .. } => {
                self.read_for_update.extend(read_for_update);
                Ok((version_ts, value))
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the locks to request for a read of the first keys of a span.
    pub(crate) fn locks(&mut self, span: ScanSpan, exclusive: bool) -> Locks {
        // The future of the read before may have been dropped.
        self.locks.unanswered.extend(self.reading.replace(span));
        Locks { exclusive, unanswered: Vec::new(), ..self.locks.clone() }
    }

    /// Checks that a call can succeed within the limits of the transaction.
    async fn admit(&mut self, call: &Call) -> Result<(), ClientError> {
        if self.is_aborted {
            return Err(ClientError::Aborted);
        }
        let now = Instant::now();
        self.usage.begin_call(now);
        if now >= self.deadline {
            let (after, reason) = (self.client.timeout, TIME_USED_UP);
            return Err(ClientError::Deadline { after, reason, outcome_unknown: false });
        }
        if self.usage.is_near_limit(call) {
            let topology = self.client.internal().topology().await?;
            if self.usage.exceeds_limit(call, &topology.ranges) {
                return Err(ClientError::TooManyLocks);
            }
        }
        Ok(())
    }

    pub(crate) async fn call(&mut self, call: Call) -> Result<Outcome, ClientError> {
        let result = if let Err(error) = self.admit(&call).await {
            Err(error)
        } else {
            let tokens = match &call {
                Call::Commit { locks: Some(locks), .. } => &locks.tokens,
                _ => &self.locks.tokens,
            };
            let transactions = &self.client.state.transactions;
            let _in_progress = transactions.call(self.locks.owner, tokens);
            self.client.call_until(call, self.deadline).await
        };
        self.record(&result);
        result
    }

    /// Records the failure of a call, or the lock that it was granted.
    fn record(&mut self, result: &Result<Outcome, ClientError>) {
        match result {
            Err(ClientError::Aborted) => {
                self.is_aborted = true;
                // The range that has answered so holds none of its locks.
                self.reading = None;
            }
            // The transaction may continue with other keys.
            Err(ClientError::Rejected(Rejection::LockHeld)) => self.reading = None,
            Err(error) => self.failed = Some(error.clone()),
            Ok(_) => {}
        }
        let mut granted = None;
        if let Ok(Outcome::Value { basis, .. } | Outcome::Page { basis, .. }) = result
            && let Basis::Locked(grant) = basis
        {
            granted = Some(grant.token.range);
            self.locks.start_ts = Some(grant.start_ts);
            self.reading = None;
            if !self.locks.tokens.contains(&grant.token) {
                self.locks.tokens.push(grant.token);
            }
        }
        self.usage.end_call(granted, Instant::now());
    }

    /// The transaction's own writes, ordered by key.
    pub(crate) fn own(&self) -> &BTreeMap<Bytes, Option<Bytes>> {
        &self.writes
    }

    /// Checks that what was read in several ranges held at one time, because the transaction still
    /// has all of its locks. An error that the body derives from it is then a fact. In one range,
    /// each read checks that.
    async fn confirm_reads(&mut self) -> Result<(), ClientError> {
        if self.locks.tokens.len() <= 1 {
            return Ok(());
        }
        (self.failed, self.writes) = (None, BTreeMap::new());
        self.deleted_spans.clear();
        self.commit_writes().await.map(drop)
    }

    async fn commit_writes(&mut self) -> Result<Option<Committed>, ClientError> {
        self.locks.unanswered.extend(self.reading.take());
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        let mut commit = Commit::new();
        self.deleted_spans.drain(..).for_each(|span| commit.add_deleted_span(span));
        for (key, value) in std::mem::take(&mut self.writes) {
            commit = match value {
                Some(value) => commit.put(key, value),
                None => commit.delete(key),
            };
        }
        if !commit.is_empty() {
            commit.check().map_err(ClientError::rejected)?;
        }
        // Without writes and without locks there is nothing to commit.
        if commit.is_empty() && self.locks.tokens.is_empty() {
            return Ok(None);
        }
        // While the outcome is the cluster's, `drop` must not release these locks. Its rollback of
        // an unanswered read may still abort the commit, as a whole.
        let tokens = std::mem::take(&mut self.locks.tokens);
        let mut writes = commit.writes.iter();
        let exclusive = commit.deleted_spans().is_empty()
            && writes.all(|write| self.read_for_update.contains(&write.key));
        let locks = Locks { tokens, exclusive, ..self.locks.clone() };
        let protocol = self.client.commit_protocol;
        let locks_of_call = Some(locks.clone()).filter(Locks::is_any);
        let call = Call::Commit { commit, locks: locks_of_call, protocol };
        match self.call(call).await {
            Ok(outcome) => Committed::of(&outcome).map(Some),
            Err(error) => {
                if !error.is_outcome_unknown() {
                    // Some ranges may still hold their locks.
                    self.locks.tokens = locks.tokens;
                }
                Err(error)
            }
        }
    }
}

impl Drop for Transaction {
    /// Releases the locks, without waiting for the answer.
    fn drop(&mut self) {
        self.client.state.transactions.end(self.locks.owner);
        self.locks.unanswered.extend(self.reading.take());
        // If they are lost in one range, others still hold theirs. An older transaction may even
        // have taken them before this one had the token.
        if self.locks.is_any() || !self.locks.unanswered.is_empty() {
            self.client.send(Call::Rollback(self.locks.clone()));
        }
    }
}
