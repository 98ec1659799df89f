//! What the callers do.

use palisade_clock::Timestamp;
use palisade_router::Locks;

use crate::invariants::Seen;

/// The kind of an operation, and what it reads or writes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Task {
    /// A put or get of one key. The history of each key must be linearizable.
    Register {
        key: usize,
        /// The value of a put; `None` for a get.
        value: Option<u64>,
        /// True for a get that is linearizable for its key alone.
        of_key: bool,
    },
    /// An operation on the two keys of a place that are always written together.
    Pair { place: usize, known_ts: Timestamp, action: PairAction },
    /// The addition of a number to the counter of a place, or a read of it.
    Counter { place: usize, known_ts: Timestamp, number: Option<i64> },
    /// A round of the watch in `Caller::watcher`.
    Watch,
    /// A transaction, whose state is in `Caller::transaction`.
    Transaction,
    /// A read of the latest state of one cell, or of all cells of a place with one scan.
    Cells { place: usize, cell: Option<usize> },
    /// Reads at one timestamp, the next one at `place`.
    Snapshot { place: usize },
}

#[derive(Clone, Copy, Debug)]
pub(super) enum PairAction {
    /// Reads the first or the second key.
    Read { second: bool },
    /// Reads both keys with one scan.
    Scan { backward: bool },
    /// Writes or deletes both keys. With `expected`, only if both still have that version.
    Write { value: Option<u64>, expected: Option<Timestamp> },
}

/// One try of the transaction that a conditional write of a pair in two ranges becomes.
#[derive(Debug)]
pub(super) struct LockedConditions {
    pub(super) locks: Locks,
    /// Number of keys that are locked and have the expected version.
    pub(super) checked: u16,
}

impl LockedConditions {
    /// Returns true once both conditions hold.
    pub(super) fn hold(&self) -> bool {
        self.checked == 2
    }
}

/// The parts of a one-shot commit beside its writes of cells.
#[derive(Debug)]
pub(super) struct OneShot {
    /// Its first conditions. The bounds of the additions follow.
    pub(super) expected: Vec<Seen>,
    pub(super) additions: Vec<Addition>,
    pub(super) wants_results: bool,
}

/// An addition to the counter of a place, which must stay at least 0.
#[derive(Clone, Copy, Debug)]
pub(super) struct Addition {
    pub(super) place: usize,
    pub(super) number: i64,
    /// The last acknowledged addition to the counter when this one began.
    pub(super) known_ts: Timestamp,
}
