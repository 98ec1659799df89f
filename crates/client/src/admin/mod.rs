//! The calls of administrators and of tools.

mod calls;
pub(crate) mod cluster_status;
pub(crate) mod compaction;
mod goals;
pub(crate) mod internal;
mod lock_waits;
mod range_changes;
pub(crate) mod restore;
mod sql_sessions;
#[cfg(feature = "remote")]
pub mod upgrade;
pub(crate) mod users;
