//! The clocks of the machine, without error bounds.

use crate::Now;

/// Time between the readings of the wall clock and of the monotonic clock in a [`Now`], at most, in
/// microseconds.
pub const MAX_READING_US: u64 = 1_000;

/// A reading of the machine's oscillator, which no time daemon steps or slews.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Oscillator {
    /// The time since an arbitrary moment, without suspensions (`CLOCK_MONOTONIC_RAW`).
    pub elapsed_ns: u64,
    /// How long the machine was suspended in total, to within [`MAX_READING_US`].
    pub suspended_us: i64,
}

impl Oscillator {
    /// Calls `first`, reads the oscillator, and then reads [`Now::monotonic_us`], which it returns
    /// last. Repeats all of it if that took more than [`MAX_READING_US`].
    pub fn read_after<T>(mut first: impl FnMut() -> T) -> (T, Self, u64) {
        loop {
            let awake_us = read_ns(libc::CLOCK_MONOTONIC) / 1_000;
            let value = first();
            let elapsed_ns = read_ns(libc::CLOCK_MONOTONIC_RAW);
            let monotonic_us = read_monotonic_us();
            if read_ns(libc::CLOCK_MONOTONIC) / 1_000 <= awake_us + MAX_READING_US {
                let suspended_us = monotonic_us.wrapping_sub(awake_us).cast_signed();
                return (value, Self { elapsed_ns, suspended_us }, monotonic_us);
            }
        }
    }

    /// Returns true if the oscillator has stood still since an earlier reading.
    pub fn was_suspended_since(self, earlier: Self) -> bool {
        self.suspended_us.abs_diff(earlier.suspended_us) > 2 * MAX_READING_US
    }
}

/// Returns the time for [`Now::monotonic_us`].
pub fn read_monotonic_us() -> u64 {
    read_ns(libc::CLOCK_BOOTTIME) / 1_000
}

/// Returns the wall clock's reading in microseconds since 1970, or 0 for an earlier one.
pub fn read_wall_us() -> u64 {
    read_ns(libc::CLOCK_REALTIME) / 1_000
}

/// Reads the clocks again if the thread was paused meanwhile.
pub(crate) fn read_without_pause<T>(
    mut monotonic_us: impl FnMut() -> u64,
    mut read: impl FnMut() -> (Now, T),
) -> (Now, T) {
    loop {
        let before_us = monotonic_us();
        let (now, by) = read();
        if now.monotonic_us.saturating_sub(before_us) <= MAX_READING_US {
            return (now, by);
        }
    }
}

/// Goes through the C library, so that a preloaded library can skew the clocks of one process.
#[expect(unsafe_code, reason = "the safe bindings at hand bypass the C library")]
fn read_ns(clock: libc::clockid_t) -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is to a `timespec`, which the call only writes.
    let result = unsafe { libc::clock_gettime(clock, &raw mut time) };
    assert_eq!(result, 0, "Linux has the clock {clock}");
    let [seconds, nanoseconds] = [time.tv_sec, time.tv_nsec].map(|it| it.try_into().unwrap_or(0));
    u64::saturating_mul(seconds, 1_000_000_000).saturating_add(nanoseconds)
}
