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

    /// Returns at most the size after some groups have grown by `bytes` together.
    pub(crate) fn plus(self, bytes: u64) -> Self {
        Self { total_bytes: self.total_bytes + bytes, largest_bytes: self.largest_bytes + bytes }
    }

    /// Changes the size of one group.
    pub(crate) fn replace(&mut self, before_bytes: u64, after_bytes: u64) {
        self.total_bytes = self.total_bytes - before_bytes + after_bytes;
        self.largest_bytes = self.largest_bytes.max(after_bytes);
    }

    /// Returns the least log that holds the state, and can rewrite it.
    pub(crate) fn held_bytes(self) -> u64 {
        self.total_bytes + self.needed_bytes()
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

/// Numbers of replicas with some property, and the room that replicas are going to need.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally {
    /// Those that sequence their writes, or would.
    pub(crate) leaderships: u32,
    /// Those that keep a history, or have the SSTables of one.
    pub(crate) histories: u32,
    /// Those that can't read all of their rows.
    pub(crate) damaged: u32,
    /// Those that have prepared a large transaction.
    pub(crate) installing: u32,
    /// Those whose last checkpoint has left its changed rows in the log.
    pub(crate) keeping: u32,
    pub(crate) demand: Demand,
}

impl Tally {
    /// Replaces the part of one replica in a total.
    pub(crate) fn replace(&mut self, old: Self, new: Self) {
        self.leaderships = self.leaderships - old.leaderships + new.leaderships;
        self.histories = self.histories - old.histories + new.histories;
        self.damaged = self.damaged - old.damaged + new.damaged;
        self.installing = self.installing - old.installing + new.installing;
        self.keeping = self.keeping - old.keeping + new.keeping;
        self.demand.replace(old.demand, new.demand);
    }
}

/// The data that one replica or all have accepted, and whose rows are in no SSTable yet.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Demand {
    /// Number of replicas that store chunks, and the slots of their rows.
    pub(crate) staging: u32,
    pub(crate) row_slots: u64,
    /// Dirty rows, dirty chunks and unapplied entries. They are a part of the [`StateSize`].
    pub(crate) dirty_bytes: u64,
    /// The growth of the state by installing all chunks: their rows, less the dirty chunks.
    pub(crate) install_bytes: u64,
}

impl Demand {
    /// Replaces the part of one replica in a total.
    fn replace(&mut self, old: Self, new: Self) {
        self.staging = self.staging - old.staging + new.staging;
        self.row_slots = self.row_slots - old.row_slots + new.row_slots;
        self.dirty_bytes = self.dirty_bytes - old.dirty_bytes + new.dirty_bytes;
        self.install_bytes = self.install_bytes - old.install_bytes + new.install_bytes;
    }
}
