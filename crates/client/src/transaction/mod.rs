//! Interactive transactions, which read, compute and write.

mod arithmetic;
mod batches;
mod expiries;
pub(crate) mod first_pages;
mod leased_reads;
mod many_reads;
pub(crate) mod patient;
pub(crate) mod priority;
pub(crate) mod savepoints;
pub(crate) mod scan;
mod speculative_reads;
pub(crate) mod tries;
mod write_buffer;

use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
    mem,
    time::{Duration, Instant},
};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_router::{
    Call, Chunking, DEFAULT_TIMEOUT_US, Locks, ReadMode, ScanSpan, StoredRows, add_deadlines,
};
use palisade_wire::{
    self as wire, Basis, BytesLike, Commit, KeySpan, LockGrant, LockToken, MAX_LIFETIME_US,
    Outcome, Span, check_bounds, check_key, check_value, without_system_keys,
};

use crate::{
    Client, ClientError, Expected, Rejection, error::unexpected, results::Committed,
    transport::StartedCall,
};
use patient::Patient;
use write_buffer::{NOT_INTEGER, WriteBuffer};

/// The reason of a deadline that has passed between two calls.
const TIME_USED_UP: &str = "all calls of a transaction share this limit, and it had passed";

/// A transaction that was begun by [`Client::begin`], or one try of [`Client::transact`].
///
/// Keys that it reads are locked until it ends, and so are the gaps between the keys of a scan. Its
/// own reads see its writes at once; other clients see them after the commit. Its keys may lie in
/// any ranges. Its writes are buffered in memory: at most 1,048,576 writes with 288 MiB of keys and
/// values, and [`MAX_COMMIT_PARTS`](crate::MAX_COMMIT_PARTS) deleted spans.
///
/// All calls of all tries share the deadline of [`Client::transact`]. The client renews the locks
/// until then, also while the caller blocks its thread. Only a client of `Client::connect_local`
/// needs that thread for the renewals, and may lose its locks if the thread blocks for 2 seconds.
/// With the default [time limit](crate::ClientOptions::timeout), a large commit continues beyond
/// that deadline while it makes progress.
#[derive(Debug)]
pub struct Transaction {
    /// Its timeout is the limit of one call.
    client: Client,
    /// The limit of all calls together, which ends at `deadline`.
    timeout: Duration,
    deadline: Instant,
    locks: Locks,
    /// The last read that takes locks, until its answer has come.
    reading: Option<ScanSpan>,
    writes: WriteBuffer,
    /// The keys on which it has exclusive locks, unless it has lost them.
    read_for_update: BTreeSet<Bytes>,
    /// The stored values that `get_cached` has read. Their locks keep them current. The
    /// transaction's writes never change them, so they outlast a rollback to a savepoint.
    cached: BTreeMap<Bytes, Option<Bytes>>,
    /// Those of them that were read under a read lease, and have no lock.
    leased: Vec<leased_reads::LeasedRead>,
    /// False if it locks the keys that it could lease.
    may_lease: bool,
    /// The values that it has read from pending commits.
    speculated: BTreeMap<Bytes, Option<Bytes>>,
    speculation: Speculation,
    /// True once it has set an expiry, even if that was reverted.
    has_expiries: bool,
    /// True once it has read a snapshot, which does not show that its locks are held.
    has_unlocked_reads: bool,
    patient: Option<Box<Patient>>,
    /// True once a call has found that the locks are lost.
    is_aborted: bool,
    /// The last error of a call other than `Aborted`. `commit` returns it, because the body may
    /// have ignored it and computed from a read that failed.
    failed: Option<ClientError>,
}

/// Whether the reads for update of one try may be speculative.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Speculation {
    Off,
    On,
    /// A speculative read of this try or of an earlier one may have been wrong.
    Forbidden,
}

/// What a locked read of a key waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wait {
    /// The locks of others, and then the pending writes of the key.
    LocksAndWrites,
    /// Only the locks of others, so that the value may be speculative.
    Locks,
    /// Only the pending writes. It fails if the key is locked.
    Writes,
}

impl Transaction {
    fn new(client: Client, deadline: Instant, start_ts: Option<Timestamp>) -> Self {
        let locks = Locks::new(client.next_owner(), start_ts);
        Self {
            timeout: client.timeout,
            client,
            deadline,
            locks,
            reading: None,
            writes: WriteBuffer::default(),
            read_for_update: BTreeSet::new(),
            cached: BTreeMap::new(),
            leased: Vec::new(),
            may_lease: start_ts.is_none(),
            speculated: BTreeMap::new(),
            speculation: Speculation::Off,
            has_expiries: false,
            has_unlocked_reads: false,
            patient: None,
            is_aborted: false,
            failed: None,
        }
    }

