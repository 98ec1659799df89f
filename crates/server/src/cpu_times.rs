//! Reads how much CPU time a shard and its process have had, and may have.

use std::{cell::Cell, fs};

use palisade_shard::CpuTimes;
use rustix::{
    process::getpid,
    thread::sched_getaffinity,
    time::{ClockId, clock_gettime},
};

use crate::control_groups::ControlGroups;

/// The limit is read again after this time, in microseconds. A quota may change while the node
/// runs.
const LIMIT_US: u64 = 1_000_000;

/// Reads the times of the thread that owns it, which runs a shard.
pub(crate) struct CpuReader {
    /// The number of shards of the node.
    shards: u64,
    limit: Cell<Option<Limit>>,
}

#[derive(Clone, Copy)]
struct Limit {
    /// How much of each second the process may run. 0 if that is unknown.
    us: u64,
    is_quota: bool,
    read_us: u64,
}

impl CpuReader {
    pub(crate) fn new(shards: u64) -> Self {
        Self { shards, limit: Cell::new(None) }
    }

    /// `now_us` is the time of the monotonic clock.
    pub(crate) fn read(&self, now_us: u64) -> CpuTimes {
        let recent = self.limit.get().filter(|limit| now_us < limit.read_us + LIMIT_US);
        let limit = recent.unwrap_or_else(|| Limit::read(now_us));
        self.limit.set(Some(limit));
        CpuTimes {
            shard_us: clock_us(ClockId::ThreadCPUTime),
            run_queue_us: run_queue_us(),
            process_us: clock_us(ClockId::ProcessCPUTime) / self.shards,
            limit_us: (limit.us / self.shards).try_into().unwrap_or(u32::MAX),
            has_quota: limit.is_quota,
        }
    }
}

impl Limit {
    fn read(now_us: u64) -> Self {
        // The thread of a shard may be bound to one core, but the first thread is not.
        let cores = sched_getaffinity(Some(getpid())).ok();
        let cores_us = cores.map(|cores| u64::from(cores.count()) * 1_000_000);
        let quota_us = ControlGroups::own().cpu_limit_us();
        let us = [cores_us, quota_us].into_iter().flatten().min().unwrap_or(0);
        Self { us, is_quota: quota_us == Some(us), read_us: now_us }
    }
}

fn clock_us(clock: ClockId) -> u64 {
    let time = clock_gettime(clock);
    time.tv_sec.unsigned_abs() * 1_000_000 + time.tv_nsec.unsigned_abs() / 1_000
}

/// Returns `None` if the kernel keeps no statistics of its scheduler.
fn run_queue_us() -> Option<u64> {
    let statistics = fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    Some(statistics.split_whitespace().nth(1)?.parse::<u64>().ok()? / 1_000)
}
