//! A snapshot that is being sent to another replica.

use std::collections::VecDeque;

use bytes::Bytes;
use palisade_replication::SnapshotPart;
use palisade_storage::{Damaged, Disk, Engine, Export, LoadedRows, TableReadId, Wanted};

use super::checkpoint::SnapshotInProgress;
use crate::protocol::messages::SnapshotMessage;

/// Parts for one replica that are being read, or are not acknowledged.
pub(super) const WINDOW_PARTS: usize = 4;

/// What follows the first part of a snapshot.
#[derive(Debug)]
pub(crate) enum Content {
    /// Nothing. The acknowledgement shows that the receiver is live and needs a snapshot, so a
    /// checkpoint for it is not in vain.
    Probe,
    /// The items of the reader, with all rows.
    Rows,
    /// SSTables, then the items of the reader.
    Tables(Export),
}

/// The state of a transfer at its sender.
#[derive(Debug)]
pub(super) struct Sending {
    pub(super) stream: u64,
    pub(super) snapshot: SnapshotInProgress,
    content: Content,
    /// Parts that are sent and not acknowledged.
    pub(super) in_flight: VecDeque<SnapshotPart>,
    pub(super) resend_due_us: u64,
    pub(super) resends: u32,
    /// True while it waits for rows that are not in memory.
    pub(super) is_waiting: bool,
}

/// How a transfer continues.
#[derive(Debug, Default)]
pub(crate) struct NextParts {
    pub(crate) parts: Vec<SnapshotMessage>,
    /// Rows that must be loaded first.
    pub(crate) wanted: Option<Wanted>,
}

impl Sending {
    pub(super) fn new(
        stream: u64,
        head: SnapshotPart,
        snapshot: SnapshotInProgress,
        content: Content,
        resend_due_us: u64,
    ) -> Self {
        Self {
            stream,
            snapshot,
            content,
            in_flight: VecDeque::from([head]),
            resend_due_us,
            resends: 0,
            is_waiting: false,
        }
    }

    pub(super) fn is_answered_probe(&self) -> bool {
        matches!(self.content, Content::Probe) && self.in_flight.is_empty()
    }

    pub(super) fn has_requested(&self, id: TableReadId) -> bool {
        matches!(&self.content, Content::Tables(export) if export.has_requested(id))
    }

    fn pending_reads(&self) -> usize {
        if let Content::Tables(export) = &self.content { export.pending_reads() } else { 0 }
    }

    pub(super) fn next_parts(
        &mut self,
        engine: &Engine,
        loaded: Option<LoadedRows>,
        disk: &mut Disk,
    ) -> NextParts {
        let mut next = NextParts::default();
        if let Some(loaded) = loaded {
            self.snapshot.reader.take_in(loaded);
            self.is_waiting = false;
        }
        while self.in_flight.len() + self.pending_reads() < WINDOW_PARTS
            && !self.snapshot.finished
            && !self.is_waiting
        {
            if let Content::Tables(export) = &mut self.content
                && export.read_next(disk)
            {
                continue;
            }
            if matches!(self.content, Content::Probe) || self.pending_reads() > 0 {
                break;
            }
            match self.snapshot.next(engine) {
                Ok(part) => next.parts.push(self.send(part)),
                Err(wanted) => (self.is_waiting, next.wanted) = (true, Some(wanted)),
            }
        }
        next
    }

    /// Returns the part with a table that was read. Its receiver checks the rows.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if the disk can't read it, or if a checksum is wrong.
    pub(super) fn table_was_read(
        &mut self,
        id: TableReadId,
        read: Option<Bytes>,
    ) -> Result<SnapshotMessage, Damaged> {
        let Content::Tables(export) = &mut self.content else {
            unreachable!("it has requested it")
        };
        let part = self.snapshot.part_with(export.complete_read(id, read)?);
        Ok(self.send(part))
    }

    fn send(&mut self, part: SnapshotPart) -> SnapshotMessage {
        self.in_flight.push_back(part.clone());
        SnapshotMessage::Part { stream: self.stream, part }
    }
}
