//! A limit that one thread raises on request, and that counts only once it is recorded.
//!
//! An embedded database keeps the ceiling of its timestamps in it. No requester waits for the disk,
//! and one record covers all requests that came during the last one.
//!
//! Invariants:
//! - `durable <= wanted`, and neither decreases.
//! - The thread never stays asleep while they differ, or after a close. It registers its waker
//!   before it reads them, and the other threads wake it after they write.

use std::{fmt, task::Poll};

use crate::primitives::{AtomicBool, AtomicU64, AtomicWaker, Ordering, wait_for};

/// The limit. One thread must run [`DurableLimit::raise_until_closed`].
///
/// # Examples
///
/// ```
/// let limit = palisade_sync::DurableLimit::new(10);
/// limit.want(30);
/// limit.want(20);
/// assert_eq!(limit.durable(), 10);
/// limit.raise_until_closed(|value| assert_eq!(value, 30), || limit.close());
/// assert_eq!(limit.durable(), 30);
/// ```
pub struct DurableLimit {
    wanted: AtomicU64,
    durable: AtomicU64,
    is_closed: AtomicBool,
    raiser: AtomicWaker,
}

impl DurableLimit {
    /// Creates a limit whose value is already recorded.
    pub fn new(durable: u64) -> Self {
        let [wanted, durable] = [durable; 2].map(AtomicU64::new);
        Self { wanted, durable, is_closed: AtomicBool::new(false), raiser: AtomicWaker::default() }
    }

    /// Returns the highest value that is recorded.
    #[inline]
    pub fn durable(&self) -> u64 {
        self.durable.load(Ordering::Acquire)
    }

    /// Returns a value that the limit reaches without another request, unless it is closed.
    #[inline]
    pub fn wanted(&self) -> u64 {
        self.wanted.load(Ordering::Relaxed)
    }

    /// Requests a limit of at least `value`.
    pub fn want(&self, value: u64) {
        self.wanted.fetch_max(value, Ordering::Relaxed);
        self.raiser.wake();
    }

    /// Ends [`DurableLimit::raise_until_closed`]. Pending requests may be dropped.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
        self.raiser.wake();
    }

    /// Serves the requests. Calls `record` before a value becomes the limit, and `announce` after.
    pub fn raise_until_closed(&self, mut record: impl FnMut(u64), mut announce: impl FnMut()) {
        while let Some(wanted) = self.wait_for_request() {
            record(wanted);
            self.durable.store(wanted, Ordering::Release);
            announce();
        }
    }

    fn wait_for_request(&self) -> Option<u64> {
        wait_for(|cx| {
            self.raiser.register(cx.waker());
            if self.is_closed.load(Ordering::Relaxed) {
                return Poll::Ready(None);
            }
            let wanted = self.wanted();
            if wanted > self.durable() { Poll::Ready(Some(wanted)) } else { Poll::Pending }
        })
    }
}

impl fmt::Debug for DurableLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DurableLimit").field(&self.durable()).finish()
    }
}
