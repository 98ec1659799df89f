//! The asynchronous client.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::{TryFutureExt, future::Either};
use palisade_clock::Timestamp;
use palisade_router::{Call, ReadMode, StoredRows, add_deadlines};
use palisade_wire::{
    self as wire, BytesLike, CommitProtocol, Expiry, KeySpan, Outcome, ReadKind, SessionId, TxnId,
    check_key,
};

use crate::{
    ClientBuilder, ClientError, ClientOptions, ClientState, Commit, Expected, InProcess,
    entropy::fresh_session,
    expiry::records::LeaseConditions,
    in_process::Command,
    open_snapshots::OpenSnapshot,
    results::{ClientStats, Committed, Versioned},
    transport::{StartedCall, Target, Transport},
};

/// Longest time limit of a call, about 100 years. Later deadlines may be beyond the range of an
/// [`Instant`].
const MAX_TIMEOUT: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

/// A client of a cluster or of an embedded database. Clones share the connections and the session.
///
/// Sizes: a key has 1 to [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES) bytes, a value at most
/// [`MAX_VALUE_BYTES`](crate::MAX_VALUE_BYTES) bytes and may be empty. A commit has at most
/// [`MAX_COMMIT_PARTS`](crate::MAX_COMMIT_PARTS) conditions and writes, whose keys and values have
/// at most [`MAX_COMMIT_BYTES`](crate::MAX_COMMIT_BYTES) bytes together.
///
/// Time: each call retries until the time limit of [`ClientOptions::timeout`]. A future that is
/// dropped does not cancel its call: a commit that was sent may still take effect.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) transport: Transport,
    pub(crate) state: Arc<ClientState>,
    /// Session that names the transactions of all clones in the lock tables.
    pub(crate) lock_session: SessionId,
    pub(crate) timeout: Duration,
    pub(crate) commit_protocol: CommitProtocol,
    /// True if ranges serve its calls during a restore.
    pub(crate) is_restore: bool,
    /// True if its commits are steps of a removal, which a full database takes.
    pub(crate) makes_room: bool,
}

impl Client {
    /// Returns a client of a database in this process, which drives its calls and shares `state`.
    /// The database closes when the last clone of the client is dropped, together with the client's
    /// snapshots, scans and transactions.
    ///
    /// # Errors
    ///
    /// [`ClientError::NoEntropy`]: the client cannot start. Nothing was changed. Not retryable.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use std::sync::Arc; use palisade_client::*;
    /// # type Open = fn(Arc<ClientState>) -> Arc<dyn InProcess>;
    /// # async fn example(open: Open) -> Result<(), ClientError> {
    /// let state = Arc::new(ClientState::default());
    /// let client = Client::in_process(open(state.clone()), state, ClientOptions::default())?;
    /// client.put("key", "value").await?;
    /// # Ok(()) }
    /// ```
    pub fn in_process(
        database: Arc<dyn InProcess>,
        state: Arc<ClientState>,
        options: ClientOptions,
    ) -> Result<Self, ClientError> {
        ClientBuilder::from(options).in_process(database, state)
    }

    pub(crate) fn new(
        target: Target,
        state: Arc<ClientState>,
        builder: &ClientBuilder,
    ) -> Result<Self, ClientError> {
        let ClientOptions { timeout, commit_protocol, .. } = builder.options;
        let commit_protocol = commit_protocol.internal();
        let lock_session = fresh_session()?;
        let transport = Transport::new(target);
        let (is_restore, makes_room) = (false, false);
        Ok(Self {
            transport,
            state,
            lock_session,
            timeout,
            commit_protocol,
            is_restore,
            makes_room,
        })
    }

