//! The task that gives up the [kept claims](super::kept_claims) of a store.

use std::{convert::Infallible, time::Duration};

use bytes::Bytes;
use futures_util::future::join_all;

use super::{
    claim::{StoredQueue, TTL, is_only_kept_claim},
    databases::Store,
    kept_claims::{Kept, KeptClaims},
};

/// The pause between two looks for waiters. One request reads the keys of all kept claims.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// Ends the keeping when it is dropped, which revokes the leases of the idle claims.
struct Watching<'a>(&'a KeptClaims);

impl Drop for Watching<'_> {
    fn drop(&mut self) {
        self.0.is_watched.set(false);
        self.0.claims.take();
    }
}

impl Store {
    /// Lets its sessions take their busy advisory locks without a commit, for as long as this
    /// future is polled. It gives such a lock up once another store wants it, or after a second
    /// without a use.
    ///
    /// # Panics
    ///
    /// If another such future of this store runs.
    pub async fn keep_advisory_locks(&self) -> Infallible {
        assert!(!self.kept_claims.is_watched.replace(true), "one task watches the claims");
        let watching = Watching(&self.kept_claims);
        loop {
            while watching.0.claims.borrow().is_empty() {
                watching.0.added.notified().await;
            }
            self.environment.sleep(LOOK_INTERVAL).await;
            self.look_for_waiters().await;
        }
    }

    async fn look_for_waiters(&self) {
        let claims = &self.kept_claims.claims;
        let (keys, leases): (Vec<_>, Vec<_>) =
            claims.borrow().iter().map(|(key, kept)| (key.clone(), kept.lease)).unzip();
        // After an error, each claim counts as wanted.
        let mut rows = self.client.get_many(&keys).await.unwrap_or_default().into_iter();
        let _withdrawing = self.kept_claims.withdrawing.lock().await;
        let (now, mut ended) = (self.environment.now(), Vec::new());
        for (key, lease) in keys.into_iter().zip(leases) {
            if !rows.next().flatten().is_some_and(|row| is_only_kept_claim(&row.value, lease)) {
                self.lock_queues.note_contention(&key);
            }
            if !self.lock_queues.is_busy(&key, now) && self.kept_claims.contains(&key, lease) {
                ended.extend(claims.borrow_mut().remove_entry(&key));
            }
        }
        self.stop_keeping(ended).await;
    }

    /// Withdraws the kept claims that no session uses.
    pub(crate) async fn free_idle_claims(&self) {
        let _withdrawing = self.kept_claims.withdrawing.lock().await;
        let is_idle = |_: &Bytes, kept: &mut Kept| kept.queue.try_lock().is_ok();
        let idle = Vec::from_iter(self.kept_claims.claims.borrow_mut().extract_if(.., is_idle));
        self.stop_keeping(idle).await;
    }

    /// If a call fails, a claim ends with its lease, or when its session frees the lock.
    async fn stop_keeping(&self, claims: Vec<(Bytes, Kept)>) {
        let end = async |(key, Kept { queue, lease }): (Bytes, Kept)| {
            let turn = queue.try_lock().ok();
            let idle = turn.and_then(|mut turn| turn.take_if(|claim| claim.lease.id() == lease));
            // A holder would take this reference for a session that waits.
            drop(queue);
            let stored = StoredQueue::of(self, &key);
            if idle.is_some() {
                stored.withdraw(lease, true).await
            } else {
                stored.unmark(lease).await
            }
        };
        let deadline = self.environment.now() + TTL;
        self.environment.timeout_at(deadline, join_all(claims.into_iter().map(end))).await;
    }
}
