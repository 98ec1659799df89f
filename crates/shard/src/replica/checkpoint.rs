//! Writes a replica's state, or one that it has received, as a checkpoint.
//!
//! A *checkpoint* is a snapshot of a replica's own state in its own log. It replaces the entries
//! that it covers. A checkpoint is due once the log has grown by a configured size and by the size
//! of the last checkpoint, so at most half of what is written is checkpoints. It is also taken on
//! demand, to free the head of the log.
//!
//! The engine flushes first. The record in the log follows once the SSTables are durable.

use std::mem;

use palisade_clock::Timestamp;
use palisade_map::MapUpdate;
use palisade_replication::{After, Append, RECORD_OVERHEAD_BYTES, SnapshotPart};
use palisade_storage::{
    Damaged, Disk, Engine, FlushOptions, FlushReason, FlushRecord, FlushStep, RepairStep, Request,
    StorageFault,
};
use palisade_wal::Retained;

use super::{
    checkpoint_schedule::{CheckpointSchedule, Urgency},
    comparison::Comparison,
    damage::Repair,
    member::Member,
    transfers::Transfers,
};
use crate::{
    TestFault,
    group::Group,
    protocol::messages::SnapshotMessage,
    room::{log_room::Rewrite, usage::GROUP_OVERHEAD_BYTES},
    snapshot::{Checkpoint, Received, SnapshotInProgress},
    state::Built,
    turn::Turn,
};

/// A checkpoint that is to free memory keeps this part of the entries.
const KEPT_ENTRIES_PART: usize = 4;

/// The checkpoint that is being written, and when the next one is due.
#[derive(Debug)]
pub(super) struct Checkpoints {
    /// Taken out while it is advanced.
    in_progress: Option<Box<Checkpoint>>,
    schedule: CheckpointSchedule,
    /// True if the next checkpoint is to free the memory of entries.
    releases_entries: bool,
    /// Size of a part of the record, about.
    part_bytes: usize,
}

/// The parts of its replica that a checkpoint reads, or that a received one resets.
pub(super) struct CheckpointContext<'a> {
    pub(super) member: Member<'a>,
    pub(super) transfers: &'a mut Transfers,
    pub(super) repair: &'a mut Repair,
    pub(super) comparison: &'a mut Comparison,
    pub(super) map_updates: &'a mut Vec<MapUpdate>,
    /// Bytes of the state beside the engine, and of the commits that were admitted.
    pub(super) other_record_bytes: u64,
    /// Memory of the entries that a checkpoint can drop.
    pub(super) entries_bytes: u64,
    /// True if pending children wait for a flush, even of an empty range.
    pub(super) is_parent: bool,
}

impl Checkpoints {
    pub(super) fn new(schedule: CheckpointSchedule, part_bytes: usize) -> Self {
        Self { in_progress: None, schedule, releases_entries: false, part_bytes }
    }

    pub(super) fn in_progress(&self) -> Option<&Checkpoint> {
        self.in_progress.as_deref()
    }

    pub(super) fn is_taking(&self) -> bool {
        self.in_progress.is_some()
    }

    /// Returns by how many bytes the log has grown since the last checkpoint began.
    pub(super) fn grown_bytes(&self) -> u64 {
        self.schedule.grown_bytes()
    }

    /// Returns the timestamp whose versions must be kept. [`Timestamp::MAX`] if none is read.
    pub(super) fn protected_ts(&self) -> Timestamp {
        self.in_progress().map_or(Timestamp::MAX, |it| it.snapshot.reader.protected_ts())
    }

    /// Requests a checkpoint that frees changed rows, and most entries too if `with_entries`.
    pub(super) fn request_for_memory(&mut self, with_entries: bool, engine: &mut Engine) {
        self.releases_entries = with_entries;
        engine.request(Request::Flush);
    }

    /// Records the writes of a turn, which are the shard's writes from `written + 1` on. If they
    /// complete a checkpoint, the SSTables that it replaces are freed once they are durable.
    pub(super) fn wrote(
        &mut self,
        appends: &[Append],
        written: u64,
        engine: &mut Engine,
        disk: &mut Disk,
    ) {
        if let Some(completed_by) = self.schedule.wrote(appends, written) {
            engine.free_obsolete_after(completed_by, disk);
        }
    }

