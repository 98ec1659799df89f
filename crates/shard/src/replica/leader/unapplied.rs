//! Finds the unapplied entries that a current read at the leader must wait for: the writes of its
//! keys, the aborts that a later leader could reverse, and all entries of earlier terms.

use std::collections::VecDeque;

use palisade_wire::{Commit, TxnId};

use crate::{
    replica::{
        pending_writes::PendingWrites,
        reads::pending::{Item, Read},
    },
    state::Applied,
};

#[derive(Debug)]
pub(super) struct Unapplied {
    /// Entries up to this index may be of earlier terms.
    begun_at: u64,
    /// All reads wait for the entries up to this index. Never below `begun_at`.
    barrier_index: u64,
    writes: PendingWrites,
    /// The index of the last step of two-phase commit.
    last_step_index: u64,
    /// The index of each step that is not the first one in its entry.
    further_steps: VecDeque<u64>,
}

impl Unapplied {
    /// Begins a term after the entries up to `begun_at`.
    pub(super) fn new(begun_at: u64) -> Self {
        let (writes, last_step_index, further_steps) = Default::default();
        Self { begun_at, barrier_index: begun_at, writes, last_step_index, further_steps }
    }

    pub(super) fn begun_at(&self) -> u64 {
        self.begun_at
    }

    /// Adds the writes of the entry at `index`.
    pub(super) fn push(&mut self, index: u64, writes: &Commit) {
        self.writes.push_all_of(index, writes, || None);
    }

    /// Like [`Unapplied::push`], for a part of the transaction `txn`, which may be staged.
    pub(super) fn push_part(&mut self, index: u64, txn: TxnId, writes: &Commit, applied: &Applied) {
        self.writes.push_all_of(index, writes, || {
            let state = applied.state.distributed()?;
            let prepared = state.prepared.get(txn).and_then(|part| part.footprint.clone());
            prepared.or_else(|| state.stages.footprint(txn, writes.staged_chunks))
        });
    }

    /// Counts a step of two-phase commit at `index`, which may lead to an outcome.
    #[inline]
    pub(super) fn count_step(&mut self, index: u64) {
        if index == self.last_step_index {
            self.further_steps.push_back(index);
        }
        self.last_step_index = index;
    }

    /// Returns how many more such steps are unapplied than entries with them.
    pub(super) fn further_steps(&self) -> usize {
        self.further_steps.len()
    }

    /// Makes all reads wait for the entry of this term at `index`.
    pub(super) fn hold_reads(&mut self, index: u64) {
        self.barrier_index = index;
    }

    /// Returns the index of the last entry that a current read must see.
    pub(super) fn before(&self, read: &Read) -> u64 {
        match read {
            Read::Key(key) => self.before_key(key),
            Read::Span(_) | Read::Program(_) => self.before_span(),
            Read::Many(items) => {
                let reads = items.iter().filter_map(Item::read);
                reads.map(|read| self.before(read)).fold(self.barrier_index, u64::max)
            }
        }
    }

    pub(super) fn before_key(&self, key: &[u8]) -> u64 {
        self.last_write_of(key).max(self.barrier_index)
    }

    pub(super) fn before_span(&self) -> u64 {
        self.writes.last().max(self.barrier_index)
    }

    /// Returns the index of the last unapplied entry that writes a key, or 0.
    pub(super) fn last_write_of(&self, key: &[u8]) -> u64 {
        self.writes.last_of_key(key)
    }

    /// Removes the entries up to `applied_index`.
    pub(super) fn applied(&mut self, applied_index: u64) {
        self.writes.applied(applied_index);
        while self.further_steps.pop_front_if(|index| *index <= applied_index).is_some() {}
    }
}
