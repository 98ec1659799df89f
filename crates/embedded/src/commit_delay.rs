//! Delays a sync for the callers that the last one has released.
//!
//! Threads that write in a loop fall into two groups: each returns just too late for the sync of
//! the other. After a short delay, they share one sync:
//!
//! ```text
//! without   |── sync of a ──|── sync of b ──|── sync of a ──|
//! with      |── a and b ────|··|── a and b ────|··|── a and b ────|
//! ```
//!
//! A delay ends once as many calls are pending as at the end of the last sync, so a single writer
//! has none. It ends at the latest after twice the duration of that sync. Callers that don't return
//! in time make delays rare, by exponential backoff.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

/// Limit on a delay, whose thread keeps a processor busy.
const MAX_DELAY: Duration = Duration::from_micros(500);

/// Limit on the delays that are skipped after one that has timed out.
const MAX_BACKOFF: u32 = 255;

/// Decides which syncs of a shard are delayed.
#[derive(Debug, Default)]
pub(crate) struct CommitDelay {
    pending_calls: Arc<AtomicUsize>,
    /// The delay before the next sync.
    next: Option<Delay>,
    backoff: u32,
    /// The delays that are still to be skipped.
    skips: u32,
}

/// The wait before one sync. It needs no lock of the shard.
#[derive(Debug)]
pub(crate) struct Delay {
    pending_calls: Arc<AtomicUsize>,
    expected_calls: usize,
    deadline: Instant,
    /// `None` unless it has waited.
    has_timed_out: Option<bool>,
}

impl CommitDelay {
    /// Sets the number of calls without a reply.
    pub(crate) fn set_calls(&self, calls: usize) {
        self.pending_calls.store(calls, Ordering::Relaxed);
    }

    /// Records the end of a sync, before its callers get their replies.
    pub(crate) fn synced(&mut self, took: Duration) {
        let expected_calls = self.pending_calls.load(Ordering::Relaxed);
        self.next = (expected_calls > 1 && self.skips == 0).then(|| Delay {
            pending_calls: self.pending_calls.clone(),
            expected_calls,
            deadline: Instant::now() + (2 * took).min(MAX_DELAY),
            has_timed_out: None,
        });
        self.skips = self.skips.saturating_sub(1);
    }

    /// Returns the delay before the next sync, once.
    pub(crate) fn begin(&mut self) -> Option<Delay> {
        self.next.take().filter(Delay::lacks_calls)
    }

    /// Records the end of a delay.
    pub(crate) fn end(&mut self, delay: &Delay) {
        let Some(has_timed_out) = delay.has_timed_out else { return };
        if has_timed_out {
            self.skips = self.backoff;
            self.backoff = (4 * self.backoff + 1).min(MAX_BACKOFF);
        } else {
            self.backoff /= 2;
        }
    }
}

impl Delay {
    /// Yields the processor to the callers until the delay ends. A sleep would take too long.
    pub(crate) fn wait(&mut self) {
        self.wait_with(Instant::now(), || {
            thread::yield_now();
            Instant::now()
        });
    }

    fn wait_with(&mut self, mut now: Instant, mut timed_yield: impl FnMut() -> Instant) {
        while now < self.deadline && self.lacks_calls() {
            now = timed_yield();
            // Also if the callers have returned: the yield may have lost a time slice.
            self.has_timed_out = Some(now >= self.deadline);
        }
    }

    fn lacks_calls(&self) -> bool {
        self.pending_calls.load(Ordering::Relaxed) < self.expected_calls
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ends a sync with `before` pending calls, and begins the next one with `after`.
    fn next_delay(delays: &mut CommitDelay, before: usize, after: usize) -> Option<Delay> {
        delays.set_calls(before);
        delays.synced(Duration::ZERO);
        delays.set_calls(after);
        delays.begin()
    }

    #[test]
    fn sync_is_delayed_once_and_only_while_callers_are_missing() {
        let mut delays = CommitDelay::default();
        for (before, after) in [(1, 1), (1, 0), (16, 16), (16, 17)] {
            assert!(next_delay(&mut delays, before, after).is_none(), "{before}, {after}");
        }
        assert!(next_delay(&mut delays, 16, 15).is_some());
        assert!(delays.begin().is_none());
    }

    #[test]
    fn pause_between_bursts_causes_no_backoff() {
        let mut delays = CommitDelay::default();
        for _ in 0..10 {
            let mut expired = next_delay(&mut delays, 2, 1).expect("none is skipped");
            expired.wait();
            delays.end(&expired);
        }
    }

    #[test]
    fn delays_become_rare_until_callers_return_in_time() {
        let mut delays = CommitDelay::default();
        let mut count_delays = |syncs, callers_return| {
            let is_delayed = |_: &u32| {
                let Some(mut delay) = next_delay(&mut delays, 2, 1) else { return false };
                let mut now = delay.deadline - MAX_DELAY;
                delay.wait_with(now, || {
                    delays.set_calls(if callers_return { 2 } else { 1 });
                    now += MAX_DELAY / 4;
                    now
                });
                delays.end(&delay);
                true
            };
            (0..syncs).filter(is_delayed).count()
        };
        count_delays(MAX_BACKOFF, false);
        assert_eq!(count_delays(10 * (MAX_BACKOFF + 1), false), 10);
        count_delays(MAX_BACKOFF, true);
        assert_eq!(count_delays(100, true), 100);
    }
}
