//! The claims of busy advisory locks, which a store keeps between their uses.
//!
//! ```text
//! this store   append with a mark ── use ── use ── sees a waiter ─┬─ idle: withdraws
//! another one                               append ──┘            └─ in use: removes the mark
//! ```
//!
//! Invariants:
//! - A claim is kept only while the future of `Store::keep_advisory_locks` lives.
//! - The mark of an idle claim stays until that is withdrawn. So a claim without one is in use.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    sync::Arc,
};

use bytes::Bytes;
use palisade_wire::LeaseId;
use tokio::sync::{Mutex, MutexGuard, Notify};

use super::lock_queues::Queue;

const MAX_KEPT_CLAIMS: usize = 256;

#[derive(Debug, Default)]
pub(super) struct KeptClaims {
    /// By the keys of their locks.
    claims: RefCell<BTreeMap<Bytes, Kept>>,
    is_watched: Cell<bool>,
    added: Notify,
    /// Is locked while claims are withdrawn, so that the end of a session can wait for that.
    withdrawing: Mutex<()>,
}

#[derive(Debug)]
pub(super) struct Kept {
    pub(super) queue: Arc<Queue>,
    pub(super) lease: LeaseId,
}

/// Ends the keeping when it is dropped, which revokes the leases of the idle claims.
pub(super) struct Watching<'a>(&'a KeptClaims);

impl Drop for Watching<'_> {
    fn drop(&mut self) {
        self.0.is_watched.set(false);
        self.0.claims.take();
    }
}

impl KeptClaims {
    pub(super) fn has_room(&self) -> bool {
        self.is_watched.get() && self.claims.borrow().len() < MAX_KEPT_CLAIMS
    }

    /// Keeps a claim that has just been stored with a mark.
    pub(super) fn add(&self, key: &Bytes, queue: Arc<Queue>, lease: LeaseId) {
        if self.is_watched.get() {
            self.claims.borrow_mut().insert(key.clone(), Kept { queue, lease });
            self.added.notify_one();
        }
    }

    pub(super) fn contains(&self, key: &Bytes, lease: LeaseId) -> bool {
        self.claims.borrow().get(key).is_some_and(|kept| kept.lease == lease)
    }

    /// Allows claims to be kept, until the result is dropped.
    pub(super) fn watch(&self) -> Watching<'_> {
        assert!(!self.is_watched.replace(true), "one task watches the claims");
        Watching(self)
    }

    pub(super) async fn wait_for_any(&self) {
        while self.claims.borrow().is_empty() {
            self.added.notified().await;
        }
    }

    /// Returns the key and the lease of each claim.
    pub(super) fn list(&self) -> (Vec<Bytes>, Vec<LeaseId>) {
        self.claims.borrow().iter().map(|(key, kept)| (key.clone(), kept.lease)).unzip()
    }

    /// Waits for earlier withdrawals, and then takes some claims out. The caller holds the guard
    /// until it has withdrawn those.
    pub(super) async fn take(
        &self,
        mut is_taken: impl FnMut(&Bytes, &Kept) -> bool,
    ) -> (Vec<(Bytes, Kept)>, MutexGuard<'_, ()>) {
        let guard = self.withdrawing.lock().await;
        let mut claims = self.claims.borrow_mut();
        (claims.extract_if(.., |key, kept| is_taken(key, kept)).collect(), guard)
    }
}
