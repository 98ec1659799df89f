//! The manifest: which SSTables hold the rows of an engine, in sorted runs.
//!
//! Invariant: the SSTables of a manifest, with the rows in its record, are the state at the time of
//! the flush. Of two rows of a key, the one in the later run counts. A row does not count if
//! compaction has passed it, or if a later run has a range tombstone over its key.

mod cursor;
mod range_tombstones;
mod readable;
mod runs;

pub(crate) use cursor::Cursor;
pub(crate) use range_tombstones::RangeTombstones;
pub(crate) use readable::ReadableManifests;
pub(crate) use runs::{MAX_ITEM_TABLES, Manifest, Obsolete, Run, SHARED_PART};