    /// Closes the database if it runs in this process, and releases its directory. Acknowledged
    /// writes are already durable. Calls in progress fail with [`ClientError::Closed`], and their
    /// outcome is unknown; later ones fail too. Dropping the last clone does the same, but reports
    /// no error. A client of a cluster is only dropped.
    ///
    /// Blocks the calling thread until a running sync has ended, also on an executor.
    ///
    /// # Errors
    ///
    /// [`ClientError::Stopped`]: the database has stopped because of an error of its disk.
    /// Acknowledged writes are durable. Not retryable.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.put("key", "value").await?;
    /// client.close()?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn close(self) -> Result<(), ClientError> {
        self.transport.close()
    }

    /// Returns the same client with another time limit for its calls; see
    /// [`ClientOptions::timeout`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let impatient = client.with_timeout(std::time::Duration::from_millis(200));
    /// impatient.get("key").await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Writes a key. Waits as [`Client::commit`] does: the write is then durable and replicated.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`], except for a failed condition and several ranges.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let committed = client.put("key", "value").await?;
    /// assert!(committed.commit_ts <= client.session_token());
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn put(
        &self,
        key: impl BytesLike,
        value: impl BytesLike,
    ) -> Result<Committed, ClientError> {
        let value = wire::NewValue::Bytes(value.into_bytes_like());
        self.write_key(wire::Write { key: key.into_bytes_like(), value }).await
    }

    /// Writes a key that has no value yet.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`]. [`ClientError::ConditionFailed`] states that the key has a value.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// match client.insert("locks/printer", "ann").await {
    ///     Ok(_) => println!("ann holds the lock"),
    ///     Err(ClientError::ConditionFailed { .. }) => println!("the lock is held"),
    ///     Err(error) => return Err(error.into()),
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn insert(
        &self,
        key: impl BytesLike,
        value: impl BytesLike,
    ) -> Result<Committed, ClientError> {
        let key = key.into_bytes_like();
        let commit = wire::Commit::new().expect(key.clone(), wire::Expected::Absent);
        self.commit_internal(commit.put(key, value)).await
    }

    /// Writes a key if it matches `expected`.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`]. [`ClientError::ConditionFailed`] states that the key does not
    /// match.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// if let Some(read) = client.get("key").await? {
    ///     let unchanged = Expected::Version(read.version_ts);
    ///     client.compare_and_set("key", unchanged, "new value").await?;
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn compare_and_set(
        &self,
        key: impl BytesLike,
        expected: Expected,
        value: impl BytesLike,
    ) -> Result<Committed, ClientError> {
        let key = key.into_bytes_like();
        let commit = wire::Commit::new().expect(key.clone(), expected.internal());
        self.commit_internal(commit.put(key, value)).await
    }

    /// Deletes a key. Succeeds also if the key has no value. Waits as [`Client::commit`] does.
    ///
    /// # Errors
    ///
    /// As for [`Client::put`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.delete("key").await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn delete(&self, key: impl BytesLike) -> Result<Committed, ClientError> {
        self.write_key(wire::Write { key: key.into_bytes_like(), value: wire::NewValue::Deleted })
            .await
    }

    /// Deletes all keys of a span at one timestamp, however many there are. A commit can also
    /// delete spans together with other writes: see [`Commit::delete_span`].
    ///
    /// Takes as long as the delete of one key, or as a transaction over several ranges if the span
    /// lies in more than one. It may lie in 64. The servers free memory and disk later.
    ///
    /// [`Transaction::delete_span`](crate::Transaction::delete_span) returns how many keys it has
    /// deleted.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`]. [`ClientError::Rejected`] with [`Rejection::CommitSize`] also
    /// states that the span can hold no key.
    ///
    /// [`Rejection::CommitSize`]: crate::Rejection::CommitSize
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.delete_span("users/a".."users/b").await?;
    /// client.delete_span(Prefix("sessions/")).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn delete_span(&self, span: impl KeySpan) -> Result<Committed, ClientError> {
        self.commit_internal(wire::Commit::new().delete_span(span)).await
    }

    /// Commits several writes atomically, if all conditions hold. If several writes have the same
    /// key, the last one takes effect. The ranges evaluate the conditions and compute the integers,
    /// so the client reads nothing.
    ///
    /// A commit has up to [`MAX_TRANSACTION_PARTS`](crate::MAX_TRANSACTION_PARTS) parts and
    /// [`MAX_TRANSACTION_BYTES`](crate::MAX_TRANSACTION_BYTES) bytes. Beyond
    /// [`MAX_COMMIT_PARTS`](crate::MAX_COMMIT_PARTS) or
    /// [`MAX_COMMIT_BYTES`](crate::MAX_COMMIT_BYTES), its writes are sent in chunks, after the
    /// client has read and locked the keys of its conditions and integers.
    ///
    /// Waits for the syncs of a majority (Raft) or of all members (chain), and until the commit
    /// timestamp has passed: about twice the error bound of the clock from the start.
    ///
    /// # Errors
    ///
    /// Nothing was changed, and the same call is not retryable:
    ///
    /// - [`ClientError::ConditionFailed`]: a condition does not hold.
    /// - [`ClientError::NotInteger`]: an integer can't be computed.
    /// - [`ClientError::Rejected`] with [`Rejection::KeySize`], [`Rejection::ValueSize`] or
    ///   [`Rejection::CommitSize`]: a size is over its limit, or the commit is empty.
    /// - [`ClientError::Rejected`] with [`Rejection::IdReused`]: see there.
    /// - [`ClientError::Rejected`] with [`Rejection::StateTooLarge`]: its log could not hold
    ///   the data.
    /// - Those of [`Client::put_expiring`], if the commit sets an expiry.
    /// - [`ClientError::TooManyCalls`]: retryable once some calls have ended.
    ///
    /// The outcome may be unknown:
    ///
    /// - [`ClientError::Deadline`]: no answer in time. Retryable. Its field `outcome_unknown`
    ///   states whether the commit may have taken effect.
    /// - [`ClientError::Rejected`] with [`Rejection::Expired`]: the answers to earlier tries were
    ///   lost, and the range no longer remembers the outcome. Unknown, and not retryable.
    /// - [`ClientError::Closed`], [`ClientError::Stopped`] and [`ClientError::Protocol`]. Unknown,
    ///   and not retryable.
    ///
    /// [`Rejection::StateTooLarge`]: crate::Rejection::StateTooLarge
    /// [`Rejection::KeySize`]: crate::Rejection::KeySize
    /// [`Rejection::ValueSize`]: crate::Rejection::ValueSize
    /// [`Rejection::CommitSize`]: crate::Rejection::CommitSize
    /// [`Rejection::IdReused`]: crate::Rejection::IdReused
    /// [`Rejection::Expired`]: crate::Rejection::Expired
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let free = Commit::new().expect("seats/2", Expected::Absent);
    /// client.commit(free.put("seats/2", "ann").delete("seats/1")).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn commit(&self, commit: Commit) -> Result<Committed, ClientError> {
        self.admit_expiries(&commit.expiries).await?;
        let kept = commit.expiries.kept();
        self.commit_with_results(commit.internal(), &kept).await.map(|(committed, _)| committed)
    }

    /// Commits the put or the delete of one key. That needs few of the steps of other commits, so
    /// its future is a fraction of theirs.
    async fn write_key(&self, write: wire::Write) -> Result<Committed, ClientError> {
        let started = {
            write.check().map_err(ClientError::rejected)?;
            let mut commit = wire::Commit::new();
            commit.writes = wire::Writes::from_buf([write]);
            if self.needs_deadlines(&commit) {
                Either::Right(Box::pin(self.commit_internal(commit)))
            } else {
                let call = Call::Commit { commit, locks: None, protocol: self.commit_protocol };
                Either::Left(self.transport.start(self.command(call, self.deadline())))
            }
        };
        match started {
            Either::Left(call) => Committed::of(&self.seen(call.await?)),
            Either::Right(commit) => commit.await,
        }
    }

    /// Commits like [`Client::commit`]. The calls that write one key build this type directly.
    pub(crate) fn commit_internal(
        &self,
        commit: wire::Commit,
    ) -> impl Future<Output = Result<Committed, ClientError>> {
        self.commit_with_results(commit, &[]).map_ok(|(committed, _)| committed)
    }

    /// Commits, and returns the computed integers too if the answer has them. The `kept` keys keep
    /// their expiries.
    pub(crate) async fn commit_with_results(
        &self,
        mut commit: wire::Commit,
        kept: &[(Bytes, Option<Expiry>)],
    ) -> Result<(Committed, Option<Vec<(Bytes, i64)>>), ClientError> {
        commit.spare_system_keys();
        if kept.is_empty() || !commit.is_empty() {
            commit.check_transaction().map_err(ClientError::rejected)?;
        }
        let protocol = self.commit_protocol;
        let (conditions, leases) = (commit.conditions.len(), LeaseConditions::of(&commit));
        let has_deadlines = self.needs_deadlines(&commit);
        let conditional = (commit.depends_on_state() || has_deadlines || !kept.is_empty())
            .then(|| commit.clone());
        if has_deadlines {
            add_deadlines(&mut commit, StoredRows::ChangedByCommit);
        }
        if conditional.is_none() && commit.parts() > wire::MAX_COMMIT_PARTS {
            // Otherwise the router would, while other calls wait.
            commit.sort_writes();
        }
        let (call, deadline) = (Call::Commit { commit, locks: None, protocol }, self.deadline());
        let sent = match kept {
            [] => self.call_until(call, deadline).await,
            _ => Err(ClientError::ReadFirst),
        };
        let outcome = match (sent, conditional) {
            // The commit is large, or the cluster may have version 19.
            (Err(ClientError::ReadFirst), Some(commit))
                if !commit.has_deadline()
                    && !commit.writes.iter().any(wire::Write::keeps_value) =>
            {
                // Boxed, or the future of every commit would have the size of this one.
                let committed = Box::pin(self.commit_in_transaction(&commit, kept, deadline)).await;
                return Ok((committed.map_err(|error| leases.explain(error))?, None));
            }
            (outcome, _) => outcome?,
        };
        // What can't be computed counts as a condition after those of the commit.
        let committed = Committed::of(&outcome).map_err(|error| match error {
            ClientError::ConditionFailed { condition } if condition >= conditions => {
                ClientError::NotInteger { write: condition - conditions }
            }
            other => leases.explain(other),
        })?;
        let Outcome::Computed { results, .. } = outcome else { return Ok((committed, None)) };
        Ok((committed, Some(results)))
    }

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
        if let Some(outcome) = self.transport.get(key, ReadKind::Latest) {
            return Versioned::of(self.seen(outcome));
        }
        let key = Bytes::copy_from_slice(key);
        Versioned::of(self.call(Call::Get { key, mode }).await?)
    }

    /// Returns the counters of this client and its clones.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// println!("{} retries", client.stats().retries);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn stats(&self) -> ClientStats {
        let ClientState { retries, reruns, .. } = &*self.state;
        ClientStats { retries: retries.load(Ordering::Relaxed) + reruns.load(Ordering::Relaxed) }
    }

    /// Returns why the last call of this client or a clone has failed with
    /// [`Rejection::NotPermitted`](crate::Rejection::NotPermitted), such as `the user "ada" may not
    /// write the key "user/42"`. `None` if no call has, or if the node runs release 3.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let written = client.put("user/42", "Ann").await;
    /// if written == Err(ClientError::Rejected(Rejection::NotPermitted)) {
    ///     println!("{}", client.last_denial().unwrap_or_default());
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn last_denial(&self) -> Option<String> {
        self.state.last_denial()
    }

    pub(crate) fn call(&self, call: Call) -> impl Future<Output = Result<Outcome, ClientError>> {
        self.call_until(call, self.deadline())
    }

    /// Starts a call at once, so the caller must await it directly.
    pub(crate) fn call_until(
        &self,
        call: Call,
        deadline: Instant,
    ) -> impl Future<Output = Result<Outcome, ClientError>> {
        self.start_until(call, deadline).map_ok(|outcome| self.seen(outcome))
    }

    /// Like [`Client::call_until`]. The caller records the outcome as [seen](Client::seen).
    #[inline(always)]
    pub(crate) fn start_until(&self, call: Call, deadline: Instant) -> StartedCall {
        self.transport.start(self.command(call, deadline))
    }

    /// Starts a call at once, which may wait for `hold` at its shard before its time limit begins.
    /// Its future does not borrow the client, or keep its database open.
    pub(crate) fn start_call(&self, call: Call, hold: Duration) -> StartedCall {
        self.start_until(call, self.deadline() + hold)
    }

    /// Starts a call and ignores its answer.
    pub(crate) fn send(&self, call: Call) {
        self.transport.send(self.command(call, self.deadline()));
    }

    fn command(&self, mut call: Call, deadline: Instant) -> Command {
        if self.makes_room
            && let Call::Commit { commit, .. } = &mut call
        {
            commit.makes_room = true;
        }
        let timeout_us = u64::try_from(self.timeout.as_micros()).unwrap_or(u64::MAX);
        Command { call, deadline, timeout_us, is_restore: self.is_restore }
    }

    /// Records the timestamp of an outcome as seen.
    pub(crate) fn seen(&self, outcome: Outcome) -> Outcome {
        outcome.visible_ts().into_iter().for_each(|seen_ts| self.state.observe(seen_ts));
        outcome
    }

    /// Returns the deadline of a call that starts now.
    pub(crate) fn deadline(&self) -> Instant {
        deadline_after(self.timeout)
    }

    /// Names the next try of a transaction.
    pub(crate) fn next_owner(&self) -> TxnId {
        let sequence = self.state.owners.fetch_add(1, Ordering::Relaxed);
        TxnId { session: self.lock_session, sequence }
    }

    /// Registers an open snapshot, so that the cluster keeps its versions until it is dropped.
    pub(crate) fn open_snapshot(&self, at_ts: Timestamp) -> OpenSnapshot {
        let open = self.state.snapshots.open(at_ts);
        if !self.state.snapshots.is_covered(at_ts) {
            self.transport.snapshot_opened();
        }
        open
    }

    pub(crate) fn count_rerun(&self) {
        self.state.reruns.fetch_add(1, Ordering::Relaxed);
    }
}

impl ClientBuilder {
    /// Returns a client of a database in this process, like [`Client::in_process`].
    ///
    /// # Errors
    ///
    /// As for [`Client::in_process`].
    #[doc(hidden)]
    pub fn in_process(
        &self,
        database: Arc<dyn InProcess>,
        state: Arc<ClientState>,
    ) -> Result<Client, ClientError> {
        Client::new(Target::InProcess(database), state, self)
    }
}

fn deadline_after(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(MAX_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadline_does_not_overflow_at_maximum_timeout() {
        assert!(deadline_after(Duration::MAX) > Instant::now() + MAX_TIMEOUT / 2);
    }
}
