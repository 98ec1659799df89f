//! Lets a thread yield its processor for a while before it sleeps.
//!
//! To put a thread to sleep and wake it takes longer than most calls, and the thread that wakes it
//! has others waiting. A thread that yields needs no wake-up, and lets those run that have work.
//!
//! That fails if other threads compute without waiting: each yield then loses a whole time slice.
//! So each wait earns one credit, a slow yield costs [`SLOW_COST`], and threads yield only while
//! there is credit. RocksDB adapts the waits of its writers in a similar way.
//!
//! This decides only when a thread goes to sleep. No wake-up depends on it.
#![allow(clippy::disallowed_methods, reason = "measures how the machine schedules threads")]

use std::{
    sync::atomic::{AtomicI32, Ordering},
    thread,
    time::{Duration, Instant},
};

/// Yields of one wait, at most. On an idle processor, they take about 30 µs together.
const MAX_YIELDS: u32 = if cfg!(palisade_loom) { 0 } else { 64 };

/// A yield that takes longer has lost a time slice.
const SLOW_YIELD: Duration = Duration::from_micros(1_500);

/// In the long run, at most one of this many waits has a slow yield.
const SLOW_COST: i32 = 100;

/// Enough for a pause of the whole machine, which makes the yields of all threads slow.
const MAX_CREDIT: i32 = 64 * SLOW_COST;

/// The credit of the threads that wait for the same thing.
#[derive(Debug, Default)]
pub(crate) struct Yielding {
    credit: AtomicI32,
}

impl Yielding {
    /// Yields until `is_done` returns true, or until the thread should sleep instead.
    pub(crate) fn wait(&self, is_done: impl Fn() -> bool) {
        self.wait_with(is_done, || {
            let began = Instant::now();
            thread::yield_now();
            began.elapsed()
        });
    }

    fn wait_with(&self, is_done: impl Fn() -> bool, mut timed_yield: impl FnMut() -> Duration) {
        let credit = self.credit.load(Ordering::Relaxed);
        if credit < MAX_CREDIT {
            self.credit.fetch_add(1, Ordering::Relaxed);
        }
        let yields = if credit > 0 { MAX_YIELDS } else { 0 };
        if (0..yields).take_while(|_| !is_done()).any(|_| timed_yield() > SLOW_YIELD) {
            self.credit.fetch_sub(SLOW_COST, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_yields_become_rare_until_yields_are_fast_again() {
        let yielding = Yielding::default();
        let count_yields = |waits, took| {
            let mut yields = 0;
            let mut timed_yield = || {
                yields += 1;
                took
            };
            (0..waits).for_each(|_| yielding.wait_with(|| false, &mut timed_yield));
            yields
        };
        assert_eq!(count_yields(10 * SLOW_COST, 2 * SLOW_YIELD), 10);
        count_yields(SLOW_COST, Duration::ZERO);
        assert_eq!(count_yields(1, Duration::ZERO), MAX_YIELDS);
    }
}