    /// Starts to write a checkpoint.
    ///
    /// # Panics
    ///
    /// If a snapshot is being received, or another checkpoint is in progress: the log holds the
    /// parts of one at a time.
    pub(super) fn begin(&mut self, checkpoint: Box<Checkpoint>, transfers: &Transfers) {
        assert!(!transfers.is_receiving(), "a checkpoint begins while a snapshot arrives");
        assert!(!self.is_taking(), "a checkpoint begins during another");
        self.in_progress = Some(checkpoint);
    }

    /// Drops the checkpoint in progress if it would install a received snapshot.
    pub(super) fn abandon_received(&mut self) {
        self.in_progress.take_if(|checkpoint| checkpoint.received.is_some());
    }

    /// Returns why a checkpoint part is to be written, or `None` if none is.
    pub(super) fn urgency(
        &self,
        can_begin: bool,
        group: &Group,
        engine: &Engine,
    ) -> Option<Urgency> {
        if self.is_taking() {
            return Some(Urgency::InProgress);
        }
        if !can_begin {
            return None;
        }
        let has_new = group.commit_index() >= group.first_index();
        // A replica can't join its chain before the entries that it removed are replaced on disk.
        if engine.is_flush_due(FlushReason::Requested) || group.has_removed_entries() {
            Some(Urgency::Requested)
        } else {
            let is_due =
                self.schedule.has_grown(engine) || engine.is_flush_due(FlushReason::ManyChanges);
            (is_due && has_new).then_some(Urgency::HasGrown)
        }
    }

    /// Requests a checkpoint if that may move changed rows out of the log. Commits need that.
    pub(super) fn request_for_kept_changes(&self, engine: &mut Engine, disk: &Disk) {
        if engine.is_flush_due(FlushReason::KeptChanges(disk)) && !self.is_taking() {
            engine.request(Request::Flush);
        }
    }

    /// Returns true if no checkpoint is in progress, and the last one is among the shard's
    /// `durable` writes.
    pub(super) fn is_durable(&self, durable: u64) -> bool {
        !self.is_taking() && self.schedule.is_durable(durable)
    }

    /// Returns at most how many bytes of log it takes to rewrite the state if its record takes
    /// `record_bytes`.
    pub(super) fn state_bytes(&self, record_bytes: u64) -> u64 {
        let bytes = with_headers(record_bytes) + GROUP_OVERHEAD_BYTES;
        // A checkpoint in progress holds what was deleted since it began.
        if self.is_taking() {
            return bytes.max(self.schedule.planned_bytes());
        }
        bytes
    }

    /// Returns at most how many bytes are left to write of the checkpoint that is being taken, or
    /// of the next one.
    pub(super) fn left_bytes(&self, state_bytes: u64) -> u64 {
        if !self.is_taking() {
            return state_bytes;
        }
        // At least the next part is left.
        let left_bytes = state_bytes.saturating_sub(self.schedule.written_bytes());
        left_bytes.max(self.part_bytes as u64)
    }

    /// Counts rows that the record in progress may take in, although they were installed later.
    pub(super) fn add_late_rows(&mut self, rows_bytes: u64) {
        self.schedule.plan_late(with_headers(rows_bytes));
    }

    /// Adds what must be rewritten before the log can be released that is kept for this replica.
    /// The shard's first `durable` writes are durable. No checkpoint can begin while `is_stalled`.
    pub(super) fn rewrites(
        &self,
        retained: Retained,
        durable: u64,
        state_bytes: u64,
        is_stalled: bool,
        rewrites: &mut Vec<Rewrite>,
    ) {
        let Retained { from, unfinished, .. } = retained;
        // A checkpoint that was just taken releases the log up to its own beginning.
        let was_taken = !self.schedule.is_durable(durable);
        if self.is_taking() || was_taken {
            rewrites.extend(unfinished.map(|from| Rewrite { from, bytes: state_bytes }));
        }
        let bytes = match was_taken {
            true => 0,
            false if is_stalled => u64::MAX,
            false => self.left_bytes(state_bytes),
        };
        rewrites.push(Rewrite { from, bytes });
    }

    /// Runs a step of the flush, and returns its cost.
    pub(super) fn advance_flush(
        &mut self,
        max_bytes: usize,
        repair: &mut Repair,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) -> usize {
        let (bytes, step) = member.applied.engine.advance_flush(max_bytes, turn.disk);
        match step {
            FlushStep::Continues => {}
            FlushStep::Written { record_bytes } => self.schedule.plan(record_bytes),
            FlushStep::Abandoned => self.in_progress = None,
            FlushStep::Damaged(damaged) => self.flush_failed(damaged, repair, member, turn),
        }
        bytes
    }

