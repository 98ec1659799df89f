//! Why the memtable can't answer a read.

use palisade_clock::Timestamp;
use thiserror::Error;

/// A read was below the GC watermark: the versions that it needs may have been collected. Retryable
/// at a later timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("a read at {at_ts} is below {watermark_ts}, from where on versions are kept")]
pub struct Collected {
    /// Timestamp of the read.
    pub at_ts: Timestamp,
    /// The lowest timestamp that can be read.
    pub watermark_ts: Timestamp,
}

/// Why the memtable can't answer a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ReadError {
    /// The read was below the GC watermark. Retryable at a later timestamp.
    #[error(transparent)]
    Collected(#[from] Collected),
    /// A row may be in an SSTable, and is not in memory. Retryable once it was fetched.
    #[error("a row is in a table, and not in memory")]
    NotInMemory,
}
