//! A replica's snapshots: taken of its own state, sent to replicas that lag, and received.
//!
//! A *checkpoint* is a snapshot of a replica's own state in its own log. It replaces the entries
//! that it covers. A checkpoint is due once the log has grown by a configured size and by the size
//! of the last checkpoint, so at most half of what is written is checkpoints. It is also taken on
//! demand, to free the head of the log.
//!
//! A snapshot for another replica is read while it is sent. A few parts are in flight at a time,
//! and are resent if no acknowledgement arrives. After the last part, the receiver writes a
//! checkpoint, and installs the state with that. The last part counts as received only then.
//!
//! A range with tables or a history sends its tables as they are:
//!
//! ```text
//! probe ── acknowledged ── checkpoint with all rows in tables ── each table ── the record
//! ```
//!
//! Other ranges send their rows, which the receiver writes to tables on arrival. So does a replica
//! that can't take that checkpoint, or that is damaged. Its receiver then has no history.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_replication::SnapshotPart;
use palisade_storage::{Damaged, Disk, Engine, ImportError, LoadedRows, TableReadId};
use palisade_wire::{PeerAddress, RangeId, WireError};

use super::{
    checkpoint::{Checkpoint, SnapshotInProgress, Transfer},
    receiving::Receiving,
    sending::{Content, NextParts, Sending, WINDOW_PARTS},
};
use crate::{config::ReplicaConfig, protocol::messages::SnapshotMessage};

/// How long a receiver waits for the checkpoint with its tables, in microseconds, while the shard
/// writes no table. The log may have no room for a checkpoint until the receiver has caught up.
const CHECKPOINT_US: u64 = 10_000_000;

/// Transfers of tables to one replica after which it receives rows, unless it has needed no
/// snapshot for [`CATCH_UP_US`] in between. It may have no room for the history, or the transfer
/// may take so long that the entries after it are gone.
const MAX_TABLE_TRANSFERS: u32 = 3;

/// Interval after which unacknowledged parts are resent, in microseconds. Six network round trips
/// are added, because TCP restarts slowly on an idle connection.
const RESEND_US: u64 = 200_000;

/// How long the receiver of a snapshot may take to catch up after it, in microseconds.
const CATCH_UP_US: u64 = 10_000_000;

/// Resends without an acknowledgement after which a transfer is abandoned.
const MAX_RESENDS: u32 = 10;

/// Transfers and the checkpoint that are in progress. Usually none, so the type is kept small.
#[derive(Debug)]
pub(crate) struct Snapshots {
    outgoing: BTreeMap<PeerAddress, Sending>,
    /// The replicas that wait for a checkpoint, and until when.
    waiting: BTreeMap<PeerAddress, u64>,
    /// The shard's last write of a table when these were last looked at.
    seen_write: u64,
    /// How often tables were sent to a replica lately, and when that last made progress.
    table_transfers: BTreeMap<PeerAddress, (u32, u64)>,
    incoming: Option<Box<Receiving>>,
    /// Taken out while it is advanced.
    pub(crate) checkpoint: Option<Box<Checkpoint>>,
    next_stream: u64,
    range: RangeId,
    config: ReplicaConfig,
    /// Until when the receiver of the last snapshot may still need the entries after it.
    needed_until_us: u64,
}

/// How a replica handles a part that it received.
pub(crate) enum Arrived {
    /// Send no answer: an earlier part is missing, or there is no room for it yet.
    Ignored,
    /// Acknowledge it with this message: it was taken in, or is not needed.
    Known(SnapshotMessage),
    /// Acknowledge it with this message, and write this checkpoint: it was the last part.
    Complete(SnapshotMessage, Box<Checkpoint>),
}

impl Snapshots {
    /// Creates an empty set. Stream numbers start at `first_stream`, which is drawn at random, so
    /// that a receiver does not mistake a stream for one of an earlier start.
    pub(crate) fn new(range: RangeId, first_stream: u64, config: ReplicaConfig) -> Self {
        Self {
            range,
            config,
            outgoing: BTreeMap::new(),
            waiting: BTreeMap::new(),
            seen_write: 0,
            table_transfers: BTreeMap::new(),
            incoming: None,
            checkpoint: None,
            next_stream: first_stream,
            needed_until_us: 0,
        }
    }