    /// Handles that a flush needs rows which can't be read.
    pub(super) fn flush_failed(
        &mut self,
        damaged: Damaged,
        repair: &mut Repair,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        repair.begin_repair(damaged, member, turn);
        let engine = &mut member.applied.engine;
        let had_flush = engine.jobs().has_flush;
        engine.repair(RepairStep::StopCompacting);
        if had_flush && !engine.jobs().has_flush {
            self.in_progress = None;
        }
    }

    /// Begins a checkpoint, or writes the next part of its record. Returns about how many bytes it
    /// has written, or 0 if it waits for the tables. The history keeps what a read at
    /// `protected_ts` needs.
    pub(super) fn write_next(
        &mut self,
        protected_ts: Timestamp,
        cx: &mut CheckpointContext<'_>,
        turn: &mut Turn<'_>,
    ) -> u64 {
        if !self.is_taking() {
            // An earlier checkpoint may be there, of when the group had removed its entries.
            let is_new = cx.member.applied.index == 0 && self.schedule.written_bytes() == 0;
            if is_new && !cx.is_parent && !cx.member.group.has_removed_entries() {
                cx.member.applied.engine.request(Request::NoFlush);
                cx.member.group.write_state(turn.context());
                return RECORD_OVERHEAD_BYTES;
            }
            let Some(checkpoint) = self.begin_checkpoint(cx, turn) else { return 0 };
            self.begin(checkpoint, cx.transfers);
        }
        let checkpoint = self.in_progress.take().expect("it is in progress");
        let mut record = None;
        let is_durable = match &checkpoint.received {
            Some(received) => {
                let fault = TestFault::Storage(StorageFault::NameUnsyncedTables);
                cx.member.config.planted.is(fault) || turn.disk.is_durable(received.table_writes)
            }
            None if checkpoint.has_head => true,
            None => {
                record = cx.member.applied.engine.take_record(protected_ts, turn.now, turn.disk);
                record.is_some()
            }
        };
        if is_durable {
            self.advance_record(checkpoint, record, cx, turn)
        } else {
            self.in_progress = Some(checkpoint);
            0
        }
    }

    /// Begins a checkpoint of the state, unless its flush must wait.
    fn begin_checkpoint(
        &mut self,
        cx: &mut CheckpointContext<'_>,
        turn: &mut Turn<'_>,
    ) -> Option<Box<Checkpoint>> {
        let receivers = cx.transfers.next_receivers(&cx.member.applied.engine);
        // On a full disk, a record that does not fit would take the rest of the log, and never end.
        let max_bytes = turn.budget.max_checkpoint_bytes();
        let max_record_bytes = cx.max_engine_record_bytes(max_bytes);
        let options = FlushOptions { prefers_tables: !receivers.is_empty(), max_record_bytes };
        let (engine, logged_bytes) = (&mut cx.member.applied.engine, self.schedule.grown_bytes());
        let record_bytes = engine.begin_flush(options, logged_bytes, turn.now, turn.disk)?;
        self.schedule.begin(self.state_bytes(record_bytes + cx.other_record_bytes));
        let head = cx.member.group.snapshot_head(cx.member.applied.index);
        let snapshot = SnapshotInProgress::new(&head, cx.member.state_reader());
        Some(Box::new(Checkpoint { snapshot, receivers, has_head: false, received: None }))
    }

