//! Sends the state to replicas that lag, and receives it.
//!
//! A snapshot for another replica is read while it is sent. A few parts are in flight at a time,
//! and are resent if no acknowledgement arrives. After the last part, the receiver writes a
//! checkpoint, and installs the state with that. The last part counts as received only then.
//!
//! A range with tables, a history or old versions sends its tables as they are:
//!
//! ```text
//! probe ── acknowledged ── checkpoint with all rows in tables ── each table ── the record
//! ```
//!
//! Other ranges send their rows, which the receiver writes to tables on arrival. So does a replica
//! that can't take that checkpoint. The SSTables of staged chunks and of the history precede the
//! rows. The history is left out if the sender is damaged, or if transfers with it keep failing.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_replication::{After, InvalidMessage, SnapshotPart};
use palisade_storage::{
    Damaged, Disk, Engine, ExportKind, Exported, FetchedRows, ImportError, Request, RowReader,
    SharedItem, TableReadId, Wanted,
};
use palisade_wire::{ClusterVersion, PeerAddress, RangeId, WireError};

use super::{damage::Repair, member::Member};
use crate::{
    TestFault,
    config::ReplicaConfig,
    protocol::messages::SnapshotMessage,
    snapshot::{
        Checkpoint, Content, NextParts, Receiving, Sending, SnapshotInProgress, StateReader,
        Transfer,
    },
    turn::Turn,
};

/// How long a receiver waits for the checkpoint with its tables, in microseconds, while the shard
/// writes no table. The log may have no room for a checkpoint until the receiver has caught up.
const CHECKPOINT_US: u64 = 10_000_000;

/// Transfers of tables to one replica after which it receives rows, unless it has needed no
/// snapshot for [`CATCH_UP_US`] in between. It may have no room for the history, or the transfer
/// may take so long that the entries after it are gone.
const MAX_TABLE_TRANSFERS: u32 = 3;

/// Interval after which unacknowledged parts are resent, in microseconds. Six network round trips
/// are added, because TCP restarts slowly on an idle connection, and so is the time for their
/// bytes.
const RESEND_US: u64 = 200_000;

/// How long the receiver of a snapshot may take to catch up after it, in microseconds.
const CATCH_UP_US: u64 = 10_000_000;

/// A transfer is abandoned after so many intervals of resends without an acknowledgement.
const MAX_SILENT_INTERVALS: u64 = 10;

/// The snapshots that are being sent or received. Usually none, so the type is kept small.
#[derive(Debug)]
pub(super) struct Transfers {
    outgoing: BTreeMap<PeerAddress, Sending>,
    /// The replicas that wait for a checkpoint, and until when.
    waiting: BTreeMap<PeerAddress, u64>,
    /// The shard's last write of a table when these were last looked at.
    seen_write: u64,
    /// How often tables were sent to a replica lately, and when that last made progress.
    table_transfers: BTreeMap<PeerAddress, (u32, u64)>,
    incoming: Option<Box<Receiving>>,
    next_stream: u64,
    range: RangeId,
    config: ReplicaConfig,
    /// Until when the receiver of the last snapshot may still need the entries after it.
    needed_until_us: u64,
}

/// How a replica handles a part that it received.
enum Arrived {
    /// Send no answer: an earlier part is missing, or there is no room for it yet.
    Ignored,
    /// Acknowledge it with this message: it was taken in, or is not needed.
    Known(SnapshotMessage),
    /// Acknowledge it with this message, and write this checkpoint: it was the last part.
    Complete(SnapshotMessage, Box<Checkpoint>),
}

impl Transfers {
    /// Creates an empty set. Stream numbers start at `first_stream`, which is drawn at random, so
    /// that a receiver does not mistake a stream for one of an earlier start.
    pub(super) fn new(range: RangeId, first_stream: u64, config: ReplicaConfig) -> Self {
        Self {
            range,
            config,
            outgoing: BTreeMap::new(),
            waiting: BTreeMap::new(),
            seen_write: 0,
            table_transfers: BTreeMap::new(),
            incoming: None,
            next_stream: first_stream,
            needed_until_us: 0,
        }
    }

