//! The part of the staged chunks in a flush.

use std::{collections::VecDeque, mem, sync::Arc};

use bytes::Bytes;

use super::{Staged, table::ChunkTable, writer::ChunkWriter};
use crate::{
    disk::{Disk, Slot},
    format::SharedItem,
    sst::SsTable,
};

/// Adding a piece takes about as long as copying this many bytes, and its own.
const PIECE_COST_BYTES: usize = 128;

const HAS_SLOTS: &str = "the slots of the chunks are reserved";

/// The staged chunks as of the beginning of a flush.
#[derive(Debug)]
pub(crate) struct ChunkFlush {
    /// `None` once all SSTables are queued, or if the dirty chunks stay in the record.
    writer: Option<ChunkWriter>,
    /// The chunks that are not written yet, how far the first one is, and the bytes that are left.
    left: VecDeque<(u64, Bytes)>,
    offset: usize,
    left_bytes: u64,
    written: Vec<ChunkTable>,
    /// The items of the record, their size, and the SSTables that they list.
    items: Vec<SharedItem>,
    record_bytes: u64,
    tables: Vec<Arc<SsTable>>,
    /// Number of the slots that were released before it began.
    released: usize,
}

impl ChunkFlush {
    /// Begins a flush. `writer` must have reserved the [`Staged::needed_slots`]. Without one, the
    /// dirty chunks go to the record.
    pub(crate) fn begin(staged: &mut Staged, writer: Option<ChunkWriter>) -> Self {
        let taken = writer.as_ref().map(|_| mem::take(&mut staged.dirty)).unwrap_or_default();
        let flush = Self {
            writer,
            left: taken.iter().map(|(id, chunk)| (id, chunk.clone())).collect(),
            offset: 0,
            left_bytes: taken.iter().map(|(_, chunk)| chunk.len() as u64).sum(),
            written: Vec::new(),
            items: staged.to_items(),
            record_bytes: staged.record_bytes(),
            tables: staged.tables().cloned().collect(),
            released: staged.released.len(),
        };
        staged.flushing = taken;
        flush
    }

    /// Returns true until all SSTables are queued.
    pub(crate) fn is_writing(&self) -> bool {
        self.writer.is_some()
    }

    pub(crate) fn left_bytes(&self) -> u64 {
        self.left_bytes
    }

    /// Returns the size of the items, once all SSTables are queued.
    pub(crate) fn record_bytes(&self) -> u64 {
        self.record_bytes
    }

    /// Returns the SSTables that the items list.
    pub(crate) fn tables(&self) -> &[Arc<SsTable>] {
        &self.tables
    }

    /// Writes about `max_bytes` bytes of the chunks. Returns the cost in bytes that are copied.
    pub(crate) fn advance(&mut self, max_bytes: usize, disk: &mut Disk) -> usize {
        let (writer, mut cost) = (self.writer.as_mut().expect("chunks are left"), 0);
        while cost < max_bytes
            && let Some((id, chunk)) = self.left.front()
        {
            let bytes = writer.push_piece(*id, chunk, self.offset, disk).expect(HAS_SLOTS);
            cost += bytes + PIECE_COST_BYTES;
            self.left_bytes -= bytes as u64;
            self.offset += bytes;
            if self.offset == chunk.len() {
                self.left.pop_front();
                self.offset = 0;
            }
        }
        if let Some(writer) = self.writer.take_if(|_| self.left.is_empty()) {
            self.written = writer.finish(disk).expect(HAS_SLOTS);
            for written in &self.written {
                self.items.push(written.to_item());
                self.record_bytes += written.record_bytes();
                self.tables.push(written.table.clone());
            }
        }
        cost
    }

    /// Returns the items of the record, once. The SSTables must be durable: their chunks leave the
    /// memory.
    pub(crate) fn take_items(&mut self, staged: &mut Staged) -> Vec<SharedItem> {
        assert!(!self.is_writing(), "a record lacks chunks that were not written");
        let still_staged = mem::take(&mut staged.flushing);
        for mut table in self.written.drain(..) {
            table.ids.retain(|id| still_staged.get(*id).is_some());
            staged.add_table(table);
        }
        mem::take(&mut self.items)
    }

    /// Leaves the chunks to the next flush.
    pub(crate) fn abandon(self, staged: &mut Staged) {
        // No record lists its SSTables, so their slots are free at once.
        drop(self.written);
        staged.dirty.append(mem::take(&mut staged.flushing));
    }

    /// Ends a flush whose record is in the log. Returns the slots that the record does not list.
    pub(crate) fn end(self, staged: &mut Staged) -> impl Iterator<Item = Arc<Slot>> {
        staged.released.drain(..self.released)
    }
}