    /// Writes the next part of the record.
    fn advance_record(
        &mut self,
        mut checkpoint: Box<Checkpoint>,
        record: Option<FlushRecord>,
        cx: &mut CheckpointContext<'_>,
        turn: &mut Turn<'_>,
    ) -> u64 {
        let index = checkpoint.snapshot.index;
        if let Some(received) = &checkpoint.received
            && index <= cx.repair.known_index(&cx.member)
        {
            // The entries have arrived meanwhile.
            cx.confirm_installed(received);
            return 0;
        }
        let mut bytes = 0;
        if !mem::replace(&mut checkpoint.has_head, true) {
            let head = match &checkpoint.received {
                Some(received) => received.head.clone(),
                None => {
                    let record = record.expect("it is taken for the head");
                    self.schedule.plan_more(record.history_bytes);
                    checkpoint.snapshot.reader.add_record(record.items, record.rows);
                    cx.transfers.send_checkpoint(
                        &checkpoint,
                        record.is_in_tables,
                        &mut cx.member,
                        turn,
                    );
                    // Rewrite the protocol's state record too: the old one would keep the log
                    // before this checkpoint from being truncated.
                    cx.member.group.write_state(turn.context());
                    bytes += RECORD_OVERHEAD_BYTES;
                    cx.member.group.snapshot_head(index)
                }
            };
            if checkpoint.received.is_some() {
                if !cx.member.group.accepts_snapshot(&head) {
                    return 0;
                }
                self.schedule.begin(0);
            }
            bytes += self.write_snapshot(head, cx, turn);
        }
        let part = checkpoint.snapshot.next(&cx.member.applied.engine);
        let part = part.expect("the rows of a record are in memory");
        let last = part.last;
        if checkpoint.received.is_some() && !cx.member.group.accepts_snapshot(&part) {
            return bytes;
        }
        self.schedule.wrote_part(part.payload.len(), last);
        bytes += self.write_snapshot(part, cx, turn);
        if !last {
            self.in_progress = Some(checkpoint);
        } else if let Some(received) = checkpoint.received.take() {
            cx.confirm_installed(&received);
            cx.install_snapshot(received.built, turn);
        } else {
            cx.member.applied.engine.end_flush(checkpoint.snapshot.reader.into_rows());
        }
        bytes
    }

    fn write_snapshot(
        &mut self,
        part: SnapshotPart,
        cx: &mut CheckpointContext<'_>,
        turn: &Turn<'_>,
    ) -> u64 {
        let bytes = part.payload.len() as u64 + RECORD_OVERHEAD_BYTES;
        let keep_bytes = self.kept_entries_bytes(cx, turn);
        self.releases_entries &= !part.last;
        cx.member.group.write_snapshot(part, keep_bytes, turn.context());
        bytes
    }

    /// Returns the bytes of entries that stay in memory after a checkpoint, for followers that lag.
    fn kept_entries_bytes(&self, cx: &CheckpointContext<'_>, turn: &Turn<'_>) -> usize {
        let has_receiver = cx.transfers.has_receiver(turn.now.monotonic_us);
        if !has_receiver && !cx.member.has_others() {
            return 0;
        }
        let Member { applied, config, .. } = &cx.member;
        let history_bytes =
            (applied.engine.sizes().history_tables * config.tables.table_bytes) as u64;
        let sent_bytes = if has_receiver { history_bytes } else { 0 };
        // Entries must not take the memory of rows.
        let snapshot_bytes = (applied.snapshot_bytes() + sent_bytes).min(config.memory_bytes / 4);
        let keep_bytes = self.schedule.keep_bytes(snapshot_bytes, has_receiver);
        if self.releases_entries && !has_receiver {
            return keep_bytes.min(cx.entries_bytes as usize / KEPT_ENTRIES_PART);
        }
        keep_bytes
    }
}

impl CheckpointContext<'_> {
    /// Returns how large the engine's record may be if the whole state may take `state_bytes`.
    fn max_engine_record_bytes(&self, state_bytes: u64) -> Option<u64> {
        let bytes = state_bytes.checked_sub(GROUP_OVERHEAD_BYTES)?;
        without_headers(bytes).checked_sub(self.other_record_bytes)
    }

    /// Replaces the state by a received one, which is in the log.
    fn install_snapshot(&mut self, built: Built, turn: &mut Turn<'_>) {
        self.comparison.abandon();
        self.transfers.end_sending();
        *self.map_updates = built.state.map_updates();
        self.member.applied.replace(built, turn.disk);
        self.repair.state_was_replaced(&self.member, turn);
    }

    /// Acknowledges a snapshot to its sender, once it is durable.
    fn confirm_installed(&mut self, received: &Received) {
        let (to, stream) = received.transfer;
        let message = SnapshotMessage::Received { stream, parts: received.parts, done: true };
        self.member.send_snapshot(to, message, After::Appends);
    }
}

/// Returns the most bytes that take no more than `bytes` [with headers](with_headers).
fn without_headers(bytes: u64) -> u64 {
    bytes - bytes.div_ceil(17)
}

/// Adds a sixteenth for the headers of records and for what segments leave unused.
pub(super) fn with_headers(bytes: u64) -> u64 {
    bytes + bytes.div_ceil(16)
}
