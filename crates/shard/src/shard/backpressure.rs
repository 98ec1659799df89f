//! Limits the memory that eviction can't free: changed rows, and entries.
//!
//! Changed rows may take an eighth of the memory for rows. The *backlog* is their memory, without
//! the part that the checkpoint in progress has written:
//!
//! | backlog | what happens |
//! | --- | --- |
//! | half of the limit | the range with most changes takes a checkpoint; commits get an allowance |
//! | up to the limit | the allowance falls with the room that is left |
//! | beyond | it falls from 25 MB/s to a 64th of that, without jumps |
//! | twice the limit | entries of peers are dropped, until the checkpoint has caught up |
//!
//! The backlog falls with each step of a checkpoint. So under overload, commits run at the rate of
//! the checkpoints, without pauses. The same holds if all memory exceeds its limit by a
//! quarter, for instance because an open snapshot needs old versions.
//!
//! Left out: each range may keep a 16th of `checkpoint_bytes` in changes, and as much in entries.

use palisade_clock::Now;

use super::Shard;
use crate::{log_room::Growth, pacing::Allowances, replica::Replica};

/// Changed rows may take this part of the memory for rows, and entries twice as much. The allocator
/// can't reuse much of the memory of the rows that they evict, so the process grows by as much.
const PINNED_PART: u64 = 8;

/// They may always take this many times `checkpoint_bytes`: the memory of two checkpoints.
const PINNED_CHECKPOINTS: u64 = 6;

/// The room that is left is granted to commits in parts of this size, one in each tick. A byte of a
/// commit takes about three in memory.
const GRANTED_PART: u64 = 24;

/// Beyond a limit, the allowance halves with each such part of the memory for rows, up to so many
/// times. The part is that of 64 MiB at least.
const STEP_PART: u64 = 16;
const MAX_STEPS: u64 = 6;
const MIN_MEMORY_BYTES: u64 = 64 << 20;

impl Shard {
    /// Returns how many bytes commits may write until the next tick.
    pub(super) fn allowances(&self) -> Allowances {
        let (room, reserve) = (self.log.room, self.log_reserve);
        let by_growth = match self.growth {
            Growth::Later => Some(0),
            Growth::Accepted if self.disk.max_slots() > 0 => {
                room.growth_allowance_bytes(self.state, reserve)
            }
            // A final refusal needs no delay.
            Growth::Accepted | Growth::Refused => None,
        };
        let by_memory = self.memory_allowance_bytes();
        let least = |limits: &[Option<u64>]| {
            limits.iter().chain([&self.log.allowance_bytes]).flatten().copied().min()
        };
        let value_memory = by_memory.filter(|_| self.growth != Growth::Refused);
        Allowances {
            value_bytes: least(&[room.allowance_bytes(reserve), by_growth, value_memory]),
            delete_bytes: least(&[room.delete_allowance_bytes(reserve), by_memory]),
        }
    }

    /// Returns true if the changed rows that leaders send outrun the tables. The work that this
    /// waits for needs no further entry. The rows of ranges that this shard leads count too: all
    /// ranges share the memory and the file.
    pub(super) fn lags_behind_leaders(&self) -> bool {
        let is_writing = || {
            let replica = self.replicas.get(&self.last_checkpoint);
            replica.is_some_and(|it| it.is_taking_checkpoint()) || self.disk.is_growing()
        };
        self.replicas_memory.unflushed_bytes / 2 > self.pinned_limit_bytes() && is_writing()
    }

    /// Records whether entries are dropped while the file of the tables makes no progress. The log
    /// gets no writes then, so its syncs can't show that the disk hangs.
    pub(super) fn watch_table_file(&mut self, now: Now) {
        let progress = self.disk.awaited_progress().filter(|_| self.lags_behind_leaders());
        let stall = &mut self.table_work.stall;
        if progress != stall.map(|(progress, _)| progress) {
            *stall = progress.map(|progress| (progress, now.monotonic_us));
        }
    }

    /// Returns since when entries have waited for the disk without progress, on the monotonic
    /// clock.
    pub(super) fn disk_waits_since_us(&self) -> Option<u64> {
        let stalled_since_us = self.table_work.stall.map(|(_, since_us)| since_us);
        self.unsynced_since_us.into_iter().chain(stalled_since_us).min()
    }

