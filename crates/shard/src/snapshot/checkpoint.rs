//! Snapshots that are being read, and the checkpoints that they become in the log.

use bytes::Bytes;
use palisade_replication::SnapshotPart;
use palisade_storage::{Engine, Wanted};
use palisade_wire::PeerAddress;

use super::reader::StateReader;
use crate::{protocol::messages::SnapshotMessage, state::Built};

/// The other replica of a transfer, and the number of its stream.
pub(crate) type Transfer = (PeerAddress, u64);

/// A snapshot that is being read, part by part.
#[derive(Debug)]
pub(crate) struct SnapshotInProgress {
    pub(crate) index: u64,
    term: u64,
    next_part: u32,
    pub(crate) reader: StateReader,
    pub(crate) finished: bool,
}

/// A checkpoint in progress: first the engine flushes, then the record goes to the log.
#[derive(Debug)]
pub(crate) struct Checkpoint {
    pub(crate) snapshot: SnapshotInProgress,
    /// The replicas that receive a snapshot once the tables are durable.
    pub(crate) receivers: Vec<PeerAddress>,
    /// True once part 0 is in the log.
    pub(crate) has_head: bool,
    /// `None` for a checkpoint of the replica's own state.
    pub(crate) received: Option<Received>,
}

/// A received snapshot. It replaces the state when its record is complete.
#[derive(Debug)]
pub(crate) struct Received {
    pub(crate) transfer: Transfer,
    /// Number of its parts.
    pub(crate) parts: u32,
    /// Part 0, the protocol's own.
    pub(crate) head: SnapshotPart,
    pub(crate) built: Built,
    /// The disk's first this many writes must be durable before the record is written.
    pub(crate) table_writes: u64,
}

impl SnapshotInProgress {
    /// Starts reading a snapshot. `head` is its part 0, the protocol's own.
    pub(crate) fn new(head: &SnapshotPart, reader: StateReader) -> Self {
        let SnapshotPart { index, term, .. } = *head;
        Self { index, term, next_part: 1, reader, finished: false }
    }

    /// Returns the next part.
    ///
    /// # Errors
    ///
    /// The rows that come next, if they are not in memory.
    pub(crate) fn next(&mut self, engine: &Engine) -> Result<SnapshotPart, Wanted> {
        let (payload, last) = self.reader.next_part(engine)?;
        self.finished = last;
        Ok(SnapshotPart { last, ..self.part_with(payload) })
    }

    /// Returns the next part, with items that precede those of the reader.
    pub(crate) fn part_with(&mut self, payload: Bytes) -> SnapshotPart {
        self.next_part += 1;
        let (index, term, part) = (self.index, self.term, self.next_part - 1);
        SnapshotPart { index, term, part, last: false, payload }
    }
}

impl Received {
    /// Returns the answer to its parts until it is installed. The sender repeats the last part, and
    /// so notices if this replica is gone.
    pub(crate) fn answer(&self) -> SnapshotMessage {
        SnapshotMessage::Received { stream: self.transfer.1, parts: self.parts - 1, done: false }
    }
}
