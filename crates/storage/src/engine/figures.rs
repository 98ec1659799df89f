//! What an engine reports to its owner.

#[cfg(doc)]
use crate::Engine;
use palisade_clock::Timestamp;

/// Where the rows of an engine are, and which versions it keeps.
#[derive(Clone, Copy, Debug)]
pub struct Status {
    /// The lowest timestamp that the memtable serves.
    pub watermark_ts: Timestamp,
    /// The history serves the readers below this, so the memtable need not.
    pub released_ts: Timestamp,
    /// The timestamp from which on the history has all versions, or `None` if there is none.
    pub history_ts: Option<Timestamp>,
    /// The lowest timestamp after which the engine has all writes.
    pub first_ts: Timestamp,
    /// A write up to this timestamp may still enter the record of the flush in progress, beyond the
    /// size that was planned: the record reads its rows as of the beginning of the flush.
    pub record_rows_ts: Option<Timestamp>,
    /// True if no read needs a fetch.
    pub is_in_memory: bool,
    /// True if some rows are in SSTables.
    pub has_tables: bool,
    /// True if a chunk is staged, in memory or in SSTables.
    pub has_staged: bool,
    /// True if the last flush has left many changed rows or chunks in its record.
    pub has_kept_changes: bool,
    /// True if versions are kept beyond those in memory.
    pub keeps_history: bool,
    /// True if the engine has a [hold](crate::Request::Hold).
    pub is_held: bool,
    /// False while damage or a full file rules out a full compaction.
    pub can_compact: bool,
    /// True if a short scan that ends now may replace rows in a full memory: see
    /// [`KEPT_READS`](crate::KEPT_READS).
    pub admits_scan: bool,
    /// False while a flush that begins now would lack versions for the awaited export.
    pub can_export: bool,
}

/// The background work of an engine.
#[derive(Clone, Copy, Debug)]
pub struct Jobs {
    /// The writing of a flush's SSTables.
    pub flush: JobState,
    /// True from the beginning of a flush to the end of its record.
    pub has_flush: bool,
    /// The writing of a merge's SSTables.
    pub merge: JobState,
    /// True if an SSTable is being read as a whole.
    pub is_scrubbing: bool,
    /// True until a flush has taken over the SSTables that are being moved.
    pub is_relocating: bool,
    /// True until the last flush of a [requested compaction](crate::Request::Compaction) has ended.
    pub is_compacting: bool,
    /// True until the flush that [shortens the history](crate::Request::ShortenHistory) has ended.
    pub is_shortening_history: bool,
    /// True until the flush that [drops damaged history](crate::RepairStep::DropHistory) begins.
    pub drops_damaged_history: bool,
    /// True while the beginning or the end of a hold needs ticks.
    pub is_hold_changing: bool,
    /// True from the beginning of the clone's flush to the end of the catch-up stream. The clone
    /// has the writes before that flush, and [`Engine::take_streamed_writes`] returns the later
    /// ones.
    pub is_streaming: bool,
    /// True while reads use the SSTables of an earlier flush, and so keep their slots.
    pub reads_earlier_tables: bool,
    /// True if replaced data waits to be [dropped](crate::Request::DropReplaced).
    pub has_replaced: bool,
    /// True if [`Engine::next_woken`] returns a waiter.
    pub has_woken: bool,
}

/// The state of work that writes SSTables in steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobState {
    /// Nothing is left to write.
    Idle,
    /// It can't begin until the file has grown.
    LacksSlots,
    /// It waits for a read.
    Reading,
    /// Its next step writes something.
    Ready,
}

impl JobState {
    #[inline]
    pub(super) fn of(is_running: bool, can_advance: bool) -> Self {
        match is_running {
            true if can_advance => Self::Ready,
            true => Self::Reading,
            false => Self::Idle,
        }
    }

    /// Returns true if the work has begun, and has SSTables left to write.
    #[inline]
    pub fn is_running(self) -> bool {
        matches!(self, Self::Reading | Self::Ready)
    }
}

/// How many ticks an engine needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ticks {
    /// Time alone gives it no work.
    None,
    /// It waits for a later time.
    Few,
    /// Each tick advances some work.
    Each,
}

/// The sizes of an engine's rows and of its next record, for an owner that keeps room in its log.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    /// About how many bytes the rows of all keys take in their encoding.
    pub rows_bytes: u64,
    /// At most how many bytes the rows and chunks take that are in no SSTable or flush.
    pub unflushed_bytes: u64,
    /// At most how many bytes the record takes, even if the file is full.
    pub record_bytes: u64,
    /// The part of `record_bytes` that the flush in progress moves to SSTables.
    pub flushing_bytes: u64,
    /// The part of `record_bytes` that is chunks which are in no SSTable.
    pub dirty_chunk_bytes: u64,
    /// The part of `record_bytes` that is the history.
    pub history_record_bytes: u64,
    /// How many SSTables the history has, including those that the present rows use too.
    pub history_tables: usize,
    /// The least memory that is worth a flush.
    pub least_released_bytes: u64,
    /// True if the memtable has more garbage than data, and not little.
    pub is_mostly_garbage: bool,
    /// The memory that the rows need which are only in SSTables, if they are worth fetching.
    pub uncached_bytes: Option<u64>,
}

/// The figures of an engine's SSTables.
#[derive(Clone, Copy, Debug)]
pub struct TableStats {
    /// How many slots the SSTables of the present rows take.
    pub manifest_slots: u64,
    /// At most how many bytes the lists of all SSTables take in a record, once compaction has
    /// dropped all but a few range tombstones.
    pub manifest_bytes: u64,
    /// How many runs may have the row of a key, at most.
    pub depth: usize,
    /// About how many bytes flushes and the merge will write for the changes so far.
    pub debt_bytes: u64,
    /// The number of SSTables that can be read as a whole. The file holds all of them.
    pub scrubbed_tables: usize,
    /// How many slots only the history has, as of the last flush.
    pub own_history_tables: usize,
    /// True if the history has SSTables that the present state does not need, about.
    pub has_earlier_tables: bool,
    /// True if [shortening](crate::Request::ShortenHistory) would leave a part of the history.
    pub has_several_bases: bool,
}

/// The memory of an engine, in bytes, about.
#[derive(Clone, Copy, Debug, Default)]
pub struct EngineMemory {
    /// The memtable, the history, the staged chunks and the clones.
    pub all_bytes: u64,
    /// Changed rows and chunks that the flush in progress has not written yet.
    pub flushing_bytes: u64,
    /// Changed rows, their history and chunks that another flush would write.
    pub changed_bytes: u64,
    /// Rows and chunks that are too few for a flush.
    pub fixed_bytes: u64,
}

/// Some SSTables of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotKind {
    /// Those of the present rows and of staged chunks.
    Rows,
    /// Those of the history.
    History,
    /// Both: all that the last record lists.
    Listed,
    /// Those that fetches may read.
    Readable,
}
