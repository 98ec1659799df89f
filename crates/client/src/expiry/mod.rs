//! Keys with a time to live, and leases. See `docs/design/expiry.md`.
//!
//! The client only writes records. The database's [`Reaper`](crate::routing::Reaper) deletes keys.

pub(crate) mod blocking;
mod keys;
pub(crate) mod lease;
mod reaping;
pub(crate) mod records;
pub(crate) mod renewals;
