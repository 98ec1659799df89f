//! Reads the rows in data directories of format 2, which release 1 wrote.
//!
//! In that format, the log of a shard holds all of its data: for each range a checkpoint, and the
//! entries after it. This crate has its own copy of that release's decoders and rules of applying.
//! It depends on no other crate of Palisade, so no later format can change what it reads.
//!
//! ```text
//! segments ── records ── a replica's log ── the most recent replica ── applied ── rows
//!   log         log          replica                cluster             state
//! ```
//!
//! Invariants:
//! - No file is changed or created.
//! - The rows include every acknowledged commit, or reading fails. A commit whose outcome was
//!   unknown is included as a whole or not at all.
//! - Any bytes result in rows or in an error, never in a panic.
//!
//! Left out: replaced versions, and the outcomes of commits. All rows are held in memory, as that
//! release held them.
#![allow(clippy::disallowed_methods, reason = "reads files of the machine")]

mod cluster;
mod decode;
mod directory;
mod error;
mod log;
mod members;
mod outcomes;
mod replica;
mod state;

pub use cluster::read_cluster;
pub use directory::{is_embedded, read_embedded};
pub use error::LegacyError;
pub use state::{Contents, Version};
