//! Rewrites the segments of neighbouring histories as those of one.
//!
//! Both may have inherited the same segment from an ancestor. Each contributes only the writes
//! within its own bounds, so the union has every write once.
//!
//! The writes that only a pin needs come first, in segments of their own.

use std::{cmp::Reverse, collections::VecDeque, ops::RangeInclusive};

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_wire::Span;

use super::{flush::HistoryFlush, parts::Segment, write_log::WriteLog, writes::Writes};
use crate::{
    config::EngineConfig,
    disk::{Disk, Ticket},
    fault::StorageFault,
    memtable::WriteRef,
    sst::{Damaged, NoSlot, SsTableIndex, UNREADABLE},
};

/// Copying and sorting a write takes about as long as copying this many bytes, and its own.
const WRITE_BYTES: usize = 128;

/// A union in progress. It holds one SSTable of its input, and about one of its output.
#[derive(Debug)]
pub(crate) struct HistoryUnion {
    /// The union serves reads from this timestamp on.
    first_ts: Timestamp,
    /// The earlier timestamps that its pin serves.
    pinned: Option<RangeInclusive<Timestamp>>,
    /// The first segment after those that only the pin needs.
    first_segment: u64,
    /// The segments that are left. The next one is last.
    inputs: Vec<InputSegment>,
    next_input: Input,
    /// The writes of the open segments, which follow those.
    open_inputs: Option<Writes>,
    log: WriteLog,
    flush: Option<HistoryFlush>,
    written: VecDeque<Segment>,
    config: EngineConfig,
}

#[derive(Debug)]
struct InputSegment {
    segment: Segment,
    /// The bounds of its history.
    bounds: Span,
    is_only_pinned: bool,
}

#[derive(Debug)]
enum Input {
    Unread,
    Reading,
    Read { content: Bytes, index: SsTableIndex, next_block: usize },
}

impl HistoryUnion {
    pub(crate) fn new(
        first_ts: Timestamp,
        pinned: Option<RangeInclusive<Timestamp>>,
        config: EngineConfig,
    ) -> Self {
        Self {
            first_ts,
            pinned,
            first_segment: 0,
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

    /// Returns the timestamp and the first segment of each base. That of the pin comes first.
    pub(crate) fn bases(&self) -> impl Iterator<Item = (Timestamp, u64)> + use<> {
        let pinned = self.pinned.as_ref().map(|pinned| (*pinned.start(), 0));
        pinned.into_iter().chain([(self.first_ts, self.first_segment)])
    }

    /// Returns the highest timestamp that the pin serves, if there is one.
    pub(super) fn pinned_ts(&self) -> Option<Timestamp> {
        self.pinned.as_ref().map(|pinned| *pinned.end())
    }

    /// Adds the segments of a history with these bounds, before the first step. Only the pin may
    /// need those below `first_segment`.
    pub(super) fn add_inputs<'a>(
        &mut self,
        segments: impl Iterator<Item = &'a Segment>,
        first_segment: u64,
        open: &Writes,
        bounds: &Span,
    ) {
        for segment in segments.cloned() {
            let is_only_pinned = segment.number < first_segment;
            if !is_only_pinned || self.pinned_ts().is_some_and(|ts| segment.period.first_ts <= ts) {
                self.inputs.push(InputSegment { segment, bounds: bounds.clone(), is_only_pinned });
            }
        }
        self.inputs.sort_by_key(|it| (it.is_only_pinned, Reverse(it.segment.period.last_ts)));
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
        let Some(InputSegment { segment: Segment { table, .. }, bounds, .. }) = self.inputs.last()
        else {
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
            self.end_input();
        }
        Ok(Some(cost))
    }

    fn end_input(&mut self) {
        self.next_input = Input::Unread;
        let was_pinned = self.inputs.pop().is_some_and(|it| it.is_only_pinned);
        if was_pinned && self.inputs.last().is_none_or(|next| !next.is_only_pinned) {
            self.seal();
            self.first_segment = self.log.open().number;
        }
    }

    fn seal(&mut self) {
        if self.log.open().bytes() > 0 {
            self.log.seal(0);
        }
    }

    /// Takes in the SSTable that was read, or `None` if the disk can't read it.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if it can't be read, or if the checksum of its index is wrong.
    pub(crate) fn read(&mut self, read: Option<Bytes>) -> Result<(), Damaged> {
        let table = &self.inputs.last().expect("it is being read").segment.table;
        let content = read.ok_or(table.damaged(UNREADABLE))?;
        let index = table.decode_index(Some(content.slice(table.extent.data_bytes as usize..)))?;
        self.next_input = Input::Read { content, index, next_block: 0 };
        Ok(())
    }

    /// Returns true if [`HistoryUnion::write`] has something to do.
    pub(crate) fn has_full_segment(&self) -> bool {
        !self.log.sealed().is_empty()
    }

    /// Returns the size of the largest full segment.
    pub(crate) fn max_segment_bytes(&self) -> usize {
        self.log.sealed().iter().map(|segment| segment.bytes()).max().unwrap_or(0)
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

    /// Returns the segments in SSTables, and the others.
    pub(super) fn finish(mut self) -> (VecDeque<Segment>, WriteLog) {
        // A later base reads the segment that is open at its flush. That must not have a version
        // whose replacement is in an earlier segment, but these writes are not in the log's order.
        self.seal();
        (self.written, self.log)
    }
}

/// Returns the cost in bytes that are copied.
fn append(write: WriteRef<'_>, log: &mut WriteLog, config: &EngineConfig) -> usize {
    log.add(write);
    log.end_transaction(config);
    WRITE_BYTES + write.bytes()
}
