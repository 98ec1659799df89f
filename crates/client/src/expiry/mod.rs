//! Keys with a time to live, and leases. See `docs/design/expiry.md`.
//!
//! The client writes records and deadlines. The database's [`Reaper`](palisade_router::Reaper)
//! deletes the keys.

pub(crate) mod blocking;
mod keys;
pub(crate) mod lease;
mod reaping;
pub(crate) mod records;
pub(crate) mod renewals;
mod restoring;
