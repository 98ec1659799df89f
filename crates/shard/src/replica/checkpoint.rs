//! Writes a replica's state, or one that it has received, as a checkpoint.
//!
//! Rows that take more than a little go to tables first: see [`tables`](crate::tables). The record
//! in the log follows once the tables are durable. While the file of the tables is full and can't
//! grow, rows go to the record.

use std::mem;

use palisade_clock::Timestamp;
use palisade_replication::{After, RECORD_OVERHEAD_BYTES, SnapshotPart};
use palisade_wal::Retained;
use palisade_wire::Rejection;

use super::{KeptChanges, Replica, apply::Applied, checkpoint_schedule::Urgency, loads::Waiter};
use crate::{
    TestFault,
    checkpoint::{Checkpoint, Received, SnapshotInProgress},
    log_room::{Growth, Rewrite},
    memory_use::FlushBacklog,
    messages::SnapshotMessage,
    snapshot_items::live_item,
    snapshot_state::StateReader,
    state_machine::StateMachine,
    stored_tables::StoredTables,
    tables::{
        COMPACTION_FACTOR, ChangedRows, Flush, Flushed, Obsolete, Overlap, RangeTables,
        ReadableTables, RowsPlan, RowsToPlace, Slice, Stop,
    },
    turn::Turn,
};

/// A checkpoint of many rows is due once this part of them has changed, or of the memory for rows.
const ROWS_PER_CHANGE: u64 = 32;

/// The log of a large range grows by up to this many times `checkpoint_bytes` between checkpoints.
const MAX_CHECKPOINT_FACTOR: u64 = 8;

/// A checkpoint that is to drop deleted spans compacts this part of all rows.
const COMPACTED_PART: u64 = 8;

