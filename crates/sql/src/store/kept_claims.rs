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
use tokio::sync::{Mutex, Notify};

use super::lock_queues::Queue;

const MAX_KEPT_CLAIMS: usize = 256;

#[derive(Debug, Default)]
pub(super) struct KeptClaims {
    /// By the keys of their locks.
    pub(super) claims: RefCell<BTreeMap<Bytes, Kept>>,
    pub(super) is_watched: Cell<bool>,
    pub(super) added: Notify,
    /// Is locked while claims are withdrawn, so that the end of a session can wait for that.
    pub(super) withdrawing: Mutex<()>,
}

#[derive(Debug)]
pub(super) struct Kept {
    pub(super) queue: Arc<Queue>,
    pub(super) lease: LeaseId,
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
}
