//! Decides which replicas write parts of their checkpoints in a turn.

use std::{mem, ops::Bound};

use palisade_clock::Now;
use palisade_wal::Retained;
use palisade_wire::RangeId;

use super::{Shard, lent};
use crate::{
    TICK_US, TestFault,
    replay::SHARD_RECORD,
    replica::Urgency,
    tables::{MAX_PENDING_TABLES, TableProgress},
};

/// The work of writing rows to tables that may be done for each byte that the log grows by, in
/// bytes that are copied. A row that changes is written about three times, and small rows cost more
/// than their bytes. So a checkpoint usually ends before the next one is due.
const FLUSH_FACTOR: u64 = 10;

/// A turn does this much of that work, which takes half a millisecond. If more is due, it does a
/// part of it.
const FEW_BYTES: u64 = 64 * 1024;
const DUE_PART: u64 = 8;

/// Time after which more rows are written to tables if nothing else makes a turn due, in
/// microseconds. The second is while much of that work is due.
const FLUSH_US: u64 = TICK_US / 20;
const MANY_FLUSH_US: u64 = TICK_US / 100;

/// Lower limits slow commits as this one does when the rows take more, in bytes.
const MIN_MEMORY_BYTES: u64 = 64 << 20;

/// Memory is granted to commits over this many ticks.
const FLUSH_TICKS: u64 = 32;

impl Shard {
    /// Takes in what the file of the tables has done.
    pub fn set_table_progress(&mut self, file: TableProgress) {
        self.tables.set_file(file);
    }

    /// Returns true once after a checkpoint has begun to wait until its tables are durable.
    pub fn wants_table_sync(&mut self) -> bool {
        self.tables.take_sync()
    }

    /// Returns how many slots the file of the tables should have, by the requests of this turn.
    pub fn needed_table_slots(&mut self) -> u32 {
        self.tables.take_needed()
    }

    /// Makes the groups that need the beginning of the log rewrite their state, so that it can be
    /// released.
    ///
    /// Entries that are not applied can't be released. While a group has some at the beginning of
    /// the log, rewriting would be in vain.
    pub(crate) fn compact(&mut self, retained: &[Retained]) {
        let first = retained.iter().map(|retained| retained.from).min();
        let pinning = retained.iter().filter(|retained| Some(retained.from) == first);
        let stuck = pinning.clone().filter(|retained| retained.unapplied == first);
        self.stuck = stuck.map(|retained| RangeId(retained.group)).collect();
        if !self.stuck.is_empty() {
            return;
        }
        for range in pinning.map(|retained| RangeId(retained.group)) {
            if let Some(replica) = self.replicas.get_mut(&range) {
                replica.compact(self.durable_appends);
                self.active.insert(range);
            } else if range == SHARD_RECORD {
                self.admission.rewrite();
            }
        }
    }

    /// Returns how many bytes commits may write until the next tick, so that changed rows don't
    /// outrun the tables. `None` while there are few.
    pub(super) fn growth_allowance_bytes(&self) -> Option<u64> {
        if self.tables.used() == 0 {
            return None;
        }
        let by_log = self.log.room.growth_allowance_bytes(self.state);
        let over_bytes = self.memory_bytes().saturating_sub(self.config.memory_bytes);
        let by_memory = (over_bytes > 0).then(|| {
            let left_bytes = (self.config.memory_bytes / 4).saturating_sub(over_bytes);
            // With little memory, as many as are written to tables at the same time. Fewer if that
            // does not help.
            let excess = over_bytes / self.config.memory_bytes.max(MIN_MEMORY_BYTES);
            let flushed_bytes = self.log_reserve.checkpoint_turn_bytes() / 2;
            (left_bytes / FLUSH_TICKS).max(flushed_bytes >> excess.min(6))
        });
        by_log.into_iter().chain(by_memory).min()
    }

    /// Returns true if commits are slowed, or soon will be, because checkpoints release too little
    /// log.
    fn lacks_log(&self) -> bool {
        let room = self.log.room;
        room.is_slow(self.log_reserve) || room.growth_allowance_bytes(self.state).is_some()
    }

    /// Returns how much work of writing rows to tables may be done in a tick, beside that for the
    /// growth of the log. Reads wait meanwhile, so it is no more than necessary.
    fn flush_tick_bytes(&self) -> u64 {
        let tick_bytes = self.log_reserve.checkpoint_turn_bytes();
        let is_urgent = self.lacks_log() || !self.pacing.is_empty();
        if is_urgent { 8 * tick_bytes } else { tick_bytes }
    }

