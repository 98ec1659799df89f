//! Counts what a replica takes of the memory and of the log.
//!
//! The log keeps room for all changed rows, because the file of the tables may be full when they
//! are due. But only the part that stays in the log after a checkpoint can make a shard full.

use std::mem;

use palisade_replication::Entry;
use palisade_storage::{Disk, Sizes};
use palisade_wal::Retained;

use super::{Replica, checkpoint::with_headers, leader::Leader};
use crate::room::{
    log_room::Rewrite,
    usage::{Demand, GROUP_OVERHEAD_BYTES, LogShare, MemoryUse, Tally},
};

impl Replica {
    /// Corrects the memory of this replica in the total of all.
    pub(crate) fn count_memory(&mut self, total: &mut MemoryUse) {
        let (rows, entries) =
            (self.engine().memory(self.checkpoints.grown_bytes()), self.memory_of_entries());
        let changed_bytes = if self.can_release() { rows.changed_bytes } else { 0 };
        let counted = MemoryUse {
            all_bytes: rows.all_bytes + entries.all_bytes,
            unflushed_bytes: rows.flushing_bytes + changed_bytes,
            entries_bytes: entries.entries_bytes,
            fixed_bytes: rows.fixed_bytes + entries.fixed_bytes,
        };
        total.replace(mem::replace(&mut self.counted.memory, counted), counted);
    }

    /// Corrects the part of this replica in the tally of all.
    pub(crate) fn count_in(&mut self, total: &mut Tally) {
        let has_history =
            self.engine().status().keeps_history || self.engine().sizes().history_tables > 0;
        let tally = Tally {
            leaderships: self.group.leads().into(),
            histories: has_history.into(),
            damaged: self.is_damaged().into(),
            installing: self.distributed().is_some_and(|it| it.prepared.has_staged()).into(),
            keeping: self.engine().status().has_kept_changes.into(),
            demand: self.demand(),
        };
        total.replace(mem::replace(&mut self.counted.tally, tally), tally);
    }

    fn demand(&self) -> Demand {
        let Some(state) = self.distributed() else { return Demand::default() };
        let Sizes { unflushed_bytes, flushing_bytes, dirty_chunk_bytes, .. } =
            self.engine().sizes();
        let dirty_bytes = unflushed_bytes + flushing_bytes + self.backlog.unapplied_bytes();
        match state.stages.rows_bytes() + state.prepared.stored_rows_bytes() {
            // So few rows stay in the log.
            0 if dirty_bytes <= self.config.tables.inline_bytes => Demand::default(),
            0 => Demand { dirty_bytes, ..Demand::default() },
            rows_bytes => Demand {
                staging: 1,
                row_slots: self.engine().tables().manifest_slots,
                dirty_bytes,
                install_bytes: rows_bytes.saturating_sub(dirty_chunk_bytes),
            },
        }
    }

    fn memory_of_entries(&self) -> MemoryUse {
        let mut memory =
            MemoryUse { all_bytes: self.group.entries_bytes(), ..MemoryUse::default() };
        let applied_bytes = memory.all_bytes.saturating_sub(self.backlog.unapplied_bytes());
        if applied_bytes <= self.engine().sizes().least_released_bytes {
            memory.fixed_bytes = applied_bytes;
        } else if self.can_release() && !self.group.has_surplus_entries() {
            memory.entries_bytes = applied_bytes;
        }
        memory
    }

    /// Returns false if a checkpoint can't begin, or would leave the changes in the log.
    fn can_release(&self) -> bool {
        self.can_take_checkpoint() && !self.engine().status().has_kept_changes
    }

    /// Returns the memory of the entries that a checkpoint can drop. A follower needs all of them
    /// after its snapshot.
    pub(crate) fn releasable_entries_bytes(&self, now_us: u64) -> u64 {
        if self.transfers.has_receiver(now_us) { 0 } else { self.counted.memory.entries_bytes }
    }

    /// Requests a checkpoint, so that the changed rows can leave the memory, and most entries too
    /// if `with_entries`.
    pub(crate) fn release_memory(&mut self, with_entries: bool) {
        self.checkpoints.request_for_memory(with_entries, &mut self.applied.engine);
    }

