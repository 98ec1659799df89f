//! The clock of an embedded database.

use std::time::Instant;

use palisade_clock::{Interval, Now, Timestamp, read_monotonic_us as read_boot_us};

/// The time of timestamps, and that of time limits.
///
/// Timestamps follow the boot clock, which counts suspensions and is never stepped. Time limits
/// follow `Instant`, which stops in a suspension, so the calls in progress outlast it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start: Instant,
    start_boot_us: u64,
    start_us: u64,
}

impl Clock {
    /// Returns a clock that reads `start_us` now, in microseconds since the Unix epoch.
    pub(crate) fn starting_at(start_us: u64) -> Self {
        Self { start: Instant::now(), start_boot_us: read_boot_us(), start_us }
    }

    /// Moves the clock forward, if it is behind, so that it reads at least one microsecond above
    /// `ts`.
    pub(crate) fn move_beyond(&mut self, ts: Timestamp) {
        self.start_us += (ts.physical_us() + 1).saturating_sub(self.time_us());
    }

    pub(crate) fn now(&self) -> Now {
        Now { monotonic_us: self.now_us(), wall: Interval::around(self.time_us(), 0) }
    }

    /// Like [`Clock::now`] with one reading, for reads that change nothing. Its monotonic time
    /// includes suspensions, so it only makes a lease look older.
    pub(crate) fn now_for_read(&self) -> Now {
        let time_us = self.time_us();
        Now { monotonic_us: time_us - self.start_us + 1, wall: Interval::around(time_us, 0) }
    }

    /// Returns how long the machine was suspended between the start and a reading.
    pub(crate) fn suspended_us(&self, now: Now) -> u64 {
        (now.wall.latest_us - self.start_us).saturating_sub(now.monotonic_us)
    }

    /// Returns the time of timestamps, in microseconds since the Unix epoch.
    pub(crate) fn time_us(&self) -> u64 {
        self.start_us + read_boot_us().saturating_sub(self.start_boot_us)
    }

    /// Returns [`Now::monotonic_us`].
    pub(crate) fn now_us(&self) -> u64 {
        self.monotonic_us(Instant::now())
    }

    /// Returns an instant on the scale of [`Now::monotonic_us`].
    pub(crate) fn monotonic_us(&self, at: Instant) -> u64 {
        let elapsed = at.saturating_duration_since(self.start);
        // Starts at 1, because other code takes a monotonic time of 0 as one that has passed.
        u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX - 1) + 1
    }
}
