//! Turns the CPU times that a driver reads, and the waits for the disk, into the use of an
//! interval.

use std::mem;

use palisade_control::ResourceUse;

/// A smaller sync takes about as long as an empty one, so its time does not show a full disk.
const LARGE_SYNC_BYTES: u64 = 256 << 10;

/// Work that counts for no range, and grows little with the load.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Overhead {
    Sync,
    Turn,
    /// One heartbeat in each direction.
    Heartbeat,
}

impl Overhead {
    /// Returns about how many units of work take as much CPU time.
    fn work(self) -> u64 {
        match self {
            Self::Sync => 900,
            Self::Turn => 200,
            Self::Heartbeat => 120,
        }
    }
}

/// The time between two readings of the CPU times, in microseconds. The shard must notice that it
/// is throttled before it would take its disk for slow.
const READING_US: u64 = 150_000;

/// The CPU times of a shard since any fixed moment, in microseconds. None of them decreases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CpuTimes {
    /// For how long the shard's thread has run.
    pub shard_us: u64,
    /// For how long it has waited for a core, or was throttled. `None` if that is unknown.
    pub run_queue_us: Option<u64>,
    /// For how long all threads of the process have run, divided by its number of shards.
    pub process_us: u64,
    /// How much of each second the process may run at present, divided in the same way. 0 if
    /// unknown.
    pub limit_us: u32,
    /// True if that limit is a quota, which stops the process once it is used up.
    pub has_quota: bool,
}

#[derive(Debug, Default)]
pub(super) struct ResourceMeter {
    /// The reading at the beginning of the interval.
    first: Option<Reading>,
    latest: Option<Reading>,
    /// The [`Overhead`] of the interval, in units of work.
    overhead_work: u64,
    large_syncs_us: u64,
    stalls_us: u64,
    stalled_since_us: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    times: CpuTimes,
    /// Its time on the monotonic clock.
    at_us: u64,
}

impl Reading {
    /// Returns the use of the CPU between an earlier reading and this one.
    fn since(self, earlier: Self) -> ResourceUse {
        let (before, after) = (earlier.times, self.times);
        let rate = |us| self.rate_since(earlier, us);
        let waits_us = before.run_queue_us.zip(after.run_queue_us);
        ResourceUse {
            shard_cpu_us: rate(after.shard_us.saturating_sub(before.shard_us)),
            run_queue_us: waits_us.map_or(0, |(before, after)| rate(after.saturating_sub(before))),
            process_cpu_us: rate(after.process_us.saturating_sub(before.process_us)),
            cpu_limit_us: after.limit_us,
            ..ResourceUse::default()
        }
    }

    /// Returns how much of each second since an earlier reading some time has taken.
    fn rate_since(self, earlier: Self, us: u64) -> u32 {
        let length_us = self.at_us.saturating_sub(earlier.at_us).max(1);
        (us.saturating_mul(1_000_000) / length_us).try_into().unwrap_or(u32::MAX)
    }
}

impl ResourceMeter {
    /// Returns true if the driver reads the times.
    pub(super) fn is_measuring(&self) -> bool {
        self.latest.is_some()
    }

    /// Returns true if the next reading is due. One is due at the end of the interval.
    #[inline]
    pub(super) fn awaits_reading(&self, interval_ends_us: u64, now_us: u64) -> bool {
        self.latest.is_none_or(|Reading { at_us, .. }| {
            at_us + READING_US <= now_us || at_us < interval_ends_us && interval_ends_us <= now_us
        })
    }

    /// Returns true if a quota has throttled the shard since the last reading: it has waited for a
    /// quarter of the time, and its process has used at least half of that quota.
    pub(super) fn record_cpu_times(&mut self, times: CpuTimes, now_us: u64) -> bool {
        let reading = Reading { times, at_us: now_us };
        self.first.get_or_insert(reading);
        let Some(earlier) = self.latest.replace(reading) else { return false };
        let usage = reading.since(earlier);
        times.has_quota
            && usage.run_queue_us >= 250_000
            && usage.process_cpu_us >= times.limit_us / 2
    }

    #[inline]
    pub(super) fn count(&mut self, overhead: Overhead) {
        self.overhead_work += overhead.work();
    }

    pub(super) fn record_sync(&mut self, bytes: u64, took_us: u64) {
        self.count(Overhead::Sync);
        if bytes >= LARGE_SYNC_BYTES {
            self.large_syncs_us += took_us;
        }
    }

