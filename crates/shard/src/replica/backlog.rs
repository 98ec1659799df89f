//! The entries of a replica that are not applied yet.
//!
//! An entry must wait for the rows that its conditions test. Later entries wait with it, and their
//! rows are read meanwhile.

use std::{collections::VecDeque, mem};

use palisade_replication::{Append, Entry};
use palisade_storage::{Damaged, FetchedRows, Wanted};
use palisade_txn::{Command, Commands};
use palisade_wire::TxnId;

use super::{
    damage::Repair,
    fetching::{Fetches, Waiter},
    member::Member,
};
use crate::{group::Group, turn::Turn};

/// Entries behind the one that waits whose rows are read ahead, at most.
const ENTRIES_AHEAD: usize = 64;

/// A chunk is read so many steps before its own, which is about two rounds of replication.
const CHUNKS_AHEAD: u16 = 16;

/// The committed entries that wait to be applied, and the rows that were fetched for them.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    committed: VecDeque<Entry>,
    /// The number of their commands.
    commands: usize,
    /// Bytes of the entries in the log that are not applied, committed or not, at most.
    unapplied_bytes: u64,
    /// The rows that were fetched for the next entry. They may leave the memory before the last one
    /// is there.
    next_rows: FetchedRows,
    /// How many of the last fetches for it have failed.
    failed_fetches: usize,
    /// Index of the last entry whose rows were requested.
    requested_index: u64,
    /// True if the next entry installs a chunk, and waits for a checkpoint.
    is_held: bool,
}

impl Backlog {
    pub(super) fn new(unapplied_bytes: u64) -> Self {
        Self { unapplied_bytes, ..Self::default() }
    }

    pub(super) fn committed(&self) -> &VecDeque<Entry> {
        &self.committed
    }

    pub(super) fn commands(&self) -> usize {
        self.commands
    }

    pub(super) fn unapplied_bytes(&self) -> u64 {
        self.unapplied_bytes
    }

    fn next_index(&self) -> Option<u64> {
        self.committed.front().map(|entry| entry.index)
    }

    /// Returns the index of the last committed entry that waits, or 0.
    pub(super) fn last_index(&self) -> u64 {
        self.committed.back().map_or(0, |entry| entry.index)
    }

    /// Returns true if the next committed entry must wait for a repair.
    pub(super) fn is_blocked(&self, repair: &Repair, group: &Group) -> bool {
        repair.awaits_snapshot(group) || self.next_index().is_some_and(|index| repair.blocks(index))
    }

    /// Returns the transaction and the step of the next entry, if that installs a chunk.
    pub(super) fn next_install(&self) -> Option<(TxnId, u16)> {
        Command::step_of(&self.committed.front()?.payload).filter(|(_, step)| *step > 0)
    }

    pub(super) fn set_held(&mut self, is_held: bool) {
        self.is_held = is_held;
    }

    /// Returns true if entries wait for the next tick, because one writes a chunk.
    pub(super) fn is_held(&self) -> bool {
        self.is_held
    }

    pub(super) fn extend(&mut self, committed: impl Iterator<Item = Entry>) {
        self.committed.extend(committed.inspect(|entry| self.commands += commands_in(entry)));
    }

    pub(super) fn pop(&mut self) -> Option<Entry> {
        self.committed.pop_front().inspect(|entry| self.commands -= commands_in(entry))
    }

    /// Takes back the entry that was popped last, because it can't be applied.
    pub(super) fn put_back(&mut self, entry: Entry) {
        self.commands += commands_in(&entry);
        self.committed.push_front(entry);
    }

    /// Records that a popped entry was applied.
    pub(super) fn applied(&mut self, entry: &Entry) {
        self.unapplied_bytes = self.unapplied_bytes.saturating_sub(entry.log_bytes());
    }

