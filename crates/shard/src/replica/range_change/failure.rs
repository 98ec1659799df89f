//! Failures that both ends of a catch-up stream report.

use palisade_map::PlanFailure;
use palisade_storage::CloneError;

/// A plan fails after this long without progress, in microseconds.
pub(super) const STALLED_US: u64 = 120_000_000;

/// Returns why the plan of a failed clone is cancelled.
pub(super) fn failure_of(error: &CloneError) -> PlanFailure {
    match error {
        CloneError::Full | CloneError::FlushLacksRoom => PlanFailure::NoRoom,
        CloneError::Damaged(_) | CloneError::FlushDamaged | CloneError::Invalid(_) => {
            PlanFailure::Damaged
        }
        CloneError::Replaced | CloneError::NotInProgress => PlanFailure::Interrupted,
    }
}
