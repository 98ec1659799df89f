//! The write-ahead log of a shard: checksummed records in pre-written segments, shared by all
//! groups of the shard.
//!
//! The problem: a commit must be on disk before it is acknowledged, and each sync has a high fixed
//! cost. With one file per group and one sync per write, throughput is limited by the syncs. A file
//! that grows also syncs its metadata.
//!
//! So all groups share one log. Segments are written in full before use, so that later syncs write
//! data only. Appends are stores into a mapping. Syncs are grouped: the next sync starts when the
//! last one returns, and covers everything appended meanwhile.
//!
//! Invariants:
//! - Recovery returns a record only if its checksum, its position and its place in the chain are
//!   correct.
//! - After a crash, [`Log::open`] recovers every needed record below a position that was reported
//!   durable, or it fails.
//! - A segment has no holes: every byte of it is allocated before the first append.
//! - [`Log::append`] makes no call of the file system: another thread prepares the segments.
//! - A file is reused or removed only when no later restart can need any record in it.
//! - After a failed sync, nothing is appended and nothing is reported durable.
//!
//! The log does not interpret payloads and does not depend on the executor. Its driver takes a
//! [`SyncPlan`], carries it out, and reports back with [`Log::synced`]. The two [`Backend`]s differ
//! in the memory that takes the appends. The driver syncs the pages of a mapped file, or writes
//! the log's own pages with `O_DIRECT` and `O_DSYNC`.
//!
//! [`TableFile`] is the shard's other file: it holds rows that the log only names. Both are
//! encrypted if their [`DataDir`] has a key. Its manifest records how far both were durable, so
//! that a missing or older file is refused.
//!
//! Left out: repair of damaged records from peers. A damaged log is refused as a whole.
#![allow(clippy::disallowed_methods, reason = "this crate is the disk that is handed to others")]

mod amendment;
mod blocking_sync;
mod data_dir;
mod data_dir_error;
mod directory;
mod encrypted_records;
mod error;
mod file_size;
mod file_system;
pub mod files;
mod identity;
mod inspect;
mod length;
mod lock;
mod log;
mod manifest;
mod mapping;
mod memory_log;
mod monitor;
mod open;
mod options;
mod page_cache;
mod pages;
mod record;
mod recovery;
mod retention;
mod salvage;
mod segment;
mod segment_pool;
mod slot_layout;
mod spare;
mod sync_plan;
mod table_file;
mod table_readers;
mod tail;

pub use blocking_sync::BlockingSync;
pub use data_dir::DataDir;
pub use data_dir_error::DataDirError;
pub use encrypted_records::RecordDecryptor;
pub use error::{WalError, is_out_of_resources};
pub use file_size::FileSize;
pub use file_system::data_limit_of_disk;
pub use identity::{NEWEST_FORMAT, Owner};
pub use inspect::{
    InspectedRecord, InspectedSegment, Inspection, SegmentRole, check_log_in, inspect,
};
pub use length::LengthRule;
pub use log::Log;
pub use manifest::ClockMark;
pub use mapping::MappedPages;
pub use memory_log::{MemoryLog, MemoryLogDamage, Remains};
pub use options::{Backend, LogOptions, OpenProgress};
pub use record::{MAX_PAYLOAD_BYTES, RECORD_HEADER_BYTES, Record, RecordKind, record_bytes};
pub use retention::Retained;
pub use salvage::{Salvaged, salvage};
pub use segment::lock_for_writes;
pub use slot_layout::SlotLayout;
pub use sync_plan::SyncPlan;
pub use table_file::{TableFile, TableReader};

/// A position in the log, in bytes from its beginning. Positions rise across segments.
pub type Position = u64;
