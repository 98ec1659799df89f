//! How much of the log and of the memory replicas take.

/// Bytes that the protocol's state and the first part of a checkpoint take, about.
pub(crate) const GROUP_OVERHEAD_BYTES: u64 = 512;

/// Parts of a replica's state in the log. The rest goes away by itself: pending commits, prepared
/// transactions, and the rows of the checkpoint in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogShare {
    /// What each checkpoint writes again: the names of SSTables, and rows that no SSTable takes.
    pub(crate) lasting_bytes: u64,
    /// Changed rows that a checkpoint moves to SSTables, and deleted spans that compaction drops.
    pub(crate) releasable_bytes: u64,
    /// The outcomes of commits. Only later commits remove them.
    pub(crate) outcome_bytes: u64,
}

/// What it takes to rewrite the state, in bytes of log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateSize {
    /// All groups together.
    pub(crate) total_bytes: u64,
    /// The largest group, at least.
    pub(crate) largest_bytes: u64,
}

impl StateSize {
    /// Returns the size of a state whose groups take these bytes.
    pub(crate) fn of(groups: impl IntoIterator<Item = u64>) -> Self {
        let mut size = Self::default();
        groups.into_iter().for_each(|bytes| size.replace(0, bytes));
        size
    }

    /// Returns how much of the usable log the state takes.
    pub(crate) fn grown_bytes(self) -> u64 {
        self.needed_bytes().saturating_add(2 * self.total_bytes)
    }

    /// Changes the size of one group.
    pub(crate) fn replace(&mut self, before_bytes: u64, after_bytes: u64) {
        self.total_bytes = self.total_bytes - before_bytes + after_bytes;
        self.largest_bytes = self.largest_bytes.max(after_bytes);
    }

    /// Returns what must stay free: a whole rewrite, and one checkpoint that a crash interrupts.
    pub(crate) fn needed_bytes(self) -> u64 {
        self.total_bytes + self.largest_bytes
    }
}

/// The memory of one replica or of all, in bytes, about.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MemoryUse {
    /// Rows, entries and the history.
    pub(crate) all_bytes: u64,
    /// Changed rows that checkpoints can write to SSTables, and have not written yet.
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

/// Numbers of replicas with some property.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally {
    /// Those that sequence their writes, or would.
    pub(crate) leaderships: u32,
    /// Those that keep a history, or have the SSTables of one.
    pub(crate) histories: u32,
    /// Those that can't read all of their rows.
    pub(crate) damaged: u32,
}

impl Tally {
    /// Replaces the part of one replica in a total.
    pub(crate) fn replace(&mut self, old: Self, new: Self) {
        self.leaderships = self.leaderships - old.leaderships + new.leaderships;
        self.histories = self.histories - old.histories + new.histories;
        self.damaged = self.damaged - old.damaged + new.damaged;
    }
}
