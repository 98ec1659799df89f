//! Reads the data directories of a stopped database, and repairs a damaged single copy.
//!
//! ```text
//! directories ── a replica of each range ── entries applied ── transactions decided ── rows
//!  directory            choice                   contents            contents          repair
//! ```
//!
//! Invariants:
//! - Reading changes no file.
//! - The rows have every acknowledged commit, except where a [`Loss`] is reported.
//! - A repair keeps the original files, and can be repeated after a crash at any point.
//!
//! Left out: replaced versions, and rows in tables that no checkpoint names.
#![allow(clippy::disallowed_methods, reason = "reads and writes files of the machine")]

mod choice;
mod contents;
mod directory;
mod error;
mod repair;
mod rewrite;
mod single_copy;
mod swap;

pub use contents::Contents;
pub use directory::{Directory, StoppedShard};
pub use error::SalvageError;
pub use palisade_shard::Loss;
pub use repair::{NodeSettings, Repair};
pub use swap::resume_repair;
