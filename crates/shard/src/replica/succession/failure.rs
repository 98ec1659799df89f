//! Names the errors of the storage engine for the control plane.

use palisade_control::PlanFailure;
use palisade_storage::SeedError;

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
