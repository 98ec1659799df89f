//! The control plane: decides how the range map changes.
//!
//! Invariant: the same reports, maps and times give the same proposals.
//!
//! The replicas report what they miss and what is done, and [`Repairs`] decides what to change.
//! [`Balance`] chooses other nodes for replicas, and the [`Planner`] splits, merges and moves
//! ranges by their load. [`Recovery`] continues a cluster that has lost its majority.
//!
//! Left out: the map itself, which is `palisade-map`, and its replication in range 0.

mod clock_verdict;
mod command;
mod decision;
mod placement;
mod plan_progress;
mod recovery;
mod repair;
mod usage;

pub use clock_verdict::ClockVerdict;
pub use command::ControlCommand;
pub use decision::{Decision, Reason};
pub use placement::{
    Balance, Border, HeadBalance, KeyPattern, LEADERSHIP_PATIENCE_US, LoadReport, Planner,
    PlannerFault, Proposal, REPORTED_RANGES, RangeLoad, RequestSample, ResizeFault, ResourceUse,
    Thresholds,
};
pub use plan_progress::{CatchUpProgress, PlanProgress};
pub use recovery::{
    Assembly, Chunk, Holding, Inventory, Loss, PreparedPart, RECOVERY_PAUSE_US, RangePlan,
    Recovery, RecoveryCall, RecoveryError, RecoveryPlan, RecoveryRequest, RecoveryResponder,
    RecoveryStep, ReplicaInventory, SurvivingReplica, continuing_ranges,
};
pub use repair::{Finding, RangeReport, Repairs, ShardReport};
pub use usage::RangeUsage;
