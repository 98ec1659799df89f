//! Sends the state to replicas that lag, and receives it.

use bytes::Bytes;
use palisade_replication::{After, InvalidMessage};
use palisade_storage::{ImportError, LoadedRows, TableReadId};
use palisade_wire::PeerAddress;

use super::{Replica, loads::Waiter};
use crate::{
    protocol::messages::{PeerBody, SnapshotMessage},
    snapshot::{Arrived, Checkpoint, Content, NextParts, SnapshotInProgress, StateReader},
    turn::Turn,
};

impl Replica {
    /// Starts to send a snapshot to each of the replicas, unless one is being sent to it.
    pub(super) fn send_snapshots(&mut self, to: Vec<PeerAddress>, turn: &Turn<'_>) {
        // The receiver would serve the keys in doubt.
        if !self.applied.doubts.is_empty() {
            return;
        }
        let to: Vec<_> = to.into_iter().filter(|to| self.snapshots.can_send_to(*to)).collect();
        // A damaged replica may still have all rows: in memory, or outside the damaged blocks.
        let sends_tables =
            (self.engine().has_tables() || self.engine().keeps_history()) && !self.is_damaged();
        for to in to {
            let has_failed = self.snapshots.has_tried_tables(to, turn.now.monotonic_us);
            let content = if sends_tables && !has_failed { Content::Probe } else { Content::Rows };
            self.send_state(to, content, turn);
        }
    }

    /// Starts to send the present state.
    fn send_state(&mut self, to: PeerAddress, content: Content, turn: &Turn<'_>) {
        let reader = self.state_reader().with_rows_at(self.engine().last_ts());
        self.begin_transfer(to, (self.applied.index, reader), content, turn);
    }

    /// Starts to send a state, which `reader` reads as of an index.
    fn begin_transfer(
        &mut self,
        to: PeerAddress,
        (index, reader): (u64, StateReader),
        content: Content,
        turn: &Turn<'_>,
    ) {
        let head = self.group.snapshot_head(index);
        let snapshot = SnapshotInProgress::new(&head, reader);
        let message = self.snapshots.send_to(to, (head, snapshot), content, turn.now.monotonic_us);
        self.send_snapshot(to, message, After::Nothing);
    }

    /// Starts to send a checkpoint to the replicas that wait for it. Its tables are durable, and
    /// its record is not written yet.
    pub(super) fn send_checkpoint(
        &mut self,
        checkpoint: &Checkpoint,
        is_in_tables: bool,
        turn: &Turn<'_>,
    ) {
        for &to in &checkpoint.receivers {
            if !self.snapshots.waiting().contains_key(&to) {
                continue;
            }
            if !is_in_tables {
                self.send_state(to, Content::Rows, turn);
                continue;
            }
            let state = (checkpoint.snapshot.index, checkpoint.snapshot.reader.without_rows());
            let content = Content::Tables(self.applied.engine.export());
            self.begin_transfer(to, state, content, turn);
        }
    }

    /// Resends parts, and sends rows to the replicas that have waited for a checkpoint in vain.
    /// Continues with a received part that has waited for the disk.
    pub(super) fn tick_snapshots(&mut self, turn: &mut Turn<'_>) {
        if let Some(((from, stream), part)) = self.snapshots.take_held_part() {
            self.receive_snapshot(from, SnapshotMessage::Part { stream, part }, turn);
        }
        let now_us = turn.now.monotonic_us;
        for (to, message) in self.snapshots.tick(now_us) {
            self.send_snapshot(to, message, After::Nothing);
        }
        for to in self.snapshots.waited_in_vain(turn.disk.last_write(), now_us) {
            self.send_state(to, Content::Rows, turn);
        }
    }

    /// Sends a table that was read for a replica.
    pub(super) fn send_table(
        &mut self,
        (to, id): (PeerAddress, TableReadId),
        read: Option<Bytes>,
        turn: &mut Turn<'_>,
    ) {
        match self.snapshots.table_was_read((to, id), read, turn.now.monotonic_us) {
            Ok(message) => {
                self.send_snapshot(to, message, After::Nothing);
                self.send_parts(to, None, turn);
            }
            Err(damaged) => {
                self.snapshots.end_sending_to(to);
                self.repair_if_named(damaged, turn);
            }
        }
    }

    /// Handles a part of a snapshot, or the acknowledgement of one.
    pub(crate) fn receive_snapshot(
        &mut self,
        from: PeerAddress,
        message: SnapshotMessage,
        turn: &mut Turn<'_>,
    ) {
        let now_us = turn.now.monotonic_us;
        match message {
            SnapshotMessage::Part { part, .. } if !self.group.accepts_snapshot(&part) => {}
            SnapshotMessage::Part { stream, part } => {
                let (transfer, at) = ((from, stream), (self.known_index(), now_us));
                match self.snapshots.arrived(transfer, part, at, turn.disk) {
                    Ok(Arrived::Known(answer)) => {
                        self.send_snapshot(from, answer, After::Appends);
                    }
                    Ok(Arrived::Complete(answer, checkpoint)) => {
                        let received = checkpoint.received.as_ref().expect("it was received");
                        if turn.hlc.is_possible(received.built.last_ts, turn.now.wall) {
                            self.snapshots.begin_checkpoint(checkpoint);
                            self.send_snapshot(from, answer, After::Nothing);
                        } else {
                            self.refuse_snapshot(from, turn);
                        }
                    }
                    Ok(Arrived::Ignored) => {}
                    // The sender begins again. Meanwhile, own checkpoints may free slots.
                    Err(ImportError::Full) => self.snapshots.abandon_received(),
                    Err(ImportError::Invalid(_)) => self.refuse_snapshot(from, turn),
                }
            }
            SnapshotMessage::Received { stream, parts, done: false } => {
                if !self.snapshots.confirmed((from, stream), parts, now_us) {
                    return;
                }
                if self.snapshots.end_probe(from, now_us) {
                    self.applied.engine.request_flush();
                } else {
                    self.send_parts(from, None, turn);
                }
            }
            SnapshotMessage::Received { stream, done: true, .. } => {
                if let Some(index) = self.snapshots.installed((from, stream), now_us) {
                    self.group.snapshot_installed(from, index, turn.context());
                }
            }
            SnapshotMessage::Wanted { applied_index } => {
                self.snapshot_wanted(from, applied_index, turn);
            }
        }
    }

    /// Sends the next parts to a replica, or reads the rows for them from tables. `loaded` are
    /// those that were read.
    pub(super) fn send_parts(
        &mut self,
        to: PeerAddress,
        loaded: Option<LoadedRows>,
        turn: &mut Turn<'_>,
    ) {
        let NextParts { parts, wanted } =
            self.snapshots.next_parts(to, &self.applied.engine, loaded, turn.disk);
        for message in parts {
            self.send_snapshot(to, message, After::Nothing);
        }
        if let Some(wanted) = wanted {
            self.load(wanted, Waiter::Snapshot(to), turn);
        }
    }

    /// Abandons a transfer after a part that no correct replica sends.
    fn refuse_snapshot(&mut self, from: PeerAddress, turn: &mut Turn<'_>) {
        self.snapshots.abandon_received();
        let reason = "an invalid part of a snapshot";
        turn.invalid(self.descriptor.range, InvalidMessage { from: Some(from), reason });
    }

    pub(super) fn send_snapshot(
        &mut self,
        to: PeerAddress,
        message: SnapshotMessage,
        after: After,
    ) {
        let range = self.descriptor.range;
        self.send(to, PeerBody::Snapshot { range, message }, after);
    }
}
