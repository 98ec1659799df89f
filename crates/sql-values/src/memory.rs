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

use crate::error::Result;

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
    let Some(limit_bytes) = exceeded_limit(more_bytes, |limit| limit) else { return Ok(()) };
    fail!(
        OutOfMemory,
        "the sessions of this node may use {} MiB together: repeat the statement later, or raise \
         sql.memory_limit_bytes",
        limit_bytes >> 20
    )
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
