//! Reads rows from tables into memory, for what needs them.
//!
//! The shard never waits for a disk. A request, an entry or a checkpoint that finds a row missing
//! waits here, and continues from its beginning once the row is in memory: by then, the row may
//! have changed. What is loaded is used in the same step, so it can't leave the memory before.
//! Readers of all rows, such as checkpoints, keep what they read to themselves.
//!
//! An entry must wait for the rows that its conditions test. Later entries wait with it, and their
//! rows are read meanwhile.

use std::mem;

use bytes::Bytes;

use super::{Replica, loads::Waiter, pending_reads::Read};
use crate::{
    TestFault,
    cold_read::KEPT_READS,
    state_machine::StateMachine,
    tables::{Load, Loaded, LoadedRows, Part, Step, TableRead, TableReadId, Wanted},
    turn::{Served, Turn},
};

/// Entries behind the one that waits whose rows are read ahead, at most.
const ENTRIES_AHEAD: usize = 64;

/// Parts of tables that a shard reads ahead of need, at most.
const READS_AHEAD: usize = 16;

impl Replica {
    /// Loads rows for what waits for them.
    pub(super) fn load(&mut self, wanted: Wanted, waiter: Waiter, turn: &mut Turn<'_>) {
        let load = Load::new(self.readable.current().clone(), wanted, self.config.planted);
        self.continue_load(load, waiter, turn);
    }

    fn continue_load(&mut self, mut load: Load, waiter: Waiter, turn: &mut Turn<'_>) {
        match load.advance() {
            Ok(Step::Done(loaded)) => self.loaded(loaded, waiter, turn),
            Ok(Step::Read(parts)) => {
                let is_urgent = waiter.is_urgent();
                let load = self.loads.add(load, waiter);
                self.request_parts(load, parts, is_urgent, turn);
            }
            Err(damaged) => self.load_failed(damaged, &waiter, turn),
        }
    }

    /// Requests parts of tables for the load with a number.
    pub(super) fn request_parts(
        &self,
        load: u64,
        parts: impl IntoIterator<Item = Part>,
        is_urgent: bool,
        turn: &mut Turn<'_>,
    ) {
        turn.effects.table_reads.extend(parts.into_iter().map(|part| {
            let Part { table, slot, offset, bytes } = part;
            let id = TableReadId { range: self.descriptor.range, load, table };
            TableRead { id, slot, offset, bytes, is_urgent }
        }));
    }

    /// Takes in a part of a table that was read, or `None` if the disk can't read it.
    pub(crate) fn table_was_read(
        &mut self,
        id: TableReadId,
        read: Option<Bytes>,
        turn: &mut Turn<'_>,
    ) {
        if self.scrub.as_ref().is_some_and(|(number, _)| *number == id.load) {
            return self.scrub_was_read(read, turn);
        }
        if self.merge.as_ref().is_some_and(|(number, _)| *number == id.load) {
            return self.merge_was_read(id.table, read, turn);
        }
        if let Some(to) = self.snapshots.receiver_of(id.load) {
            return self.send_table((to, id.table), read, turn);
        }
        let Some(load) = self.loads.get_mut(id.load) else {
            return self.history_was_read(id, read, turn);
        };
        let read = load.read(id.table, read);
        if read == Ok(false) {
            return;
        }
        let (load, waiter) = self.loads.take(id.load);
        let is_current = load.reads(self.readable.current());
        if !is_current && !self.config.planted.is(TestFault::UseReplacedTables) {
            // Rows may have changed since, and have left the memory.
            return self.load(load.into_wanted(), waiter, turn);
        }
        match read {
            Ok(_) => self.continue_load(load, waiter, turn),
            Err(damaged) => self.load_failed(damaged, &waiter, turn),
        }
    }

    /// Continues what has waited for rows.
    fn loaded(&mut self, loaded: Loaded, waiter: Waiter, turn: &mut Turn<'_>) {
        let tables = &self.readable.current().clone();
        match waiter {
            // Applied at the end of the turn, if this was the last one.
            Waiter::Entry => {
                self.loads.entry_rows.add(loaded, tables);
            }
            Waiter::Read(mut read) => {
                read.rows.add(loaded, tables);
                // A read of a key finds its row there.
                let is_kept = matches!(read.read, Read::Key(_))
                    || turn.memory_left_bytes > 0
                    || self.loads.started().is_multiple_of(KEPT_READS) && read.rows.are_few();
                if is_kept {
                    self.take_in(read.rows.of(tables));
                }
                self.answer_read(read, turn);
            }
            Waiter::LockedScan(origin, scan, locking) => {
                self.take_in(&[loaded]);
                match self.locked_scan(origin, *scan, locking, turn) {
                    Ok(Served::Pending) => {}
                    Ok(Served::Done(outcome)) => turn.reply(origin, outcome),
                    Err(rejection) => turn.reject(origin, rejection),
                }
            }
            Waiter::Snapshot(to) => self.send_parts(to, Some(loaded), turn),
            Waiter::Comparison => {
                if let Some(reading) = &mut self.comparison.reading {
                    reading.take_in(loaded, tables);
                }
                self.tick_comparison(turn);
            }
            Waiter::Commit(number) => {
                self.take_in(&[loaded]);
                self.row_was_checked(number, turn);
            }
            Waiter::LaterEntry => self.take_in(&[loaded]),
            Waiter::Memory => {
                self.take_in(&[loaded]);
                self.fill_memory(turn);
            }
            // It continues at the end of the turn.
            Waiter::Checkpoint => {
                let checkpoint = self.snapshots.checkpoint.as_mut();
                let flush = checkpoint.and_then(|checkpoint| checkpoint.flush.as_mut());
                if let Some(flush) = flush {
                    flush.take_in(loaded, tables);
                }
            }
        }
    }

