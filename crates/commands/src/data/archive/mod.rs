//! Backups on a schedule, with the change feed between them, in a directory or in S3.
//!
//! ```text
//! backup-100-7           backup-400-7          the data at a timestamp
//!     feed-160-7-90  …  feed-450-7-390  …      the transactions up to 160, after 90
//! ```
//!
//! The 7 is the creation time of the feed. A restore or an expiry begins another one.
//!
//! Invariants:
//! - An object is complete, or does not exist.
//! - A position of the feed is acknowledged only after its segment is stored.
//! - A backup is deleted only if a later one is older than the retention.
//! - A place takes only the backups of its database, or of one that was restored from it.

mod contents;
mod place;
mod s3;
pub(super) mod schedule;
mod segment;

pub(super) use contents::Contents;
pub(super) use place::Place;
pub(super) use s3::S3Options;
