//! The memory of replicas, and the part of it that only a checkpoint frees.

/// The memory of one replica or of all, in bytes, about.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MemoryUse {
    /// Rows, entries and the history.
    pub(crate) all_bytes: u64,
    /// Changed rows that checkpoints can write to tables, and have not written yet.
    pub(crate) unflushed_bytes: u64,
    /// Entries that checkpoints can drop.
    pub(crate) entries_bytes: u64,
    /// Rows and entries that are too few for a checkpoint. Slower commits would not free them.
    pub(crate) fixed_bytes: u64,
}

impl MemoryUse {
    /// Corrects a total after the memory of one replica has changed.
    pub(crate) fn replace(&mut self, before: Self, now: Self) {
        self.all_bytes = self.all_bytes - before.all_bytes + now.all_bytes;
        self.unflushed_bytes = self.unflushed_bytes - before.unflushed_bytes + now.unflushed_bytes;
        self.entries_bytes = self.entries_bytes - before.entries_bytes + now.entries_bytes;
        self.fixed_bytes = self.fixed_bytes - before.fixed_bytes + now.fixed_bytes;
    }
}
