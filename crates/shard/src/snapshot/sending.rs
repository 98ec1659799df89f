//! A snapshot that is being sent to another replica.

use std::collections::VecDeque;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_replication::SnapshotPart;
use palisade_storage::{Damaged, Disk, Engine, Export, FetchedRows, TableReadId, Wanted};

use super::{checkpoint::SnapshotInProgress, fragments::Fragmenter};
use crate::protocol::messages::SnapshotMessage;

/// Parts for one replica that are being read, or are not acknowledged.
pub(super) const WINDOW_PARTS: usize = 4;

/// The parts in flight are not late before a link or a receiver with this rate would have taken
/// them in. Otherwise the copies would queue there, and delay the next parts ever more.
pub(super) const SLOWEST_BYTES_PER_US: u64 = 4;

/// What follows the first part of a snapshot.
#[derive(Debug)]
pub(crate) enum Content {
    /// Nothing. The acknowledgement shows that the receiver is live and needs a snapshot, so a
    /// checkpoint for it is not in vain.
    Probe,
    /// The SSTables of staged chunks, then the items of the reader, with all rows.
    Rows(Export),
    /// The SSTables of rows or of a history, then the items of the reader.
    Tables(Export),
}

/// The state of a transfer at its sender.
#[derive(Debug)]
pub(crate) struct Sending {
    stream: u64,
    snapshot: SnapshotInProgress,
    content: Content,
    /// SSTables that are read and not sent.
    tables: Fragmenter,
    /// Parts that are sent and not acknowledged.
    in_flight: VecDeque<SnapshotPart>,
    resend_due_us: u64,
    /// The time of the first resend since the last acknowledgement.
    late_since_us: Option<u64>,
    /// True while it waits for rows that are not in memory.
    is_waiting: bool,
}

/// How a transfer continues.
#[derive(Debug, Default)]
pub(crate) struct NextParts {
    pub(crate) parts: Vec<SnapshotMessage>,
    /// Rows that must be fetched first.
    pub(crate) wanted: Option<Wanted>,
}

impl Sending {
    pub(crate) fn new(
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
            tables: Fragmenter::default(),
            in_flight: VecDeque::from([head]),
            resend_due_us,
            late_since_us: None,
            is_waiting: false,
        }
    }

    pub(crate) fn stream(&self) -> u64 {
        self.stream
    }

    /// Returns the index of the last entry that the snapshot covers.
    pub(crate) fn index(&self) -> u64 {
        self.snapshot.index
    }

    /// Returns the timestamp whose versions must be kept.
    pub(crate) fn protected_ts(&self) -> Timestamp {
        self.snapshot.reader.protected_ts()
    }

    /// Returns for how long it has resent parts without an acknowledgement, in microseconds.
    pub(crate) fn unanswered_us(&self, now_us: u64) -> u64 {
        self.late_since_us.map_or(0, |since_us| now_us - since_us)
    }

    /// Handles the acknowledgement of the first `parts` parts. Returns true if one was in flight.
    pub(crate) fn acknowledge(&mut self, parts: u32, resend_due_us: u64) -> bool {
        self.late_since_us = None;
        let before = self.in_flight.len();
        while self.in_flight.pop_front_if(|part| part.part < parts).is_some() {
            self.resend_due_us = resend_due_us;
        }
        self.in_flight.len() < before
    }

    /// Passes the parts in flight to `send` if their acknowledgement is late.
    pub(crate) fn resend_if_due(
        &mut self,
        now_us: u64,
        interval_us: u64,
        mut send: impl FnMut(SnapshotMessage),
    ) {
        let bytes: u64 = self.in_flight.iter().map(|part| part.payload.len() as u64).sum();
        let transmission_us = bytes / SLOWEST_BYTES_PER_US;
        if now_us < self.resend_due_us + transmission_us {
            return;
        }
        self.resend_due_us = now_us + interval_us;
        if self.is_waiting || self.in_flight.is_empty() {
            return;
        }
        self.late_since_us.get_or_insert(now_us);
        for part in &self.in_flight {
            send(SnapshotMessage::Part { stream: self.stream, part: part.clone() });
        }
    }

    pub(crate) fn is_answered_probe(&self) -> bool {
        matches!(self.content, Content::Probe) && self.in_flight.is_empty()
    }

    pub(crate) fn has_requested(&self, id: TableReadId) -> bool {
        self.export().is_some_and(|export| export.has_requested(id))
    }

    fn pending_reads(&self) -> usize {
        self.export().map_or(0, Export::pending_reads)
    }

    fn export(&self) -> Option<&Export> {
        match &self.content {
            Content::Probe => None,
            Content::Rows(export) | Content::Tables(export) => Some(export),
        }
    }

    pub(crate) fn next_parts(
        &mut self,
        engine: &Engine,
        fetched: Option<FetchedRows>,
        disk: &mut Disk,
    ) -> NextParts {
        let mut next = NextParts::default();
        if let Some(fetched) = fetched {
            self.snapshot.reader.take_in(fetched);
            self.is_waiting = false;
        }
        while self.in_flight.len() + self.pending_reads() < WINDOW_PARTS
            && !self.snapshot.finished
            && !self.is_waiting
        {
            if let Some(message) = self.send_table() {
                next.parts.push(message);
                continue;
            }
            if let Content::Rows(export) | Content::Tables(export) = &mut self.content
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

    /// Takes in a table that was read, and returns the next part. Its receiver checks the rows.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if the disk can't read it, or if a checksum is wrong.
    pub(crate) fn table_was_read(
        &mut self,
        id: TableReadId,
        read: Option<Bytes>,
        resend_due_us: u64,
    ) -> Result<SnapshotMessage, Damaged> {
        if self.in_flight.is_empty() {
            self.resend_due_us = resend_due_us;
        }
        let (Content::Rows(export) | Content::Tables(export)) = &mut self.content else {
            unreachable!("it has requested it")
        };
        self.tables.push(export.complete_read(id, read)?);
        Ok(self.send_table().expect("a table was read"))
    }

    fn send_table(&mut self) -> Option<SnapshotMessage> {
        let part = self.snapshot.part_with(self.tables.pop()?);
        Some(self.send(part))
    }

    fn send(&mut self, part: SnapshotPart) -> SnapshotMessage {
        self.in_flight.push_back(part.clone());
        SnapshotMessage::Part { stream: self.stream, part }
    }
}
