//! Requests read leases, and commits under them. See `docs/design/read-leases.md`.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_router::{Call, ReadMode};
use palisade_wire::{self as wire, BytesLike, ClusterVersion, LeaseStep, READ_LEASE_US};

use crate::{
    Client, ClientError, Commit, Committed, Expected, InternalClient, Rejection,
    state::{read_lease_cache::ReadLease, recallable_lease::RecallableLease},
};

/// How long a caller waits for a lease, before it continues without a new one.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

impl InternalClient<'_> {
    /// Like [`Client::commit_leased`], for a commit that has writes, but none of the `guard`. That
    /// is a key with the value which it must have.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`].
    pub async fn commit_guarded(
        self,
        guard: Option<(Bytes, Bytes)>,
        commit: wire::Commit,
    ) -> Result<Committed, ClientError> {
        let Some((key, value)) = guard else { return self.0.commit_internal(commit).await };
        let send = |until_ts| {
            let mut limited = commit.clone();
            limited.deadline_ts = until_ts;
            self.0.commit_internal(limited)
        };
        match self.0.commit_under_lease(&key, &value, send).await {
            Some(result) => result,
            None => self.0.commit_internal(commit.expect(key, wire::Expected::Value(value))).await,
        }
    }
}

impl Client {
    /// Commits if a rarely written key has this value, like [`Client::commit`] with that as its
    /// last condition. While the client has a read lease on the key, the key's range takes no part.
    /// [`Transaction::get_leased`](crate::Transaction::get_leased) describes when it has one.
    ///
    /// A commit that misses the end of the lease has no effect, and is sent again with the
    /// condition.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.put("orders/format", "2").await?;
    /// client.commit_leased("orders/format", "2", Commit::new().put("orders/7", "tea")).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn commit_leased(
        &self,
        key: impl BytesLike,
        value: impl BytesLike,
        commit: Commit,
    ) -> Result<Committed, ClientError> {
        let (key, value) = (key.into_bytes_like(), value.into_bytes_like());
        // A write of the key waits until the lease has ended.
        if commit.written(&key).is_none() && !commit.is_empty() {
            let send = |until_ts| self.commit(commit.clone().with_deadline(until_ts));
            if let Some(result) = self.commit_under_lease(&key, &value, send).await {
                return result;
            }
        }
        self.commit(commit.expect(key, Expected::Value(value))).await
    }

    /// Sends a commit with the end of a lease as its deadline, if the key has that value under a
    /// lease. Returns `None` if the commit has had no effect, and needs a condition instead.
    async fn commit_under_lease<F: Future<Output = Result<Committed, ClientError>>>(
        &self,
        key: &Bytes,
        value: &Bytes,
        send: impl FnOnce(Timestamp) -> F,
    ) -> Option<Result<Committed, ClientError>> {
        let (until_ts, open) = (self.read_lease(key, None).await)
            .filter(|lease| lease.value.as_ref() == Some(value))
            .map(|lease| (lease.until_ts, lease.begin_commit()))?;
        let result = send(until_ts).await;
        if let Some(open) = open {
            open.end(&result);
        }
        (!matches!(result, Err(ClientError::Aborted | ClientError::ReadFirst))).then_some(result)
    }

    /// Counts a use of a key, and returns its lease. Requests one first if that is due, and waits
    /// for it until `deadline` at most.
    pub(crate) async fn read_lease(
        &self,
        key: &Bytes,
        deadline: Option<Instant>,
    ) -> Option<ReadLease> {
        let (cache, now) = (&self.state.read_leases, self.now());
        let (lease, is_due) = cache.count_use(key, now);
        if !is_due {
            return lease;
        }
        let left = deadline.map_or(self.timeout, |it| it.saturating_duration_since(now));
        let client = self.with_timeout(left.min(REQUEST_TIMEOUT));
        drop(lease);
        // Boxed, so that the futures of the callers stay small. They need no error: without a
        // lease, they read the key themselves.
        Box::pin(client.request_read_lease(key, now)).await;
        cache.get(key, self.now())
    }

    async fn request_read_lease(&self, key: &Bytes, sent: Instant) {
        if self.learn_version().await.is_err() {
            return;
        }
        let version = self.known_version();
        if self.gives_leases_back && version >= ClusterVersion::RECALLED_LEASES {
            self.take_recallable_lease(key, sent).await;
        } else if version >= ClusterVersion::READ_LEASES
            && let Ok(answer) =
                self.call(Call::Get { key: key.clone(), mode: ReadMode::Leased }).await
        {
            self.state.read_leases.insert(key, &answer, sent, None);
        }
    }

    /// Takes a lease, and awaits its recall in the background.
    async fn take_recallable_lease(&self, key: &Bytes, sent: Instant) {
        let (key, holder) = (Bytes::copy_from_slice(key), self.next_owner());
        let transport = self.transport.downgrade();
        let send = Box::new(move |call| transport.send(call));
        let lease = Arc::new(RecallableLease::new(key.clone(), holder, send));
        let Ok(answer) = self.call(lease.call(LeaseStep::Take)).await else { return };
        let await_recall = lease.call(LeaseStep::AwaitRecall);
        self.state.read_leases.insert(&key, &answer, sent, Some(lease));
        let unbound = Self { bound_ts: None, ..self.clone() };
        let recall = unbound.start_call(await_recall, Duration::from_micros(READ_LEASE_US));
        let state = Arc::downgrade(&self.state);
        let task = Box::pin(async move {
            if recall.await == Err(ClientError::Rejected(Rejection::LockHeld))
                && let Some(state) = state.upgrade()
            {
                state.read_leases.recall(&key, holder);
            }
        });
        // Without a thread for this task, a writer waits until the lease ends.
        _ = self.state.renewals.spawn(task, &self.state.environment);
    }
}
