//! Shrinks the SSTable file when it is idle, and grows it when a full disk has room again.

use palisade_clock::Now;
use palisade_storage::Disk;

use crate::{config::ShardConfig, replicas::Replicas, throttle::log_room::Growth};

/// The file shrinks once no SSTable was written for this part of the idle time.
const SHRINK_PART: u64 = 4;

/// Time between two tries to grow an SSTable file that the disk had no room for, in microseconds.
const FILE_RETRY_US: u64 = 1_000_000;

/// The schedule by which the SSTable file changes its size.
#[derive(Debug)]
pub(super) struct FileSize {
    idle_us: u64,
    has_history: bool,
    /// The last write of an SSTable, and when it was first seen, on the monotonic clock.
    last_write: (u64, u64),
    /// When an SSTable file that could not grow is tried again, on the monotonic clock.
    retry_us: u64,
}

impl FileSize {
    pub(super) fn new(config: &ShardConfig) -> Self {
        Self {
            idle_us: config.idle_us,
            has_history: config.history_us > 0,
            last_write: (0, 0),
            retry_us: 0,
        }
    }

    /// Gives up the free slots at the end of the file, once no SSTable was written for a while.
    pub(super) fn shrink(&mut self, replicas: &Replicas, disk: &mut Disk, now: Now) {
        let (write, now_us) = (disk.last_write(), now.monotonic_us);
        let (last_write, since_us) = self.last_write;
        if write == last_write && now_us - since_us < self.idle_us / SHRINK_PART {
            return;
        }
        self.last_write = (write, now_us);
        let needs_slots = |range| replicas[range].needs_slots();
        if write == last_write && !replicas.touched().iter().copied().any(needs_slots) {
            // A history has the file grow ahead of it.
            let ahead = if self.has_history { disk.used() / 4 } else { 0 };
            disk.release_surplus(ahead);
        }
    }

    /// Tries to grow the SSTable file while values are refused. No checkpoint would find out
    /// that the disk has room again.
    pub(super) fn retry_growth(&mut self, growth: Growth, disk: &mut Disk, now: Now) {
        let is_needed = growth == Growth::Refused && !disk.can_grow();
        if is_needed && now.monotonic_us >= self.retry_us {
            self.retry_us = now.monotonic_us + FILE_RETRY_US;
            disk.request_slots(disk.free_slots().saturating_add(1));
        }
    }
}
