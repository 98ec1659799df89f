//! The audit log of a node: JSON lines of logins, refusals, changes and backups.
//!
//! ```text
//! shards, HTTP ──▶ a bounded queue for each class ──▶ thread ──▶ FILE: all events
//!                                                           └──▶ FILE.changes, FILE.backups
//! ```
//!
//! Invariants:
//! - Recording never waits for a disk. An event without room is counted, and the count is logged.
//! - Logins and refusals displace no change and no backup, in memory or on disk.
//! - A line is printable ASCII, and has no secret and no value.

mod action;
mod event;
mod file;
mod queues;
mod thread;
mod writer;

pub(crate) use action::Action;
pub(crate) use event::{Actor, Event, Origin};
pub(crate) use queues::{AuditCounts, AuditLog};
pub use thread::AuditError;
pub(crate) use thread::AuditThread;
