//! How far a range has come with the work that it does without entries: see `idle_compaction`.

use crate::tables::Cursor;

/// Since when a replica has applied no entry.
#[derive(Debug, Default)]
pub(super) struct Idleness {
    /// The last entry that it has applied.
    pub(super) index: u64,
    /// When a tick first saw that, on the monotonic clock.
    pub(super) since_us: u64,
    pub(super) stage: IdleStage,
}

/// The stages, in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum IdleStage {
    #[default]
    Waiting,
    /// The tables that were no longer needed are given up.
    Released,
    /// A round of compaction begins at the end of the idle time.
    Due,
    /// Compaction goes round from a position. The last checkpoint was requested at `last`.
    Compacting {
        from: Cursor,
        last: Cursor,
    },
    Done,
}
