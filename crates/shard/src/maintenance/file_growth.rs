//! Grows the SSTable file when a full disk has room again.

use palisade_clock::Now;
use palisade_storage::Disk;

use crate::room::log_room::Growth;

/// Time between two tries to grow an SSTable file that the disk had no room for, in microseconds.
const FILE_RETRY_US: u64 = 1_000_000;

/// The schedule by which a full SSTable file tries to grow.
#[derive(Debug, Default)]
pub(super) struct FileGrowth {
    /// When an SSTable file that could not grow is tried again, on the monotonic clock.
    retry_us: u64,
}

impl FileGrowth {
    /// Tries to grow the SSTable file while values are refused. No checkpoint would find out
    /// that the disk has room again.
    pub(super) fn retry(&mut self, growth: Growth, disk: &mut Disk, now: Now) {
        let is_needed = growth == Growth::Refused && !disk.can_grow();
        if is_needed && now.monotonic_us >= self.retry_us {
            self.retry_us = now.monotonic_us + FILE_RETRY_US;
            disk.request_slots(disk.free_slots().saturating_add(1));
        }
    }
}