    /// Counts the entries of a turn that are not applied yet.
    pub(super) fn count_unapplied(
        &mut self,
        appends: &[Append],
        applied_index: u64,
        group: &Group,
    ) {
        if applied_index >= group.last_index() {
            self.unapplied_bytes = 0;
            return;
        }
        let entries = appends.iter().filter(|append| matches!(append, Append::Entry(_)));
        self.unapplied_bytes += entries.map(Append::bytes).sum::<u64>();
        // Entries that were replaced are not applied.
        self.unapplied_bytes = self.unapplied_bytes.min(group.entries_bytes());
    }

    /// Returns true if the next committed entry can be applied. Otherwise fetches the rows that it
    /// needs.
    pub(super) fn has_rows_for_entry(
        &mut self,
        fetches: &mut Fetches,
        repair: &mut Repair,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) -> bool {
        if member.applied.engine.status().is_in_memory && !member.applied.engine.status().has_staged
        {
            self.next_rows.clear();
            return true;
        }
        while !fetches.is_fetching_for_entry() && !self.is_blocked(repair, member.group) {
            member.applied.engine.keep(&self.next_rows);
            let Some(entry) = self.committed.front() else { return true };
            let missing = member.applied.missing(&entry.payload);
            // A damaged row must not keep the other commands of a batch from theirs.
            let failed = mem::take(&mut self.failed_fetches);
            if missing.is_empty() || member.applied.poisoned.lacks_rows && missing.len() <= failed {
                self.next_rows.clear();
                return true;
            }
            for wanted in missing {
                let engine = &mut member.applied.engine;
                if let Some((rows, _)) = fetches.begin(wanted, Waiter::Entry, engine, turn) {
                    self.fetched_for_entry(rows, repair, member, turn);
                }
            }
        }
        if !self.is_blocked(repair, member.group) {
            self.fetch_for_later_entries(fetches, repair, member, turn);
        }
        false
    }

    fn fetch_for_later_entries(
        &mut self,
        fetches: &mut Fetches,
        repair: &mut Repair,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        let later = self.committed.iter().skip(1).take(ENTRIES_AHEAD);
        let later = later.filter(|entry| entry.index > self.requested_index);
        let mut missing = Vec::new();
        let mut last_index = self.requested_index;
        for entry in later {
            last_index = entry.index;
            missing.extend(member.applied.missing(&entry.payload));
        }
        self.requested_index = last_index;
        missing.into_iter().for_each(|wanted| fetch_ahead(wanted, fetches, repair, member, turn));
    }

    /// Takes in rows for the next entry. After the last ones, it is applied at the end of the turn.
    pub(super) fn fetched_for_entry(
        &mut self,
        rows: Result<FetchedRows, Damaged>,
        repair: &mut Repair,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        match rows {
            Ok(rows) => self.next_rows.append(rows),
            Err(damaged) => {
                self.failed_fetches += 1;
                repair.entry_lacks_row(self.next_index(), damaged, member, turn);
            }
        }
    }
}

/// Fetches the chunk of a later step, after `step` of a large transaction was applied. Its entry,
/// and the commits behind that, then do not wait for the disk.
pub(super) fn fetch_later_chunk(
    (txn, step): (TxnId, u16),
    fetches: &mut Fetches,
    repair: &mut Repair,
    member: &mut Member<'_>,
    turn: &mut Turn<'_>,
) {
    let prepared = member.applied.state.distributed().and_then(|state| state.prepared.get(txn));
    if let Some(id) = prepared.and_then(|it| Some(it.chunk_of(step + CHUNKS_AHEAD)?.index))
        && member.applied.engine.staged(id).is_none()
    {
        fetch_ahead(Wanted::Staged(id), fetches, repair, member, turn);
    }
}

fn fetch_ahead(
    wanted: Wanted,
    fetches: &mut Fetches,
    repair: &mut Repair,
    member: &mut Member<'_>,
    turn: &mut Turn<'_>,
) {
    let engine = &mut member.applied.engine;
    match fetches.begin(wanted, Waiter::LaterEntry, engine, turn) {
        Some((Ok(rows), _)) => engine.keep(&rows),
        Some((Err(damaged), _)) => repair.begin_repair(damaged, member, turn),
        None => {}
    }
}

fn commands_in(entry: &Entry) -> usize {
    Commands::of(&entry.payload).count_left()
}
