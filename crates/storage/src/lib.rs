//! The multi-version store of a range: the rows in memory. Others may be in sorted tables, which
//! the store does not read.
//!
//! Invariants:
//! - The versions of a key are ordered by timestamp. No version is written below an existing one.
//! - A read at or above the horizon returns the newest version at its timestamp. A read below the
//!   horizon is refused, because the version that it needs may have been collected.
//! - A row that has changed since the tables were written is in memory. A row that may be in a
//!   table is never taken for absent: the read fails, and the caller loads the row.
//! - Garbage collection drops only versions that no read at or above the horizon can see, and
//!   eventually drops all of them.
//!
//! The store does not depend on logs or replication: everything applied to it is committed.

mod applied_write;
mod changes;
mod coverage;
mod deleted_spans;
mod history;
mod index;
mod key;
mod key_hash;
mod live;
mod ordered_keys;
mod read_error;
mod recent_writes;
mod slots;
mod store;

pub use applied_write::AppliedWrite;
pub use changes::{ChangedKeys, ChangedSize, Generation};
pub use key::{KeyBounds, MAX_PREFETCHED_KEYS, merged_spans, span_bytes};
pub use live::LiveData;
pub use read_error::{Collected, ReadError};
pub use store::{Evicted, PageEnd, RecentWrite, Store, TableRow, Version, WrittenChanges};
