//! Decides where replicas and leaders go, and when ranges split and merge. See
//! `docs/design/placement.md` and `docs/design/replicas.md`.
//!
//! Invariants:
//! - Only a setting of 1 takes a range below three replicas, and none takes range 0 there.
//! - A range without a setting never loses a replica by these rules.

mod balance;
mod heads;
mod planner;
mod shrink;
mod stranded;
#[cfg(test)]
mod tests;

pub use balance::Balance;
pub use heads::{HeadBalance, LEADERSHIP_PATIENCE_US};
pub use planner::{
    Border, KeyPattern, LoadReport, Planner, PlannerFault, Proposal, REPORTED_RANGES, RangeLoad,
    RequestSample, ResourceUse, Thresholds,
};
pub use shrink::ResizeFault;