    fn resend_us(&self) -> u64 {
        RESEND_US + 6 * self.config.round_trip_us
    }

    /// Returns true if a snapshot is being sent to another replica.
    pub(crate) fn is_sending(&self) -> bool {
        !self.outgoing.is_empty() || !self.waiting.is_empty()
    }

    /// Returns true if a replica has received a part of a snapshot in the last 10 s. It may still
    /// need the entries after that snapshot.
    pub(crate) fn has_receiver(&self, now_us: u64) -> bool {
        now_us < self.needed_until_us
    }

    /// Returns true if a snapshot is being received. No checkpoint of the own state begins
    /// meanwhile: the received one replaces it.
    pub(crate) fn is_receiving(&self) -> bool {
        self.incoming.is_some()
    }

    pub(crate) fn is_taking_checkpoint(&self) -> bool {
        self.checkpoint.is_some()
    }

    /// Returns the lowest timestamp that a snapshot is read at: versions visible there must be
    /// kept. [`Timestamp::MAX`] if no snapshot is being read.
    pub(crate) fn protected_ts(&self) -> Timestamp {
        let outgoing = self.outgoing.values().map(|outgoing| &outgoing.snapshot);
        let all = outgoing.chain(self.checkpoint.as_deref().map(|checkpoint| &checkpoint.snapshot));
        let all = all.map(|snapshot| snapshot.reader.protected_ts());
        all.min().unwrap_or(Timestamp::MAX)
    }

    /// Starts a checkpoint.
    ///
    /// # Panics
    ///
    /// If a snapshot is being received, or another checkpoint is in progress: the log holds the
    /// parts of one at a time.
    pub(crate) fn begin_checkpoint(&mut self, checkpoint: Box<Checkpoint>) {
        assert!(self.incoming.is_none(), "a checkpoint begins while a snapshot arrives");
        assert!(self.checkpoint.is_none(), "a checkpoint begins during another");
        self.checkpoint = Some(checkpoint);
    }

    /// Returns true if no snapshot is being sent to the replica.
    pub(crate) fn can_send_to(&self, to: PeerAddress) -> bool {
        !self.outgoing.contains_key(&to) && !self.waiting.contains_key(&to)
    }

    /// Starts sending a snapshot and returns its first message.
    pub(crate) fn send_to(
        &mut self,
        to: PeerAddress,
        (head, snapshot): (SnapshotPart, SnapshotInProgress),
        content: Content,
        now_us: u64,
    ) -> SnapshotMessage {
        self.next_stream = self.next_stream.wrapping_add(1);
        if matches!(content, Content::Tables { .. }) {
            let (count, last_us) = self.table_transfers.entry(to).or_default();
            (*count, *last_us) = (*count + 1, now_us);
        }
        let (stream, resend_due_us) = (self.next_stream, now_us + self.resend_us());
        let outgoing = Sending::new(stream, head.clone(), snapshot, content, resend_due_us);
        self.waiting.remove(&to);
        self.outgoing.insert(to, outgoing);
        SnapshotMessage::Part { stream, part: head }
    }

    /// Handles the acknowledgement of the first `parts` parts. Returns false for an unknown
    /// transfer.
    pub(crate) fn confirmed(&mut self, transfer: Transfer, parts: u32, now_us: u64) -> bool {
        let resend_due_us = now_us + self.resend_us();
        let (to, stream) = transfer;
        let outgoing = self.outgoing.get_mut(&to).filter(|outgoing| outgoing.stream == stream);
        let Some(outgoing) = outgoing else { return false };
        outgoing.resends = 0;
        self.table_transfers.entry(to).and_modify(|(_, last_us)| *last_us = now_us);
        while outgoing.in_flight.pop_front_if(|part| part.part < parts).is_some() {
            outgoing.resend_due_us = resend_due_us;
            self.needed_until_us = now_us + CATCH_UP_US;
        }
        true
    }

