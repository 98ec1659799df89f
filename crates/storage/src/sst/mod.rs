//! SSTables: sorted rows in one slot of the file.
//!
//! An SSTable consists of blocks with rows in the order of their keys. Its index follows, which has
//! the checksum of each block. The manifest has the checksum of the index, and the log's own covers
//! the manifest. So a write that was lost, torn or misdirected shows when the block is read. A
//! scrub reads all of them from time to time.
//!
//! A row that exceeds a slot is the last one of its SSTable, which *overflows* into further slots.

mod cached_index;
mod compression;
mod copies;
mod filter;
mod format;
#[cfg(test)]
mod golden;
mod index;
mod scrub;
mod table;
mod table_list;
mod writer;

pub use compression::Compression;
pub(crate) use copies::Copies;
pub(crate) use filter::{KeyBits, filter_hash};
pub use format::{INLINE_BYTES, TABLE_BYTES, TableFormat};
pub(crate) use index::{SsTableIndex, common_prefix};
pub(crate) use scrub::Scrub;
pub use table::Damaged;
pub(crate) use table::{SsTable, SsTableRecord, UNREADABLE};
pub(crate) use table_list::{CHUNK_TABLES, SsTableList};
pub use writer::NoSlot;
pub(crate) use writer::{SsTableWriter, separator};
