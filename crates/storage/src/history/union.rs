//! Rewrites the segments of neighbouring histories as those of one.
//!
//! Both may have inherited the same segment from an ancestor. Each contributes only the writes
//! within its own bounds, so the union has every write once.

use std::{cmp::Reverse, collections::VecDeque};

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_wire::Span;

use super::{
    flush::HistoryFlush,
    parts::{Base, Segment},
    write_log::WriteLog,
    writes::Writes,
};
use crate::{
    config::EngineConfig,
    disk::{Disk, Ticket},
    fault::StorageFault,
    format::WriteRef,
    manifest::Manifest,
    sst::{Damaged, NoSlot, SsTableIndex, UNREADABLE},
};

/// Copying and sorting a write takes about as long as copying this many bytes, and its own.
const WRITE_BYTES: usize = 128;

/// A union in progress. It holds one SSTable of its input, and about one of its output.
#[derive(Debug)]
pub(crate) struct HistoryUnion {
    /// The union serves reads from this timestamp on.
    first_ts: Timestamp,
    /// The segments that are left, each with the bounds of its history. The oldest one is last.
    inputs: Vec<(Segment, Span)>,
    next_input: Input,
    /// The writes of the open segments, which follow those.
    open_inputs: Option<Writes>,
    log: WriteLog,
    flush: Option<HistoryFlush>,
    written: VecDeque<Segment>,
    config: EngineConfig,
}

#[derive(Debug)]
enum Input {
    Unread,
    Reading,
    Read { content: Bytes, index: SsTableIndex, next_block: usize },
}

impl HistoryUnion {
    pub(crate) fn new(first_ts: Timestamp, config: EngineConfig) -> Self {
        Self {
            first_ts,
            inputs: Vec::new(),
            next_input: Input::Unread,
            open_inputs: None,
            log: WriteLog::default(),
            flush: None,
            written: VecDeque::new(),
            config,
        }
    }

    pub(super) fn first_ts(&self) -> Timestamp {
        self.first_ts
    }

    /// Adds the segments of a history with these bounds, before the first step.
    pub(super) fn add_inputs<'a>(
        &mut self,
        segments: impl Iterator<Item = &'a Segment>,
        open: &Writes,
        bounds: &Span,
    ) {
        self.inputs.extend(segments.map(|segment| (segment.clone(), bounds.clone())));
        self.inputs.sort_by_key(|(segment, _)| Reverse(segment.period.last_ts));
        let writes = open.iter().filter_map(|(_, write)| write.within(bounds));
        writes.for_each(|write| self.open_inputs.get_or_insert_default().add(write));
    }

    /// Adds a write that no input has.
    pub(crate) fn add(&mut self, write: WriteRef<'_>) {
        append(write, &mut self.log, &self.config);
    }

    /// Returns true if [`HistoryUnion::copy_next`] has something to do.
    pub(crate) fn has_input(&self) -> bool {
        !self.inputs.is_empty() || self.open_inputs.is_some()
    }

    /// Copies the writes of one block, or at last those of the open segments. Returns the cost in
    /// bytes that are copied, or `None` if it waits for a read.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if the checksum of the block is wrong.
    pub(crate) fn copy_next(
        &mut self,
        ticket: Ticket,
        disk: &mut Disk,
    ) -> Result<Option<usize>, Damaged> {
        let (log, config) = (&mut self.log, &self.config);
        let Some((Segment { table, .. }, bounds)) = self.inputs.last() else {
            let open = self.open_inputs.take().unwrap_or_default();
            return Ok(Some(open.iter().map(|(_, write)| append(write, log, config)).sum()));
        };
        if matches!(self.next_input, Input::Unread) {
            disk.read(ticket, [table.whole_part(0)], false);
            self.next_input = Input::Reading;
        }
        let Input::Read { content, index, next_block } = &mut self.next_input else {
            return Ok(None);
        };
        let block = table.block(index, (*next_block, 0), content, Planted::default())?;
        let (mut cost, keeps_all) =
            (block.len(), config.planted.is(StorageFault::MergeForeignWrites));
        for write in table.writes(&block) {
            let write = if keeps_all { Some(write?) } else { write?.within(bounds) };
            cost += write.map_or(0, |write| append(write, log, config));
        }
        *next_block += 1;
        if *next_block == index.blocks() {
            self.inputs.pop();
            self.next_input = Input::Unread;
        }
        Ok(Some(cost))
    }

    /// Takes in the SSTable that was read, or `None` if the disk can't read it.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if it can't be read, or if the checksum of its index is wrong.
    pub(crate) fn read(&mut self, read: Option<Bytes>) -> Result<(), Damaged> {
        let (Segment { table, .. }, _) = self.inputs.last().expect("it is being read");
        let content = read.ok_or(table.damaged(UNREADABLE))?;
        let index = table.decode_index(Some(content.slice(table.extent.data_bytes as usize..)))?;
        self.next_input = Input::Read { content, index, next_block: 0 };
        Ok(())
    }

    /// Returns true if [`HistoryUnion::write`] has something to do.
    pub(crate) fn has_full_segment(&self) -> bool {
        !self.log.sealed().is_empty()
    }

    /// Writes full segments to SSTables, like [`HistoryFlush::advance`].
    pub(crate) fn write(&mut self, max_bytes: usize, disk: &mut Disk) -> Result<usize, NoSlot> {
        let flush = self.flush.get_or_insert_with(|| {
            let open = Writes::new(self.log.open().number, 0);
            HistoryFlush::new(self.log.sealed().clone(), &open, None, self.config.format)
        });
        let cost = flush.advance(max_bytes, disk)?;
        if let Some(mut flush) = self.flush.take_if(|flush| flush.is_done()) {
            self.written.extend(flush.take_written().0);
            self.log.release_below(flush.open_number());
        }
        Ok(cost)
    }

    /// Returns the base with these rows, the segments in SSTables, and the others.
    pub(super) fn finish(self, rows: Manifest) -> (Base, VecDeque<Segment>, WriteLog) {
        (Base::new(self.first_ts, 0, rows, None), self.written, self.log)
    }
}

/// Returns the cost in bytes that are copied.
fn append(write: WriteRef<'_>, log: &mut WriteLog, config: &EngineConfig) -> usize {
    log.add(write);
    log.end_transaction(config);
    WRITE_BYTES + write.bytes()
}