    /// Returns how many bytes commits may write until the next tick, so that changed rows don't
    /// outrun the tables. `None` while there are few.
    fn memory_allowance_bytes(&self) -> Option<u64> {
        if self.disk.max_slots() == 0 {
            return None;
        }
        let (pinned_bytes, limit_bytes) = (self.pinned_limit_bytes(), self.config.memory_bytes);
        let backlog_bytes = self.replicas_memory.unflushed_bytes;
        let by_backlog = self.allowance_bytes(backlog_bytes, pinned_bytes / 2, pinned_bytes);
        // With little memory, changed rows and entries may take more than all of it.
        let limit_bytes = limit_bytes.max(pinned_bytes.saturating_mul(3));
        let most_bytes = limit_bytes.saturating_add(limit_bytes / 4);
        let used_bytes = self.memory_bytes().saturating_sub(self.replicas_memory.fixed_bytes);
        let by_memory = self.allowance_bytes(used_bytes, limit_bytes, most_bytes);
        [by_backlog, by_memory].into_iter().flatten().min()
    }

    /// Returns the allowance for some memory, or `None` unless it exceeds `slow_bytes`.
    fn allowance_bytes(&self, used_bytes: u64, slow_bytes: u64, limit_bytes: u64) -> Option<u64> {
        let step_bytes = self.config.memory_bytes.max(MIN_MEMORY_BYTES) / STEP_PART;
        let excess_bytes = used_bytes.saturating_sub(limit_bytes);
        let at_limit_bytes = self.log_reserve.checkpoint_turn_bytes() / 2;
        let least_bytes = slowed_bytes(at_limit_bytes, excess_bytes, step_bytes);
        let granted_bytes = limit_bytes.saturating_sub(used_bytes) / GRANTED_PART;
        (used_bytes > slow_bytes).then_some(granted_bytes.max(least_bytes))
    }

    fn pinned_limit_bytes(&self) -> u64 {
        let least_bytes = self.config.checkpoint_bytes.saturating_mul(PINNED_CHECKPOINTS);
        least_bytes.max(self.config.memory_bytes / PINNED_PART)
    }

    /// Requests the checkpoint that frees most memory, if changed rows or entries take too much.
    /// Many ranges may do that together, although no checkpoint of theirs is due.
    pub(super) fn release_memory(&mut self, now: Now) {
        let (total, limit_bytes) = (self.replicas_memory, self.pinned_limit_bytes());
        let has_many_changes = total.unflushed_bytes > limit_bytes / 2;
        let is_due = has_many_changes || total.entries_bytes / 2 > limit_bytes;
        if !is_due || self.touched.iter().any(|range| self.checkpoint_urgency(*range).is_some()) {
            return;
        }
        let released_bytes = |replica: &Replica| match has_many_changes {
            true => replica.counted_memory.unflushed_bytes,
            false => replica.releasable_entries_bytes(now.monotonic_us),
        };
        let useful = self.replicas.iter_mut().filter(|(_, replica)| released_bytes(replica) > 0);
        if let Some((range, replica)) = useful.max_by_key(|(_, replica)| released_bytes(replica)) {
            replica.release_memory(!has_many_changes);
            self.touched.insert(*range);
        }
    }
}

/// Returns the allowance at `excess_bytes` beyond a limit. From half a step on, it halves with each
/// step, and is interpolated in between: 800 stays 800 up to 0.5 steps, is 600 at 1, and 400 at
/// 1.5. So commits can settle at any rate that checkpoints keep up with.
fn slowed_bytes(allowance_bytes: u64, excess_bytes: u64, step_bytes: u64) -> u64 {
    let excess_bytes = excess_bytes.saturating_sub(step_bytes / 2).min(MAX_STEPS * step_bytes);
    let before_bytes = allowance_bytes >> (excess_bytes / step_bytes);
    let lost_bytes = u128::from(before_bytes / 2) * u128::from(excess_bytes % step_bytes);
    before_bytes - (lost_bytes / u128::from(step_bytes)) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Bug: the allowance halved at once, so overload alternated between 95,000 and 48,000 rows in
    /// a second.
    #[test]
    fn allowance_falls_without_jumps() {
        let allowances: Vec<_> = (0..1_000).map(|it| slowed_bytes(6_400, it, 100)).collect();
        assert_eq!(
            [0, 50, 100, 150, 999].map(|at| allowances[at]),
            [6_400, 6_400, 4_800, 3_200, 100]
        );
        for pair in allowances.windows(2) {
            assert!(pair[1] <= pair[0] && pair[0] - pair[1] <= pair[0] / 100, "{pair:?}");
        }
        assert_eq!(slowed_bytes(6_400, u64::MAX, u64::MAX / STEP_PART), 100);
    }
}
