//! Production's file of the SSTables, with reads that take no virtual time.
//!
//! Other threads read the file. If the nodes went on meanwhile, the scheduler would decide
//! how many turns, heartbeats and timeouts pass during a read.

use std::{collections::VecDeque, thread};

use bytes::Bytes;
use palisade_shard::{ShardTables, TABLE_BYTES, TableProgress, TableRead, TableReadId, TableWrite};
use palisade_wal::{DataDir, FileSize, SlotLayout, TableFile, WalError};

/// A part that was read, as [`ShardTables::take_read`] returns it.
type ReadResult = Result<Option<(TableReadId, Option<Bytes>)>, WalError>;

/// Waits for each read, so the next turn finds all results, in the order of the reads.
pub(crate) struct BlockingTables {
    file: TableFile<TableReadId>,
    results: VecDeque<ReadResult>,
}

impl BlockingTables {
    /// Opens the file of the first shard. Only the calling thread may read it.
    pub(crate) fn open(dir: &DataDir) -> Result<Self, WalError> {
        let (layout, reader) = (SlotLayout::new(TABLE_BYTES, 0, None), thread::current());
        let file = TableFile::open_in(dir, 0, layout, u64::MAX, move || reader.unpark())?;
        Ok(Self { file, results: VecDeque::new() })
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.file.is_busy()
    }
}

impl ShardTables for BlockingTables {
    fn read(&mut self, read: TableRead) {
        ShardTables::read(&mut self.file, read);
        while !self.file.has_read() {
            thread::park();
        }
        self.results.push_back(self.file.take_read());
    }

    fn take_read(&mut self) -> ReadResult {
        self.results.pop_front().unwrap_or(Ok(None))
    }

    fn read_due_us(&self) -> Option<u64> {
        (!self.results.is_empty()).then_some(0)
    }

    fn write(&mut self, write: TableWrite) {
        ShardTables::write(&mut self.file, write);
    }

    fn sync(&mut self) {
        self.file.sync();
    }

    fn progress(&mut self) -> Result<TableProgress, WalError> {
        ShardTables::progress(&mut self.file)
    }

    fn reserve(&mut self, slots: u32) {
        self.file.reserve(slots);
    }

    fn shrink(&mut self, slots: u32) {
        self.file.shrink(slots);
    }

    fn size(&self) -> FileSize {
        self.file.size()
    }

    fn retry(&mut self) {
        self.file.retry();
    }
}
