//! The storage engine: the multi-version data of a span of keys, in memory and in SSTables.
//!
//! An [`Engine`] holds the data of one replica. The engines of a core share one [`Disk`]. Both are
//! synchronous and deterministic: they queue reads and writes, which their owner carries out.
//!
//! ```text
//! write ──▶ memtable ── flush ──▶ SSTables ◀── manifest ──▶ record, which the owner logs
//!              ▲  ╰──▶ history ──▶   │  ▲
//! read  ───────┴─────── fetch ◀───────╯  ╰── compaction
//! ```
//!
//! Invariants:
//! - A read at a timestamp returns the newest version at or below it, or is refused.
//! - The SSTables of a record are durable before the engine returns the record.
//! - A slot is written again only once no durable record lists the SSTable in it.
//!
//! Left out: the write-ahead log. After a restart, the owner decodes the last record, and applies
//! the later writes again.

mod clone;
mod compaction;
mod config;
mod disk;
mod engine;
mod fault;
mod format;
mod history;
mod manifest;
mod memtable;
mod read;
mod record;
mod sst;
mod staged;
mod watched;

pub use clone::{CloneError, ClonePart, CloneTarget};
pub use compaction::{Activity, Pace};
pub use config::EngineConfig;
pub use disk::{
    AwaitedProgress, Disk, MAX_PENDING_TABLES, ShardTables, StorageCounters, TableProgress,
    TableRead, TableReadId, TableWrite, Ticket,
};
pub use engine::{
    Completion, Discarded, Engine, EngineMemory, ExportKind, Exported, FlushOptions, FlushReason,
    FlushRecord, FlushStep, JobState, Jobs, RepairStep, Request, Sizes, SlotKind, Started, Status,
    TableStats, Task, Tick, Ticks, retained_slots,
};
pub use fault::StorageFault;
pub use format::{MAX_CHUNK_BYTES, RecordItem, SharedItem, item, put_row, row_bytes};
pub use history::{Query, READER_ROUNDING_US};
pub use memtable::{
    AppliedWrite, ChangedKeys, ChangedSize, Collected, Evicted, Generation, KeyBounds, KeyHint,
    LiveData, MAX_PREFETCHED_KEYS, Memtable, PageEnd, ReadError, RecentWrite, TableRow, Version,
    WrittenChanges, merged_spans, span_bytes,
};
pub use read::{
    Answer, ColdKey, ColdSpan, FetchedRows, FoundValue, KEPT_READS, Miss, ReadTable, RowReader,
    SalvagedSpan, Wanted, span_of,
};
pub use record::{
    BulkRows, BulkWriter, Export, Import, ImportError, RecordDecoder, RecordError, StoredData,
    StoredTable,
};
pub use sst::{Compression, Damaged, INLINE_BYTES, NoSlot, TABLE_BYTES, TableFormat};
pub use watched::NextWrite;
