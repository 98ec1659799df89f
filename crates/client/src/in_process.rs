//! A database in this process.

use std::{fmt, time::Instant};

use palisade_clock::Timestamp;
use palisade_router::{Call, ScanSpan};
use palisade_sync::Submission;
use palisade_wire::{Outcome, ReadKind};

use crate::ClientError;

/// A call with its deadline.
#[derive(Debug)]
pub struct Command {
    /// The call.
    pub call: Call,
    /// When the call ends without an outcome.
    pub deadline: Instant,
    /// The time limit of the call, in microseconds.
    pub timeout_us: u64,
    /// True if the call is a part of a restore.
    pub is_restore: bool,
}

/// A database in this process, which its callers run. Dropping it closes it.
pub trait InProcess: fmt::Debug + Send + Sync {
    /// Reads a key. Returns `None` if the read might wait or fail. The caller then uses
    /// [`InProcess::call`] or [`InProcess::submit`]. If the caller `may_block`, its thread may read
    /// the disk.
    fn get(&self, key: &[u8], kind: ReadKind, may_block: bool) -> Option<Outcome>;

    /// Reads a page of a scan, under the same conditions.
    fn page(&self, span: &ScanSpan, kind: ReadKind, may_block: bool) -> Option<Outcome>;

    /// Makes all shards keep the versions at a timestamp, which the client is about to read. Does
    /// not wait for them.
    fn keep_versions(&self, at_ts: Timestamp);

    /// Carries out a call, and blocks this thread meanwhile.
    ///
    /// # Errors
    ///
    /// Those of the call.
    fn call(&self, command: Command) -> Result<Outcome, ClientError>;

    /// Starts a call, and returns a future of its result. Dropping that does not cancel the call.
    fn submit(&self, command: Command) -> Submission<Result<Outcome, ClientError>>;

    /// Ends all calls with [`ClientError::Closed`], and releases the directory. Blocks this thread
    /// until a running sync has ended.
    ///
    /// # Errors
    ///
    /// [`ClientError::Stopped`] if the database had stopped before, or stops now, because of an
    /// error of the disk.
    fn close(&self) -> Result<(), ClientError>;
}
