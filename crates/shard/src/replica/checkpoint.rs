//! Writes a replica's state, or one that it has received, as a checkpoint.
//!
//! The engine flushes first. The record in the log follows once the SSTables are durable.

use std::mem;

use palisade_clock::{Now, Timestamp};
use palisade_replication::{After, RECORD_OVERHEAD_BYTES, SnapshotPart};
use palisade_storage::{FlushOptions, FlushStep};
use palisade_wal::Retained;
use palisade_wire::Rejection;

use super::{Replica, checkpoint_schedule::Urgency};
use crate::{
    protocol::messages::SnapshotMessage,
    snapshot::{Checkpoint, Received, SnapshotInProgress, StateReader},
    state::Built,
    throttle::log_room::{Growth, Rewrite},
    turn::Turn,
};

impl Replica {
    /// Returns true if a checkpoint part is to be written.
    pub(crate) fn wants_checkpoint(&self) -> bool {
        self.checkpoint_urgency().is_some()
    }

    /// Returns why a checkpoint part is to be written, or `None` if none is.
    pub(crate) fn checkpoint_urgency(&self) -> Option<Urgency> {
        if self.snapshots.is_taking_checkpoint() {
            return Some(Urgency::InProgress);
        }
        if !self.can_take_checkpoint() {
            return None;
        }
        let has_new = self.group.commit_index() >= self.group.first_index();
        // A replica can't join its chain before the entries that it removed are replaced on disk.
        if self.engine().is_flush_requested() || self.group.has_removed_entries() {
            Some(Urgency::Requested)
        } else {
            let is_due = self.schedule.has_grown(self.engine().flush_bytes())
                || self.engine().has_many_changes();
            (is_due && has_new).then_some(Urgency::HasGrown)
        }
    }

    /// Returns false while a snapshot is to replace the state, or while keys are in doubt: only the
    /// entries show that.
    pub(crate) fn can_take_checkpoint(&self) -> bool {
        !self.snapshots.is_receiving() && !self.awaits_snapshot() && self.applied.doubts.is_empty()
    }

    /// Returns true if free slots of the file are about to be used.
    pub(crate) fn needs_slots(&self) -> bool {
        let is_replaced = self.snapshots.is_receiving() || self.repair.is_some();
        self.wants_checkpoint() || self.engine().merge_waits() || is_replaced
    }

    /// Returns true if a checkpoint is in progress.
    pub(crate) fn is_taking_checkpoint(&self) -> bool {
        self.snapshots.is_taking_checkpoint()
    }

    /// Returns an error if the state may not grow, and a write would add to it.
    pub(super) fn check_growth(&mut self, grows: bool, turn: &Turn<'_>) -> Result<(), Rejection> {
        match turn.growth {
            Growth::Later if grows => Err(Rejection::LogFull),
            Growth::Refused if grows => {
                self.request_for_kept_changes(turn);
                Err(Rejection::StateTooLarge)
            }
            _ => Ok(()),
        }
    }

    /// Requests a checkpoint if that may move changed rows out of the log. Commits need that.
    pub(crate) fn request_for_kept_changes(&mut self, turn: &Turn<'_>) {
        if self.engine().may_flush_kept_changes(turn.disk) && !self.is_taking_checkpoint() {
            self.applied.engine.request_flush();
        }
    }

    /// Requests a checkpoint if that lets versions expire. Returns true if it has. While writes
    /// come, checkpoints are due anyway.
    pub(crate) fn request_expiry(&mut self, protected_ts: Timestamp, now: Now) -> bool {
        let requests = self.engine().can_expire(protected_ts, now) && !self.is_taking_checkpoint();
        if requests {
            self.applied.engine.request_flush();
        }
        requests
    }

    /// Requests a checkpoint, unless one is being taken, or was just taken and is not among the
    /// shard's `durable` writes yet: that one will release the log.
    pub(crate) fn compact(&mut self, durable: u64) {
        if self.is_checkpoint_durable(durable) {
            self.applied.engine.request_flush();
        }
    }

    /// Returns true if no checkpoint is in progress, and the last one is among the shard's
    /// `durable` writes.
    pub(crate) fn is_checkpoint_durable(&self, durable: u64) -> bool {
        !self.snapshots.is_taking_checkpoint() && self.schedule.is_durable(durable)
    }

