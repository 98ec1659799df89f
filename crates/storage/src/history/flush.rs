//! Writes the sealed segments of a history to SSTables, for a flush.

use std::{collections::VecDeque, iter, mem, sync::Arc};

use bytes::{Bytes, BytesMut};
use palisade_clock::Timestamp;

use super::{
    parts::Segment,
    writes::{SortedWrites, Writes},
};
use crate::{
    disk::Disk,
    format::WRITE_KEY_AT,
    memtable::WriteRef,
    sst::{NoSlot, SsTableWriter, TableFormat},
};

/// Finding a write takes about as long as copying this many bytes.
const WRITE_BYTES: usize = 64;

/// The history as of the beginning of a flush.
#[derive(Debug)]
pub(crate) struct HistoryFlush {
    /// The segments that are not written yet, and how far the first one is.
    left: VecDeque<Arc<SortedWrites>>,
    position: usize,
    writer: SsTableWriter,
    written: Vec<Segment>,
    /// The number of the open segment, and its items.
    open: (u64, Vec<Bytes>),
    /// The timestamp of the flush, if it is to be a base.
    base_ts: Option<Timestamp>,
}

impl HistoryFlush {
    pub(super) fn new(
        sealed: VecDeque<Arc<SortedWrites>>,
        open: &Writes,
        base_ts: Option<Timestamp>,
        format: TableFormat,
    ) -> Self {
        Self {
            left: sealed,
            position: 0,
            writer: SsTableWriter::new(format),
            written: Vec::new(),
            open: (open.number, open.to_items()),
            base_ts,
        }
    }

    /// Returns true once all segments are written.
    pub(crate) fn is_done(&self) -> bool {
        self.left.is_empty()
    }

    /// Writes the next writes. The step costs about as much as copying `max_bytes` bytes. Returns
    /// what it has cost.
    ///
    /// # Errors
    ///
    /// [`NoSlot`] if the file is full. The flush must be abandoned.
    pub(crate) fn advance(&mut self, max_bytes: usize, disk: &mut Disk) -> Result<usize, NoSlot> {
        let mut cost = 0;
        while let Some(segment) = self.left.front() {
            for (write, encoded) in segment.encoded_after(self.position) {
                if cost >= max_bytes {
                    return Ok(cost);
                }
                let key = if write.is_span { &[] } else { write.key };
                let put = |out: &mut BytesMut| out.extend_from_slice(encoded);
                self.writer.push_item((key, WRITE_KEY_AT), (encoded.len(), put), disk)?;
                cost += encoded.len() + WRITE_BYTES;
                self.position += 1;
            }
            let SortedWrites { number, period, .. } = **segment;
            for table in self.writer.finish(disk)?.iter() {
                // Most segments are never read.
                table.index.clear();
                self.written.push(Segment::new(number, period, table.clone()));
            }
            self.left.pop_front();
            self.position = 0;
        }
        Ok(cost)
    }

    pub(super) fn take_written(&mut self) -> (Vec<Segment>, Option<Timestamp>) {
        assert!(self.is_done(), "a checkpoint names segments that were not written");
        (mem::take(&mut self.written), self.base_ts.take())
    }

    pub(super) fn open_number(&self) -> u64 {
        self.open.0
    }

    /// Leaves out the writes of the open segment: a planted fault.
    pub(crate) fn forget_open_writes(&mut self) {
        self.open.1.truncate(1);
    }

    /// Returns the writes of the open segment. They follow the item with its number.
    pub(super) fn open_writes(&self) -> impl Iterator<Item = WriteRef<'_>> {
        let pieces = self.open.1.iter().skip(1).map(|piece| &piece[..]);
        pieces.flat_map(|mut piece| iter::from_fn(move || WriteRef::take(&mut piece)))
    }

    /// Returns the items of the open segment.
    pub(super) fn open_items(&self) -> Vec<Bytes> {
        self.open.1.clone()
    }
}
