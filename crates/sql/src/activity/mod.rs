//! Lets sessions see and signal each other.
//!
//! ```text
//! session ── writes ──▶ Activity ── listed in ──▶ SessionList ◀── asks ── a local session
//!                                                             ◀── asks ── a shard, for others
//! ```

mod list;
mod record;

pub(crate) use list::Membership;
pub use list::SessionList;
pub use record::{Activity, Admission};
