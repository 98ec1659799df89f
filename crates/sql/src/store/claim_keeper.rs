//! The task that gives up the [kept claims](super::kept_claims) of a store.

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use bytes::Bytes;
use futures_util::future::join_all;
use palisade_wire::LeaseId;

use super::{
    claim::{StoredQueue, TTL, is_only_kept_claim},
    databases::Store,
    kept_claims::Kept,
};

/// The pause between two looks for waiters. One request reads the keys of all kept claims.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

impl Store {
    /// Lets its sessions take their busy advisory locks without a commit, for as long as this
    /// future is polled. It gives such a lock up once another store wants it, or after a second
    /// without a use.
    ///
    /// # Panics
    ///
    /// If another such future of this store runs.
    pub async fn keep_advisory_locks(&self) -> Infallible {
        let _watching = self.kept_claims.watch();
        loop {
            self.kept_claims.wait_for_any().await;
            self.environment.sleep(LOOK_INTERVAL).await;
            self.look_for_waiters().await;
        }
    }

    async fn look_for_waiters(&self) {
        let (keys, leases) = self.kept_claims.list();
        // After an error, each claim counts as wanted.
        let mut rows = self.client.get_many(&keys).await.unwrap_or_default().into_iter();
        let is_wanted = |(_, lease): &(&Bytes, LeaseId)| {
            !rows.next().flatten().is_some_and(|row| is_only_kept_claim(&row.value, *lease))
        };
        let wanted = BTreeMap::from_iter(keys.iter().zip(leases).filter(is_wanted));
        wanted.keys().for_each(|key| self.lock_queues.note_contention(key));
        let now = self.environment.now();
        self.stop_keeping(|key, kept| {
            wanted.get(key) == Some(&kept.lease) || !self.lock_queues.is_busy(key, now)
        })
        .await;
    }

    /// Withdraws the kept claims that no session uses.
    pub(crate) async fn free_idle_claims(&self) {
        self.stop_keeping(|_, kept| kept.queue.try_lock().is_ok()).await;
    }

    /// If a call fails, a claim ends with its lease, or when its session frees the lock.
    async fn stop_keeping(&self, is_ended: impl FnMut(&Bytes, &Kept) -> bool) {
        let (claims, _withdrawing) = self.kept_claims.take(is_ended).await;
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
