//! Reads rows from tables into memory, for what needs them.
//!
//! The shard never waits for a disk. A request, an entry or a checkpoint that finds a row missing
//! waits here, and continues from its beginning once the row is in memory: by then, the row may
//! have changed. What is loaded is used in the same step, so it can't leave the memory before.
//! Readers of all rows, such as checkpoints, keep what they read to themselves.
//!
//! An entry must wait for the rows that its conditions test. Later entries wait with it, and their
//! rows are read meanwhile.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_storage::{
    Answer, Completion, Damaged, LoadedRows, Query, Started, TableReadId, Wanted,
};

use super::{Replica, loads::Waiter, pending_reads::Read, reads::outcome_of};
use crate::turn::{RequestOrigin, Served, Turn};

/// Entries behind the one that waits whose rows are read ahead, at most.
const ENTRIES_AHEAD: usize = 64;

impl Replica {
    /// Loads rows for what waits for them.
    pub(super) fn load(&mut self, wanted: Wanted, waiter: Waiter, turn: &mut Turn<'_>) {
        match self.applied.engine.load(wanted, waiter.is_urgent(), turn.disk) {
            Started::Done(rows) => self.loaded(rows, waiter, turn),
            Started::Pending(ticket) => self.loads.add(ticket, waiter),
        }
    }

    /// Takes in a part of an SSTable that was read, or `None` if the disk can't read it.
    pub(crate) fn table_was_read(
        &mut self,
        id: TableReadId,
        read: Option<Bytes>,
        turn: &mut Turn<'_>,
    ) {
        if let Some(to) = self.snapshots.receiver_of(id) {
            return self.send_table((to, id), read, turn);
        }
        match self.applied.engine.complete_read(id, read, turn.disk, turn.work) {
            Some(Completion::Rows(ticket, rows)) => {
                let waiter = self.loads.take(ticket);
                self.loaded(rows, waiter, turn);
            }
            Some(Completion::History(ticket, answer)) => {
                let request = self.loads.of_history.remove(&ticket).expect("each ticket ends once");
                self.answer_from_history(request, answer, turn);
            }
            Some(Completion::FlushDamaged(damaged)) => self.flush_failed(damaged, turn),
            Some(Completion::Damaged(damaged)) => self.repair_if_named(damaged, turn),
            None => {}
        }
    }

    /// Begins a read whose versions have left the memory. Returns false if the history does not
    /// have them either. All commits up to `at_ts` must be applied that write what it reads.
    pub(super) fn read_history(
        &mut self,
        origin: RequestOrigin,
        (read, at_ts): (&Read, Timestamp),
        turn: &mut Turn<'_>,
    ) -> bool {
        let query = match read {
            Read::Key(key) => Query::Key(key.clone(), at_ts),
            Read::Span(scan) => Query::Span((**scan).clone(), at_ts),
        };
        match self.applied.engine.read_history(query, turn.disk, turn.work) {
            Some(Started::Done(answer)) => self.answer_from_history((origin, at_ts), answer, turn),
            Some(Started::Pending(ticket)) => {
                self.loads.of_history.insert(ticket, (origin, at_ts));
            }
            None => return false,
        }
        turn.metrics.cold_reads += 1;
        true
    }

    fn answer_from_history(
        &mut self,
        (origin, at_ts): (RequestOrigin, Timestamp),
        answer: Result<Answer, Damaged>,
        turn: &mut Turn<'_>,
    ) {
        match answer {
            Ok(answer) => self.reply_to_read(origin, outcome_of(answer, Some(at_ts)), turn),
            Err(damaged) => {
                self.repair_if_named(damaged, turn);
                turn.reject(origin, self.rejection_for_damage());
            }
        }
    }

    /// Continues what has waited for rows.
    fn loaded(&mut self, loaded: Result<LoadedRows, Damaged>, waiter: Waiter, turn: &mut Turn<'_>) {
        let loaded = match loaded {
            Ok(loaded) => loaded,
            Err(damaged) => return self.load_failed(damaged, &waiter, turn),
        };
        match waiter {
            // Applied at the end of the turn, if this was the last one.
            Waiter::Entry => {
                self.loads.entry_rows.append(loaded);
            }
            Waiter::Read(mut read) => {
                read.rows.append(loaded);
                // A read of a key finds its row there.
                let is_kept = matches!(read.read, Read::Key(_))
                    || turn.memory_left_bytes > 0
                    || self.engine().admits(&read.rows);
                if is_kept {
                    self.applied.engine.keep(&read.rows);
                }
                self.answer_read(read, turn);
            }
            Waiter::LockedScan(origin, scan, locking) => {
                self.applied.engine.keep(&loaded);
                match self.locked_scan(origin, *scan, locking, turn) {
                    Ok(Served::Pending) => {}
                    Ok(Served::Done(outcome)) => turn.reply(origin, outcome),
                    Err(rejection) => turn.reject(origin, rejection),
                }
            }
            Waiter::Snapshot(to) => self.send_parts(to, Some(loaded), turn),
            Waiter::Comparison => {
                if let Some(reading) = &mut self.comparison.reading {
                    reading.take_in(loaded);
                }
                self.tick_comparison(turn);
            }
            Waiter::Commit(ticket) => {
                self.applied.engine.keep(&loaded);
                self.row_was_checked(ticket, turn);
            }
            Waiter::LaterEntry => self.applied.engine.keep(&loaded),
            Waiter::Memory => {
                self.applied.engine.keep(&loaded);
                self.fill_memory(turn);
            }
        }
    }

    /// Returns true if the next committed entry can be applied. Otherwise loads the rows that it
    /// needs.
    pub(super) fn has_rows_for_entry(&mut self, turn: &mut Turn<'_>) -> bool {
        if self.applied.engine.is_in_memory() {
            self.loads.entry_rows.clear();
            return true;
        }
        while self.loads.for_entry == 0 && !self.is_blocked() {
            self.applied.engine.keep(&self.loads.entry_rows);
            let Some(entry) = self.committed.front() else { return true };
            let missing = self.applied.missing(&entry.payload);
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
            missing.extend(self.applied.missing(&entry.payload));
        }
        self.loads.requested_index = last_index;
        for key in missing {
            self.load(Wanted::Key(key), Waiter::LaterEntry, turn);
        }
    }

    /// Loads the next rows that are only in tables, if there is memory for all of them.
    pub(super) fn fill_memory(&mut self, turn: &mut Turn<'_>) {
        if self.loads.for_memory == 0
            && let Some(wanted) = self.engine().rows_for_memory(turn.memory_left_bytes, turn.disk)
        {
            self.load(wanted, Waiter::Memory, turn);
        }
    }
}
