//! Failures that both ends of a feed report.

use palisade_map::PlanFailure;
use palisade_storage::SeedError;

/// A plan fails after this long without progress, in microseconds.
pub(super) const STALLED_US: u64 = 120_000_000;

/// Returns why the plan of a failed seed is cancelled.
pub(super) fn failure_of(error: &SeedError) -> PlanFailure {
    match error {
        SeedError::Full | SeedError::FlushLacksRoom => PlanFailure::NoRoom,
        SeedError::Damaged(_) | SeedError::FlushDamaged | SeedError::Invalid(_) => {
            PlanFailure::Damaged
        }
        SeedError::Replaced | SeedError::NotInProgress => PlanFailure::Interrupted,
    }
}
