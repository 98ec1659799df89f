//! The control plane's state machine: the map of all ranges, with their replication mode and
//! members.
//!
//! Invariants:
//! - The ranges cover the whole key space without overlap, after any sequence of changes.
//! - A range's epoch rises by one with each change of a chain's members, and with each placement of
//!   a Raft group.
//!
//! The map is replicated by a Raft group of its own, range 0. This crate knows nothing of that
//! replication. The replicas report what they miss and what is done, and [`Repairs`] decides what
//! to change. [`Balance`] chooses other nodes for replicas.

mod balance;
mod bootstrap;
mod change;
mod clock_verdict;
mod command;
mod decision;
mod descriptor;
mod endpoint;
mod goal;
mod heads;
mod health;
mod layout;
mod layout_changes;
mod membership;
mod node;
mod pending;
mod placement;
mod plan;
mod plan_progress;
mod planner;
mod range_map;
mod recovery;
mod repair;
mod replicas;
mod shape;
mod sizes;
mod stranded;
#[cfg(test)]
mod testing;
mod topology;
mod transfer;
mod update;
mod usage;
mod version;
mod view;
mod zones;

pub use balance::Balance;
pub use bootstrap::{Bootstrap, MAX_RANGES, ShapeChanged, range_map_of_one_node};
pub use change::{Change, InvalidChange};
pub use clock_verdict::ClockVerdict;
pub use command::ControlCommand;
pub use decision::{Decision, Reason};
pub use descriptor::RangeDescriptor;
pub use endpoint::{Endpoint, Host, InvalidAddress};
pub use goal::{Goal, GoalStep, InvalidGoal};
pub use heads::{HeadBalance, LEADERSHIP_PATIENCE_US};
pub use health::Health;
pub use layout::{Layout, LayoutStep, LayoutUpdate, MAX_PLANS};
pub use node::{MAX_SHARDS, NodeDescriptor, NodeLocation, NodeSize};
pub use placement::Placement;
pub use plan::{Plan, PlanFailure, Predecessor, SHADOW_TERM, Successor};
pub use plan_progress::{FeedProgress, PlanProgress};
pub use planner::{
    KeyPattern, LoadReport, Planner, PlannerFault, Proposal, REPORTED_RANGES, RangeLoad,
    RequestSample, Thresholds,
};
pub use range_map::RangeMap;
pub use recovery::{
    Assembly, Chunk, Holding, Loss, PreparedPart, RECOVERY_PAUSE_US, RangePlan, Recovery,
    RecoveryCall, RecoveryError, RecoveryPlan, RecoveryRequest, RecoveryResponder, RecoveryStep,
    Remnant, ReplicaSurvey, Survey, continuing_ranges,
};
pub use repair::{Finding, RangeReport, Repairs, ShardReport};
pub use replicas::{
    InvalidReplicas, Outage, REPLICAS, ReplicaCount, ReplicaSetting, ReplicaSettings,
    ReplicaTargets, ResizeFault,
};
pub use shape::Shape;
pub use topology::{NodeAddress, Topology, TopologyPart};
pub use transfer::{Fetched, MAP_PAGE_BYTES, MapFetch, MapJournal};
pub use update::MapUpdate;
pub use usage::RangeUsage;
pub use view::{UserView, ViewCopies, ViewId, VisibleKeys};
