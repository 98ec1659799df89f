//! The segments of a history that are in no SSTable yet.

use std::{collections::VecDeque, mem, sync::Arc};

use super::{
    large_transactions::LargeTransactions,
    writes::{SortedWrites, Writes},
};
use crate::{config::EngineConfig, memtable::WriteRef};

/// The latest writes, divided into segments that each fill about one SSTable.
#[derive(Debug, Default)]
pub(super) struct WriteLog {
    /// The next flush writes these to SSTables, the oldest first. A segment may have several parts.
    sealed: VecDeque<Arc<SortedWrites>>,
    sealed_bytes: usize,
    open: Writes,
    /// Bytes of the open segment before the present transaction.
    ended_bytes: usize,
    large: LargeTransactions,
}

impl WriteLog {
    pub(super) fn new(open: Writes) -> Self {
        Self { ended_bytes: open.bytes(), open, ..Self::default() }
    }

    pub(super) fn sealed(&self) -> &VecDeque<Arc<SortedWrites>> {
        &self.sealed
    }

    pub(super) fn open(&self) -> &Writes {
        &self.open
    }

    /// Returns all writes as one segment, which has the number of the first.
    pub(super) fn joined(&self) -> Writes {
        let number = self.sealed.front().map_or(self.open.number, |first| first.number);
        let mut joined = Writes::new(number, self.bytes() as usize);
        let sealed = self.sealed.iter().flat_map(|writes| writes.after(0));
        sealed.chain(self.open.iter().map(|(_, write)| write)).for_each(|write| joined.add(write));
        joined
    }

    /// Returns the size of all writes.
    pub(super) fn bytes(&self) -> u64 {
        (self.sealed_bytes + self.open.bytes()) as u64
    }

    #[inline]
    pub(super) fn add(&mut self, write: WriteRef<'_>) {
        self.open.add(write);
    }

    /// Ends a transaction, and seals the segments that it has filled.
    #[inline]
    pub(super) fn end_transaction(&mut self, config: &EngineConfig) {
        // The rest of a slot is for the index, and for what blocks leave unused.
        let max_bytes = config.format.table_bytes / 16 * 15;
        if self.open.bytes() > max_bytes {
            self.divide_transaction(max_bytes, config.format.table_bytes);
        }
        self.ended_bytes = self.open.bytes();
    }

    fn divide_transaction(&mut self, max_bytes: usize, table_bytes: usize) {
        // Sorting leaves one write of each key. In two segments, nothing would show the later one.
        for write in self.open.split_off(self.ended_bytes).after(0) {
            if self.open.bytes() > 0 && self.open.bytes() + write.bytes() > max_bytes {
                // With room for the transaction that overflows the next segment.
                self.seal(max_bytes + max_bytes / 4);
            }
            self.open.add(write);
            if write.bytes() > table_bytes {
                // The numbers of segments measure the size of a history, so each slot takes one.
                self.seal(0);
                self.open.number += (write.bytes() / table_bytes) as u64;
            }
        }
    }

    /// Seals the open segment, and allocates `capacity_bytes` for the next one.
    pub(super) fn seal(&mut self, capacity_bytes: usize) {
        let next = Writes::new(self.open.number + 1, capacity_bytes);
        self.sealed_bytes += self.open.bytes();
        let parts = self.large.separate(mem::replace(&mut self.open, next));
        self.sealed.extend(parts.into_iter().map(Arc::new));
        self.ended_bytes = 0;
    }

    /// Drops the sealed segments below a number, which are in SSTables.
    pub(super) fn release_below(&mut self, number: u64) {
        while let Some(writes) = self.sealed.pop_front_if(|writes| writes.number < number) {
            self.sealed_bytes -= writes.bytes();
        }
    }
}