    /// Makes a replica wait for the next checkpoint if it has acknowledged a probe. Returns true if
    /// it has.
    pub(crate) fn end_probe(&mut self, to: PeerAddress, now_us: u64) -> bool {
        let is_answered = self.outgoing.get(&to).is_some_and(Sending::is_answered_probe);
        if is_answered {
            self.outgoing.remove(&to);
            self.waiting.insert(to, now_us + CHECKPOINT_US);
        }
        is_answered
    }

    /// Returns true if tables were sent to a replica several times in a row.
    pub(crate) fn has_tried_tables(&mut self, to: PeerAddress, now_us: u64) -> bool {
        self.table_transfers.retain(|_, (_, last_us)| now_us < *last_us + CATCH_UP_US);
        self.table_transfers.get(&to).is_some_and(|(count, _)| *count >= MAX_TABLE_TRANSFERS)
    }

    /// Returns the replicas that have waited for too long. `last_write` is the shard's last write
    /// of a table: while other checkpoints advance, this one's turn will come.
    pub(crate) fn waited_in_vain(&mut self, last_write: u64, now_us: u64) -> Vec<PeerAddress> {
        if std::mem::replace(&mut self.seen_write, last_write) != last_write {
            self.waiting.values_mut().for_each(|until_us| *until_us = now_us + CHECKPOINT_US);
        }
        let late = self.waiting.iter().filter(|(_, until_us)| **until_us <= now_us);
        late.map(|(to, _)| *to).collect()
    }

    /// Returns the replicas that wait for a checkpoint, and until when.
    pub(crate) fn waiting(&self) -> &BTreeMap<PeerAddress, u64> {
        &self.waiting
    }

    /// Returns the next parts to send to a replica, and what must be read for those after them.
    /// `loaded` are the rows that were read.
    pub(crate) fn next_parts(
        &mut self,
        to: PeerAddress,
        engine: &Engine,
        loaded: Option<LoadedRows>,
        disk: &mut Disk,
    ) -> NextParts {
        let outgoing = self.outgoing.get_mut(&to);
        outgoing.map(|outgoing| outgoing.next_parts(engine, loaded, disk)).unwrap_or_default()
    }

    /// Returns the replica for which an SSTable was read.
    pub(crate) fn receiver_of(&self, id: TableReadId) -> Option<PeerAddress> {
        self.outgoing.iter().find(|(_, outgoing)| outgoing.has_requested(id)).map(|(to, _)| *to)
    }

    /// Returns the part with a table that was read for [`Snapshots::receiver_of`].
    ///
    /// # Errors
    ///
    /// [`Damaged`]. End the transfer then.
    pub(crate) fn table_was_read(
        &mut self,
        (to, id): (PeerAddress, TableReadId),
        read: Option<Bytes>,
        now_us: u64,
    ) -> Result<SnapshotMessage, Damaged> {
        let resend_due_us = now_us + self.resend_us();
        let outgoing = self.outgoing.get_mut(&to).expect("the table was read for it");
        if outgoing.in_flight.is_empty() {
            outgoing.resend_due_us = resend_due_us;
        }
        outgoing.table_was_read(id, read)
    }

    /// Ends a transfer that its receiver has installed, or does not need. Returns the index up to
    /// which the snapshot reaches; `None` for an unknown transfer.
    pub(crate) fn installed(&mut self, transfer: Transfer, now_us: u64) -> Option<u64> {
        let (to, stream) = transfer;
        self.outgoing.get(&to).filter(|outgoing| outgoing.stream == stream)?;
        self.needed_until_us = now_us + CATCH_UP_US;
        Some(self.outgoing.remove(&to)?.snapshot.index)
    }

    /// Returns parts to resend, and drops transfers that made no progress for too long.
    pub(crate) fn tick(&mut self, now_us: u64) -> Vec<(PeerAddress, SnapshotMessage)> {
        let mut again = Vec::new();
        // The sender has abandoned it by then.
        let resend_us = self.resend_us();
        let receive_us = resend_us * (u64::from(MAX_RESENDS) + 1);
        let is_late = |incoming: &Receiving| incoming.last_us + receive_us <= now_us;
        if self.incoming.as_deref().is_some_and(is_late) {
            self.incoming = None;
        }
        self.outgoing.retain(|to, outgoing| {
            if now_us < outgoing.resend_due_us {
                return true;
            }
            outgoing.resend_due_us = now_us + resend_us;
            if outgoing.is_waiting || outgoing.in_flight.is_empty() {
                return true;
            }
            outgoing.resends += 1;
            let stream = outgoing.stream;
            let parts = outgoing.in_flight.iter().cloned();
            again.extend(parts.map(|part| (*to, SnapshotMessage::Part { stream, part })));
            outgoing.resends < MAX_RESENDS
        });
        again
    }