    /// Returns at most how many bytes of log it takes to rewrite the state, including what the
    /// commits add that were admitted and are not applied yet.
    pub(crate) fn state_bytes(&self) -> u64 {
        self.checkpoints.state_bytes(self.engine().sizes().record_bytes + self.other_record_bytes())
    }

    /// Returns the bytes of the state beside the engine, and of the commits that were admitted.
    pub(super) fn other_record_bytes(&self) -> u64 {
        let held_bytes =
            self.leader.as_deref().map_or(0, Leader::held_bytes) + self.checked_commits.bytes();
        self.applied.state.bytes()
            + self.backlog.unapplied_bytes()
            + (held_bytes + self.state_prefix.len()) as u64
    }

    /// Returns how the state divides, with the disk as it is.
    pub(crate) fn log_share(&self, disk: &Disk) -> LogShare {
        let (engine, state) = (self.engine(), &self.applied.state);
        let releasable_bytes = engine.releasable_bytes(disk);
        let (map_bytes, outcome_bytes) = match state.distributed() {
            Some(distributed) => (0, state.bytes() - distributed.prepared.bytes()),
            None => (state.bytes(), 0),
        };
        let Sizes { record_bytes, flushing_bytes, .. } = engine.sizes();
        let lasting_bytes = record_bytes - releasable_bytes - flushing_bytes;
        LogShare {
            lasting_bytes: with_headers(lasting_bytes + map_bytes) + GROUP_OVERHEAD_BYTES,
            releasable_bytes: with_headers(releasable_bytes),
            outcome_bytes: with_headers(outcome_bytes),
        }
    }

    /// Returns at most how many bytes stay in the log even if the disk has room: the manifest,
    /// outcomes, the range map, and a few rows.
    pub(crate) fn resident_bytes(&self) -> u64 {
        let (engine, state) = (self.engine(), &self.applied.state);
        // The record of a snapshot must fit before it replaces the state.
        let received = self.checkpoints.in_progress().and_then(|it| it.received.as_ref());
        let received_bytes = received.map_or(0, |it| {
            it.built.data.manifest_bytes(&self.config.of_engine(self.descriptor.range))
        });
        let manifest_bytes = engine.tables().manifest_bytes.max(received_bytes);
        let rows_bytes = engine.sizes().unflushed_bytes.min(self.config.tables.inline_bytes);
        let other_bytes = state.bytes() - state.distributed().map_or(0, |it| it.prepared.bytes());
        with_headers(manifest_bytes + rows_bytes + other_bytes) + GROUP_OVERHEAD_BYTES
    }

    /// Returns at most how many bytes are left to write of the checkpoint that is being taken, or
    /// of the next one.
    pub(crate) fn checkpoint_left_bytes(&self) -> u64 {
        self.checkpoints.left_bytes(self.state_bytes())
    }

    /// Returns at most how many bytes the copies of the unapplied entries take. `None` if they
    /// would not release the log: no checkpoint can follow, or the group has removed some.
    pub(crate) fn copy_bytes(&self, retained: &Retained) -> Option<u64> {
        let releases = self.can_take_checkpoint() && retained.last_index <= self.group.last_index();
        releases.then(|| with_headers(self.backlog.unapplied_bytes()))
    }

    /// Returns an entry that is durable and not applied, unless a checkpoint is in progress.
    pub(crate) fn entry_to_copy(&self, index: u64) -> Option<&Entry> {
        let is_due = self.applied_index() < index && index <= self.group.durable_index();
        self.group.entry(index).filter(|_| is_due && !self.is_taking_checkpoint())
    }

    /// Adds the checkpoints that must be written to release the log that is kept for this replica.
    /// The shard's first `durable` writes are durable.
    pub(crate) fn rewrites(&self, retained: Retained, durable: u64, rewrites: &mut Vec<Rewrite>) {
        let is_stalled =
            self.repair.awaits_snapshot(&self.group) || !self.applied.poisoned.is_empty();
        self.checkpoints.rewrites(retained, durable, self.state_bytes(), is_stalled, rewrites);
    }
}
