//! Flushes and compaction: which rows go to SSTables, and when.
//!
//! A flush writes the rows that have changed. It also rewrites a slice of all rows, from where the
//! last one ended, and begins again after the last key. Rows that compaction has passed since they
//! were written are obsolete, and so is an SSTable once all of its rows are.
//!
//! ```text
//! keys       a ─────────── g ───── k ──────────── z
//! flush 7    changed rows  |slice  | changed rows       the cursor moves from g to k
//! flush 8    changed rows          |slice | changed
//! ```
//!
//! A merge combines the changed rows of neighbouring runs, so that a read looks at few.
//! A full compaction removes the garbage of deletes, and a relocation lets the file shrink.

mod activity;
mod backlog;
mod flush;
mod full;
mod merge;
mod plan;
mod relocation;
mod sample;

pub use activity::{Activity, Pace};
pub(crate) use backlog::FlushBacklog;
pub(crate) use flush::{Flush, Flushed, KEY_BYTES, Progress, Slice, Stop};
pub(crate) use full::{FullCompaction, ReviewStep, ReviewedEngine};
pub(crate) use merge::{Merge, NoMerge};
pub(crate) use plan::{COMPACTION_FACTOR, ChangedRows, Overlap, RowsPlan, RowsToPlace};
pub(crate) use relocation::Relocation;
pub(crate) use sample::GarbageSample;