    /// Ends all transfers from and to other replicas.
    pub(crate) fn end_transfers(&mut self) {
        self.end_sending();
        self.incoming = None;
        self.checkpoint.take_if(|checkpoint| checkpoint.received.is_some());
    }

    /// Ends the transfer to a replica: some rows can't be read.
    pub(crate) fn end_sending_to(&mut self, to: PeerAddress) {
        self.outgoing.remove(&to);
    }

    /// Ends the transfers of the own state, which was replaced.
    pub(crate) fn end_sending(&mut self) {
        self.outgoing.clear();
        self.waiting.clear();
    }

    /// Ends the transfer that is being received.
    pub(crate) fn abandon_received(&mut self) {
        self.incoming = None;
    }

    /// Takes the next part if it has waited for the disk.
    pub(crate) fn take_held_part(&mut self) -> Option<(Transfer, SnapshotPart)> {
        let incoming = self.incoming.as_mut()?;
        Some((incoming.transfer, incoming.early.remove(&incoming.next_part)?))
    }

    /// Handles a received part, at a replica that needs no snapshot up to `known_index`.
    ///
    /// # Errors
    ///
    /// [`ImportError`]. Abandon the transfer then: some items of the part may have been taken.
    pub(crate) fn arrived(
        &mut self,
        transfer: Transfer,
        part: SnapshotPart,
        (known_index, now_us): (u64, u64),
        disk: &mut Disk,
    ) -> Result<Arrived, ImportError> {
        let (_, stream) = transfer;
        let received = |parts, done| SnapshotMessage::Received { stream, parts, done };
        if part.index <= known_index {
            return Ok(Arrived::Known(received(0, true)));
        }
        if let Some(checkpoint) = &self.checkpoint {
            let received_by = checkpoint.received.as_ref().filter(|it| it.transfer == transfer);
            // Until the own checkpoint is complete, the sender repeats part 0.
            return Ok(received_by.map_or(Arrived::Ignored, |it| Arrived::Known(it.answer())));
        }
        let known = self.incoming.as_ref().is_some_and(|incoming| incoming.transfer == transfer);
        if !known {
            if part.part != 0 {
                return Ok(Arrived::Ignored);
            }
            let incoming = Receiving::new(transfer, part.clone(), self.range, &self.config, now_us);
            self.incoming = Some(Box::new(incoming));
        }
        let incoming = self.incoming.as_mut().expect("it is there, or was made just now");
        if (incoming.head.index, incoming.head.term) != (part.index, part.term) {
            return Err(
                WireError::Invalid("the parts of a snapshot end at different entries").into()
            );
        }
        if part.part < incoming.next_part {
            return Ok(Arrived::Known(received(incoming.next_part, false)));
        }
        if part.part > incoming.next_part {
            if ((part.part - incoming.next_part) as usize) < WINDOW_PARTS {
                incoming.early.insert(part.part, part);
            }
            return Ok(Arrived::Ignored);
        }
        let is_last = part.last;
        if !incoming.add(part, now_us, disk)? {
            return Ok(Arrived::Ignored);
        }
        if !is_last {
            let known = Arrived::Known(received(incoming.next_part, false));
            let Some(next) = incoming.early.remove(&incoming.next_part) else { return Ok(known) };
            return Ok(match self.arrived(transfer, next, (known_index, now_us), disk)? {
                Arrived::Ignored => known,
                arrived => arrived,
            });
        }
        let incoming = self.incoming.take().expect("it was used just now");
        let checkpoint = incoming.finish(&self.config, disk)?;
        let answer = checkpoint.received.as_ref().expect("it was received").answer();
        Ok(Arrived::Complete(answer, checkpoint))
    }
}
