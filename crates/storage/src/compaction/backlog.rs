//! The memory that a flush in progress has not freed yet.

/// The changed rows that a flush writes to SSTables.
///
/// They can be evicted only after its end. But they count less with each step of it, so that
/// commits are slowed evenly.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FlushBacklog {
    pub(crate) memory_bytes: u64,
    /// The estimated work of the flush, and the part that is done, in bytes that are copied.
    pub(crate) work_bytes: u64,
    pub(crate) done_bytes: u64,
}

impl FlushBacklog {
    /// Returns the part of the memory that equals the part of the work that is left.
    pub(crate) fn left_bytes(self) -> u64 {
        let left_work_bytes = u128::from(self.work_bytes.saturating_sub(self.done_bytes));
        (u128::from(self.memory_bytes) * left_work_bytes / u128::from(self.work_bytes.max(1)))
            as u64
    }
}