    fn resend_us(&self) -> u64 {
        RESEND_US + 6 * self.config.round_trip_us
    }

    /// Returns true if a snapshot is being sent to another replica.
    pub(super) fn is_sending(&self) -> bool {
        !self.outgoing.is_empty() || !self.waiting.is_empty()
    }

    /// Returns true if a replica has received a part of a snapshot in the last 10 s. It may still
    /// need the entries after that snapshot.
    pub(super) fn has_receiver(&self, now_us: u64) -> bool {
        now_us < self.needed_until_us
    }

    /// Returns true if a snapshot is being received. No checkpoint of the own state begins
    /// meanwhile: the received one replaces it.
    pub(super) fn is_receiving(&self) -> bool {
        self.incoming.is_some()
    }

    /// Returns the lowest timestamp that a snapshot is read at: versions visible there must be
    /// kept. [`Timestamp::MAX`] if no snapshot is being read.
    pub(super) fn protected_ts(&self) -> Timestamp {
        let all = self.outgoing.values().map(|outgoing| outgoing.protected_ts());
        all.min().unwrap_or(Timestamp::MAX)
    }

    /// Returns true if no snapshot is being sent to the replica.
    fn can_send_to(&self, to: PeerAddress) -> bool {
        !self.outgoing.contains_key(&to) && !self.waiting.contains_key(&to)
    }

