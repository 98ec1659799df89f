//! Lets sessions see and signal each other.
//!
//! ```text
//! session ── writes ──▶ Activity ── listed in ──▶ SessionList ◀── asks ── a session of this process
//!                                                             ◀── asks ── a shard, for other nodes
//! ```

mod cluster;
mod list;
mod record;

pub use cluster::{cancel_in_cluster, cluster_sessions};
pub(crate) use list::Membership;
pub use list::SessionList;
pub use record::{Activity, Admission};
