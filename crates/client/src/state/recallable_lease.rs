//! A read lease that its client gives back. See `docs/design/read-leases.md`.
//!
//! The cache and each caller that relies on the lease have a reference to it, and the drop of the
//! last one gives it back. So a recall only has to remove it from the cache.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_router::{Call, ReadMode};
use palisade_wire::{LeaseStep, TxnId};

use crate::ClientError;

/// Starts a call whose result is not needed, unless the client is closed.
pub(crate) type Sender = Box<dyn Fn(Call) + Send + Sync>;

/// Only its drop reads the counters, and the `Arc` orders that after all their changes.
pub(crate) struct RecallableLease {
    key: Bytes,
    pub(crate) holder: TxnId,
    send: Sender,
    /// The last timestamp at which a read has relied on it.
    used_ts: AtomicU64,
    /// The commits under it that may still take effect. Only its end stops those.
    open_commits: AtomicU32,
}

/// A commit under a lease. Unless [`OpenCommit::end`] ends it, the lease is not given back.
#[derive(Debug)]
pub(crate) struct OpenCommit(Arc<RecallableLease>);

impl RecallableLease {
    pub(crate) fn new(key: Bytes, holder: TxnId, send: Sender) -> Self {
        Self { key, holder, send, used_ts: 0.into(), open_commits: 0.into() }
    }

    pub(crate) fn call(&self, step: LeaseStep) -> Call {
        let mode = ReadMode::RecallableLease { holder: self.holder, step };
        Call::Get { key: self.key.clone(), mode }
    }

    pub(crate) fn note_read(&self, at_ts: Timestamp) {
        self.used_ts.fetch_max(at_ts.to_bits(), Ordering::Relaxed);
    }

    pub(crate) fn begin_commit(self: Arc<Self>) -> OpenCommit {
        self.open_commits.fetch_add(1, Ordering::Relaxed);
        OpenCommit(self)
    }
}

impl OpenCommit {
    /// Ends it, unless its result leaves the outcome unknown. A commit that was refused can't take
    /// effect any more, and the timestamp of one that was acknowledged has passed.
    pub(crate) fn end<T>(self, result: &Result<T, ClientError>) {
        if !result.as_ref().is_err_and(ClientError::is_outcome_unknown) {
            self.0.open_commits.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Drop for RecallableLease {
    fn drop(&mut self) {
        if *self.open_commits.get_mut() == 0 {
            let used_ts = Timestamp::from_bits(*self.used_ts.get_mut());
            (self.send)(self.call(LeaseStep::GiveBack { used_ts }));
        }
    }
}

impl fmt::Debug for RecallableLease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecallableLease").field("holder", &self.holder).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use palisade_wire::SessionId;

    use super::*;

    /// Returns a lease, and a function that returns the last use with which it was given back.
    fn lease() -> (Arc<RecallableLease>, impl Fn() -> Option<Timestamp>) {
        let (sender, sent) = mpsc::channel();
        let holder = TxnId { session: SessionId(1), sequence: 1 };
        let send = Box::new(move |call| sender.send(call).unwrap());
        let given_back = move || match sent.try_recv().ok()? {
            Call::Get {
                mode: ReadMode::RecallableLease { step: LeaseStep::GiveBack { used_ts }, .. },
                ..
            } => Some(used_ts),
            other => panic!("{other:?}"),
        };
        (Arc::new(RecallableLease::new("key".into(), holder, send)), given_back)
    }

    #[test]
    fn lease_is_given_back_after_its_commits_with_its_last_read() {
        let (lease, given_back) = lease();
        lease.note_read(Timestamp::from_bits(9));
        lease.note_read(Timestamp::from_bits(5));
        let commit = lease.begin_commit();
        assert_eq!(given_back(), None);
        commit.end(&Ok(()));
        assert_eq!(given_back(), Some(Timestamp::from_bits(9)));
    }

    #[test]
    fn lease_of_a_commit_with_an_unknown_outcome_is_not_given_back() {
        let (lease, given_back) = lease();
        drop(lease.begin_commit());
        assert_eq!(given_back(), None);
    }
}