    /// Records whether writes wait for the SSTables, until the next call.
    pub(super) fn record_stall(&mut self, is_stalled: bool, now_us: u64) {
        let since_us = mem::replace(&mut self.stalled_since_us, is_stalled.then_some(now_us));
        self.stalls_us += since_us.map_or(0, |since_us| now_us.saturating_sub(since_us));
    }

    /// Ends an interval in which the replicas have done so much work. Returns `None` unless the
    /// driver has read the times in it.
    pub(super) fn end_interval(&mut self, work: u64) -> Option<ResourceUse> {
        let Self { latest, stalled_since_us, .. } = *self;
        let next = Self { first: latest, latest, stalled_since_us, ..Self::default() };
        let Self { first, overhead_work, large_syncs_us, stalls_us, .. } = mem::replace(self, next);
        let (first, latest) = first.zip(latest).filter(|(first, last)| first.at_us < last.at_us)?;
        let cpu = latest.since(first);
        // A sync seems to last while its thread waits for the CPU.
        let syncs_us = latest.rate_since(first, large_syncs_us).saturating_sub(cpu.run_queue_us);
        let overhead = overhead_work as f64 / (overhead_work + work).max(1) as f64;
        Some(ResourceUse {
            disk_us: syncs_us.max(latest.rate_since(first, stalls_us)),
            overhead_us: (overhead * f64::from(cpu.shard_cpu_us)) as u32,
            ..cpu
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(us: u64) -> CpuTimes {
        CpuTimes {
            shard_us: us,
            run_queue_us: Some(2 * us),
            process_us: 3 * us,
            limit_us: 125_000,
            has_quota: true,
        }
    }

    #[test]
    fn interval_needs_a_reading_at_both_ends() {
        let mut meter = ResourceMeter::default();
        meter.record_cpu_times(times(7), 0);
        assert_eq!(meter.end_interval(0), None);
        meter.record_cpu_times(times(80_007), 2_000_000);
        meter.count(Overhead::Turn);
        let expected = ResourceUse {
            shard_cpu_us: 40_000,
            run_queue_us: 80_000,
            process_cpu_us: 120_000,
            cpu_limit_us: 125_000,
            disk_us: 0,
            overhead_us: 10_000,
        };
        assert_eq!(meter.end_interval(3 * Overhead::Turn.work()), Some(expected));
        assert_eq!(meter.end_interval(0), None);
    }

    #[test]
    fn reading_is_due_regularly_and_once_at_the_end_of_an_interval() {
        let mut meter = ResourceMeter::default();
        assert!(meter.awaits_reading(1_000, 0));
        meter.record_cpu_times(times(0), 0);
        assert_eq!([999, 1_000].map(|now_us| meter.awaits_reading(1_000, now_us)), [false, true]);
        meter.record_cpu_times(times(0), 1_000);
        let is_due = |after_us| meter.awaits_reading(1_000, 1_000 + after_us);
        assert_eq!([READING_US - 1, READING_US].map(is_due), [false, true]);
    }

    #[test]
    fn only_waits_under_a_quota_are_throttling() {
        let is_throttled = |before, after| {
            let mut meter = ResourceMeter::default();
            meter.record_cpu_times(before, 0);
            meter.record_cpu_times(after, 100_000)
        };
        assert!(is_throttled(times(0), times(20_000)));
        assert!(!is_throttled(times(0), times(2_000)));
        assert!(!is_throttled(times(0), CpuTimes { has_quota: false, ..times(20_000) }));
        assert!(!is_throttled(CpuTimes { run_queue_us: None, ..times(0) }, times(20_000)));
    }

    #[test]
    fn disk_counts_with_its_large_syncs_or_its_stalls() {
        let mut meter = ResourceMeter::default();
        meter.record_cpu_times(times(0), 0);
        meter.end_interval(0);
        meter.record_sync(4_096, 500_000);
        meter.record_sync(LARGE_SYNC_BYTES, 300_000);
        meter.record_stall(true, 1_000_000);
        meter.record_cpu_times(times(0), 1_000_000);
        assert_eq!(meter.end_interval(0).unwrap().disk_us, 300_000);
        meter.record_stall(false, 1_900_000);
        meter.record_cpu_times(times(0), 2_000_000);
        assert_eq!(meter.end_interval(0).unwrap().disk_us, 900_000);
    }
}
