//! The asynchronous client.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use futures_util::TryFutureExt;
use palisade_clock::Timestamp;
use palisade_router::Call;
use palisade_wire::{CommitProtocol, Outcome, SessionId, TxnId};

use crate::{
    ClientBuilder, ClientError, ClientOptions, ClientState, FirstRenewal, InProcess, Simulation,
    in_process::Command,
    results::ClientStats,
    state::open_snapshots::OpenSnapshot,
    transport::{StartedCall, Target, Transport},
};

/// Longest time limit of a call, about 100 years. Later deadlines may be beyond the range of an
/// [`Instant`].
const MAX_TIMEOUT: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

/// A client of a cluster or of an embedded database. Clones share the connections and the session.
///
/// Sizes: a key has 1 to [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES) bytes, a value at most
/// [`MAX_VALUE_BYTES`](crate::MAX_VALUE_BYTES) bytes and may be empty. A commit has at most
/// [`MAX_TRANSACTION_PARTS`](crate::MAX_TRANSACTION_PARTS) conditions and writes, whose keys and
/// values have at most [`MAX_TRANSACTION_BYTES`](crate::MAX_TRANSACTION_BYTES) bytes together.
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
    /// Its reads and commits fail once a restore has ended after this timestamp.
    pub(crate) bound_ts: Option<Timestamp>,
    /// True if its commits are steps of a removal, which a full database takes.
    pub(crate) makes_room: bool,
    /// See [`InternalClient::giving_way`](crate::InternalClient::giving_way).
    pub(crate) gives_way: bool,
    /// See [`InternalClient::giving_leases_back`](crate::InternalClient::giving_leases_back).
    pub(crate) gives_leases_back: bool,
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
        let lock_session = SessionId(u64::from_le_bytes(state.environment.random()?));
        let transport = Transport::new(target);
        let (is_restore, makes_room) = (false, false);
        Ok(Self {
            transport,
            state,
            lock_session,
            timeout,
            commit_protocol,
            is_restore,
            bound_ts: None,
            gives_way: false,
            gives_leases_back: false,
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
        if let Some(bound_ts) = self.bound_ts {
            call = call.bound_to(bound_ts);
        }
        let timeout_us = u64::try_from(self.timeout.as_micros()).unwrap_or(u64::MAX);
        Command { call, deadline, timeout_us, is_restore: self.is_restore }
    }

    /// Returns the outcome of a read that has taken no call, unless the client is bound to data
    /// that a restore has replaced. A call then finds that out.
    pub(crate) fn unless_restored(&self, outcome: Option<Outcome>) -> Option<Outcome> {
        outcome
            .filter(|_| self.bound_ts.is_none_or(|bound_ts| self.state.restored_ts() <= bound_ts))
    }

    /// Records the timestamp of an outcome as seen.
    pub(crate) fn seen(&self, outcome: Outcome) -> Outcome {
        outcome.visible_ts().into_iter().for_each(|seen_ts| self.state.observe(seen_ts));
        outcome
    }

    /// Returns the monotonic time.
    #[inline]
    pub(crate) fn now(&self) -> Instant {
        self.state.environment.now()
    }

    /// Returns the deadline of a call that starts now.
    pub(crate) fn deadline(&self) -> Instant {
        deadline_after(self.now(), self.timeout)
    }

    /// Names the next try of a transaction.
    pub(crate) fn next_owner(&self) -> TxnId {
        let sequence = self.state.owners.fetch_add(1, Ordering::Relaxed);
        TxnId { session: self.lock_session, sequence }
    }

    /// Registers an open snapshot, so that the cluster keeps its versions until it is dropped.
    pub(crate) fn open_snapshot(&self, at_ts: Timestamp, renewal: FirstRenewal) -> OpenSnapshot {
        let open = self.state.snapshots.open(at_ts);
        if !self.state.snapshots.is_covered(at_ts) {
            self.transport.snapshot_opened(renewal);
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

    /// Returns a client of a simulated cluster. No part of the public API.
    #[doc(hidden)]
    pub fn simulated(&self, simulation: Arc<dyn Simulation>) -> Client {
        let state = Arc::new(ClientState::simulated(simulation.clone()));
        Client::new(Target::Simulated(simulation), state, self).expect("a simulation has entropy")
    }
}

fn deadline_after(now: Instant, timeout: Duration) -> Instant {
    now + timeout.min(MAX_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadline_does_not_overflow_at_maximum_timeout() {
        let now = Instant::now();
        assert!(deadline_after(now, Duration::MAX) > now + MAX_TIMEOUT / 2);
    }
}
