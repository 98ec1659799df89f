//! Virtual time for the whole process.
//!
//! The client reads the system's clocks. Under valgrind it would take each answer for late, and its
//! timers would fire at other points in each run. So the linker routes `clock_gettime` here.
#![allow(unsafe_code, reason = "replaces a function of the C library")]

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use libc::{CLOCK_MONOTONIC, c_int, clockid_t, timespec};

/// Where virtual time begins: in January 2027, and far above any monotonic clock.
const START_US: u64 = 1_800_000_000_000_000;

/// The time of all clocks, or 0 while they are real.
static NOW_US: AtomicU64 = AtomicU64::new(0);

/// The time that a reading takes.
static READING_US: AtomicU64 = AtomicU64::new(0);

/// Stops all clocks of the process. Only [`advance`] moves them from now on, and a wait of the
/// standard library never times out. So of the timers, only those of tokio work.
pub(crate) fn stop() {
    NOW_US.store(START_US, Relaxed);
}

/// Like [`stop`], for code that is running already: all clocks continue `lead_us` ahead of the
/// monotonic one. Waits don't time out during that lead. Each reading takes `reading_us`, so a loop
/// that waits for the clock ends.
pub(crate) fn advance_by_readings(lead_us: u64, reading_us: u64) {
    let mut now = timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `now` is valid for a write.
    assert_eq!(unsafe { __real_clock_gettime(CLOCK_MONOTONIC, &raw mut now) }, 0);
    READING_US.store(reading_us, Relaxed);
    NOW_US.store(now.tv_sec.cast_unsigned() * 1_000_000 + lead_us, Relaxed);
}

pub(crate) fn advance(duration_us: u64) {
    NOW_US.fetch_add(duration_us, Relaxed);
}

pub(crate) fn now_us() -> u64 {
    NOW_US.load(Relaxed)
}

unsafe extern "C" {
    fn __real_clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int;
}

// SAFETY: `--wrap` reserves the name for a function with the signature of the wrapped one.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    if now_us() == 0 {
        // SAFETY: the caller keeps the contract of `clock_gettime`.
        return unsafe { __real_clock_gettime(clock, time) };
    }
    let now_us = NOW_US.fetch_add(READING_US.load(Relaxed), Relaxed).cast_signed();
    let now = timespec { tv_sec: now_us / 1_000_000, tv_nsec: now_us % 1_000_000 * 1_000 };
    // SAFETY: by that contract, `time` is valid for a write.
    unsafe { time.write(now) };
    0
}
