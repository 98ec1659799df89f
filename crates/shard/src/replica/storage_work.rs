//! Passes disk reads, snapshot messages and steps of background work to their owners.

use bytes::Bytes;
use palisade_clock::{Now, Timestamp};
use palisade_storage::{
    Completion, Damaged, FetchedRows, FlushReason, Request, TableReadId, Ticket, Wanted,
};
use palisade_wire::PeerAddress;

use super::{
    Parts, Replica, checkpoint::CheckpointContext, checkpoint_schedule::Urgency, fetching::Waiter,
    row_checks::CheckedCommit,
};
use crate::{
    config::DamagedTable,
    protocol::messages::{SnapshotMessage, StateSum},
    turn::Turn,
};

impl Replica {
    /// Returns true if a checkpoint part is to be written.
    pub(crate) fn wants_checkpoint(&self) -> bool {
        self.checkpoint_urgency().is_some()
    }

    /// Returns why a checkpoint part is to be written, or `None` if none is.
    pub(crate) fn checkpoint_urgency(&self) -> Option<Urgency> {
        self.checkpoints.urgency(self.can_take_checkpoint(), &self.group, self.engine())
    }

    /// Returns false while a snapshot is to replace the state, or while keys are poisoned: only the
    /// entries show that.
    pub(crate) fn can_take_checkpoint(&self) -> bool {
        let is_before_clone = self.applied.index == 0 && self.is_pending_child();
        !self.transfers.is_receiving()
            && !is_before_clone
            && !self.repair.awaits_snapshot(&self.group)
            && self.applied.poisoned.is_empty()
    }

    /// Returns true if a checkpoint is in progress.
    pub(crate) fn is_taking_checkpoint(&self) -> bool {
        self.checkpoints.is_taking()
    }

    /// Requests a checkpoint if that may move changed rows out of the log. Commits need that.
    pub(crate) fn request_for_kept_changes(&mut self, turn: &Turn<'_>) {
        self.checkpoints.request_for_kept_changes(&mut self.applied.engine, turn.disk);
    }

    /// Requests a checkpoint if that lets versions expire. Returns true if it has, or if the end
    /// of a hold needs ticks. While writes come, checkpoints are due anyway.
    pub(crate) fn request_expiry(&mut self, protected_ts: Timestamp, now: Now) -> bool {
        self.move_hold(now);
        let requests = self.engine().is_flush_due(FlushReason::Expiry { protected_ts, now })
            && !self.is_taking_checkpoint();
        if requests {
            self.applied.engine.request(Request::Flush);
        }
        requests || self.engine().jobs().is_hold_changing
    }

    /// Requests a checkpoint, unless one is being taken, or was just taken and is not among the
    /// shard's `durable` writes yet: that one will release the log.
    pub(crate) fn compact(&mut self, durable: u64) {
        if self.is_checkpoint_durable(durable) {
            self.applied.engine.request(Request::Flush);
        }
    }

    /// Returns true if no checkpoint is in progress, and the last one is among the shard's
    /// `durable` writes.
    pub(crate) fn is_checkpoint_durable(&self, durable: u64) -> bool {
        self.checkpoints.is_durable(durable)
    }

    /// Begins a checkpoint, or writes the next part of its record. Returns about how many bytes it
    /// has written, or 0 if it waits for the tables. The history keeps what a read at
    /// `protected_ts` needs.
    pub(crate) fn advance_checkpoint(
        &mut self,
        protected_ts: Timestamp,
        turn: &mut Turn<'_>,
    ) -> u64 {
        if !self.wants_checkpoint() {
            return 0;
        }
        let (other_record_bytes, entries_bytes) =
            (self.other_record_bytes(), self.counted.memory.entries_bytes);
        let is_parent = self.plan_role.is_parent();
        let Parts { member, checkpoints, transfers, repair, comparison, map_updates, .. } =
            self.parts();
        let mut cx = CheckpointContext {
            member,
            transfers,
            repair,
            comparison,
            map_updates,
            other_record_bytes,
            entries_bytes,
            is_parent,
        };
        checkpoints.write_next(protected_ts, &mut cx, turn)
    }

    /// Runs a step of the flush, and returns its cost.
    pub(crate) fn advance_flush(&mut self, max_bytes: usize, turn: &mut Turn<'_>) -> usize {
        let Parts { mut member, checkpoints, repair, .. } = self.parts();
        checkpoints.advance_flush(max_bytes, repair, &mut member, turn)
    }

    /// Runs a step of the merge, and returns its cost.
    pub(crate) fn advance_merge(&mut self, max_bytes: usize, turn: &mut Turn<'_>) -> usize {
        let (bytes, damaged) = self.applied.engine.advance_merge(max_bytes, turn.disk);
        if let Some(damaged) = damaged {
            let Parts { mut member, repair, .. } = self.parts();
            repair.repair_if_named(damaged, &mut member, turn);
        }
        bytes
    }

