//! What a replica needs of the log, and which part of that a checkpoint moves to tables.
//!
//! The log keeps room for all changed rows, because the file of the tables may be full when they
//! are due. But only the part that stays in the log after a checkpoint can make a shard full.

use super::{KeptChanges, Replica};
use crate::{
    log_share::{GROUP_OVERHEAD_BYTES, LogShare},
    tables::TableSlots,
};

impl Replica {
    /// Returns at most how many bytes of log it takes to rewrite the state, including what the
    /// commits add that were admitted and are not applied yet.
    pub(crate) fn state_bytes(&self) -> u64 {
        let held_bytes = self.transactions.waiting_bytes()
            + self.coordinator.locked_bytes
            + self.loads.commits.bytes();
        let bytes = self.record_bytes() + self.unapplied_bytes + held_bytes as u64;
        let bytes = with_headers(bytes) + GROUP_OVERHEAD_BYTES;
        // A checkpoint in progress holds what was deleted since it began.
        if self.snapshots.is_taking_checkpoint() {
            return bytes.max(self.schedule.planned_bytes());
        }
        bytes
    }

    /// Returns how the state divides, with the file of the tables as it is.
    pub(crate) fn log_share(&self, file: &TableSlots) -> LogShare {
        let (state, inline_bytes) = (&self.applied.state, self.config.tables.inline_bytes);
        let has_grown = |kept: &KeptChanges| file.can_grow() && file.free_slots() > kept.free_slots;
        let takes_rows = file.max_slots() > 0 && self.kept_changes.as_ref().is_none_or(has_grown);
        let much = |bytes, can_leave| if can_leave && bytes > inline_bytes { bytes } else { 0 };
        let (rows_bytes, taken_bytes, spans_bytes) = match self.has_rows_in_record() {
            true => (state.rows_bytes(), 0, 0),
            false => (state.changed_bytes(), self.taken_bytes(), self.tables.spans_bytes()),
        };
        let releasable_bytes = much(rows_bytes, takes_rows)
            + much(spans_bytes, file.can_grow() && !self.can_not_compact());
        let flushed_bytes = if self.kept_changes.is_none() { taken_bytes } else { 0 };
        let (prepared_bytes, outcome_bytes) = state
            .distributed()
            .map_or((0, 0), |it| (it.prepared.bytes(), state.other_bytes() - it.prepared.bytes()));
        let leaving_bytes = releasable_bytes + flushed_bytes + prepared_bytes + outcome_bytes;
        LogShare {
            lasting_bytes: with_headers(self.record_bytes() - leaving_bytes) + GROUP_OVERHEAD_BYTES,
            releasable_bytes: with_headers(releasable_bytes),
            outcome_bytes: with_headers(outcome_bytes),
        }
    }

    /// Returns at most how many bytes stay in the log even if the file of the tables has room: the
    /// names of tables, outcomes, the range map, and a few rows and deleted spans.
    pub(crate) fn resident_bytes(&self) -> u64 {
        let (state, inline_bytes) = (&self.applied.state, self.config.tables.inline_bytes);
        let spans_beyond_bytes = self.tables.spans_bytes().saturating_sub(inline_bytes);
        let own_bytes =
            self.tables.record_bytes() - spans_beyond_bytes + self.history_record_bytes();
        // The record of a snapshot must fit before it replaces the state.
        let received = self.snapshots.checkpoint.as_ref().and_then(|it| it.received.as_ref());
        let names_bytes = own_bytes.max(received.map_or(0, |it| {
            it.tables.state.record_bytes() + it.tables.history.record_bytes(&self.config)
        }));
        let rows_bytes =
            if self.has_rows_in_record() { state.rows_bytes() } else { state.changed_bytes() };
        let other_bytes =
            state.other_bytes() - state.distributed().map_or(0, |it| it.prepared.bytes());
        with_headers(names_bytes + rows_bytes.min(inline_bytes) + other_bytes)
            + GROUP_OVERHEAD_BYTES
    }

    /// Requests a checkpoint that frees the larger part of [`LogShare::releasable_bytes`].
    pub(crate) fn release_log(&mut self) {
        let spans_bytes = self.tables.spans_bytes();
        if spans_bytes > self.applied.state.changed_bytes().max(self.config.tables.inline_bytes) {
            self.schedule.request_compaction();
        }
        self.schedule.request();
    }

    /// Returns at most how many bytes the record of a checkpoint takes.
    fn record_bytes(&self) -> u64 {
        let state = &self.applied.state;
        let rows_bytes = match self.has_rows_in_record() {
            true => state.rows_bytes(),
            // If the checkpoint in progress is abandoned, its changes are left to the next one.
            false => state.changed_bytes() + self.taken_bytes() + self.tables.record_bytes(),
        };
        rows_bytes + state.other_bytes() + self.history_record_bytes()
    }

    /// Returns true if no row is in a table, or if the next record takes them all back.
    fn has_rows_in_record(&self) -> bool {
        let state = &self.applied.state;
        let is_small = state.rows_bytes() <= self.config.tables.inline_bytes;
        self.tables.is_empty() || is_small && state.is_in_memory()
    }

    /// Returns the bytes of the changed rows that the checkpoint in progress has still to place.
    fn taken_bytes(&self) -> u64 {
        self.snapshots.checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.taken_bytes)
    }
}

/// Adds a sixteenth for the headers of records and for what segments leave unused.
fn with_headers(bytes: u64) -> u64 {
    bytes + bytes.div_ceil(16)
}
