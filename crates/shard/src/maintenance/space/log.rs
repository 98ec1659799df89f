//! Decides which files the log keeps.

use palisade_storage::{Disk, Request};
use palisade_wal::{FileSize, Position};

use crate::{replica::Replica, replicas::Replicas, room::log_room::LogSpace};

/// What the runtime knows of a shard's files.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Files {
    pub(crate) log: FileSize,
    pub(crate) sstables: FileSize,
    pub(crate) space: LogSpace,
    /// Bytes beyond the end of the log for which it keeps files.
    pub(crate) reserved_bytes: u64,
    /// Bytes of the entries that were appended since the last report.
    pub(crate) entry_bytes: u64,
}

/// The next steps towards a smaller log. Neither waits for the other.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogOrder {
    /// The groups that need the log before this position take checkpoints.
    pub(crate) release_before: Option<Position>,
    /// The log removes the files that it does not need, down to this size.
    pub(crate) kept_bytes: Option<u64>,
}

/// What a busy log has used of its files, while it has written as many bytes as they hold.
#[derive(Debug, Default)]
pub(super) struct LogShrinking {
    since: Option<Position>,
    peak_bytes: u64,
}

impl LogShrinking {
    pub(super) fn observe(&mut self, Files { space, reserved_bytes, .. }: &Files) {
        self.since.get_or_insert(space.end);
        self.peak_bytes = self.peak_bytes.max(space.end - space.first + reserved_bytes);
    }

    /// Returns twice the peak after a whole cycle, so that steady writes never create a file again.
    pub(super) fn kept_bytes(&mut self, files: &Files) -> Option<u64> {
        self.since.filter(|since| files.space.end - since >= files.log.bytes)?;
        Some(2 * std::mem::take(self).peak_bytes)
    }
}

/// Returns the beginning of the active segment, if checkpoints release over twice what they write.
/// That does not hold again after them, unless they have crossed into a new segment.
pub(super) fn releasable_position(files: &Files, written_bytes: u64) -> Option<Position> {
    (files.space.active - files.space.first > 2 * written_bytes).then_some(files.space.active)
}

/// Requests flushes if they move more than `least_bytes` out of the log.
pub(super) fn flush_dirty_rows(least_bytes: u64, replicas: &mut Replicas, disk: &Disk) {
    if dirty_bytes(replicas, disk) > least_bytes {
        replicas.activate_if(|replica| {
            let is_due = flushable_bytes(replica, disk) > 0;
            if is_due {
                replica.engine_mut().request(Request::SmallerRecord);
            }
            is_due
        });
    }
}

/// Returns the bytes that flushes can move out of the log, unless they are in progress.
pub(super) fn dirty_bytes(replicas: &Replicas, disk: &Disk) -> u64 {
    replicas.values().map(|replica| flushable_bytes(replica, disk)).sum()
}

fn flushable_bytes(replica: &Replica, disk: &Disk) -> u64 {
    let is_ready = replica.engine().status().can_compact && !replica.is_taking_checkpoint();
    if is_ready { replica.log_share(disk).releasable_bytes } else { 0 }
}
