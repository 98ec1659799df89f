//! The parts of the log that a replica needs, by what releases them.

/// Bytes that the protocol's state and the first part of a checkpoint take, about.
pub(crate) const GROUP_OVERHEAD_BYTES: u64 = 512;

/// Parts of a replica's state in the log. The rest goes away by itself: pending commits, prepared
/// transactions, and the rows of the checkpoint in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogShare {
    /// What each checkpoint writes again: the names of tables, and rows that no table takes.
    pub(crate) lasting_bytes: u64,
    /// Changed rows that a checkpoint moves to tables, and deleted spans that compaction drops.
    pub(crate) releasable_bytes: u64,
    /// The outcomes of commits. Only later commits remove them.
    pub(crate) outcome_bytes: u64,
}
