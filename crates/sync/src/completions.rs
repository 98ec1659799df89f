//! An unbounded queue of results, whose receiver looks often and mostly finds none.
//!
//! The threads that read SSTables use it. Unlike with a [`WakeQueue`](crate::WakeQueue), the
//! receiver announces no sleep, and a look at an idle queue writes no shared memory.
//!
//! # Protocol
//!
//! ```text
//! sender                            receiver
//! P1  push the result               L1  if `is_woken` reads true, swap it to false
//! P2  swap `is_woken` to true       L2  look at the queue
//! P3  wake, if it was false
//! ```
//!
//! A sender that skips P3 follows one that wakes, with no swap of L1 between them. After that wake,
//! L1 reads true. Its swap acquires the P2 of both, so L2 sees both results.

use std::fmt;

use crate::primitives::{AtomicBool, Ordering, SegQueue};

/// The queue. The receiver bounds it by the work that it orders.
///
/// # Examples
///
/// ```
/// let results = palisade_sync::Completions::default();
/// assert!(results.push(1), "the sender must wake the receiver");
/// assert!(!results.push(2), "the receiver has not looked yet");
/// assert_eq!(results.pop(), Some(1));
/// assert!(results.push(3));
/// ```
pub struct Completions<T> {
    results: SegQueue<T>,
    /// True if the receiver was woken since it last looked.
    is_woken: AtomicBool,
}

impl<T> Default for Completions<T> {
    fn default() -> Self {
        Self { results: SegQueue::default(), is_woken: AtomicBool::new(false) }
    }
}

impl<T> Completions<T> {
    /// Adds a result. Returns true if the caller must make the receiver look again.
    pub fn push(&self, result: T) -> bool {
        self.results.push(result);
        !self.is_woken.swap(true, Ordering::AcqRel)
    }

    /// Removes the oldest result. After `None`, the receiver may sleep until it is woken.
    pub fn pop(&self) -> Option<T> {
        self.request_wake();
        self.results.pop()
    }

    /// Returns true if no result waits. The receiver may then sleep until it is woken.
    pub fn is_empty(&self) -> bool {
        self.request_wake();
        self.results.is_empty()
    }

    fn request_wake(&self) {
        if self.is_woken.load(Ordering::Relaxed) {
            self.is_woken.swap(false, Ordering::AcqRel);
        }
    }
}

impl<T> fmt::Debug for Completions<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Completions").finish_non_exhaustive()
    }
}
