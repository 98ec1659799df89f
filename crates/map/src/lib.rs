//! The range map: all ranges with their keys, replication mode and members, and the changes of it.
//!
//! Invariants:
//! - The ranges cover the whole key space without overlap, after any sequence of changes.
//! - The bounds and the shard of a range id never change.
//! - A range's epoch rises by one with each change of a chain's members, and with each placement of
//!   a Raft group.
//! - No merge crosses a key at which the number of replicas that is set changes.
//!
//! Left out: the replication of the map in range 0, and the choice of automatic changes, which
//! `palisade-control` makes.

mod bootstrap;
mod change;
mod change_text;
mod descriptor;
mod endpoint;
mod goal;
mod health;
mod layout;
mod layout_changes;
mod membership;
mod node;
mod pending;
mod placement;
mod plan;
mod range_map;
pub mod recovered;
mod replica_count;
mod replica_settings;
mod replica_targets;
mod shape;
mod sizes;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod topology;
mod transfer;
mod update;
mod version;
mod view;
mod visible_keys;
mod zones;

pub use bootstrap::{Bootstrap, MAX_RANGES, ShapeChanged, range_map_of_one_node};
pub use change::{Change, InvalidChange};
pub use descriptor::RangeDescriptor;
pub use endpoint::{Endpoint, Host, InvalidAddress};
pub use goal::{Goal, GoalStep, InvalidGoal, merge_or_move};
pub use health::Health;
pub use layout::{Layout, LayoutStep, LayoutUpdate, MAX_PLANS};
pub use node::{MAX_SHARDS, NodeDescriptor, NodeLocation, NodeSize};
pub use placement::Placement;
pub use plan::{Child, PENDING_CHILD_TERM, Parent, Plan, PlanFailure};
pub use range_map::RangeMap;
pub use replica_count::{InvalidReplicas, REPLICAS, ReplicaCount};
pub use replica_settings::{ReplicaSetting, ReplicaSettings};
pub use replica_targets::{Outage, ReplicaTargets};
pub use shape::Shape;
pub use topology::{NodeAddress, Topology, TopologyPart};
pub use transfer::{Fetched, MAP_PAGE_BYTES, MapFetch, MapJournal};
pub use update::MapUpdate;
pub use view::{UserView, ViewCopies};
pub use visible_keys::{ViewId, VisibleKeys};
pub use zones::Zones;