    /// Handles a message about a snapshot, or about the history that it may lack.
    pub(crate) fn receive_snapshot(
        &mut self,
        from: PeerAddress,
        message: SnapshotMessage,
        turn: &mut Turn<'_>,
    ) {
        if self.is_pending_child() && self.group.is_current(0) {
            // The group has begun elsewhere. The sender repeats its parts.
            return;
        }
        let Parts { mut member, transfers, checkpoints, repair, .. } = self.parts();
        match message {
            SnapshotMessage::Part { stream, part } => {
                let (transfer, in_progress) = ((from, stream), checkpoints.in_progress());
                if let Some(checkpoint) =
                    transfers.receive_part(transfer, part, in_progress, repair, &mut member, turn)
                {
                    checkpoints.begin(checkpoint, transfers);
                }
            }
            SnapshotMessage::Received { stream, parts, done: false } => {
                if let Some(wanted) =
                    transfers.acknowledged((from, stream), parts, &mut member, turn)
                {
                    self.fetch(wanted, Waiter::Snapshot(from), turn);
                }
            }
            SnapshotMessage::Received { stream, done: true, .. } => {
                if let Some(index) = transfers.installed((from, stream), turn.now.monotonic_us) {
                    member.group.snapshot_installed(from, index, turn.context());
                }
            }
            SnapshotMessage::Wanted { applied_index } => {
                transfers.snapshot_wanted(from, applied_index, repair, &mut member, turn);
            }
            SnapshotMessage::HistoryQuery => self.answer_history_query(from),
            SnapshotMessage::HistoryReply { first_ts } => {
                self.take_history_reply(from, first_ts, turn);
            }
        }
    }

    /// Continues with a received part that has waited for the disk, and resends parts.
    pub(super) fn tick_snapshots(&mut self, turn: &mut Turn<'_>) {
        if let Some(((from, stream), part)) = self.transfers.take_held_part() {
            self.receive_snapshot(from, SnapshotMessage::Part { stream, part }, turn);
        }
        let Parts { mut member, transfers, .. } = self.parts();
        transfers.resend(&mut member, turn);
    }

    /// Ends all transfers after a change of the protocol, which owns their first parts.
    pub(super) fn end_transfers(&mut self) {
        self.transfers.end_all();
        self.checkpoints.abandon_received();
    }

    /// Reads the next part of the state, and sends the checksum after the last one.
    pub(super) fn tick_comparison(&mut self, turn: &mut Turn<'_>) {
        let Parts { mut member, comparison, fetches, .. } = self.parts();
        if !fetches.is_fetching_for_comparison()
            && let Some(wanted) = comparison.advance(&mut member, turn)
        {
            self.fetch(wanted, Waiter::Comparison, turn);
        }
    }

    /// Takes in the checksum of another replica.
    pub(crate) fn receive_state_sum(
        &mut self,
        from: PeerAddress,
        sum: StateSum,
        turn: &mut Turn<'_>,
    ) {
        let Parts { member, comparison, .. } = self.parts();
        comparison.receive_state_sum(from, sum, &member, turn);
    }

    /// Returns true if some rows can't be read.
    pub(crate) fn is_damaged(&self) -> bool {
        self.repair.is_damaged()
    }

    /// Records that the file lacks a table, and that this replica must be repaired.
    ///
    /// # Errors
    ///
    /// The table if no other replica has the data.
    pub(crate) fn lacks_table(
        &mut self,
        slot: u32,
        turn: &mut Turn<'_>,
    ) -> Result<(), DamagedTable> {
        let Parts { mut member, repair, .. } = self.parts();
        repair.lacks_table(slot, &mut member, turn)
    }

    pub(super) fn continue_repair(&mut self, turn: &mut Turn<'_>) {
        let Parts { mut member, repair, backlog, reads, transfers, checkpoints, .. } = self.parts();
        if repair.is_damaged() && backlog.is_blocked(repair, member.group) {
            // Reads of the latest state would wait for entries.
            reads.reject_above(member.applied.index, turn);
        }
        let is_arriving = transfers.is_receiving() || checkpoints.is_taking();
        repair.tick(backlog.commands(), is_arriving, &mut member, turn);
    }

    /// Fetches the next rows that are only in tables, if there is memory for all of them.
    pub(super) fn fill_memory(&mut self, turn: &mut Turn<'_>) {
        let (range, now_us) = (self.descriptor.range, turn.now.monotonic_us);
        if !self.fetches.is_fetching_ahead()
            && let Some(wanted) =
                self.engine().rows_for_memory(turn.budget.memory_left_bytes, turn.disk)
            && turn.budget.warm_up.begin_fetch(range, turn.metrics.applied, now_us)
        {
            self.fetch(wanted, Waiter::Memory, turn);
        }
    }

