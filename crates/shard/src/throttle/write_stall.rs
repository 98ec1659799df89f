//! Stalls writes to limit the memory that eviction can't free: changed rows, and entries.
//!
//! Changed rows may take an eighth of the memory for rows. The *backlog* is their memory and that
//! of their history, without the rows that the checkpoint in progress has written:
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
//! quarter, for instance because an open snapshot needs old versions. Four steps beyond that,
//! entries of peers are dropped until the rows of the last checkpoint can be evicted.
//!
//! Left out: each range may keep a 16th of `checkpoint_bytes` in changes, and as much in entries.
//! A checkpoint that writes no rows to SSTables takes its history out of the backlog at once.

use palisade_clock::Now;
use palisade_storage::Disk;
use palisade_wire::MAX_VALUE_BYTES;

use super::{Throttle, pacing::Allowances};
use crate::{outbox::Outbox, replicas::Replicas, room::log_room::Growth};

/// The room that is left is granted to commits in parts of this size, one in each tick. A byte of a
/// commit takes about three in memory.
const GRANTED_PART: u64 = 24;

/// Beyond a limit, the allowance halves with each such part of the memory for rows, up to so many
/// times. The part is that of 64 MiB at least.
const STEP_PART: u64 = 16;
const MAX_STEPS: u64 = 6;
const MIN_MEMORY_BYTES: u64 = 64 << 20;

/// So many steps beyond the limit of all memory, entries of peers are dropped. A leader with as
/// much memory has slowed its commits to a tenth by then.
const DROPPING_STEPS: u64 = 4;

/// Values are refused once a full file has left this many steps of rows in the log, or this part of
/// its own size. One largest value is allowed on top, because it may not fit a small file that is
/// half empty.
const KEPT_STEPS: u64 = 4;
const KEPT_FILE_PART: u64 = 8;

impl Throttle {
    /// Returns how many bytes commits may write until the next tick.
    pub(super) fn allowances(&self, replicas: &Replicas, disk: &Disk) -> Allowances {
        let (room, reserve) = (self.log.room, self.reserve);
        let by_growth = match self.growth {
            Growth::Later | Growth::OutOfResources => Some(0),
            Growth::Accepted if disk.max_slots() > 0 => {
                room.growth_allowance_bytes(replicas.state_size(), reserve)
            }
            // A final refusal needs no delay.
            Growth::Accepted | Growth::Refused => None,
        };
        let by_memory = self.memory_allowance_bytes(replicas, disk);
        let least = |limits: &[Option<u64>]| {
            limits.iter().chain([&self.log.allowance_bytes]).flatten().copied().min()
        };
        let value_memory = by_memory.filter(|_| self.growth != Growth::Refused);
        Allowances {
            value_bytes: least(&[room.allowance_bytes(reserve), by_growth, value_memory]),
            delete_bytes: least(&[room.delete_allowance_bytes(reserve), by_memory]),
        }
    }

    /// Returns true if commits wait for a checkpoint, or if entries of peers are dropped for it.
    pub(crate) fn stalls_writes(&self, replicas: &Replicas, disk: &Disk) -> bool {
        self.holds_writes() || self.lags_behind_leaders(replicas, disk)
    }

    /// Returns true if the changed rows that leaders send outrun the SSTables. The work that this
    /// waits for needs no further entry. The rows of ranges that this shard leads count too: all
    /// ranges share the memory and the file.
    pub(crate) fn lags_behind_leaders(&self, replicas: &Replicas, disk: &Disk) -> bool {
        let has_backlog = replicas.memory().unflushed_bytes / 2 > self.memory.pinned_bytes();
        has_backlog && is_writing(replicas, disk) || self.awaits_eviction
    }

    /// Returns true if a full file has left too many rows in the log, for the memory or for the
    /// data limit. A stall would not end, because no checkpoint lets them be evicted.
    pub(super) fn has_many_kept_changes(&self, replicas: &Replicas, disk: &Disk) -> bool {
        if !replicas.have_kept_changes() || disk.max_slots() == 0 {
            return false;
        }
        let file_bytes = u64::from(disk.max_slots()) * self.slot_bytes;
        let most_bytes = (KEPT_STEPS * self.step_bytes()).min(file_bytes / KEPT_FILE_PART)
            + MAX_VALUE_BYTES as u64;
        let keeping = replicas.values().filter(|it| it.engine().status().has_kept_changes);
        replicas.state_size().total_bytes > most_bytes
            && keeping.map(|it| it.log_share(disk).lasting_bytes).sum::<u64>() > most_bytes
    }

