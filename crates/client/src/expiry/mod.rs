//! Keys with a time to live, and leases. See `docs/design/expiry.md`.
//!
//! The client writes records and deadlines. The database's [`Reaper`](palisade_router::Reaper)
//! deletes the keys.

mod keys;
pub(crate) mod lease;
mod reaping;
pub(crate) mod records;
mod restoring;
