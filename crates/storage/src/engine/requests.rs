//! What an owner asks of an engine, beside reads and writes.

use palisade_base::Work;
use palisade_clock::{Now, Timestamp};
use palisade_wire::{ScanRequest, Span};

#[cfg(doc)]
use crate::Engine;
use crate::{clone::CloneTarget, disk::Disk, format::SharedItem, record::Export};

/// A change of what an engine keeps or does next. None needs the disk, or has a result.
#[derive(Debug)]
pub enum Request<'a> {
    /// Requests a flush, even if none is due.
    Flush,
    /// Withdraws the request for a flush.
    NoFlush,
    /// Requests a flush that frees the larger part of [`Engine::releasable_bytes`].
    SmallerRecord,
    /// Begins a full compaction, unless the SSTables turn out to have almost no garbage.
    Compaction,
    /// Sets what limits the size of flushes.
    SetRoom {
        /// This engine's share of the memory for rows.
        memory_share_bytes: u64,
        /// The slots that the file can have.
        max_slots: u32,
    },
    /// Sets whether an export with all old versions is awaited, which needs a file. Requests its
    /// flush once the engine [can export](crate::Status::can_export). Repeat it with each tick.
    AwaitExport(bool),
    /// Keeps following the span of a scan for some seconds, if it is followed.
    KeepFollowing(&'a ScanRequest),
    /// Makes [`Engine::next_woken`] return a number once the span is written. Panics if the span is
    /// not [followed](Engine::follow).
    AddWaiter(&'a Span, u64),
    /// Removes a waiter from its span. If it was woken, [`Engine::next_woken`] still returns it.
    RemoveWaiter(&'a Span, u64),
    /// Keeps the versions that a read at this timestamp or later needs, as far as the engine still
    /// has them, also beyond [`Request::LimitHistory`]. `None` ends the hold.
    Hold(Option<Timestamp>),
    /// Like [`Request::Hold`], right after the data of a record was opened.
    ResumeHold(Option<Timestamp>),
    /// Makes flushes drop the oldest versions that no reader needs, beyond a limit.
    LimitHistory {
        /// The limit on the slots that only the history has.
        max_tables: usize,
    },
    /// Requests a flush that drops the oldest versions, because the present rows need their room.
    ShortenHistory {
        /// The state at this timestamp, or else that of the oldest reader, is dropped last.
        backup_ts: Option<Timestamp>,
    },
    /// Begins a catch-up stream to children, in place of any earlier ones, and requests a flush for
    /// that. Call [`Engine::next_clone_part`] for each target, up to its end.
    ///
    /// Garbage collection waits for the first parts of all targets, which a child always takes
    /// at once. Panics if a target has no key of this engine.
    BeginCatchUp(&'a [CloneTarget]),
    /// Releases the SSTables of the clones. All children must have taken all parts.
    ReleaseClone,
    /// Frees the memory of data that was replaced, while work is left.
    DropReplaced(&'a mut Work),
    /// Drops the clones and the streamed writes, at any stage.
    EndCatchUp,
    /// Prepares an empty engine for clones. It begins no flush and must take no write until
    /// [`Engine::advance_cloning`] returns true.
    BeginCloning {
        /// The number of parents. They are numbered in the order of their keys.
        sources: usize,
    },
}

/// A step after damage was found in an SSTable.
#[derive(Debug)]
pub enum RepairStep<'a> {
    /// Suspends optional work. Ends the merge and the relocation: an import may need their slots.
    Begin,
    /// Keeps a damaged slot from being written again until the next start.
    Retire(u32, &'a mut Disk),
    /// Keeps flushes from reading SSTables until the repair ends. Abandons one that writes rows.
    StopCompacting,
    /// Requests a flush that drops the history up to the damaged SSTable in this slot.
    DropHistory(u32),
    /// Treats a key whose row is damaged as one that no SSTable has.
    AssumeAbsent(&'a [u8]),
    /// Resumes all work, after the damaged rows were replaced or deleted.
    End,
    /// Requests a flush of the changed rows that damage has kept in the record.
    FlushKeptChanges,
}

/// Background work for which the engines of a disk take turns. Only a scrub may begin while a flush
/// on that disk writes SSTables, because the flush counts on the free slots.
#[derive(Clone, Copy, Debug)]
pub enum Task {
    /// Tries again to begin a merge that [lacks slots](crate::JobState::LacksSlots).
    WaitingMerge,
    /// Reads an SSTable as a whole.
    Scrub {
        /// A number below [`TableStats::scrubbed_tables`](crate::TableStats::scrubbed_tables).
        table: usize,
    },
    /// Moves SSTables to the beginning of the file. Shared ones that another engine has moved are
    /// not copied again, and count as one.
    Relocation {
        /// The number of slots into which they go.
        kept_slots: u32,
    },
}

/// A reason for which a flush may be due.
#[derive(Clone, Copy, Debug)]
pub enum FlushReason<'a> {
    /// The engine or its owner has requested one.
    Requested,
    /// The log has grown enough.
    LogGrowth {
        /// Its growth since the last flush began.
        bytes: u64,
    },
    /// Many rows have changed. After a restart, these may be more than the log has grown by. So may
    /// the rows that come from staged chunks.
    ManyChanges,
    /// The last flush has left changed rows in its record. The file may have room for them by now,
    /// or compaction may make some.
    KeptChanges(&'a Disk),
    /// Versions would expire.
    Expiry {
        /// Reads at this timestamp must stay possible.
        protected_ts: Timestamp,
        /// The present time.
        now: Now,
    },
}

/// The content of an export.
#[derive(Clone, Copy, Debug)]
pub enum ExportKind {
    /// The SSTables of the record that was just taken. The items must follow those of the record.
    /// They list a volatile history and a pin, if the export was awaited.
    Record,
    /// All chunks that are staged now. An [`Import`](crate::Import) takes them beside rows.
    Chunks,
    /// Those and the present history. It needs no flush, and so no free slot. The history is left
    /// out if records list none, or if so much of it is in no SSTable that the receiver's log may
    /// lack the room.
    ChunksAndHistory,
}

/// The data for another replica.
#[derive(Debug)]
pub struct Exported {
    /// What it contains.
    pub kind: ExportKind,
    /// The SSTables.
    pub export: Export,
    /// The items that follow them.
    pub items: Vec<SharedItem>,
}

/// The time of a tick, and the versions that are needed then.
#[derive(Clone, Copy, Debug)]
pub struct Tick {
    /// The time of the monotonic clock.
    pub now_us: u64,
    /// No reader is below this.
    pub readers_ts: Timestamp,
    /// Versions above this stay in memory, for readers that are not known yet.
    pub recent_ts: Timestamp,
    /// The memtable must serve this timestamp, even if the history could.
    pub protected_ts: Timestamp,
}