    /// Starts sending a snapshot and returns its first message.
    fn send_to(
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
    fn confirmed(&mut self, transfer: Transfer, parts: u32, now_us: u64) -> bool {
        let resend_due_us = now_us + self.resend_us();
        let (to, stream) = transfer;
        let outgoing = self.outgoing.get_mut(&to).filter(|outgoing| outgoing.stream() == stream);
        let Some(outgoing) = outgoing else { return false };
        self.table_transfers.entry(to).and_modify(|(_, last_us)| *last_us = now_us);
        if outgoing.acknowledge(parts, resend_due_us) {
            self.needed_until_us = now_us + CATCH_UP_US;
        }
        true
    }

    /// Makes a replica wait for the next checkpoint if it has acknowledged a probe. Returns true if
    /// it has.
    fn end_probe(&mut self, to: PeerAddress, now_us: u64) -> bool {
        let is_answered = self.outgoing.get(&to).is_some_and(Sending::is_answered_probe);
        if is_answered {
            self.outgoing.remove(&to);
            self.waiting.insert(to, now_us + CHECKPOINT_US);
        }
        is_answered
    }

    /// Returns true if tables were sent to a replica several times in a row.
    fn has_tried_tables(&mut self, to: PeerAddress, now_us: u64) -> bool {
        self.table_transfers.retain(|_, (_, last_us)| now_us < *last_us + CATCH_UP_US);
        self.table_transfers.get(&to).is_some_and(|(count, _)| *count >= MAX_TABLE_TRANSFERS)
    }

    fn extend_waits(&mut self, now_us: u64) {
        self.waiting.values_mut().for_each(|until_us| *until_us = now_us + CHECKPOINT_US);
    }

    /// Returns the replicas that have waited for too long. `last_write` is the shard's last write
    /// of a table: while other checkpoints advance, this one's turn will come.
    fn waited_in_vain(&mut self, last_write: u64, now_us: u64) -> Vec<PeerAddress> {
        if std::mem::replace(&mut self.seen_write, last_write) != last_write {
            self.extend_waits(now_us);
        }
        let late = self.waiting.iter().filter(|(_, until_us)| **until_us <= now_us);
        late.map(|(to, _)| *to).collect()
    }

    /// Returns the replicas that receive a checkpoint which begins now.
    pub(super) fn next_receivers(&self, engine: &Engine) -> Vec<PeerAddress> {
        self.waiting.keys().copied().filter(|_| engine.status().can_export).collect()
    }

    /// Makes the engine collect its old versions while replicas wait for a checkpoint. Returns true
    /// once that checkpoint can begin.
    fn prepare_export(&self, member: &mut Member<'_>, turn: &Turn<'_>) -> bool {
        let is_awaited = !self.waiting.is_empty() && self.sends_old_versions(turn);
        member
            .applied
            .engine
            .request(Request::AwaitExport(is_awaited && turn.disk.max_slots() > 0));
        member.applied.engine.status().can_export
    }

    /// Returns true if receivers keep old versions even without a retention.
    fn sends_old_versions(&self, turn: &Turn<'_>) -> bool {
        self.range != RangeId::CONTROL && turn.version >= ClusterVersion::RECORDED_VERSIONS
    }

    /// Returns the next parts to send to a replica, and what must be read for those after them.
    /// `fetched` are the rows that were read.
    fn next_parts(
        &mut self,
        to: PeerAddress,
        engine: &Engine,
        fetched: Option<FetchedRows>,
        disk: &mut Disk,
    ) -> NextParts {
        let outgoing = self.outgoing.get_mut(&to);
        outgoing.map(|outgoing| outgoing.next_parts(engine, fetched, disk)).unwrap_or_default()
    }

    /// Returns the replica for which an SSTable was read.
    pub(super) fn receiver_of(&self, id: TableReadId) -> Option<PeerAddress> {
        self.outgoing.iter().find(|(_, outgoing)| outgoing.has_requested(id)).map(|(to, _)| *to)
    }

    /// Returns the part with a table that was read for [`Transfers::receiver_of`].
    ///
    /// # Errors
    ///
    /// [`Damaged`]. End the transfer then.
    fn table_was_read(
        &mut self,
        (to, id): (PeerAddress, TableReadId),
        read: Option<Bytes>,
        now_us: u64,
    ) -> Result<SnapshotMessage, Damaged> {
        let resend_due_us = now_us + self.resend_us();
        let outgoing = self.outgoing.get_mut(&to).expect("the table was read for it");
        outgoing.table_was_read(id, read, resend_due_us)
    }

    /// Ends a transfer that its receiver has installed, or does not need. Returns the index up to
    /// which the snapshot reaches; `None` for an unknown transfer.
    pub(super) fn installed(&mut self, transfer: Transfer, now_us: u64) -> Option<u64> {
        let (to, stream) = transfer;
        self.outgoing.get(&to).filter(|outgoing| outgoing.stream() == stream)?;
        self.needed_until_us = now_us + CATCH_UP_US;
        Some(self.outgoing.remove(&to)?.index())
    }

    /// Returns parts to resend, and drops transfers that made no progress for too long.
    fn due_parts(&mut self, now_us: u64) -> Vec<(PeerAddress, SnapshotMessage)> {
        let mut again = Vec::new();
        // The sender has abandoned it by then.
        let resend_us = self.resend_us();
        let receive_us = resend_us * (MAX_SILENT_INTERVALS + 1);
        let is_late =
            |incoming: &Receiving| incoming.expects_part_until_us() + receive_us <= now_us;
        if self.incoming.as_deref().is_some_and(is_late) {
            self.incoming = None;
        }
        self.outgoing.retain(|to, outgoing| {
            outgoing.resend_if_due(now_us, resend_us, |message| again.push((*to, message)));
            outgoing.unanswered_us(now_us) < (MAX_SILENT_INTERVALS - 1) * resend_us
        });
        again
    }

    /// Ends all transfers from and to other replicas.
    pub(super) fn end_all(&mut self) {
        self.end_sending();
        self.incoming = None;
    }

    /// Ends the transfer to a replica: some rows can't be read.
    pub(super) fn end_sending_to(&mut self, to: PeerAddress) {
        self.outgoing.remove(&to);
    }

    /// Ends the transfers of the own state, which was replaced.
    pub(super) fn end_sending(&mut self) {
        self.outgoing.clear();
        self.waiting.clear();
    }

    /// Takes the next part if it has waited for the disk.
    pub(super) fn take_held_part(&mut self) -> Option<(Transfer, SnapshotPart)> {
        let incoming = self.incoming.as_mut()?;
        Some((incoming.transfer(), incoming.take_held_part()?))
    }

    /// Handles a received part, at a replica that needs no snapshot up to `known_index`.
    ///
    /// # Errors
    ///
    /// [`ImportError`]. Abandon the transfer then: some items of the part may have been taken.
    fn arrived(
        &mut self,
        transfer: Transfer,
        part: SnapshotPart,
        (known_index, now_us): (u64, u64),
        checkpoint: Option<&Checkpoint>,
        disk: &mut Disk,
    ) -> Result<Arrived, ImportError> {
        let (_, stream) = transfer;
        let received = |parts, done| SnapshotMessage::Received { stream, parts, done };
        if part.index <= known_index {
            return Ok(Arrived::Known(received(0, true)));
        }
        if let Some(checkpoint) = checkpoint {
            let received_by = checkpoint.received.as_ref().filter(|it| it.transfer == transfer);
            // Until the own checkpoint is complete, the sender repeats part 0.
            return Ok(received_by.map_or(Arrived::Ignored, |it| Arrived::Known(it.answer())));
        }
        let known = self.incoming.as_ref().is_some_and(|incoming| incoming.transfer() == transfer);
        if !known {
            if part.part != 0 {
                return Ok(Arrived::Ignored);
            }
            let incoming = Receiving::new(transfer, part.clone(), self.range, &self.config, now_us);
            self.incoming = Some(Box::new(incoming));
        }
        let incoming = self.incoming.as_mut().expect("it is there, or was made just now");
        if !incoming.is_part(&part) {
            return Err(
                WireError::Invalid("the parts of a snapshot end at different entries").into()
            );
        }
        if part.part < incoming.next_part() {
            return Ok(Arrived::Known(received(incoming.next_part(), false)));
        }
        if part.part > incoming.next_part() {
            incoming.hold(part);
            return Ok(Arrived::Ignored);
        }
        let is_last = part.last;
        if !incoming.add(part, now_us, disk)? {
            return Ok(Arrived::Ignored);
        }
        if !is_last {
            let known = Arrived::Known(received(incoming.next_part(), false));
            let Some(next) = incoming.take_held_part() else { return Ok(known) };
            return Ok(match self.arrived(transfer, next, (known_index, now_us), None, disk)? {
                Arrived::Ignored => known,
                arrived => arrived,
            });
        }
        let incoming = self.incoming.take().expect("it was used just now");
        let checkpoint = incoming.finish(&self.config, disk)?;
        let answer = checkpoint.received.as_ref().expect("it was received").answer();
        Ok(Arrived::Complete(answer, checkpoint))
    }

    /// Starts to send a snapshot to each of the replicas, unless one is being sent to it.
    pub(super) fn send_snapshots(
        &mut self,
        to: Vec<PeerAddress>,
        repair: &Repair,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        // The receiver would serve the poisoned keys. The entries that a pending child lacks are
        // only here.
        if !member.applied.poisoned.is_empty() || member.applied.state.is_pending_child() {
            return;
        }
        let to: Vec<_> = to.into_iter().filter(|to| self.can_send_to(*to)).collect();
        let status = member.applied.engine.status();
        let has_old_versions = status.watermark_ts < member.applied.engine.last_ts();
        let has_versions = status.keeps_history
            || status.is_held
            || has_old_versions && self.sends_old_versions(turn);
        // A damaged replica may still have all rows: in memory, or outside the damaged blocks.
        let sends_tables = (status.has_tables || has_versions) && !repair.is_damaged();
        for to in to {
            let has_failed = self.has_tried_tables(to, turn.now.monotonic_us);
            if sends_tables && !has_failed {
                self.send_probe(to, member, turn);
            } else {
                self.send_rows(to, ExportKind::Chunks, member, turn);
            }
        }
    }

    /// Sends a snapshot to a replica that can't read all of its rows, if this one is as advanced.
    /// Otherwise, or if some rows can't be read here either, the replica asks another one later.
    pub(super) fn snapshot_wanted(
        &mut self,
        from: PeerAddress,
        applied_index: u64,
        repair: &Repair,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        if member.descriptor.placement.contains(from) && member.applied.index >= applied_index {
            self.send_snapshots(vec![from], repair, member, turn);
        }
    }

    fn send_probe(&mut self, to: PeerAddress, member: &mut Member<'_>, turn: &Turn<'_>) {
        let reader = member.state_reader().with_rows_at(member.applied.engine.last_ts());
        self.begin_transfer(to, (member.applied.index, reader), Content::Probe, member, turn);
    }

    /// Starts to send the present state, with its rows and its staged chunks.
    fn send_rows(
        &mut self,
        to: PeerAddress,
        kind: ExportKind,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        let Exported { kind, export, items } = member.applied.engine.export(kind);
        let content = match kind {
            ExportKind::Chunks => Content::Rows(export),
            _ => Content::Tables(export),
        };
        let state = present_state(items, member);
        self.begin_transfer(to, state, content, member, turn);
    }

    /// Like [`Transfers::send_rows`], and with the history if there is one. It stands in for a
    /// checkpoint that can't be taken.
    fn send_rows_and_history(
        &mut self,
        to: PeerAddress,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        let is_known = turn.version >= ClusterVersion::HISTORY_BESIDE_ROWS
            && !member.config.planted.is(TestFault::RowsWithoutHistory);
        let kind = if is_known { ExportKind::ChunksAndHistory } else { ExportKind::Chunks };
        self.send_rows(to, kind, member, turn);
    }

    /// Starts to send a state, which `reader` reads as of an index.
    fn begin_transfer(
        &mut self,
        to: PeerAddress,
        (index, reader): (u64, StateReader),
        content: Content,
        member: &mut Member<'_>,
        turn: &Turn<'_>,
    ) {
        let head = member.group.snapshot_head(index);
        let snapshot = SnapshotInProgress::new(&head, reader);
        let message = self.send_to(to, (head, snapshot), content, turn.now.monotonic_us);
        member.send_snapshot(to, message, After::Nothing);
    }

    /// Starts to send a checkpoint to the replicas that wait for it. Its tables are durable, and
    /// its record is not written yet.
    pub(super) fn send_checkpoint(
        &mut self,
        checkpoint: &Checkpoint,
        is_in_tables: bool,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        for &to in &checkpoint.receivers {
            if !self.waiting.contains_key(&to) {
                continue;
            }
            if !is_in_tables {
                self.send_rows_and_history(to, member, turn);
                continue;
            }
            let Exported { export, items, .. } = member.applied.engine.export(ExportKind::Record);
            let state = (checkpoint.snapshot.index, checkpoint.snapshot.reader.for_export(items));
            self.begin_transfer(to, state, Content::Tables(export), member, turn);
        }
    }

    /// Handles the acknowledgement of the first `parts` parts, and continues like
    /// [`Transfers::send_parts`].
    pub(super) fn acknowledged(
        &mut self,
        transfer: Transfer,
        parts: u32,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) -> Option<Wanted> {
        let ((to, _), now_us) = (transfer, turn.now.monotonic_us);
        if !self.confirmed(transfer, parts, now_us) {
            return None;
        }
        if self.end_probe(to, now_us) {
            let engine = &member.applied.engine;
            if engine.status().is_held && engine.flush_would_drop_history(turn.disk) {
                self.send_rows_and_history(to, member, turn);
            } else if self.prepare_export(member, turn) {
                member.applied.engine.request(Request::Flush);
            }
            return None;
        }
        self.send_parts(to, None, member, turn)
    }

    /// Sends the next parts to a replica. `fetched` are the rows that were read for them. Returns
    /// the rows that must be fetched for further parts, if any.
    pub(super) fn send_parts(
        &mut self,
        to: PeerAddress,
        fetched: Option<FetchedRows>,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) -> Option<Wanted> {
        let NextParts { parts, wanted } =
            self.next_parts(to, &member.applied.engine, fetched, turn.disk);
        for message in parts {
            member.send_snapshot(to, message, After::Nothing);
        }
        wanted
    }

    /// Sends a table that was read for a replica, and continues like [`Transfers::send_parts`].
    pub(super) fn send_table(
        &mut self,
        (to, id): (PeerAddress, TableReadId),
        read: Option<Bytes>,
        repair: &mut Repair,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) -> Option<Wanted> {
        match self.table_was_read((to, id), read, turn.now.monotonic_us) {
            Ok(message) => {
                member.send_snapshot(to, message, After::Nothing);
                self.send_parts(to, None, member, turn)
            }
            Err(damaged) => {
                self.end_sending_to(to);
                repair.repair_if_named(damaged, member, turn);
                None
            }
        }
    }

    /// Resends parts, and sends rows to the replicas that have waited for a checkpoint in vain.
    pub(super) fn resend(&mut self, member: &mut Member<'_>, turn: &mut Turn<'_>) {
        let now_us = turn.now.monotonic_us;
        for (to, message) in self.due_parts(now_us) {
            member.send_snapshot(to, message, After::Nothing);
        }
        if !self.prepare_export(member, turn) {
            self.extend_waits(now_us);
        }
        for to in self.waited_in_vain(turn.disk.last_write(), now_us) {
            self.send_rows_and_history(to, member, turn);
        }
    }

    /// Handles a part of a snapshot. `in_progress` is the checkpoint that is being written. After
    /// the last part, returns the checkpoint that will install the snapshot.
    pub(super) fn receive_part(
        &mut self,
        transfer: Transfer,
        part: SnapshotPart,
        in_progress: Option<&Checkpoint>,
        repair: &Repair,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) -> Option<Box<Checkpoint>> {
        if !member.group.accepts_snapshot(&part) {
            return None;
        }
        let ((from, _), at) = (transfer, (repair.known_index(member), turn.now.monotonic_us));
        match self.arrived(transfer, part, at, in_progress, turn.disk) {
            Ok(Arrived::Known(answer)) => {
                member.send_snapshot(from, answer, After::Appends);
            }
            Ok(Arrived::Complete(answer, checkpoint)) => {
                let received = checkpoint.received.as_ref().expect("it was received");
                if turn.hlc.is_possible(received.built.last_ts, turn.now.wall) {
                    member.send_snapshot(from, answer, After::Nothing);
                    return Some(checkpoint);
                }
                self.refuse_snapshot(from, member, turn);
            }
            Ok(Arrived::Ignored) => {}
            // The sender begins again. Meanwhile, own checkpoints may free slots.
            Err(ImportError::Full) => self.incoming = None,
            Err(ImportError::Invalid(_)) => self.refuse_snapshot(from, member, turn),
        }
        None
    }

    /// Abandons a transfer after a part that no correct replica sends.
    fn refuse_snapshot(&mut self, from: PeerAddress, member: &Member<'_>, turn: &mut Turn<'_>) {
        self.incoming = None;
        let reason = "an invalid part of a snapshot";
        turn.invalid(member.descriptor.range, InvalidMessage { from: Some(from), reason });
    }
}

/// Returns the applied index, and a reader of the state with the engine's `items` and all rows.
fn present_state(items: Vec<SharedItem>, member: &Member<'_>) -> (u64, StateReader) {
    let mut reader = member.state_reader();
    reader.add_record(items, RowReader::all(member.applied.engine.last_ts()));
    (member.applied.index, reader)
}