/// With more runs, compaction does not wait: a read searches the tables of each.
const FEW_RUNS: usize = 32;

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
        // After a restart, more rows may have changed than the log has grown by since.
        let every_bytes = self.checkpoint_bytes();
        let many_bytes = every_bytes.max(self.config.tables.inline_bytes);
        let has_many_changes = !self.tables.is_empty()
            && self.kept_changes.is_none()
            && self.applied.state.changed_bytes() > many_bytes;
        // A replica can't join its chain before the entries that it removed are replaced on disk.
        if self.schedule.is_requested() || self.group.has_removed_entries() {
            Some(Urgency::Requested)
        } else {
            let is_due = self.schedule.has_grown(every_bytes) || has_many_changes;
            (is_due && has_new).then_some(Urgency::HasGrown)
        }
    }

    /// Returns false while a snapshot is to replace the state, or while keys are in doubt: only the
    /// entries show that.
    pub(crate) fn can_take_checkpoint(&self) -> bool {
        !self.snapshots.is_receiving() && !self.awaits_snapshot() && self.applied.doubts.is_empty()
    }

    /// Returns the growth of the log after which a checkpoint is due, in bytes. The more changes
    /// a checkpoint writes, the fewer tables may have a row, and the fewer a read looks at.
    fn checkpoint_bytes(&self) -> u64 {
        let most_bytes = self.config.checkpoint_bytes.saturating_mul(MAX_CHECKPOINT_FACTOR);
        let rows_bytes = self.applied.state.rows_bytes().min(self.memory_share_bytes);
        (rows_bytes / ROWS_PER_CHANGE).clamp(self.config.checkpoint_bytes, most_bytes)
    }

    /// Returns true if free slots of the file are about to be used.
    pub(crate) fn needs_slots(&self) -> bool {
        let is_replaced = self.snapshots.is_receiving() || self.repair.is_some();
        self.wants_checkpoint() || self.merge_waits || is_replaced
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

    /// Requests a checkpoint if the last one has left changed rows in the log, and the file of the
    /// tables may have room for them by now, or compaction may make some. Commits need that.
    pub(crate) fn request_for_kept_changes(&mut self, turn: &Turn<'_>) {
        let table_bytes = self.config.tables.table_bytes as u64;
        let has_room = |kept: &KeptChanges| {
            kept.compacts
                || !self.applied.state.changed_spans().is_empty()
                || turn.tables.free_slots() > kept.free_slots
                || self.applied.state.kept_rows_bytes() + table_bytes <= kept.rows_bytes
        };
        let is_useful = self.kept_changes.as_ref().is_some_and(has_room);
        if is_useful && !self.snapshots.is_taking_checkpoint() {
            self.schedule.request();
        }
    }

    /// Requests a checkpoint, unless one is being taken, or was just taken and is not among the
    /// shard's `durable` writes yet: that one will release the log.
    pub(crate) fn compact(&mut self, durable: u64) {
        if self.is_checkpoint_durable(durable) {
            self.schedule.request();
        }
    }

    /// Returns true if no checkpoint is in progress, and the last one is among the shard's
    /// `durable` writes.
    pub(crate) fn is_checkpoint_durable(&self, durable: u64) -> bool {
        !self.snapshots.is_taking_checkpoint() && self.schedule.is_durable(durable)
    }

    /// Returns about how many bytes checkpoints and the merge will write for the changes so far.
    pub(crate) fn debt_bytes(&self) -> u64 {
        let taken = self.snapshots.checkpoint.as_ref().map(|checkpoint| checkpoint.taken_bytes);
        let changed_bytes = self.applied.state.changed_bytes() + taken.unwrap_or(0);
        let merge_bytes = self.merge.as_ref().map_or(0, |(_, merge)| merge.left_bytes());
        if changed_bytes <= self.config.tables.inline_bytes {
            return merge_bytes;
        }
        merge_bytes + ((1 + COMPACTION_FACTOR) * changed_bytes).min(self.rows_bytes())
    }

    /// Returns how many bytes the rows of all keys take in a snapshot.
    pub(crate) fn rows_bytes(&self) -> u64 {
        self.applied.state.rows_bytes()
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
                self.schedule.accept_request();
                self.group.write_state(turn.context());
                return RECORD_OVERHEAD_BYTES;
            }
            let Some(checkpoint) = self.begin_checkpoint(turn) else { return 0 };
            self.schedule.accept_request();
            self.snapshots.begin_checkpoint(checkpoint);
        }
        let checkpoint = self.snapshots.checkpoint.take().expect("it is in progress");
        let has_tables = !checkpoint.is_flushing();
        let names_unsynced = self.config.planted.is(TestFault::NameUnsyncedTables);
        if has_tables && (names_unsynced || turn.tables.is_durable(checkpoint.table_writes)) {
            self.advance_record(checkpoint, protected_ts, turn)
        } else {
            self.snapshots.checkpoint = Some(checkpoint);
            0
        }
    }

    /// Begins a checkpoint of the state, unless it must wait until the file of the tables grows, or
    /// until deletes have made the state small enough for the log.
    fn begin_checkpoint(&mut self, turn: &mut Turn<'_>) -> Option<Box<Checkpoint>> {
        let history_slots = self.reserve_for_history(turn)?;
        let plan = self.plan_rows(history_slots, turn);
        let all_in_tables = matches!(
            plan,
            RowsPlan::AllToTables | RowsPlan::Tables { changed: ChangedRows::Tables, .. }
        );
        // On a full disk, a record that does not fit would take the rest of the log, and never end.
        let max_bytes = turn.log_room.max_checkpoint_bytes(turn.log_reserve);
        let fits = all_in_tables || self.state_bytes() <= max_bytes;
        if plan == RowsPlan::Wait || !fits {
            return None;
        }
        let taken_bytes = self.applied.state.changed_bytes();
        let inline_bytes = self.config.tables.inline_bytes;
        let is_much = taken_bytes > inline_bytes;
        if is_much && !all_in_tables || !matches!(plan, RowsPlan::Tables { .. }) {
            // Its slots are needed, or its tables are replaced anyway.
            self.merge = None;
        }
        let is_in_tables = all_in_tables
            || match plan {
                RowsPlan::Record => self.rows_bytes() == 0,
                _ => taken_bytes == 0,
            };
        let history = self.begin_history_flush(is_in_tables, turn.now);
        let compacts = match plan {
            RowsPlan::Record => Some(false),
            RowsPlan::Wait
            | RowsPlan::AllToTables
            | RowsPlan::Tables { changed: ChangedRows::Tables, .. } => None,
            RowsPlan::Tables { slice_bytes, .. } => Some(slice_bytes > 0),
        };
        let rows_bytes = self.applied.state.kept_rows_bytes();
        let free_slots = turn.tables.free_slots();
        let kept_changes =
            compacts.map(|compacts| KeptChanges { free_slots, compacts, rows_bytes });
        let keeps_all = plan == RowsPlan::Record && self.rows_bytes() > inline_bytes;
        self.kept_changes = kept_changes.filter(|_| is_much || keeps_all);
        let backlog =
            if all_in_tables { self.flush_backlog(plan) } else { FlushBacklog::default() };
        self.schedule.begin(self.state_bytes());
        let head = self.group.snapshot_head(self.applied.index);
        let snapshot = SnapshotInProgress::new(&head, self.state_reader());
        let (cursor, sizes) = (self.tables.cursor(), self.config.tables);
        let flush = match (&mut self.applied.state, plan) {
            (
                StateMachine::Keys { store, .. },
                RowsPlan::Tables { slice_bytes, changed: changed_to },
            ) => {
                let counted = self.counted_rows;
                let slice = Slice { from: cursor.clone(), bytes: slice_bytes, counted };
                if plan.is_append() {
                    store.count_changes_as_new();
                    Some(Flush::appending(store.last_ts(), store.take_changes(), slice, sizes))
                } else {
                    let (at_ts, changed) = (store.last_ts(), store.take_changes());
                    Some(Flush::new(at_ts, changed, changed_to, slice, sizes))
                }
            }
            (StateMachine::Keys { store, .. }, RowsPlan::AllToTables) => {
                store.begin_tables();
                let (at_ts, changed) = (store.last_ts(), store.take_changes());
                Some(Flush::of_all(at_ts, changed, cursor.next_round(), sizes))
            }
            (StateMachine::Keys { store, .. }, RowsPlan::Record) => {
                drop(store.take_changes());
                store.end_tables();
                self.readable = ReadableTables::default();
                self.obsolete.extend(self.tables.take());
                None
            }
            (StateMachine::Control(_), _) | (_, RowsPlan::Wait) => None,
        };
        let (flush, receivers) =
            (flush.map(Box::new), self.snapshots.waiting().keys().copied().collect());
        let checkpoint = Checkpoint::of(snapshot);
        Some(Box::new(Checkpoint {
            flush,
            history,
            is_in_tables,
            receivers,
            taken_bytes,
            backlog,
            ..checkpoint
        }))
    }

    /// Decides where the rows of a checkpoint go.
    fn plan_rows(&self, history_slots: u64, turn: &mut Turn<'_>) -> RowsPlan {
        if self.can_not_compact() {
            return RowsPlan::Tables { slice_bytes: 0, changed: ChangedRows::Record };
        }
        let (state, sizes) = (&self.applied.state, self.config.tables);
        // A base and a snapshot consist of tables.
        let needs_tables = !self.snapshots.waiting().is_empty() || self.needs_base(turn.now);
        let slice_bytes = COMPACTION_FACTOR.saturating_mul(self.checkpoint_bytes());
        let idle_slice_bytes = match self.schedule.is_compaction_requested() {
            true => slice_bytes.max(state.rows_bytes() / COMPACTED_PART).max(1),
            false if self.compacts_while_idle() => slice_bytes,
            false => 0,
        };
        let rows = RowsToPlace {
            all_bytes: state.rows_bytes(),
            changed_bytes: state.changed_bytes(),
            mean_bytes: state.mean_row_bytes(),
            tables: self.tables.len() as u64,
            table_bytes: sizes.table_bytes as u64,
            inline_bytes: if needs_tables { 0 } else { sizes.inline_bytes },
            is_in_memory: state.is_in_memory(),
            deleted_bytes: state.rows_bytes() - state.kept_rows_bytes(),
            was_underestimated: self.was_underestimated,
            history_slots,
            idle_slice_bytes,
            overlap: self.overlap(),
        };
        rows.plan(turn.tables)
    }

    fn overlap(&self) -> Overlap {
        let StateMachine::Keys { store, .. } = &self.applied.state else { return Overlap::None };
        // The tables of a merge may join the last run too. A base would name the whole run again.
        let may_append = self.merge.is_none() && !self.keeps_history();
        let lowest = store.lowest_changed_key().filter(|_| store.changed_spans().is_empty());
        if may_append && lowest.is_some_and(|lowest| self.tables.can_append(lowest)) {
            Overlap::None
        } else if self.tables.runs().len() <= FEW_RUNS {
            Overlap::Bytes(self.tables.changes_bytes())
        } else {
            Overlap::ManyRuns
        }
    }

    pub(super) fn state_reader(&self) -> StateReader {
        let Applied { state, digest, .. } = &self.applied;
        let forget_outcomes = self.config.planted.is(TestFault::ForgetOutcomes);
        let forget_prepared = self.config.planted.is(TestFault::ForgetPrepared);
        let part_bytes = self.config.part_bytes;
        StateReader::new(state, *digest, part_bytes, forget_outcomes, forget_prepared)
    }

    /// Returns true if rows of a checkpoint are being written to tables.
    pub(crate) fn is_flushing(&self) -> bool {
        self.snapshots.checkpoint.as_ref().is_some_and(|checkpoint| checkpoint.is_flushing())
    }

    /// Returns true if more rows can be written to tables at once.
    pub(crate) fn can_flush(&self) -> bool {
        let flush = self.snapshots.checkpoint.as_ref().and_then(|it| it.flush.as_ref());
        let waits = self.loads.for_checkpoint > 0 && flush.is_some_and(|flush| flush.lacks_rows());
        self.is_flushing() && !waits
    }

    /// Writes the next rows to tables, about `max_bytes` bytes of them. Returns how many bytes it
    /// has written.
    pub(crate) fn advance_flush(&mut self, max_bytes: usize, turn: &mut Turn<'_>) -> usize {
        if !self.can_flush() {
            return 0;
        }
        let is_there = "its rows are being written";
        let mut checkpoint = self.snapshots.checkpoint.take().expect(is_there);
        if checkpoint.writes_history() {
            let bytes = self.advance_history_flush(&mut checkpoint, max_bytes, turn);
            self.snapshots.checkpoint = Some(checkpoint);
            return bytes;
        }
        let mut flush = checkpoint.flush.take().expect(is_there);
        if flush.is_finished() {
            checkpoint.flush = flush.drop_changes(max_bytes).then_some(flush);
            self.snapshots.checkpoint = Some(checkpoint);
            return max_bytes;
        }
        let StateMachine::Keys { store, .. } = &self.applied.state else {
            unreachable!("range 0 has no rows")
        };
        let (tables, writes) = (&mut *turn.tables, &mut turn.effects.table_writes);
        let readable = self.readable.current();
        let progress = match flush.advance(store, readable, max_bytes, tables, writes) {
            Ok(progress) => progress,
            Err(Stop::NoSlot) => {
                self.abandon_flush(*flush);
                return 0;
            }
            Err(Stop::Wants(wanted)) => {
                checkpoint.flush = Some(flush);
                self.snapshots.checkpoint = Some(checkpoint);
                if self.loads.for_checkpoint == 0 {
                    self.load(wanted, Waiter::Checkpoint, turn);
                }
                return 0;
            }
        };
        checkpoint.backlog.done_bytes += progress.bytes as u64;
        if progress.is_done {
            checkpoint.backlog = FlushBacklog::default();
            let Ok(flushed) = flush.finish(tables, writes) else {
                self.abandon_flush(*flush);
                return progress.bytes;
            };
            self.name_tables(flushed, &mut checkpoint, turn);
        }
        let is_reading = self.loads.for_checkpoint > 0;
        let ahead = if is_reading { None } else { flush.rows_ahead(self.readable.current()) };
        checkpoint.flush = Some(flush);
        self.snapshots.checkpoint = Some(checkpoint);
        ahead.into_iter().for_each(|wanted| self.load(wanted, Waiter::Checkpoint, turn));
        progress.bytes
    }

    /// Adds the tables of a flush, and those of a merge that is done, and names all tables in the
    /// record of the checkpoint.
    fn name_tables(&mut self, flushed: Flushed, checkpoint: &mut Checkpoint, turn: &mut Turn<'_>) {
        let Flushed { written, run, changed, counted, has_ended_round } = flushed;
        if changed.is_none() {
            // The rows need no log any more.
            turn.metrics.flushed_bytes += mem::take(&mut checkpoint.taken_bytes);
        }
        self.was_underestimated = false;
        self.counted_rows = counted;
        let has_merged = self.install_merge();
        // Also without a new table, others may be obsolete.
        let has_moved = run.written != *self.tables.cursor();
        if written.rows > 0 || has_merged || has_moved || !run.deleted_spans.is_empty() {
            checkpoint.flushed = Some(written);
        }
        let Obsolete { slots, deleted_bytes, all_bytes } = self.tables.add(run);
        if self.merge.is_none() {
            self.tables.join_slices();
        }
        let store = self.applied.state.store_mut().expect("range 0 has no rows");
        if deleted_bytes > 0 {
            store.forget_deleted(deleted_bytes, all_bytes);
            // Some of the rows that were counted in this round are gone.
            self.counted_rows = None;
        } else if let Some(counted) = counted.filter(|_| has_ended_round) {
            store.recount(counted);
        }
        self.schedule.plan(checkpoint.taken_bytes + self.tables.record_bytes());
        if self.config.planted.is(TestFault::ReuseNamedSlots) {
            slots.iter().for_each(|slot| slot.free_early());
        }
        self.obsolete.extend(slots);
        let mut items = self.tables.to_items(&RangeTables::default());
        if self.config.planted.is(TestFault::SwapRuns) {
            items = self.tables.with_swapped_runs().to_items(&RangeTables::default());
        }
        let items = [live_item(store.live()).into()].into_iter().chain(items);
        checkpoint.snapshot.reader.set_tables(items, changed);
        checkpoint.table_writes = turn.tables.last_write();
    }

    /// Ends the checkpoint in progress if its rows are still being written: some can't be read.
    pub(super) fn abandon_checkpoint(&mut self) {
        let is_writing = |checkpoint: &mut Box<Checkpoint>| {
            checkpoint.flush.as_ref().is_some_and(|flush| !flush.is_finished())
        };
        let checkpoint = self.snapshots.checkpoint.take_if(is_writing);
        if let Some(flush) = checkpoint.and_then(|checkpoint| checkpoint.flush) {
            self.abandon_flush(*flush);
        }
    }

    /// Leaves the changes to the next checkpoint: the file of the tables is full.
    fn abandon_flush(&mut self, flush: Flush) {
        if let StateMachine::Keys { store, .. } = &mut self.applied.state {
            store.put_back(flush.abandon());
        }
        self.was_underestimated = true;
        self.schedule.request();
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
        if let Some(written) = checkpoint.flushed.take() {
            self.readable.add(written, self.tables.clone());
            self.begin_merge(turn);
        }
        let mut bytes = 0;
        if !mem::replace(&mut checkpoint.has_head, true) {
            let head = match &checkpoint.received {
                Some(received) => received.head.clone(),
                None => {
                    self.end_history_flush(&mut checkpoint, protected_ts, turn);
                    self.send_checkpoint(&checkpoint, turn);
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
        let part = checkpoint.snapshot.next(&self.applied.state, self.readable.current());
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
            self.install_snapshot(received, index, turn);
        } else if let StateMachine::Keys { store, .. } = &mut self.applied.state {
            let changed = checkpoint.snapshot.reader.into_changed();
            changed.into_iter().for_each(|changed| store.put_back(changed));
            if self.config.planted.is(TestFault::ForgetChanges) {
                drop(store.take_changes());
            }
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

    /// Acknowledges a snapshot to its sender, once it is durable.
    fn confirm_installed(&mut self, received: &Received) {
        let (to, stream) = received.transfer;
        let message = SnapshotMessage::Received { stream, parts: received.parts, done: true };
        self.send_snapshot(to, message, After::Appends);
    }

    /// Replaces the state by a received one, which is in the log.
    fn install_snapshot(&mut self, received: Received, index: u64, turn: &mut Turn<'_>) {
        let Received { built, tables: StoredTables { state: tables, history }, .. } = received;
        self.comparison.abandon();
        self.merge = None;
        self.snapshots.end_sending();
        self.map_updates = built.state.map_updates();
        let replaced = mem::replace(&mut self.applied, Applied::from_snapshot(built, index));
        self.replaced.push(replaced.state);
        let mut replaced = mem::replace(&mut self.tables, tables);
        self.obsolete.extend(replaced.take());
        self.readable = ReadableTables::new(self.tables.clone());
        if !self.tables.is_empty() {
            turn.metrics.flushed_bytes += self.rows_bytes();
        }
        self.counted_rows = None;
        self.obsolete.extend(mem::replace(&mut *self.history, history).clear());
        let lacks_history = self.keeps_history() && self.history_ts().is_none();
        turn.metrics.shortened_histories += u64::from(lacks_history);
        self.begin_history();
        self.state_was_replaced(turn);
    }
}
