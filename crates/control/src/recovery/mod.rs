//! Continues a cluster whose majority is lost for good: see `docs/design/recovery.md`.
//!
//! ```text
//! inventory ── plan ── confirmation ── halt all replicas ── plan again ── resume range 0 ── others
//! ```
//!
//! Invariants:
//! - No range resumes before every surviving shard has durably fenced the lost nodes and halted.
//! - A range resumes from a log that holds every entry which a survivor has applied.
//! - Each attempt uses generations and versions above those of all earlier attempts.

mod chunks;
mod exchange;
mod messages;
mod plan;
mod ranges;
mod rounds;
mod surviving_replicas;

pub use chunks::{Assembly, Chunk};
pub use exchange::{RecoveryCall, RecoveryResponder, RecoveryStep};
pub use messages::{Inventory, PreparedPart, RecoveryRequest, ReplicaInventory};
pub use plan::{Loss, RangePlan, RecoveryError, RecoveryPlan};
pub use rounds::{RECOVERY_PAUSE_US, Recovery};
pub use surviving_replicas::{Holding, SurvivingReplica, continuing_ranges};
