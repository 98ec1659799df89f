//! Decides which clients a shard serves, what they may do, and how much they may take.
//!
//! ```text
//! connection ──▶ places ──▶ login ──▶ accounts ──▶ clients
//! request ─────▶ rights ──▶ quota ──▶ pending ───▶ the shard's inbox
//! answer ──────▶ pending ─▶ view ───▶ quota ─────▶ the connection
//! ```
//!
//! Invariants:
//! - No request of a client reaches the inbox unless the rights of its connection permit it.
//! - The rights of a connection never change. It ends instead.
//! - Shards share only the queues of the audit log, so limits count for each shard.
//!
//! Left out: the rules, which are in [`palisade_access`]. See `docs/design/access.md`.

pub(crate) mod accounts;
pub(crate) mod audit;
pub(crate) mod client;
pub(crate) mod clients;
pub(crate) mod login;
mod pending;
pub(crate) mod places;
pub(crate) mod source;