    /// Fetches rows for what waits for them.
    pub(super) fn fetch(&mut self, wanted: Wanted, waiter: Waiter, turn: &mut Turn<'_>) {
        let engine = &mut self.applied.engine;
        if let Some((rows, waiter)) = self.fetches.begin(wanted, waiter, engine, turn) {
            self.fetched(rows, waiter, turn);
        }
    }

    /// Takes in a part of an SSTable that was read, or `None` if the disk can't read it.
    pub(crate) fn table_was_read(
        &mut self,
        id: TableReadId,
        read: Option<Bytes>,
        turn: &mut Turn<'_>,
    ) {
        let Parts { mut member, transfers, checkpoints, repair, .. } = self.parts();
        if let Some(to) = transfers.receiver_of(id) {
            if let Some(wanted) = transfers.send_table((to, id), read, repair, &mut member, turn) {
                self.fetch(wanted, Waiter::Snapshot(to), turn);
            }
            return;
        }
        match member.applied.engine.complete_read(id, read, turn.disk, turn.work) {
            Some(Completion::Rows(ticket, rows)) => {
                let (reads, mut cx) = self.reading();
                if let Some(read) = reads.take_fetching(ticket) {
                    return reads.continue_read(read, rows, &mut cx, turn);
                }
                let waiter = self.fetches.take(ticket);
                self.fetched(rows, waiter, turn);
            }
            Some(Completion::History(ticket, answer)) => {
                let (reads, mut cx) = self.reading();
                reads.history_was_read(ticket, answer, &mut cx, turn);
            }
            Some(Completion::FlushDamaged(damaged)) => {
                checkpoints.flush_failed(damaged, repair, &mut member, turn);
            }
            Some(Completion::Damaged(damaged)) => {
                repair.repair_if_named(damaged, &mut member, turn);
            }
            None => {}
        }
    }

    /// Continues what has waited for rows.
    fn fetched(
        &mut self,
        fetched: Result<FetchedRows, Damaged>,
        waiter: Waiter,
        turn: &mut Turn<'_>,
    ) {
        let Parts { mut member, backlog, transfers, comparison, repair, .. } = self.parts();
        match (waiter, fetched) {
            (Waiter::Entry, rows) => backlog.fetched_for_entry(rows, repair, &mut member, turn),
            (waiter, Err(damaged)) => self.fetch_failed(damaged, &waiter, turn),
            (Waiter::LockedScan(origin, scan, locking), Ok(rows)) => {
                self.applied.engine.keep(&rows);
                let served = self.locked_scan(origin, *scan, locking, turn);
                turn.answer(origin, served);
            }
            (Waiter::Commit(ticket), Ok(rows)) => {
                self.applied.engine.keep(&rows);
                self.row_was_checked(ticket, turn);
            }
            (Waiter::Snapshot(to), Ok(rows)) => {
                if let Some(wanted) = transfers.send_parts(to, Some(rows), &mut member, turn) {
                    self.fetch(wanted, Waiter::Snapshot(to), turn);
                }
            }
            (Waiter::Comparison, Ok(rows)) => {
                comparison.take_in(rows);
                self.tick_comparison(turn);
            }
            (Waiter::LaterEntry, Ok(rows)) => self.applied.engine.keep(&rows),
            (Waiter::Memory, Ok(rows)) => {
                self.applied.engine.keep(&rows);
                turn.budget.warm_up.end_fetch(rows.count(), turn.now.monotonic_us);
                self.fill_memory(turn);
            }
        }
    }

    /// Begins a repair, and ends the wait for rows that can't be read.
    fn fetch_failed(&mut self, damaged: Damaged, waiter: &Waiter, turn: &mut Turn<'_>) {
        let Parts { mut member, repair, .. } = self.parts();
        repair.begin_repair(damaged, &mut member, turn);
        let rejection = member.rejection_for_damage();
        match waiter {
            Waiter::LockedScan(origin, ..) => turn.reject(*origin, rejection),
            Waiter::Commit(ticket) => {
                if let Some(commit) = self.checked_commits.remove(*ticket) {
                    turn.reject(commit.origin, rejection);
                }
            }
            Waiter::Snapshot(to) => self.transfers.end_sending_to(*to),
            Waiter::Comparison => self.comparison.abandon(),
            Waiter::Entry | Waiter::LaterEntry | Waiter::Memory => {}
        }
    }

    /// Counts a row that was read for a commit, and proposes the commit after the last one.
    fn row_was_checked(&mut self, ticket: Ticket, turn: &mut Turn<'_>) {
        let Some(commit) = self.checked_commits.count_row(ticket) else { return };
        let CheckedCommit { origin, mut request, claim, .. } = commit;
        let served = self.commit_readable(origin, &mut request, claim, turn);
        turn.answer(origin, served);
    }
}
