//! The turns that the sessions of one store take at advisory locks, and how busy each lock is.

use std::{
    cell::RefCell,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use bytes::Bytes;
use hashbrown::HashMap;
use palisade_client::Lease;
use palisade_wire::RecordKey;
use tokio::sync::Mutex;

/// A lock is *busy* after so many uses without such a pause, and without a claim of another store.
const BUSY_USES: u32 = 8;
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// A place in the stored queue of a lock. Dropping it revokes its lease.
#[derive(Debug)]
pub(super) struct Claim {
    pub(super) lease: Lease,
    pub(super) granted_at: Option<Instant>,
}

impl Claim {
    pub(super) fn lease_key(&self) -> Bytes {
        RecordKey::Lease(self.lease.id()).to_bytes()
    }
}

/// The sessions that hold or await a lock. Its claim ends with the last reference.
pub(super) type Queue = Mutex<Option<Claim>>;

#[derive(Debug, Default)]
pub(super) struct LockQueues(RefCell<HashMap<Bytes, Known>>);

#[derive(Debug)]
struct Known {
    queue: Weak<Queue>,
    uses: u32,
    last_use: Instant,
}

impl Known {
    fn has_paused(&self, now: Instant) -> bool {
        now > self.last_use + MAX_PAUSE
    }
}

impl LockQueues {
    /// Counts a use of a lock, and returns its queue.
    pub(super) fn enter(&self, key: &Bytes, now: Instant) -> Arc<Queue> {
        let mut all = self.0.borrow_mut();
        if all.len() == all.capacity() {
            all.retain(|_, known| known.queue.strong_count() > 0 || !known.has_paused(now));
            let kept = all.len();
            all.reserve(kept);
        }
        let new = Known { queue: Weak::new(), uses: 0, last_use: now };
        let known = all.entry(key.clone()).or_insert(new);
        let queue = known.queue.upgrade().unwrap_or_default();
        let uses = if known.has_paused(now) { 1 } else { known.uses.saturating_add(1) };
        *known = Known { queue: Arc::downgrade(&queue), uses, last_use: now };
        queue
    }

    pub(super) fn is_busy(&self, key: &Bytes, now: Instant) -> bool {
        let all = self.0.borrow();
        all.get(key).is_some_and(|known| known.uses >= BUSY_USES && !known.has_paused(now))
    }

    /// Notes that another store wants a lock.
    pub(super) fn note_contention(&self, key: &Bytes) {
        if let Some(known) = self.0.borrow_mut().get_mut(key) {
            known.uses = 0;
        }
    }
}
