//! Sorted tables, which hold the rows of large ranges outside the log.
//!
//! The problem: a checkpoint that holds the whole state costs as much as the state, however little
//! has changed. So the log had to be several times as large as the data.
//!
//! So a checkpoint writes only the rows that have changed to tables, and its record in the log
//! names the tables. Each checkpoint also rewrites a slice of all rows, from where the last one
//! ended, and begins again after the last key: *compaction*. Rows that compaction has passed since
//! they were written are obsolete, and so is a table once all of its rows are.
//!
//! ```text
//! keys            a ─────────── g ───── k ──────────── z
//! checkpoint 7    changed rows  |slice  | changed rows       the cursor moves from g to k
//! checkpoint 8    changed rows          |slice | changed
//! ```
//!
//! Invariants:
//! - The tables that a record names are durable before the record is written.
//! - A slot is written again only once no durable record names the table in it.
//! - The tables of a range, with the rows in the record, are its state at the record's index. Of
//!   two rows of a key, the one in the later run counts. A row does not count if compaction has
//!   passed it, or if a later run names a deleted span with its key.
//!
//! A table consists of blocks with rows in the order of their keys, encoded as in a snapshot: see
//! [`Item`](crate::snapshot_items::Item). Its [index](index::TableIndex) follows, which has the
//! checksum of each block. The record that names the table has the checksum of the index, and the
//! log's own covers the record. So a write that was lost, torn or misdirected shows when the block
//! is read. A [scrub](scrub::Scrub) reads all of them from time to time.
//!
//! Rows that are in tables need not be in memory. A request that needs some waits until they are
//! [loaded](load::Load). Runs are [merged](merge), so that it looks at few.
//! The [history](crate::history) has tables of the same format.

mod block_cache;
mod cached_index;
mod compression;
mod cursor;
mod deleted_spans;
mod file;
mod filter;
mod flush;
mod format;
#[cfg(test)]
mod golden;
mod index;
mod load;
mod loaded_rows;
mod merge;
mod plan;
mod range_tables;
mod readable;
mod salvage;
mod scrub;
mod slots;
mod table;
mod table_list;
mod writer;

pub(crate) use block_cache::BlockCache;
pub use compression::Compression;
pub(crate) use cursor::Cursor;
pub(crate) use deleted_spans::DeletedSpans;
pub use file::{ShardTables, TableProgress, TableRead, TableReadId, TableWrite};
pub(crate) use flush::{Flush, Flushed, Slice, Stop};
pub use format::{INLINE_BYTES, TABLE_BYTES, TableFormat};
pub(crate) use index::TableIndex;
pub(crate) use load::{Load, Loaded, Part, Step, Wanted};
pub use loaded_rows::LoadedRows;
pub(crate) use loaded_rows::page_with_loaded;
pub(crate) use merge::{Merge, NoMerge};
pub(crate) use plan::{COMPACTION_FACTOR, ChangedRows, Overlap, RowsPlan, RowsToPlace};
pub(crate) use range_tables::{MAX_ITEM_TABLES, Obsolete, RangeTables, Run};
pub(crate) use readable::ReadableTables;
pub use salvage::ReadTable;
pub(crate) use salvage::{SalvagedSpan, SalvagedSpans};
pub(crate) use scrub::Scrub;
pub(crate) use slots::{AwaitedProgress, Slot, SlotRoom, TableSlots};
pub(crate) use table::{Damaged, Table, TableRecord, UNREADABLE};
pub(crate) use table_list::TableList;
pub(crate) use writer::{NoSlot, TableWriter};

/// Tables of a checkpoint that are being written, at most. The rest waits, so that a slow disk does
/// not fill the memory.
pub(crate) const MAX_PENDING_TABLES: u64 = 16;
