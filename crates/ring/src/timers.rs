//! The timers of an executor. The wait for completions ends when the first is due.

use std::{collections::BTreeMap, task::Waker, time::Instant};

/// The wakers of the tasks that sleep, by the time at which they are due.
#[derive(Debug, Default)]
pub struct Timers {
    waiting: BTreeMap<(Instant, u64), Waker>,
    next_id: u64,
}

impl Timers {
    /// Returns the number of a new timer.
    pub fn add(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    /// Sets the waker of a timer. Replaces its earlier waker.
    pub fn set(&mut self, (due, id): (Instant, u64), waker: &Waker) {
        self.waiting.insert((due, id), waker.clone());
    }

    /// Removes a timer, if it is set.
    pub fn remove(&mut self, timer: (Instant, u64)) {
        self.waiting.remove(&timer);
    }

    /// Returns when the next timer is due.
    pub fn next(&self) -> Option<Instant> {
        self.waiting.first_key_value().map(|((due, _), _)| *due)
    }

    /// Removes the timers that are due, and wakes their tasks.
    pub fn wake_due(&mut self) {
        if self.waiting.is_empty() {
            return;
        }
        let now = Instant::now();
        while let Some(first) = self.waiting.first_entry()
            && first.key().0 <= now
        {
            first.remove().wake();
        }
    }
}
