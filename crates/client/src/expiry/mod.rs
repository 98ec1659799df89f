//! Keys with a time to live, and leases. See `docs/design/expiry.md`.
//!
//! The client writes records and deadlines. The database's [`Reaper`](crate::routing::Reaper)
//! deletes the keys.

pub(crate) mod blocking;
pub(crate) mod deadlines;
mod keys;
pub(crate) mod lease;
mod reaping;
pub(crate) mod records;
pub(crate) mod renewals;
mod restoring;
