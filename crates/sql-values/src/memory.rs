//! One budget for all memory that SQL takes in a process.
//!
//! The allocator measures that memory, because estimates miss the spare room of tables and the
//! gaps between small values. A measurement takes microseconds, so the estimates decide when to
//! measure: each part of a session that grows reports to [`check_growth`].
//!
//! Invariants:
//! - Only a part that holds more than `SMALL_BYTES` is refused. So short statements, commits and
//!   the statements that free memory go on while the budget is used up.
//! - Such parts grow by at most `STEP_BYTES` and one value between two measurements of a thread.

use std::cell::Cell;

use crate::error::{Error, Result};

const SMALL_BYTES: usize = 64 << 10;
const STEP_BYTES: usize = 256 << 10;

/// The program's way to measure the memory of some threads.
#[derive(Clone, Copy, Debug)]
pub struct MemoryMeter {
    /// Counts what the calling thread allocates from now on, until any thread frees it.
    pub add_thread: fn(),
    /// Returns the present sum.
    pub used_bytes: fn() -> usize,
}

/// The limit on the memory of all threads that run SQL. A statement that would exceed it fails with
/// `53200`.
#[derive(Clone, Copy, Debug)]
pub struct MemoryBudget {
    /// What those threads use.
    pub meter: MemoryMeter,
    /// What they may use.
    pub limit_bytes: usize,
}

thread_local! {
    /// Like the allocator, it belongs to the thread, so that each function of a value reaches it.
    static BUDGET: Cell<Option<MemoryBudget>> = const { Cell::new(None) };

    /// The growth since the last measurement that was within the budget.
    static UNMEASURED_BYTES: Cell<usize> = const { Cell::new(0) };
}

impl MemoryBudget {
    /// Makes the budget apply to the calling thread. A thread without one has only the limits of
    /// each statement.
    pub fn add_thread(self) {
        (self.meter.add_thread)();
        BUDGET.set(Some(self));
    }
}

/// Checks that a part of a session may grow by `more_bytes`, to `own_bytes`. Both are estimates.
///
/// # Errors
///
/// `53200` if the thread's [`MemoryBudget`] has no room. Retryable once other statements have
/// ended.
#[inline]
pub fn check_growth(own_bytes: usize, more_bytes: usize) -> Result<()> {
    if own_bytes <= SMALL_BYTES { Ok(()) } else { check_large_growth(more_bytes) }
}

/// Like [`check_growth`], for a part that can spill. It leaves a quarter of the budget to those
/// that can't.
pub fn has_spare_room(own_bytes: usize, more_bytes: usize) -> bool {
    own_bytes <= SMALL_BYTES || exceeded_limit(more_bytes, |limit| limit / 4 * 3).is_none()
}

fn check_large_growth(more_bytes: usize) -> Result<()> {
    exceeded_limit(more_bytes, |limit| limit).map_or(Ok(()), |limit| Err(exceeded(limit)))
}

/// Returns the limit of the budget if some growth exceeds the allowed part of that.
fn exceeded_limit(more_bytes: usize, allowed_part: fn(usize) -> usize) -> Option<usize> {
    UNMEASURED_BYTES.set(UNMEASURED_BYTES.get().saturating_add(more_bytes));
    if UNMEASURED_BYTES.get() < STEP_BYTES {
        return None;
    }
    if let Some(MemoryBudget { meter, limit_bytes }) = BUDGET.get()
        && (meter.used_bytes)().saturating_add(more_bytes) > allowed_part(limit_bytes)
    {
        return Some(limit_bytes);
    }
    UNMEASURED_BYTES.set(0);
    None
}

fn exceeded(limit_bytes: usize) -> Error {
    error!(
        OutOfMemory,
        "the sessions of this node may use {} MiB together: repeat the statement later, or raise \
         sql.memory_limit_bytes",
        limit_bytes >> 20
    )
}

/// The memory that a function holds between its slices. A function reports no estimates, so this
/// is the growth of all threads during those slices.
#[derive(Debug, Default)]
pub struct HeldMemory {
    own_bytes: usize,
    /// The last measurement.
    used_bytes: usize,
}

impl HeldMemory {
    /// Runs one slice of the function.
    pub fn measure<T>(&mut self, slice: impl FnOnce() -> T) -> T {
        let Some(MemoryBudget { meter, .. }) = BUDGET.get() else { return slice() };
        let before_bytes = (meter.used_bytes)();
        let result = slice();
        self.used_bytes = (meter.used_bytes)();
        self.own_bytes = (self.own_bytes + self.used_bytes).saturating_sub(before_bytes);
        result
    }

    /// Checks that the function may keep its memory while other sessions run.
    ///
    /// # Errors
    ///
    /// As for [`check_growth`].
    pub fn check(&self) -> Result<()> {
        match BUDGET.get() {
            Some(MemoryBudget { limit_bytes, .. })
                if self.own_bytes > SMALL_BYTES && self.used_bytes > limit_bytes =>
            {
                Err(exceeded(limit_bytes))
            }
            _ => Ok(()),
        }
    }
}
