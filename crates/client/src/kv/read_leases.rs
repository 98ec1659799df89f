//! Requests read leases, and commits under them. See `docs/design/read-leases.md`.

use std::time::{Duration, Instant};

use bytes::Bytes;
use palisade_router::{Call, ReadMode};
use palisade_wire::{BytesLike, ClusterVersion, Outcome};

use crate::{Client, ClientError, Commit, Committed, Expected, state::read_lease_cache::ReadLease};

/// How long a caller waits for a lease, before it continues without a new one.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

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
        if commit.written(&key).is_none()
            && let Some(lease) = self.read_lease(&key, None).await
            && lease.value.as_ref() == Some(&value)
            && !commit.is_empty()
        {
            match self.commit(commit.clone().with_deadline(lease.until_ts)).await {
                Err(ClientError::Aborted | ClientError::ReadFirst) => {}
                result => return result,
            }
        }
        self.commit(commit.expect(key, Expected::Value(value))).await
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
        // Boxed, so that the futures of the callers stay small. They need no error: without a
        // lease, they read the key themselves.
        if let Some(answer) = Box::pin(client.request_read_lease(key)).await {
            cache.insert(key, &answer, now);
        }
        cache.get(key, self.now())
    }

    async fn request_read_lease(&self, key: &Bytes) -> Option<Outcome> {
        self.learn_version().await.ok()?;
        if self.known_version() < ClusterVersion::READ_LEASES {
            return None;
        }
        self.call(Call::Get { key: key.clone(), mode: ReadMode::Leased }).await.ok()
    }
}
