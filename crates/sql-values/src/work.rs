//! Counts the work of a thread, so that a statement yields after each slice, also within a call.
//!
//! A unit is about a nanosecond. Slow loops call [`spend`], whose effect depends on their caller:
//!
//! | the loop runs within | once the work is too much, `spend` |
//! | --- | --- |
//! | nothing, or [`uninterrupted`] | only counts |
//! | [`interruptible`] | fails, so that the caller can start again on a coroutine |
//! | [`with_pauses`] | suspends that coroutine until the next slice |
//!
//! Invariants:
//! - The count depends on no clock, so a simulation yields at the same places in each run.
//! - The error of an interruption decides no result. [`interruptible`] drops the result of its
//!   closure, even if that has handled the error.
//! - No borrow of a thread-local value lasts across a call of `spend`.

use std::cell::Cell;

use crate::error::{Error, Result};

/// The work after which a statement lets the other sessions of its thread run. Each round trip of
/// those waits for a slice, so they are short. A yield takes about a microsecond.
pub const SLICE_UNITS: usize = 50_000;

/// The work of one [`interruptible`] closure. It is lost at an interruption.
const INTERRUPTIBLE_UNITS: usize = 2_000_000;

/// Waits for the next slice. Fails if the statement was dropped meanwhile.
pub type Pause = fn() -> Result<()>;

#[derive(Clone, Copy)]
enum Mode {
    Counting,
    Interruptible,
    /// The closure of [`interruptible`] has got the error, and is about to return.
    Interrupted,
    Pausing(Pause),
}

struct Meter {
    /// The work since the beginning of the slice.
    spent: Cell<usize>,
    /// The mode takes effect once `spent` exceeds this.
    limit: Cell<usize>,
    mode: Cell<Mode>,
}

thread_local! {
    /// It belongs to the thread, so that each function of a value reaches it.
    static METER: Meter = const {
        Meter { spent: Cell::new(0), limit: Cell::new(usize::MAX), mode: Cell::new(Mode::Counting) }
    };
}

/// Counts some work, and never fails or pauses.
#[inline]
pub fn add(units: usize) {
    METER.with(|meter| meter.spent.update(|spent| spent.saturating_add(units)));
}

/// Counts some work at a place where its caller can stop or pause.
///
/// # Errors
///
/// An [interruption](is_interruption), or that of a [`Pause`]. The caller passes it on.
#[inline]
pub fn spend(units: usize) -> Result<()> {
    add(units);
    if METER.with(|meter| meter.spent.get() > meter.limit.get()) { end_slice() } else { Ok(()) }
}

#[cold]
fn end_slice() -> Result<()> {
    match METER.with(|meter| meter.mode.get()) {
        Mode::Counting => Ok(()),
        Mode::Interruptible | Mode::Interrupted => {
            METER.with(|meter| meter.mode.set(Mode::Interrupted));
            Err(interruption())
        }
        Mode::Pausing(pause) => pause(),
    }
}

/// Returns true if the thread has done a slice of work since [`begin_slice`].
#[inline]
pub fn slice_has_ended() -> bool {
    METER.with(|meter| meter.spent.get() > SLICE_UNITS)
}

/// Begins a slice, after a yield. It must not be called within a closure of this module.
#[inline]
pub fn begin_slice() {
    METER.with(|meter| meter.spent.set(0));
}

/// Returns true if [`spend`] can stop or pause its caller, so that no amount of work is too much.
pub fn can_stop() -> bool {
    !matches!(METER.with(|meter| meter.mode.get()), Mode::Counting)
}

/// Runs a closure that must have no effect but its result, and stops it after about 2 ms of work.
///
/// # Errors
///
/// Those of the closure, or else an [interruption](is_interruption).
#[inline]
pub fn interruptible<T, E: From<Error>>(run: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
    let limit = METER.with(|meter| meter.spent.get()).saturating_add(INTERRUPTIBLE_UNITS);
    let _outer = Outer::replace(Mode::Interruptible, limit);
    let mut result = run();
    if matches!(METER.with(|meter| meter.mode.get()), Mode::Interrupted) {
        result = Err(interruption().into());
    }
    result
}

/// Runs a closure in which [`spend`] only counts, for a caller that can't pass an error on.
#[inline]
pub fn uninterrupted<T>(run: impl FnOnce() -> T) -> T {
    let _outer = Outer::replace(Mode::Counting, usize::MAX);
    run()
}

/// Runs a closure in which [`spend`] calls `pause` at the end of the slice.
pub fn with_pauses<T>(pause: Pause, run: impl FnOnce() -> T) -> T {
    let _outer = Outer::replace(Mode::Pausing(pause), SLICE_UNITS);
    run()
}

/// Returns true for the error with which [`interruptible`] stops its closure.
pub fn is_interruption(error: &Error) -> bool {
    *error == interruption()
}

#[cold]
fn interruption() -> Error {
    error!(InsufficientResources, "the work does not fit one slice")
}

/// The mode around a closure. Its drop restores that, also in a panic.
struct Outer {
    mode: Mode,
    limit: usize,
}

impl Outer {
    #[inline]
    fn replace(mode: Mode, limit: usize) -> Self {
        METER.with(|meter| Self {
            mode: meter.mode.replace(mode),
            limit: meter.limit.replace(limit),
        })
    }
}

impl Drop for Outer {
    #[inline]
    fn drop(&mut self) {
        METER.with(|meter| {
            meter.mode.set(self.mode);
            meter.limit.set(self.limit);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_only_counts_by_default() {
        begin_slice();
        spend(SLICE_UNITS).unwrap();
        assert!(!slice_has_ended() && !can_stop());
        spend(usize::MAX).unwrap();
        assert!(slice_has_ended());
    }

    #[test]
    fn closure_is_interrupted_only_by_its_own_work() {
        add(100 * SLICE_UNITS);
        interruptible(|| spend(INTERRUPTIBLE_UNITS)).unwrap();
        let error = interruptible(|| spend(INTERRUPTIBLE_UNITS).and_then(|()| spend(1)));
        assert!(is_interruption(&error.unwrap_err()));
        spend(1).unwrap();
    }

    #[test]
    fn handled_interruption_still_ends_the_closure() {
        let result = interruptible(|| Ok(spend(INTERRUPTIBLE_UNITS + 1).is_ok()));
        assert!(is_interruption(&result.unwrap_err()));
    }

    #[test]
    fn uninterrupted_work_counts_for_the_closure_around_it() {
        let slow = || uninterrupted(|| spend(INTERRUPTIBLE_UNITS + 1));
        interruptible(slow).unwrap();
        assert!(is_interruption(&interruptible(|| slow().and_then(|()| spend(0))).unwrap_err()));
    }
}
