//! The turns that the sessions of one store take at advisory locks.

use std::{
    cell::RefCell,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use hashbrown::HashMap;
use tokio::sync::Mutex;

use super::claim::Claim;

type Queue = Mutex<Option<Claim>>;

/// The sessions that hold or await each lock. A claim ends with the last of them.
#[derive(Debug, Default)]
pub(super) struct LockQueues(RefCell<HashMap<Bytes, Weak<Queue>>>);

impl LockQueues {
    pub(super) fn of(&self, key: &Bytes) -> Arc<Queue> {
        let mut queues = self.0.borrow_mut();
        if queues.len() == queues.capacity() {
            queues.retain(|_, it| it.strong_count() > 0);
        }
        let known = queues.entry(key.clone()).or_default();
        let queue = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&queue);
        queue
    }
}
