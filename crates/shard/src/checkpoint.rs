//! Snapshots that are being read, and the checkpoints that they become in the log.

use std::sync::Arc;

use bytes::Bytes;
use palisade_replication::SnapshotPart;
use palisade_storage::WrittenChanges;
use palisade_wire::PeerAddress;

use crate::{
    history::HistoryFlush,
    memory_use::FlushBacklog,
    messages::SnapshotMessage,
    snapshot_state::{Built, StateReader},
    state_machine::StateMachine,
    stored_tables::StoredTables,
    tables::{Flush, RangeTables, Wanted},
};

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

/// A checkpoint in progress: first its rows are written to tables, then its record to the log.
#[derive(Debug)]
pub(crate) struct Checkpoint {
    pub(crate) snapshot: SnapshotInProgress,
    /// The rows that are being written to tables.
    pub(crate) flush: Option<Box<Flush>>,
    /// The history, whose segments are written before the rows. `None` if none is kept.
    pub(crate) history: Option<HistoryFlush>,
    /// True if the record has no rows: all are in tables.
    pub(crate) is_in_tables: bool,
    /// The replicas that receive a snapshot once the tables are durable.
    pub(crate) receivers: Vec<PeerAddress>,
    /// Size of the changed rows that it has taken over.
    pub(crate) taken_bytes: u64,
    pub(crate) backlog: FlushBacklog,
    /// The shard's first this many tables must be durable before the record is written.
    pub(crate) table_writes: u64,
    /// What the tables have with these, if they differ from those before.
    pub(crate) flushed: Option<WrittenChanges>,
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
    pub(crate) tables: StoredTables,
}

impl Checkpoint {
    /// Returns a checkpoint that writes no tables.
    pub(crate) fn of(snapshot: SnapshotInProgress) -> Self {
        Self {
            snapshot,
            flush: None,
            history: None,
            is_in_tables: false,
            receivers: Vec::new(),
            taken_bytes: 0,
            backlog: FlushBacklog::default(),
            table_writes: 0,
            flushed: None,
            has_head: false,
            received: None,
        }
    }

    /// Returns true while segments of the history are left to write.
    pub(crate) fn writes_history(&self) -> bool {
        self.history.as_ref().is_some_and(|history| !history.is_done())
    }

    /// Returns true while segments or rows are being written to tables.
    pub(crate) fn is_flushing(&self) -> bool {
        self.flush.is_some() || self.writes_history()
    }
}

impl SnapshotInProgress {
    /// Starts reading a snapshot. `head` is its part 0, the protocol's own.
    pub(crate) fn new(head: &SnapshotPart, reader: StateReader) -> Self {
        let SnapshotPart { index, term, .. } = *head;
        Self { index, term, next_part: 1, reader, finished: false }
    }

    /// Returns the next part. `tables` are those that reads use at present.
    ///
    /// # Errors
    ///
    /// The rows that come next, if they are not in memory.
    pub(crate) fn next(
        &mut self,
        state: &StateMachine,
        tables: &Arc<RangeTables>,
    ) -> Result<SnapshotPart, Wanted> {
        let (payload, last) = self.reader.next_part(state, tables)?;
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
