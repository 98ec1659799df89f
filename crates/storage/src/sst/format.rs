//! How rows are written to SSTables.

use palisade_wal::SlotLayout;

use super::compression::Compression;

/// Size of a slot in production, in bytes: holds a row with a value of 1 MiB.
pub const TABLE_BYTES: usize = (1 << 20) + (64 << 10);

/// Rows of a range up to this size are in the log, in production, in bytes.
pub const INLINE_BYTES: u64 = 256 << 10;

/// Number of runs that are merged into one in production.
const MERGED_RUNS: usize = 8;

/// Which rows are in SSTables, and how they are written.
#[derive(Clone, Copy, Debug)]
pub struct TableFormat {
    /// Size of a slot in bytes, below 4 MiB. Only a row that exceeds it makes an SSTable longer.
    pub table_bytes: usize,
    /// Target size of a block in bytes, below 8 KiB. A read of a row reads a whole block.
    pub block_bytes: usize,
    /// Rows of one flush are in its record if they take no more than this, in bytes.
    pub inline_bytes: u64,
    /// Number of runs that are merged into one, at least. Must be above 1.
    pub merged_runs: usize,
    /// How blocks are compressed. Each block shows it, so it may differ from earlier ones.
    pub compression: Compression,
}

impl TableFormat {
    /// Returns the format of production, in which a block fills a page of the file.
    pub fn new(compression: Compression, is_encrypted: bool) -> Self {
        let block_bytes = SlotLayout::page_content_bytes(is_encrypted);
        let (table_bytes, inline_bytes) = (TABLE_BYTES, INLINE_BYTES);
        Self { table_bytes, block_bytes, inline_bytes, merged_runs: MERGED_RUNS, compression }
    }
}

impl Default for TableFormat {
    fn default() -> Self {
        Self::new(Compression::None, false)
    }
}