    /// Reads a key and locks it against writes by others. Waits for the locks of older
    /// transactions, and takes those of younger ones. Reads the transaction's own put or delete of
    /// the key without a call.
    ///
    /// # Errors
    ///
    /// Nothing was changed, and nothing will be: after any of these errors except for the last, the
    /// transaction does not commit.
    ///
    /// - [`ClientError::Aborted`]: the locks are lost. Retryable as a new transaction, which
    ///   [`Client::transact`] starts.
    /// - [`ClientError::Deadline`]: no answer in time, or others hold the locks for too long.
    ///   Retryable as a new transaction.
    /// - [`ClientError::NotInteger`]: see [`Transaction::add`]. Not retryable, unless that write is
    ///   replaced or reverted.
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
        if !self.needs_stored(&key)? {
            return self.writes.resolve(&key, None);
        }
        let result = self.start_get(&key, true, Wait::Writes).await;
        let (_, stored) = self.end_get(result, Some(key.clone()))?;
        self.writes.resolve(&key, stored)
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
            Some(_) => (None, self.read(key.clone(), true).await?),
            None => {
                let (version_ts, found) = self.read_locked(key.clone(), true).await?;
                (Some(version_ts), found)
            }
        };
        if !expected.internal().matches(version_ts, found.as_deref()) {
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

    /// Deletes all keys of a span without reading them. The delete is buffered, and its cost does
    /// not depend on the number of stored keys. Later reads and scans see it, and later writes in
    /// the span take effect.
    ///
    /// The span is not locked until the commit, which also deletes keys that others have written
    /// meanwhile. [`Transaction::delete_span`] locks and counts the keys.
    ///
    /// # Errors
    ///
    /// [`ClientError::Rejected`], which is not retryable. [`Rejection::KeySize`] states that a
    /// bound is longer than a key. [`Rejection::CommitSize`] states that the transaction deletes
    /// more than [`MAX_COMMIT_PARTS`](crate::MAX_COMMIT_PARTS) separate spans. It then does not
    /// commit.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// tx.clear_span(Prefix("prices/"))?;
    /// tx.put("prices/tea", "3")?;
    /// assert_eq!(tx.scan_prefix("prices/").all().await?.len(), 1);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn clear_span(&mut self, span: impl KeySpan) -> Result<(), ClientError> {
        let (begin, end) = span.into_bounds();
        check_bounds(&begin, end.as_deref()).map_err(ClientError::rejected)?;
        self.buffer_deleted_span(Span { begin, end })
    }

    /// Limits the time of each later call. That includes the commit, and each request of a scan.
    /// The deadline of the transaction still holds, and [`Duration::MAX`] leaves only that. A limit
    /// of exactly 10 s is the [default](crate::ClientOptions::timeout), which lets a large commit
    /// pass both deadlines while it makes progress.
    ///
    /// A call that runs out of time fails with [`ClientError::Deadline`], and [`Client::transact`]
    /// does not retry. After such a read, the transaction does not commit, because the read may
    /// still wait in its range. For the commit, the error states whether the outcome is unknown. To
    /// continue without a locked key, use [`Transaction::try_get_for_update`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// tx.set_call_timeout(std::time::Duration::from_secs(2));
    /// let value = tx.get_for_update("key").await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn set_call_timeout(&mut self, timeout: Duration) {
        self.client.timeout = timeout.min(self.timeout);
    }

    /// Commits the transaction: all of its writes take effect at once, in all ranges. Returns
    /// `None` if it has neither read nor written anything. Waits as [`Client::commit`] does.
    ///
    /// # Errors
    ///
    /// - [`ClientError::Aborted`]: the locks are lost, and nothing was changed. Retryable as a new
    ///   transaction.
    /// - The last error of an earlier call, even if it was ignored. Nothing was changed. `LockHeld`
    ///   and errors of conditions, savepoints and the size of a key or value are excepted.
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

    /// States that the transaction removes data, so that a full database takes its few values.
    #[doc(hidden)]
    pub fn set_makes_room(&mut self) {
        self.client.makes_room = true;
    }

    /// Reads and locks a key, without a call if this function has done so before. For typed tables;
    /// no part of the public API.
    #[doc(hidden)]
    pub async fn get_cached(
        &mut self,
        key: &Bytes,
        exclusive: bool,
    ) -> Result<Option<Bytes>, ClientError> {
        if !self.needs_stored(key)? {
            return self.writes.resolve(key, None);
        }
        if let Some(stored) = self.cached_value(key, exclusive).cloned() {
            return self.writes.resolve(key, stored);
        }
        let (_, stored) = if self.is_patient() {
            Box::pin(self.read_key_patiently(key.clone(), exclusive)).await?
        } else {
            let result = self.start_get(key, exclusive, self.wait_for_value(exclusive)).await;
            self.end_get(result, exclusive.then(|| key.clone()))?
        };
        self.cached.insert(key.clone(), stored.clone());
        self.writes.resolve(key, stored)
    }

    /// Reads a key under a shared lock, and returns the version of its stored value. For the fences
    /// of `palisade`, and not a part of the API.
    #[doc(hidden)]
    pub async fn version_of(&mut self, key: Bytes) -> Result<Option<Timestamp>, ClientError> {
        let (version_ts, stored) = self.read_locked(key, false).await?;
        Ok(stored.map(|_| version_ts))
    }

    /// Returns the cached value of a key, if its lock is strong enough.
    fn cached_value(&self, key: &Bytes, exclusive: bool) -> Option<&Option<Bytes>> {
        let is_locked = !self.is_aborted && (!exclusive || self.read_for_update.contains(key));
        self.cached.get(key).filter(|_| is_locked)
    }

    fn write(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), ClientError> {
        check_key(&key).map_err(ClientError::rejected)?;
        self.take_expiry_back(&key)?;
        self.buffer(|writes| writes.set(key, value))
    }

    pub(crate) fn buffer_deleted_span(&mut self, span: Span) -> Result<(), ClientError> {
        self.buffer(|writes| without_system_keys(span).try_for_each(|it| writes.delete_span(it)))
    }

    /// Changes the buffer. A refusal also fails the commit: the write may be one of several that
    /// belong together, such as a row and its index entries.
    fn buffer(
        &mut self,
        write: impl FnOnce(&mut WriteBuffer) -> Result<(), wire::Rejection>,
    ) -> Result<(), ClientError> {
        let result = write(&mut self.writes).map_err(ClientError::rejected);
        result.inspect_err(|error| self.record_failure(error))
    }

    async fn read(&mut self, key: Bytes, exclusive: bool) -> Result<Option<Bytes>, ClientError> {
        check_key(&key).map_err(ClientError::rejected)?;
        if self.writes.get(&key).is_none() {
            if self.is_patient() {
                return Ok(Box::pin(self.read_key_patiently(key, exclusive)).await?.1);
            }
            let result = self.start_get(&key, exclusive, self.wait_for_value(exclusive)).await;
            return self.end_get(result, exclusive.then_some(key)).map(|(_, stored)| stored);
        }
        if !self.writes.needs_stored(&key) {
            return self.writes.resolve(&key, None);
        }
        // The commit would have to upgrade a shared lock on a computed key.
        let result = self.start_get(&key, true, Wait::LocksAndWrites).await;
        let (_, stored) = self.end_get(result, Some(key.clone()))?;
        self.writes.resolve(&key, stored)
    }

    /// Checks the size of a key, and returns true if a read needs its stored value.
    fn needs_stored(&self, key: &[u8]) -> Result<bool, ClientError> {
        check_key(key).map_err(ClientError::rejected)?;
        Ok(self.writes.needs_stored(key))
    }

    async fn read_locked(
        &mut self,
        key: Bytes,
        exclusive: bool,
    ) -> Result<(Timestamp, Option<Bytes>), ClientError> {
        check_key(&key).map_err(ClientError::rejected)?;
        if self.is_patient() {
            return Box::pin(self.read_key_patiently(key, exclusive)).await;
        }
        let result = self.start_get(&key, exclusive, Wait::LocksAndWrites).await;
        self.end_get(result, exclusive.then_some(key))
    }

    /// Returns what a read waits for if it needs only the value, and not its version.
    fn wait_for_value(&self, exclusive: bool) -> Wait {
        if exclusive && self.speculates() { Wait::Locks } else { Wait::LocksAndWrites }
    }

    /// Like [`Transaction::start_call`], for the locked read of a valid key.
    fn start_get(&mut self, key: &Bytes, exclusive: bool, wait: Wait) -> StartedCall {
        let mut locks = self.locks(ScanSpan::new(key.clone(), None), exclusive);
        match wait {
            Wait::LocksAndWrites => {}
            Wait::Locks => locks.speculates = true,
            Wait::Writes => locks.waits = false,
        }
        let deadline = self.call_deadline();
        self.start_call(Call::Get { key: key.clone(), mode: ReadMode::Locked(locks) }, deadline)
    }

    /// Ends such a read. `read_for_update` is its key, if its lock is exclusive.
    fn end_get(
        &mut self,
        result: Result<Outcome, ClientError>,
        read_for_update: Option<Bytes>,
    ) -> Result<(Timestamp, Option<Bytes>), ClientError> {
        match self.end_call(result)? {
            Outcome::Value { basis, version_ts, value } => {
                if let (Basis::Speculative(_), Some(key)) = (basis, &read_for_update) {
                    self.speculated.insert(key.clone(), value.clone());
                }
                self.read_for_update.extend(read_for_update);
                Ok((version_ts, value))
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the locks to request for a read of the first keys of a span.
    pub(crate) fn locks(&mut self, span: ScanSpan, exclusive: bool) -> Locks {
        debug_assert!(!self.is_patient(), "a patient transaction logs its reads");
        // The future of the read before may have been dropped.
        self.locks.unanswered.extend(self.reading.replace(span));
        Locks { exclusive, tokens: self.locks.tokens.clone(), unanswered: Vec::new(), ..self.locks }
    }

    /// Returns the deadline of a call that starts now.
    fn call_deadline(&self) -> Instant {
        let has_own_limit = self.client.timeout < self.timeout;
        if has_own_limit { self.deadline.min(self.client.deadline()) } else { self.deadline }
    }

    /// Checks that the transaction has its locks, and time for another call.
    fn admit(&self) -> Result<(), ClientError> {
        if self.is_aborted {
            return Err(ClientError::Aborted);
        }
        if self.client.now() >= self.deadline {
            let (after, reason) = (self.timeout, TIME_USED_UP);
            return Err(ClientError::Deadline { after, reason, outcome_unknown: false });
        }
        Ok(())
    }

    pub(crate) async fn call(&mut self, call: Call) -> Result<Outcome, ClientError> {
        let result = self.start_call(call, self.call_deadline()).await;
        self.end_call(result)
    }

    /// Starts a call at once. Await it directly, and pass the result to [`Transaction::end_call`].
    /// One `async fn` for both would copy the call into each enclosing future.
    #[inline(always)]
    fn start_call(&self, call: Call, deadline: Instant) -> StartedCall {
        match self.admit() {
            Ok(()) => self.client.start_until(call, deadline),
            Err(error) => StartedCall::Done(ready(Err(error))),
        }
    }

    #[inline(always)]
    fn end_call(&mut self, result: Result<Outcome, ClientError>) -> Result<Outcome, ClientError> {
        match &result {
            Ok(
                Outcome::Value { basis: Basis::Locked(grant) | Basis::Speculative(grant), .. }
                | Outcome::Page { basis: Basis::Locked(grant), .. },
            ) => self.record_grant(*grant),
            Ok(_) => {}
            Err(error) => self.record_failure(error),
        }
        result.map(|outcome| self.client.seen(outcome))
    }

    fn record_failure(&mut self, error: &ClientError) {
        match error {
            ClientError::Aborted => {
                self.is_aborted = true;
                // The range that has answered so holds none of its locks.
                self.reading = None;
                self.client.state.transactions.end(self.locks.owner);
            }
            // The transaction may continue with other keys.
            ClientError::Rejected(Rejection::LockHeld) => self.reading = None,
            error => self.failed = Some(error.clone()),
        }
    }

    fn record_grant(&mut self, grant: LockGrant) {
        self.locks.start_ts = Some(grant.start_ts);
        self.reading = None;
        if !self.locks.tokens.contains(&grant.token) {
            self.locks.tokens.push(grant.token);
            self.client.state.transactions.add(self.locks.owner, grant, self.deadline);
        }
    }

    /// The transaction's own writes.
    pub(crate) fn own(&self) -> &WriteBuffer {
        &self.writes
    }

    /// Checks that what was read in several ranges held at one time, because the transaction still
    /// has all of its locks. An error that the body derives from it is then a fact. In one range,
    /// each read checks that, unless it is leased, speculative or in a snapshot.
    ///
    /// # Errors
    ///
    /// As for a commit. With any result, the transaction must not be used again.
    #[doc(hidden)]
    pub async fn confirm_reads(&mut self) -> Result<(), ClientError> {
        let has_checked_reads =
            self.leased.is_empty() && self.speculated.is_empty() && !self.has_unlocked_reads;
        if self.locks.tokens.len() <= 1 && has_checked_reads {
            return Ok(());
        }
        (self.failed, self.writes) = (None, WriteBuffer::default());
        if self.is_patient() {
            return Box::pin(self.commit_patiently()).await;
        }
        self.commit_writes().await.map(drop)
    }

    async fn commit_writes(&mut self) -> Result<Option<Committed>, ClientError> {
        self.locks.unanswered.extend(self.reading.take());
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        self.writes.release(0);
        if self.has_expiries {
            self.admit_expiries().await?;
        }
        let (deadline, computed) = (self.call_deadline(), self.writes.computed_keys());
        if !computed.is_empty() || self.has_expiries {
            match self.send_commit(self.writes.clone(), StoredRows::ChangedByCommit, deadline).await
            {
                // The nodes can't compute this commit. It has had no effect, and the locks stay.
                Err(ClientError::ReadFirst) => self.failed = None,
                // Nodes report an integer that can't be computed as a failed condition.
                Err(ClientError::ConditionFailed { .. }) => return Err(NOT_INTEGER),
                result => return result,
            }
            // A read replaces a computed write by its result.
            self.read_many(&computed, true, deadline).await?;
        }
        let writes = mem::take(&mut self.writes);
        self.send_commit(writes, StoredRows::LeftToReaper, deadline).await
    }

    async fn send_commit(
        &mut self,
        writes: WriteBuffer,
        stored_rows: StoredRows,
        deadline: Instant,
    ) -> Result<Option<Committed>, ClientError> {
        let mut commit = writes.into_commit()?;
        self.complete_commit(&mut commit, stored_rows)?;
        if !self.speculated.is_empty() {
            self.secure_speculated(&mut commit).await?;
        }
        if !self.leased.is_empty() {
            self.secure_leased(&mut commit).await?;
        }
        // Without writes and without locks there is nothing to commit.
        if commit.is_empty() && self.locks.tokens.is_empty() {
            return Ok(None);
        }
        let (call, tokens) = self.commit_call(commit);
        let result = self.start_call(call, deadline).await;
        self.end_leased_commit(&result);
        match self.end_call(result).and_then(|outcome| Committed::of(&outcome)) {
            Ok(committed) => Ok(Some(committed)),
            Err(error) => {
                if !error.is_outcome_unknown() {
                    // Some ranges may still hold their locks.
                    self.locks.tokens = tokens;
                }
                let has_misread = self.is_failed_speculation(&error);
                Err(if has_misread { self.abort_speculation() } else { error })
            }
        }
    }

    /// Checks the size of a commit, and adds the deadlines of its rows.
    #[inline(always)]
    fn complete_commit(
        &self,
        commit: &mut Commit,
        stored_rows: StoredRows,
    ) -> Result<(), ClientError> {
        if !commit.is_empty() {
            commit.check_transaction().map_err(ClientError::rejected)?;
        }
        if self.client.needs_deadlines(commit) {
            add_deadlines(commit, stored_rows);
        }
        Ok(())
    }

    /// Returns the call of a commit, and the tokens that it takes from the transaction.
    #[inline(always)]
    fn commit_call(&mut self, commit: Commit) -> (Call, Vec<LockToken>) {
        if self.client.timeout == Duration::from_micros(DEFAULT_TIMEOUT_US)
            && Chunking::default().is_large(&commit)
        {
            // Its progress moves its deadline, but no commit lives for longer than this.
            let last = self.client.now() + Duration::from_micros(MAX_LIFETIME_US);
            self.client.state.transactions.extend(self.locks.owner, last);
        }
        // While the outcome is the cluster's, `drop` must not release these locks. Its rollback of
        // an unanswered read may still abort the commit, as a whole.
        let tokens = mem::take(&mut self.locks.tokens);
        let written = commit.writes.iter().map(|write| &write.key);
        let mut keys = written.chain(commit.conditions.iter().map(|condition| &condition.key));
        let exclusive =
            commit.deleted_spans().is_empty() && keys.all(|key| self.read_for_update.contains(key));
        let locks = Locks { tokens, exclusive, ..self.locks.clone() };
        let protocol = self.client.commit_protocol;
        let locks_of_call = Some(locks.clone()).filter(|it| it.is_any() || it.owner.is_patient());
        (Call::Commit { commit, locks: locks_of_call, protocol }, locks.tokens)
    }
}

impl Drop for Transaction {
    /// Releases the locks, without waiting for the answer.
    fn drop(&mut self) {
        self.client.state.transactions.end(self.locks.owner);
        self.locks.unanswered.extend(self.reading.take());
        self.include_former_tokens();
        // If they are lost in one range, others still hold theirs. An older transaction may even
        // have taken them before this one had the token.
        if self.locks.is_any() || !self.locks.unanswered.is_empty() {
            // The limit of one call may be too short to release the locks.
            self.client.timeout = self.timeout;
            self.client.send(Call::Rollback(self.locks.clone()));
        }
    }
}
