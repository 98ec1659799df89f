//! The sleep of a timer thread, which other threads shorten when work becomes due earlier.
//!
//! The alarm lies under the same lock as the work. The timer sets it under that lock, and sleeps
//! after it has released the lock. A ring between the two steps ends that sleep at once.

use std::time::Duration;

use crate::primitives::{Thread, current_thread, park_timeout};

/// The time at which a timer thread wakes, in microseconds of the owner's clock.
///
/// # Examples
///
/// ```
/// use palisade_sync::Alarm;
///
/// let mut alarm = Alarm::default();
/// alarm.set(60_000_000);
/// alarm.advance(500);
/// Alarm::sleep(std::time::Duration::from_secs(60)); // Returns at once.
/// ```
#[derive(Debug, Default)]
pub struct Alarm {
    timer: Option<Thread>,
    due_us: u64,
}

impl Alarm {
    /// Records that the calling thread is about to sleep until `due_us`.
    pub fn set(&mut self, due_us: u64) {
        *self = Self { timer: Some(current_thread()), due_us };
    }

    /// Blocks until the alarm that this thread has set rings, for at most `timeout`. May return
    /// earlier. Call it without the lock.
    pub fn sleep(timeout: Duration) {
        park_timeout(timeout);
    }

    /// Wakes the timer if it would sleep beyond `due_us`.
    #[inline]
    pub fn advance(&mut self, due_us: u64) {
        if due_us < self.due_us {
            self.due_us = due_us;
            self.ring();
        }
    }

    /// Wakes the timer, if the alarm was ever set.
    pub fn ring(&self) {
        self.timer.iter().for_each(Thread::unpark);
    }
}
