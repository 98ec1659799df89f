//! Transfers the range map as differences and pages. See `docs/design/routing.md`.
//!
//! ```text
//! MapFetch                      MapJournal, at version 9000
//!    Since(8998)  ──────────▶   two updates
//!    Since(17)    ──────────▶   the first page of a copy at version 8990
//!    Page(256 KiB) ─────────▶   its last page
//!    Since(8990)  ──────────▶   ten updates
//! ```
//!
//! Left out: the choice of a shard, timeouts and retries.

pub(crate) mod content;
mod fetch;
mod journal;

pub use fetch::{Fetched, MapFetch};
pub use journal::MapJournal;

/// Size of a page of an encoded range map, in bytes.
pub const MAP_PAGE_BYTES: usize = 256 * 1024;

#[cfg(test)]
mod tests;