    /// Adds what must be rewritten before the log can be released that is kept for this replica.
    /// The shard's first `durable` writes are durable.
    pub(crate) fn rewrites(&self, retained: Retained, durable: u64, rewrites: &mut Vec<Rewrite>) {
        let Retained { from, unfinished, unapplied, .. } = retained;
        rewrites.extend(unapplied.map(|from| Rewrite { from, bytes: u64::MAX }));
        // A checkpoint that was just taken releases the log up to its own beginning.
        let was_taken = !self.schedule.is_durable(durable);
        if self.snapshots.is_taking_checkpoint() || was_taken {
            let bytes = self.state_bytes();
            rewrites.extend(unfinished.map(|from| Rewrite { from, bytes }));
        }
        let bytes = match was_taken {
            true => 0,
            false if self.awaits_snapshot() || !self.applied.doubts.is_empty() => u64::MAX,
            false => self.checkpoint_left_bytes(),
        };
        rewrites.push(Rewrite { from, bytes });
    }

    /// Returns at most how many bytes are left to write of the checkpoint that is being taken, or
    /// of the next one.
    pub(crate) fn checkpoint_left_bytes(&self) -> u64 {
        let bytes = self.state_bytes();
        if !self.snapshots.is_taking_checkpoint() {
            return bytes;
        }
        // At least the next part is left.
        let left_bytes = bytes.saturating_sub(self.schedule.written_bytes());
        left_bytes.max(self.config.part_bytes as u64)
    }

    /// Begins a checkpoint, or writes the next part of its record. Returns about how many bytes it
    /// has written, or 0 if it waits for the tables. The history keeps what a read at
    /// `protected_ts` needs.
    pub(crate) fn advance_checkpoint(
        &mut self,
        protected_ts: Timestamp,
        turn: &mut Turn<'_>,
    ) -> u64 {
        if !self.snapshots.is_taking_checkpoint() {
            if self.checkpoint_urgency().is_none() {
                return 0;
            }
            // An earlier checkpoint may be there, of when the group had removed its entries.
            let is_new = self.applied.index == 0 && self.schedule.written_bytes() == 0;
            if is_new && !self.group.has_removed_entries() {
                self.applied.engine.withdraw_flush_request();
                self.group.write_state(turn.context());
                return RECORD_OVERHEAD_BYTES;
            }
            let Some(checkpoint) = self.begin_checkpoint(turn) else { return 0 };
            self.snapshots.begin_checkpoint(checkpoint);
        }
        let checkpoint = self.snapshots.checkpoint.take().expect("it is in progress");
        let is_durable = match &checkpoint.received {
            Some(received) => turn.disk.is_durable(received.table_writes),
            None => self.engine().is_flush_durable(turn.disk),
        };
        if is_durable {
            self.advance_record(checkpoint, protected_ts, turn)
        } else {
            self.snapshots.checkpoint = Some(checkpoint);
            0
        }
    }

    /// Begins a checkpoint of the state, unless its flush must wait.
    fn begin_checkpoint(&mut self, turn: &mut Turn<'_>) -> Option<Box<Checkpoint>> {
        let receivers: Vec<_> = self.snapshots.waiting().keys().copied().collect();
        // On a full disk, a record that does not fit would take the rest of the log, and never end.
        let max_bytes = turn.log_room.max_checkpoint_bytes(turn.log_reserve);
        let max_record_bytes = self.max_engine_record_bytes(max_bytes);
        let options = FlushOptions { prefers_tables: !receivers.is_empty(), max_record_bytes };
        let plan = self.applied.engine.plan_flush(options, turn.now, turn.disk)?;
        let logged_bytes = self.schedule.grown_bytes();
        self.schedule.begin(self.state_bytes());
        self.applied.engine.begin_flush(plan, logged_bytes);
        let head = self.group.snapshot_head(self.applied.index);
        let snapshot = SnapshotInProgress::new(&head, self.state_reader());
        Some(Box::new(Checkpoint { snapshot, receivers, has_head: false, received: None }))
    }

    pub(super) fn state_reader(&self) -> StateReader {
        StateReader::new(&self.applied, self.config.part_bytes, self.config.planted)
    }