    /// Keeps rows in memory that were read without a turn, unless they may have changed since.
    pub(crate) fn keep(&mut self, rows: &LoadedRows) {
        let loaded = rows.of(&self.readable.current().clone());
        // A filter answers most reads of an absent key, so that is not worth the memory.
        if !matches!(loaded, [Loaded::Key { row: None, .. }]) {
            self.take_in(loaded);
        }
    }

    fn take_in(&mut self, loaded: &[Loaded]) {
        let StateMachine::Keys { store, .. } = &mut self.applied.state else { return };
        for loaded in loaded {
            match loaded {
                Loaded::Key { key, row } => store.load_key(key, row.clone()),
                Loaded::Span { begin, end, rows } => {
                    let copied = rows
                        .iter()
                        .map(|(key, ts, value)| (key.clone(), *ts, Bytes::copy_from_slice(value)));
                    store.load_span((begin, end.as_deref()), copied);
                }
            }
        }
    }

    /// Returns true if the next committed entry can be applied. Otherwise loads the rows that it
    /// needs.
    pub(super) fn has_rows_for_entry(&mut self, turn: &mut Turn<'_>) -> bool {
        if self.applied.state.is_in_memory() {
            self.loads.entry_rows.clear();
            return true;
        }
        while self.loads.for_entry == 0 && !self.is_blocked() {
            let rows = mem::take(&mut self.loads.entry_rows);
            self.take_in(rows.of(self.readable.current()));
            self.loads.entry_rows = rows;
            let Some(entry) = self.committed.front() else { return true };
            let missing = self.applied.state.missing(&entry.payload);
            if missing.is_empty() || self.applied.doubts.lacks_rows {
                self.loads.entry_rows.clear();
                return true;
            }
            for key in missing {
                self.load(Wanted::Key(key), Waiter::Entry, turn);
            }
        }
        if !self.is_blocked() {
            self.load_for_later_entries(turn);
        }
        false
    }

    fn load_for_later_entries(&mut self, turn: &mut Turn<'_>) {
        let later = self.committed.iter().skip(1).take(ENTRIES_AHEAD);
        let later = later.filter(|entry| entry.index > self.loads.requested_index);
        let mut missing = Vec::new();
        let mut last_index = self.loads.requested_index;
        for entry in later {
            last_index = entry.index;
            missing.extend(self.applied.state.missing(&entry.payload));
        }
        self.loads.requested_index = last_index;
        for key in missing {
            self.load(Wanted::Key(key), Waiter::LaterEntry, turn);
        }
    }

    /// Returns true if rows are only in tables, and there is memory for them.
    pub(super) fn can_fill_memory(&self, turn: &Turn<'_>) -> bool {
        match &self.applied.state {
            StateMachine::Keys { store, .. } => {
                let has_room = store.missing_bytes() <= turn.memory_left_bytes;
                // If far fewer tables come next, most rows in the present ones were deleted.
                let will_shrink = 2 * self.tables.len() < self.readable.current().len();
                !store.is_in_memory() && has_room && !will_shrink && self.repair.is_none()
            }
            StateMachine::Control(_) => false,
        }
    }

    /// Loads the next rows that are only in tables, if there is memory for all of them.
    pub(super) fn fill_memory(&mut self, turn: &mut Turn<'_>) {
        let is_busy = turn.table_reads + turn.effects.table_reads.len() >= READS_AHEAD;
        if is_busy || self.loads.for_memory > 0 || !self.can_fill_memory(turn) {
            return;
        }
        let StateMachine::Keys { store, .. } = &self.applied.state else { return };
        let begin = store.first_gap().map(Bytes::copy_from_slice);
        self.load(Wanted::from(begin.unwrap_or_default()), Waiter::Memory, turn);
    }

    /// Changes to later tables once no read can be below their timestamp.
    pub(super) fn renew_readable_tables(&mut self) {
        let StateMachine::Keys { store, .. } = &mut self.applied.state else { return };
        let is_early = self.config.planted.is(TestFault::ReadTablesEarly);
        let horizon_ts = if is_early { store.last_ts() } else { store.horizon_ts() };
        while let Some(written) = self.readable.advance(horizon_ts) {
            store.set_written(written);
            if self.readable.current().is_empty() {
                store.set_tables_empty();
            }
        }
    }
}
