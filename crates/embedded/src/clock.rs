//! The clock of an embedded database.

use std::time::Instant;

use palisade_clock::{Interval, Now, Timestamp, read_monotonic_us};

/// A start time, advanced by the boot clock. That counts suspensions, and is never stepped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start_boot_us: u64,
    start_us: u64,
}

impl Clock {
    /// Returns a clock that reads `start_us` now, in microseconds since the Unix epoch.
    pub(crate) fn starting_at(start_us: u64) -> Self {
        Self { start_boot_us: read_monotonic_us(), start_us }
    }

    /// Moves the clock forward, if it is behind, so that it reads at least one microsecond above
    /// `ts`.
    pub(crate) fn move_beyond(&mut self, ts: Timestamp) {
        self.start_us += (ts.physical_us() + 1).saturating_sub(self.now().wall.latest_us);
    }

    pub(crate) fn now(&self) -> Now {
        // Starts at 1, because other code takes a monotonic time of 0 as one that has passed.
        let monotonic_us = read_monotonic_us().saturating_sub(self.start_boot_us) + 1;
        Now { monotonic_us, wall: Interval::around(self.start_us + monotonic_us, 0) }
    }
}

/// Converts a deadline to the scale of [`Now::monotonic_us`]. An `Instant` stops in a suspension.
pub(crate) fn deadline_us(deadline: Instant, now: Now) -> u64 {
    let left = deadline.saturating_duration_since(Instant::now());
    now.monotonic_us.saturating_add(u64::try_from(left.as_micros()).unwrap_or(u64::MAX))
}