    /// Records whether the memory is far beyond its limit while rows will soon be evictable. The
    /// rows of a checkpoint stay in memory for `recent_us`.
    pub(crate) fn watch_memory(
        &mut self,
        replicas: &Replicas,
        disk: &Disk,
        recent_us: u64,
        now: Now,
    ) {
        // A checkpoint without changed rows frees none, and such ones may follow without end.
        if replicas.taking_checkpoint().is_some_and(|it| it.counted.memory.unflushed_bytes > 0) {
            self.evictable_us = now.monotonic_us.saturating_add(recent_us);
        }
        let exceeded_bytes = self.memory.for_write_stall().exceeded_bytes();
        let most_bytes = exceeded_bytes.saturating_add(DROPPING_STEPS * self.step_bytes());
        // The log bounds the rows that a full file leaves in it. Only further entries free them.
        self.awaits_eviction = now.monotonic_us < self.evictable_us
            && variable_memory_bytes(replicas, disk) > most_bytes
            && !replicas.have_kept_changes();
    }

    /// Records whether entries are dropped while the SSTable file makes no progress. The log
    /// gets no writes then, so its syncs can't show that the disk hangs.
    pub(crate) fn watch_sstable_file(&mut self, replicas: &Replicas, disk: &Disk, now: Now) {
        // Without a checkpoint, nothing syncs the writes of a merge.
        let waits = self.lags_behind_leaders(replicas, disk) && is_writing(replicas, disk);
        let progress = disk.awaited_progress().filter(|_| waits);
        let stall = &mut self.stalled_file;
        if progress != stall.map(|(progress, _)| progress) {
            *stall = progress.map(|progress| (progress, now.monotonic_us));
        }
    }

    /// Returns since when entries have waited for the disk without progress, on the monotonic
    /// clock.
    pub(crate) fn disk_waits_since_us(&self, outbox: &Outbox) -> Option<u64> {
        let stalled_since_us = self.stalled_file.map(|(_, since_us)| since_us);
        outbox.unsynced_since_us().into_iter().chain(stalled_since_us).min()
    }

    /// Returns how many bytes commits may write until the next tick, so that changed rows don't
    /// outrun the SSTables. `None` while there are few.
    fn memory_allowance_bytes(&self, replicas: &Replicas, disk: &Disk) -> Option<u64> {
        if disk.max_slots() == 0 {
            return None;
        }
        let (limits, used) = (self.memory.for_write_stall(), replicas.memory());
        let by_backlog =
            self.allowance_bytes(used.unflushed_bytes, limits.flush_bytes(), limits.pinned_bytes());
        let used_bytes = variable_memory_bytes(replicas, disk);
        let by_memory =
            self.allowance_bytes(used_bytes, limits.limit_bytes(), limits.exceeded_bytes());
        [by_backlog, by_memory].into_iter().flatten().min()
    }

    /// Returns the allowance for some memory, or `None` unless it exceeds `slow_bytes`.
    fn allowance_bytes(&self, used_bytes: u64, slow_bytes: u64, limit_bytes: u64) -> Option<u64> {
        let excess_bytes = used_bytes.saturating_sub(limit_bytes);
        let at_limit_bytes = self.reserve.checkpoint_turn_bytes() / 2;
        let least_bytes = slowed_bytes(at_limit_bytes, excess_bytes, self.step_bytes());
        let granted_bytes = limit_bytes.saturating_sub(used_bytes) / GRANTED_PART;
        (used_bytes > slow_bytes).then_some(granted_bytes.max(least_bytes))
    }

    fn step_bytes(&self) -> u64 {
        self.memory.limit_bytes().max(MIN_MEMORY_BYTES) / STEP_PART
    }
}

/// Returns true if a checkpoint is in progress, or waits for the file to grow.
fn is_writing(replicas: &Replicas, disk: &Disk) -> bool {
    replicas.taking_checkpoint().is_some() || disk.is_growing()
}

/// Returns the memory in use, without the rows and entries that are too few for a checkpoint.
fn variable_memory_bytes(replicas: &Replicas, disk: &Disk) -> u64 {
    replicas.memory_bytes(disk).saturating_sub(replicas.memory().fixed_bytes)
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
