//! Lets sessions see and signal each other.
//!
//! ```text
//! session ── writes ──▶ Activity ── listed in ──▶ SessionList ◀── asks ── a local session
//!                                                             ◀── asks ── a shard, for others
//! ```

mod list;
mod record;
mod statement_times;

pub(crate) use list::Membership;
pub use list::SessionList;
pub use record::{Activity, Admission};
pub use statement_times::StatementTimes;