    /// Returns the microseconds after which the next rows can be written to tables, or `None` if
    /// none can.
    pub(super) fn flush_due_us(&self) -> Option<u64> {
        let replica = self.replicas.get(&self.last_checkpoint)?;
        let due_us = if self.flush_due_bytes < FEW_BYTES { FLUSH_US } else { MANY_FLUSH_US };
        replica.can_flush().then_some(due_us)
    }

    /// Writes rows of the checkpoint in progress to tables: in each turn a part of the work that is
    /// due, so that no turn takes long.
    pub(super) fn advance_flush(&mut self, now: Now) {
        let since_us = mem::replace(&mut self.flushed_us, now.monotonic_us);
        let grown_from = mem::replace(&mut self.flushed_log_bytes, self.log.bytes);
        let replica = self.replicas.get(&self.last_checkpoint);
        if !replica.is_some_and(|replica| replica.is_flushing()) {
            self.flush_due_bytes = 0;
            return;
        }
        let elapsed_us = now.monotonic_us.saturating_sub(since_us).min(TICK_US);
        self.flush_due_bytes += self.flush_tick_bytes() * elapsed_us / TICK_US;
        self.flush_due_bytes += FLUSH_FACTOR * (self.log.bytes - grown_from);
        let written_before = self.tables.last_write().saturating_sub(MAX_PENDING_TABLES);
        if !self.tables.is_durable(written_before) {
            // What the disk can't take is not made up for.
            self.flush_due_bytes = 0;
            return;
        }
        let part_bytes =
            if self.lacks_log() { self.flush_due_bytes } else { self.flush_due_bytes / DUE_PART };
        let max_bytes = self.flush_due_bytes.min(part_bytes.max(FEW_BYTES));
        // Half of the turn is for other work.
        let mut max_bytes = max_bytes.min(self.work.left_bytes() / 2);
        if self.config.planted.is(TestFault::EndlessFlush) {
            max_bytes = u32::MAX.into();
        }
        let replica = self.replicas.get_mut(&self.last_checkpoint).expect("it was found above");
        let bytes = replica.advance_flush(max_bytes as usize, &mut lent!(self, now));
        self.flush_due_bytes = self.flush_due_bytes.saturating_sub(bytes as u64);
        self.work.keys(0, bytes);
        self.effects.has_storage_work |= bytes > 0;
    }

    /// Writes parts of checkpoints, up to a limit. The limit is for all ticks of a turn together,
    /// so a late turn writes no more than others.
    ///
    /// One checkpoint is completed before the next begins: a crash makes the ones in progress
    /// worthless, and the room of the log counts on the loss of one. Those that were requested, to
    /// release the log, come first. While the log has little room, no others begin.
    pub(super) fn advance_checkpoints(&mut self, now: Now) {
        if !self.pacing.is_empty() {
            let turn = lent!(self, now);
            for range in &self.touched {
                let replica = self.replicas.get_mut(range).expect("only replicas are touched");
                replica.request_for_kept_changes(&turn);
            }
        }
        let after = (Bound::Excluded(self.last_checkpoint), Bound::Unbounded);
        let in_turn = self.touched.range(after).chain(&self.touched).take(self.touched.len());
        let is_slow = self.log.room.is_slow(self.log_reserve);
        let urgency_of = |range: &RangeId| self.replicas[range].checkpoint_urgency();
        let mut due: Vec<_> =
            in_turn.filter_map(|range| Some((urgency_of(range)?, *range))).collect();
        due.retain(|(urgency, _)| !is_slow || *urgency < Urgency::HasGrown);
        due.sort_by_key(|(urgency, _)| *urgency);
        let (room, protected_ts) = (self.log.room, self.protections.oldest_ts(now));
        let mut turn = lent!(self, now);
        let limit_bytes = self.log_reserve.checkpoint_turn_bytes();
        let mut written_bytes = 0;
        for (_, range) in due {
            let replica = self.replicas.get_mut(&range).expect("only replicas are touched");
            if replica.is_flushing() {
                self.last_checkpoint = range;
                return;
            }
            // A checkpoint frees more log than it takes, but only later. It must not fill the log.
            let room = room.without(written_bytes);
            if !room.accepts_checkpoint(replica.checkpoint_left_bytes(), self.log_reserve) {
                continue;
            }
            self.last_checkpoint = range;
            while written_bytes < limit_bytes {
                let part_bytes = replica.advance_checkpoint(protected_ts, &mut turn);
                turn.work.keys(0, part_bytes as usize);
                turn.effects.has_storage_work |= part_bytes > 0;
                written_bytes += part_bytes;
                if part_bytes == 0 || !replica.is_taking_checkpoint() {
                    break;
                }
            }
            if written_bytes >= limit_bytes || replica.is_taking_checkpoint() {
                return;
            }
        }
    }
}
