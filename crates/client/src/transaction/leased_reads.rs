//! Reads of a transaction that rely on read leases instead of locks.
//!
//! Invariant: a transaction commits only at a timestamp at which each leased key has the value that
//! was read. Its commit has the end of the leases as its deadline, or it locks the keys first.

use std::mem;

use bytes::Bytes;
use palisade_router::Chunking;
use palisade_wire::{BytesLike, Commit, Outcome};
use smallvec::SmallVec;

use super::Transaction;
use crate::{
    ClientError,
    state::{read_lease_cache::ReadLease, recallable_lease::OpenCommit},
};

/// A key that was read under a lease.
#[derive(Debug)]
pub(super) struct LeasedRead {
    key: Bytes,
    value: Option<Bytes>,
    /// `Some` while a commit relies on a lease that the client would give back.
    commit: Option<OpenCommit>,
}

impl Transaction {
    /// Reads a key that many transactions read and few write, such as a schema or a setting. The
    /// transaction is strictly serializable, as with [`Transaction::get`].
    ///
    /// Once a client and its clones have used the key 100 times without a pause of 100 ms, they
    /// take a *read lease* on it. While they have one, this call and the commit send no message to
    /// the key's range. In return, **each write of the key waits up to 2 s** for the lease to end.
    /// A lease is not renewed while a writer waits.
    ///
    /// Without a lease, the key is locked as by [`Transaction::get`]. There is none before cluster
    /// version 21, for a key above 1 KiB or a value above 64 KiB, or beyond 256 keys of a range.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get`]. The commit fails with [`ClientError::Aborted`] if the key has
    /// changed, or if the lease ends while the commit is in flight. [`Client::transact`] then runs
    /// the transaction again, with a lock.
    ///
    /// [`Client::transact`]: crate::Client::transact
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// if tx.get_leased("shop/closed").await?.is_none() {
    ///     tx.put("orders/7", "tea")?;
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get_leased(&mut self, key: impl BytesLike) -> Result<Option<Bytes>, ClientError> {
        let key = key.into_bytes_like();
        self.cache_leased(Some(&key)).await;
        self.get_cached(&key, false).await
    }

    /// Caches a key for `get_cached`, if the client has a lease on it.
    pub(super) async fn cache_leased(&mut self, key: Option<&Bytes>) {
        if let Some(key) = key
            && self.may_lease
            && !self.cached.contains_key(key)
            && self.writes.needs_stored(key)
            && let Some(lease) = self.client.read_lease(key, Some(self.call_deadline())).await
        {
            self.cached.insert(key.clone(), lease.value.clone());
            self.leased.push(LeasedRead { key: key.clone(), value: lease.value, commit: None });
        }
    }

    /// Makes the leased reads hold at the commit: sets its deadline, or locks their keys.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get`]. [`ClientError::Aborted`] also states that a key has changed.
    pub(super) async fn secure_leased(&mut self, commit: &mut Commit) -> Result<(), ClientError> {
        // If this commit is aborted, the next try must not miss a lease again.
        self.may_lease = false;
        if self.commit_under_leases(commit) { Ok(()) } else { self.lock_leased().await }
    }

    /// Makes the first end of the leases the deadline of a commit. Returns false if they don't
    /// suit.
    fn commit_under_leases(&mut self, commit: &mut Commit) -> bool {
        let Some(leases) = self.leases_for(commit) else { return false };
        for (read, lease) in self.leased.iter_mut().zip(leases) {
            commit.deadline_ts = commit.deadline_ts.min(lease.until_ts);
            read.commit = lease.begin_commit();
        }
        true
    }

    /// Lets the client give back the leases of a commit that has an answer, unless that leaves its
    /// outcome unknown.
    #[inline]
    pub(super) fn end_leased_commit(&mut self, answer: &Result<Outcome, ClientError>) {
        for open in self.leased.iter_mut().filter_map(|read| read.commit.take()) {
            open.end(answer);
        }
    }

    /// Locks the keys that were read under leases, and checks that they have not changed.
    pub(super) async fn lock_leased(&mut self) -> Result<(), ClientError> {
        for LeasedRead { key, value, .. } in mem::take(&mut self.leased) {
            // Boxed, so that the futures of all commits stay small.
            if Box::pin(self.read_locked(key, false)).await?.1 != value {
                self.record_failure(&ClientError::Aborted);
                return Err(ClientError::Aborted);
            }
        }
        Ok(())
    }

    /// Returns the present leases, if they cover the reads and suit the commit.
    /// They may be later ones than those of the reads, so a long transaction needs no lock.
    fn leases_for(&self, commit: &Commit) -> Option<SmallVec<ReadLease, 4>> {
        // No range would check the deadline of the one, and the other would outlast it.
        if commit.is_empty() && !self.locks.is_any() || Chunking::default().is_large(commit) {
            return None;
        }
        let now = self.client.now();
        let lease_of = |LeasedRead { key, value, .. }: &LeasedRead| {
            let lease = self.client.state.read_leases.get(key, now)?;
            // A write of the key waits until the lease has ended.
            (lease.value == *value && commit.written(key).is_none()).then_some(lease)
        };
        self.leased.iter().map(lease_of).collect()
    }
}
