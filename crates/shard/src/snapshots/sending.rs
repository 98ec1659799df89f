//! A snapshot that is being sent to another replica.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use bytes::{BufMut, Bytes, BytesMut};
use palisade_replication::SnapshotPart;

use crate::{
    checkpoint::SnapshotInProgress,
    messages::SnapshotMessage,
    snapshot_items::TABLE,
    state_machine::StateMachine,
    tables::{Damaged, Loaded, Part, RangeTables, Table, UNREADABLE, Wanted},
};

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
    /// These tables by their slots, then the items of the reader. `load` identifies their reads.
    Tables { load: u64, left: BTreeMap<u32, Arc<Table>> },
}

/// The state of a transfer at its sender.
#[derive(Debug)]
pub(super) struct Sending {
    pub(super) stream: u64,
    pub(super) snapshot: SnapshotInProgress,
    content: Content,
    /// The tables that are being read, by their slots.
    reading: BTreeMap<u32, Arc<Table>>,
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
    /// Tables that must be read first, each with the number of its load.
    pub(crate) reads: Vec<(u64, Part)>,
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
            reading: BTreeMap::new(),
            in_flight: VecDeque::from([head]),
            resend_due_us,
            resends: 0,
            is_waiting: false,
        }
    }

    pub(super) fn is_answered_probe(&self) -> bool {
        matches!(self.content, Content::Probe) && self.in_flight.is_empty()
    }

    pub(super) fn has_load(&self, number: u64) -> bool {
        matches!(self.content, Content::Tables { load, .. } if load == number)
    }

    pub(super) fn next_parts(
        &mut self,
        state: &StateMachine,
        tables: &Arc<RangeTables>,
        loaded: Option<Loaded>,
    ) -> NextParts {
        let mut next = NextParts::default();
        if let Some(loaded) = loaded {
            self.snapshot.reader.take_in(loaded, tables);
            self.is_waiting = false;
        }
        while self.in_flight.len() + self.reading.len() < WINDOW_PARTS
            && !self.snapshot.finished
            && !self.is_waiting
        {
            if let Content::Tables { load, left } = &mut self.content
                && let Some((slot, table)) = left.pop_first()
            {
                let bytes = u32::try_from(table.extent.bytes()).expect("it fits its slot");
                next.reads.push((*load, Part { table: slot, slot, offset: 0, bytes }));
                self.reading.insert(slot, table);
            } else if matches!(self.content, Content::Probe) || !self.reading.is_empty() {
                break;
            } else {
                match self.snapshot.next(state, tables) {
                    Ok(part) => next.parts.push(self.send(part)),
                    Err(wanted) => (self.is_waiting, next.wanted) = (true, Some(wanted)),
                }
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
        slot: u32,
        read: Option<Bytes>,
    ) -> Result<SnapshotMessage, Damaged> {
        let table = self.reading.remove(&slot).expect("each table is read once");
        let content = read.ok_or(table.damaged(UNREADABLE))?;
        table.verify_checksums(&content)?;
        let mut name = BytesMut::new();
        table.encode(&mut name);
        let field_bytes = name.len() + content.len();
        let mut payload = BytesMut::with_capacity(5 + field_bytes);
        payload.put_u8(TABLE);
        payload.put_u32_le(u32::try_from(field_bytes).expect("a table is far below 4 GiB"));
        payload.extend_from_slice(&name);
        payload.extend_from_slice(&content);
        let part = self.snapshot.part_with(payload.freeze());
        Ok(self.send(part))
    }

    fn send(&mut self, part: SnapshotPart) -> SnapshotMessage {
        self.in_flight.push_back(part.clone());
        SnapshotMessage::Part { stream: self.stream, part }
    }
}