    /// Runs a step of the flush, and returns its cost.
    pub(crate) fn advance_flush(&mut self, max_bytes: usize, turn: &mut Turn<'_>) -> usize {
        let (bytes, step) = self.applied.engine.advance_flush(max_bytes, turn.disk);
        match step {
            FlushStep::Continues => {}
            FlushStep::Written { record_bytes } => self.schedule.plan(record_bytes),
            FlushStep::Abandoned => self.snapshots.checkpoint = None,
            FlushStep::Damaged(damaged) => self.flush_failed(damaged, turn),
        }
        bytes
    }

    /// Runs a step of the merge, and returns its cost.
    pub(crate) fn advance_merge(&mut self, max_bytes: usize, turn: &mut Turn<'_>) -> usize {
        let (bytes, damaged) = self.applied.engine.advance_merge(max_bytes, turn.disk);
        if let Some(damaged) = damaged {
            self.repair_if_named(damaged, turn);
        }
        bytes
    }

    /// Writes the next part of the record.
    fn advance_record(
        &mut self,
        mut checkpoint: Box<Checkpoint>,
        protected_ts: Timestamp,
        turn: &mut Turn<'_>,
    ) -> u64 {
        let index = checkpoint.snapshot.index;
        if let Some(received) = &checkpoint.received
            && index <= self.known_index()
        {
            // The entries have arrived meanwhile.
            self.confirm_installed(received);
            return 0;
        }
        let mut bytes = 0;
        if !mem::replace(&mut checkpoint.has_head, true) {
            let head = match &checkpoint.received {
                Some(received) => received.head.clone(),
                None => {
                    let record = self.applied.engine.take_record(protected_ts, turn.now, turn.disk);
                    self.schedule.plan_more(record.history_bytes);
                    checkpoint.snapshot.reader.add_record(record.items, record.rows);
                    self.send_checkpoint(&checkpoint, record.is_in_tables, turn);
                    // Rewrite the protocol's state record too: the old one would keep the log
                    // before this checkpoint from being truncated.
                    self.group.write_state(turn.context());
                    bytes += RECORD_OVERHEAD_BYTES;
                    self.group.snapshot_head(index)
                }
            };
            if checkpoint.received.is_some() {
                if !self.group.accepts_snapshot(&head) {
                    return 0;
                }
                self.schedule.begin(0);
            }
            bytes += self.write_snapshot(head, turn);
        }
        let part = checkpoint.snapshot.next(self.engine());
        let part = part.expect("the rows of a record are in memory");
        let last = part.last;
        if checkpoint.received.is_some() && !self.group.accepts_snapshot(&part) {
            return bytes;
        }
        self.schedule.wrote_part(part.payload.len(), last);
        bytes += self.write_snapshot(part, turn);
        if !last {
            self.snapshots.checkpoint = Some(checkpoint);
        } else if let Some(received) = checkpoint.received.take() {
            self.confirm_installed(&received);
            self.install_snapshot(received.built, turn);
        } else {
            self.applied.engine.end_flush(checkpoint.snapshot.reader.into_rows());
        }
        bytes
    }

    fn write_snapshot(&mut self, part: SnapshotPart, turn: &Turn<'_>) -> u64 {
        let bytes = part.payload.len() as u64 + RECORD_OVERHEAD_BYTES;
        let keep_bytes = self.kept_entries_bytes(turn);
        self.releases_entries &= !part.last;
        self.group.write_snapshot(part, keep_bytes, turn.context());
        bytes
    }

    /// Replaces the state by a received one, which is in the log.
    fn install_snapshot(&mut self, built: Built, turn: &mut Turn<'_>) {
        self.comparison.abandon();
        self.snapshots.end_sending();
        self.map_updates = built.state.map_updates();
        self.applied.replace(built, turn.disk);
        self.state_was_replaced(turn);
    }

    /// Acknowledges a snapshot to its sender, once it is durable.
    fn confirm_installed(&mut self, received: &Received) {
        let (to, stream) = received.transfer;
        let message = SnapshotMessage::Received { stream, parts: received.parts, done: true };
        self.send_snapshot(to, message, After::Appends);
    }
}
