//! The progress of a thread that writes, grows and truncates a file of slots for its owner.
//!
//! The owner is a shard. It sends its orders through a channel, and reads the progress in every
//! turn without a lock.
//!
//! Invariants:
//! - One thread at a time changes the [`Capacity`]: the writer while a growth is pending, and
//!   otherwise the owner.
//! - An owner that sees the end of a sync, a growth or a truncation also sees its result.

use std::fmt;

use crate::primitives::{AtomicBool, AtomicU64, Mutex, Ordering};

/// The slots of a file that may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    /// The number of slots.
    pub slots: u32,
    /// True if the last growth ended with fewer slots than were ordered.
    pub cannot_grow: bool,
}

impl Capacity {
    fn to_bits(self) -> u64 {
        u64::from(self.cannot_grow) << u32::BITS | u64::from(self.slots)
    }

    fn from_bits(bits: u64) -> Self {
        Self { slots: bits as u32, cannot_grow: bits >> u32::BITS != 0 }
    }
}

/// The progress. `E` is the error that ends the writer.
///
/// # Examples
///
/// ```
/// use palisade_sync::{Capacity, FileProgress};
///
/// let file = FileProgress::<std::io::Error>::new(0, 0);
/// file.end_growth(Capacity { slots: 8, cannot_grow: false }, 8_000);
/// file.begin_truncation(2);
/// assert_eq!((file.capacity().slots, file.length()), (2, (8_000, true)));
/// file.end_truncation(2_000);
/// assert_eq!(file.length(), (2_000, false));
/// ```
pub struct FileProgress<E> {
    durable_writes: AtomicU64,
    /// One word, so that `cannot_grow` is never seen with the slots from before its growth.
    capacity: AtomicU64,
    ended_growths: AtomicU64,
    pending_truncations: AtomicU64,
    bytes: AtomicU64,
    is_closed: AtomicBool,
    failure: Mutex<Option<E>>,
    has_failed: AtomicBool,
}

impl<E> FileProgress<E> {
    /// Creates the progress of a file that has `slots` slots in `bytes` bytes.
    pub fn new(slots: u32, bytes: u64) -> Self {
        Self {
            durable_writes: AtomicU64::new(0),
            capacity: AtomicU64::new(Capacity { slots, cannot_grow: false }.to_bits()),
            ended_growths: AtomicU64::new(0),
            pending_truncations: AtomicU64::new(0),
            bytes: AtomicU64::new(bytes),
            is_closed: AtomicBool::new(false),
            failure: Mutex::new(None),
            has_failed: AtomicBool::new(false),
        }
    }

    /// Reports that the first `writes` writes are durable.
    pub fn end_sync(&self, writes: u64) {
        self.durable_writes.store(writes, Ordering::Release);
    }

    /// Returns how many writes are durable.
    pub fn durable_writes(&self) -> u64 {
        self.durable_writes.load(Ordering::Acquire)
    }

    /// Reports the result of a growth, after which the file has at least `bytes` bytes.
    pub fn end_growth(&self, capacity: Capacity, bytes: u64) {
        self.bytes.fetch_max(bytes, Ordering::Relaxed);
        self.set_capacity(capacity);
        self.ended_growths.fetch_add(1, Ordering::Release);
    }

    /// Returns how many growths have ended, with or without success.
    pub fn ended_growths(&self) -> u64 {
        self.ended_growths.load(Ordering::Acquire)
    }

    /// Returns the capacity after the last growth that ended, or truncation that began.
    pub fn capacity(&self) -> Capacity {
        Capacity::from_bits(self.capacity.load(Ordering::Acquire))
    }

    fn set_capacity(&self, capacity: Capacity) {
        self.capacity.store(capacity.to_bits(), Ordering::Release);
    }

    /// Lowers the capacity to `slots`. The owner calls this before it orders the truncation, and
    /// only once [`FileProgress::ended_growths`] counts all growths that it has ordered.
    pub fn begin_truncation(&self, slots: u32) {
        self.set_capacity(Capacity { slots, cannot_grow: false });
        self.pending_truncations.fetch_add(1, Ordering::Relaxed);
    }

    /// Reports that a truncation has left `bytes` bytes.
    pub fn end_truncation(&self, bytes: u64) {
        self.bytes.store(bytes, Ordering::Relaxed);
        self.pending_truncations.fetch_sub(1, Ordering::Release);
    }

    /// Returns the length of the file in bytes, and whether a truncation is pending.
    pub fn length(&self) -> (u64, bool) {
        let is_shrinking = self.pending_truncations.load(Ordering::Acquire) > 0;
        (self.bytes.load(Ordering::Relaxed), is_shrinking)
    }

    /// Reports the error that has ended the writer.
    pub fn fail(&self, error: E) {
        *self.failure.lock() = Some(error);
        self.has_failed.store(true, Ordering::Release);
    }

    /// Returns the writer's error, once. Takes a lock only after a failure.
    pub fn take_failure(&self) -> Option<E> {
        if self.has_failed.load(Ordering::Acquire) { self.failure.lock().take() } else { None }
    }

    /// Lets the writer skip its remaining orders.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    /// Returns true if the owner no longer needs the file.
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }
}

impl<E> fmt::Debug for FileProgress<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileProgress").field("capacity", &self.capacity()).finish_non_exhaustive()
    }
}
