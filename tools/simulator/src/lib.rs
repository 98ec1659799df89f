//! Deterministic simulation of whole clusters.
//!
//! Rare orders of rare events break a replicated store. A test on real machines sees few of them
//! and cannot repeat one; a model of the protocol checks only the model. Here the production shards
//! run as whole clusters in one thread and in virtual time. The network, the disks, the clocks and
//! the order of events are drawn from a seed. The same seed gives the same run, event by event, so
//! every failure can be reproduced.
//!
//! A run has three phases. While faults are injected, nothing unsafe may happen. After the faults,
//! everything that can work must work again within a time bound. During a last partition or cold
//! start, calls that reach a majority must end. The invariants are checked after every turn of
//! every shard: see `invariants`, one per file. The histories of the clients are checked at the
//! end.
//!
//! With [`Parameters::draw_sql`], production's sessions of SQL take the place of the callers.
//! [`simulate_storage`] runs one shard with more rows, and compares each answer with a model.
//! [`simulate_time`] runs the clocks of a cluster without its shards.
//! [`ScalingModel`] runs up to a hundred nodes under load, with a model of their CPUs.
//!
//! Left out: the real log's files and the executor (they have tests of their own). Only
//! [`simulate_recovery`] loses more than one node's disk in a run.

mod clients;
mod clock;
mod cold_rows;
mod commit_counts;
mod compactor;
mod copies;
mod costs;
mod data_limits;
mod expiry;
mod expiry_ending;
mod faults;
mod feed_owner;
mod installation;
mod interactive;
mod invariants;
mod lies;
mod lost_majority;
mod network;
mod node;
mod operator;
mod pages;
mod panics;
mod parameters;
mod plan_counts;
#[cfg(feature = "planted-faults")]
mod planted;
mod progress;
mod replay;
mod resizer;
mod run;
mod scaling;
mod script;
mod simulated_log;
mod simulated_tables;
mod snapshot_reads;
mod splitter;
mod sql;
mod sql_ending;
mod sql_role;
mod storage;
mod time;
mod trace;
mod turn_cost;
mod upgrade;
mod user_admins;
mod world;

pub use commit_counts::CommitCounts;
pub use copies::DirectoryCopy;
pub use costs::Costs;
pub use invariants::Violation;
pub use lost_majority::{RecoverySummary, simulate_recovery};
pub use parameters::{ALL_FAULTS, CommitMix, FaultKind, Parameters};
pub use plan_counts::PlanCounts;
#[cfg(feature = "planted-faults")]
pub use planted::{MAX_SEEDS, PLANTED_FAULTS, PlantedFault};
pub use progress::Links;
pub use run::{Failure, Summary, explain, simulate};
pub use scaling::{Activity, ScalingModel, ScalingSetup, ScalingSummary};
pub use sql::SqlCounts;
pub use sql_role::SqlRole;
pub use storage::{StorageSummary, simulate_storage};
pub use time::simulate_time;
pub use trace::Trace;
pub use world::{Victims, World};
