//! How much of its scarcest resource a shard uses, and how more or less work would change that.
//!
//! A *utilization* of 1 means that the shard can do no more. It is the highest of three shares:
//!
//! ```text
//! core      CPU time of the shard's thread    of one core
//! process   CPU time of all threads           of the cores or the quota of the process
//! disk      time in which writes queue        of all time
//! ```
//!
//! The cost of work leaves out the time that syncs and turns take however little they carry. A
//! shard with half of the work makes smaller batches, and so may have almost the same utilization.
//!
//! A shard that does not measure these has a utilization in proportion to its units of work.

use std::{
    iter::Sum,
    ops::{Add, Mul, Neg},
};

use serde::{Deserialize, Serialize};

use super::thresholds::Thresholds;

/// A shard is busy from this utilization on.
pub(super) const BUSY: f64 = 0.9;

/// Up to this utilization, a shard gathers the leaders of ranges that commit together, or whose
/// clients run on its node.
pub(super) const GATHERED: f64 = BUSY * 2.0 / 3.0;

/// From this utilization on, a shard may split a range that is not small.
pub(super) const LOADED: f64 = BUSY / 2.0;

/// A range may merge if it adds less than this to the utilization of its leader's shard.
pub(super) const COLD: f64 = BUSY / 60.0;

/// A thread that sleeps for a larger part of the time has no queue. Its waits for a core only make
/// its batches larger.
const LEAST_SLEEP: f64 = 0.1;

/// The part of a shared core that a shard is assumed to regain with each report.
const CORE_RECOVERY: f64 = 0.003;

/// No smaller part of a core is remembered. A machine that has stood still is not that slow.
const LEAST_LASTING_CORE: f64 = 0.2;

/// What a shard and its process have used in an interval, in microseconds for each second.
///
/// ```
/// use palisade_control::ResourceUse;
///
/// // SQL takes half of a quota of an eighth of a core, and the shard most of the rest.
/// let usage = ResourceUse {
///     shard_cpu_us: 55_000,
///     process_cpu_us: 120_000,
///     cpu_limit_us: 125_000,
///     ..ResourceUse::default()
/// };
/// assert!(usage.is_loaded() && usage.is_busy());
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceUse {
    /// The CPU time of the shard's thread.
    pub shard_cpu_us: u32,
    /// The time in which that thread has waited for a core, or was throttled.
    pub run_queue_us: u32,
    /// The CPU time of all threads of the process, divided by its number of shards.
    pub process_cpu_us: u32,
    /// The CPU time that the process may take, divided in the same way. 0 if that is unknown.
    pub cpu_limit_us: u32,
    /// The time in which writes have queued for the disk.
    pub disk_us: u32,
    /// The part of `shard_cpu_us` for syncs, turns and heartbeats, beside what these carry.
    pub overhead_us: u32,
}

impl ResourceUse {
    /// Returns true if the shard uses nearly half of its scarcest resource, or more.
    pub fn is_loaded(self) -> bool {
        Utilization::measured(self, 0).value() >= LOADED
    }

    /// Returns true if the shard uses nine tenths of its scarcest resource, or more.
    pub fn is_busy(self) -> bool {
        Utilization::measured(self, 0).value() >= BUSY
    }
}

/// What some work takes of a core and of the disk, as parts of the time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    cpu: f64,
    disk: f64,
}

/// The resources of one shard, and their use in its latest report.
#[derive(Clone, Copy, Debug)]
pub(super) struct Utilization {
    own: Cost,
    /// The cost of one unit of work a second.
    unit: Cost,
    /// The part of a core that the shard's thread can get.
    core: f64,
    /// That part in this report alone.
    reported_core: f64,
    /// That part as two reports in a row have shown it.
    lasting_core: f64,
    process_cpu: f64,
    process_limit: f64,
}

impl Utilization {
    /// Returns that of a shard which has used so much for so much work.
    pub(super) fn measured(usage: ResourceUse, work_per_s: u64) -> Self {
        let part = |us: u32| f64::from(us) / 1e6;
        let own = Cost { cpu: part(usage.shard_cpu_us), disk: part(usage.disk_us) };
        let sleep = 1.0 - own.cpu - part(usage.run_queue_us);
        let overhead = Cost { cpu: part(usage.overhead_us).min(own.cpu), disk: 0.0 };
        let process_cpu = part(usage.process_cpu_us);
        let process_limit = match usage.cpu_limit_us {
            0 => f64::INFINITY,
            us => part(us),
        };
        // Near the limit of its process, that explains the waits.
        let shares_core = sleep < LEAST_SLEEP && process_cpu < BUSY * process_limit;
        let core = if shares_core { (own.cpu + sleep.max(0.0)).max(1e-6) } else { 1.0 };
        Self {
            own,
            unit: (own + -overhead) * (work_per_s.max(1) as f64).recip(),
            core,
            reported_core: core,
            lasting_core: 1.0,
            process_cpu,
            process_limit,
        }
    }

    /// Returns that of a shard which only counts its work.
    pub(super) fn counted(work_per_s: u64, thresholds: &Thresholds) -> Self {
        let unit = Cost { cpu: BUSY / thresholds.busy_work_per_s.max(1) as f64, disk: 0.0 };
        let own = unit * work_per_s as f64;
        Self { own, unit, ..Self::measured(ResourceUse::default(), 0) }
    }

    pub(super) fn value(&self) -> f64 {
        self.with(Cost::default())
    }

    /// Returns the value with more work, or with less if `added` is negative.
    pub(super) fn with(&self, added: Cost) -> f64 {
        let of_core = (self.own.cpu + added.cpu) / self.core;
        let of_process = (self.process_cpu + added.cpu) / self.process_limit;
        of_core.max(of_process).max(self.own.disk + added.disk)
    }

    /// Returns the CPU time of the other threads of its process.
    pub(super) fn other_cpu(&self) -> f64 {
        (self.process_cpu - self.own.cpu).max(0.0)
    }

    /// Returns true if the shard's thread takes at least half of the CPU time of its process.
    pub(super) fn is_mostly_own(&self) -> bool {
        self.own.cpu >= self.other_cpu()
    }

    /// Returns what it would be with this work at this price, and this time of other threads.
    pub(super) fn assuming(self, work_per_s: u64, unit: Cost, other_cpu: f64) -> Self {
        let own = unit * work_per_s as f64;
        Self { own, unit, process_cpu: own.cpu + other_cpu, ..self }
    }

    /// Returns it with little more of its core than it has had for two reports in a row. The waits
    /// for a shared core stop counting once the shard sleeps, so the work that it gave away would
    /// return.
    pub(super) fn following(self, earlier: Self) -> Self {
        let shown = self.reported_core.max(earlier.reported_core).max(LEAST_LASTING_CORE);
        let lasting_core = shown.min(earlier.lasting_core + CORE_RECOVERY);
        Self { core: self.reported_core.min(lasting_core), lasting_core, ..self }
    }

    /// Returns the cost of some work at the prices of this shard.
    pub(super) fn cost_of(&self, work_per_s: u64) -> Cost {
        self.unit * work_per_s as f64
    }

    /// Returns what some work adds to the use of the CPU, without the other threads.
    pub(super) fn share_of(&self, work_per_s: u64) -> f64 {
        self.cpu_share_of(self.cost_of(work_per_s))
    }

    /// The same for a cost.
    pub(super) fn cpu_share_of(&self, cost: Cost) -> f64 {
        cost.cpu / self.core.min(self.process_limit)
    }
}

impl Cost {
    /// Returns the higher cost of each resource.
    pub(super) fn max(self, other: Self) -> Self {
        Self { cpu: self.cpu.max(other.cpu), disk: self.disk.max(other.disk) }
    }

    /// Returns the part that moves with a leadership. All replicas write to their disks.
    pub(super) fn without_disk(self) -> Self {
        Self { disk: 0.0, ..self }
    }
}

impl Add for Cost {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { cpu: self.cpu + other.cpu, disk: self.disk + other.disk }
    }
}

impl Mul<f64> for Cost {
    type Output = Self;

    fn mul(self, factor: f64) -> Self {
        Self { cpu: self.cpu * factor, disk: self.disk * factor }
    }
}

impl Neg for Cost {
    type Output = Self;

    fn neg(self) -> Self {
        self * -1.0
    }
}

impl Sum for Cost {
    fn sum<I: Iterator<Item = Self>>(costs: I) -> Self {
        costs.fold(Self::default(), Add::add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_core_is_remembered_while_the_shard_sleeps() {
        let with = |cpu_us| {
            let usage =
                ResourceUse { shard_cpu_us: cpu_us, run_queue_us: cpu_us, ..Default::default() };
            Utilization::measured(usage, 1)
        };
        let (busy, relieved) = (with(460_000).following(with(460_000)), with(360_000));
        assert!(relieved.value() < 0.4 && relieved.following(busy).value() > 0.65);
        let much_later = (0..200).fold(busy, |earlier, _| relieved.following(earlier));
        assert!(much_later.value() < 0.4);
    }

    #[test]
    fn short_starvation_is_forgotten_and_a_long_one_has_a_floor() {
        let with = |shard_cpu_us, run_queue_us| {
            let usage = ResourceUse { shard_cpu_us, run_queue_us, ..Default::default() };
            Utilization::measured(usage, 1)
        };
        let (usual, starved) = (with(100_000, 0), with(10_000, 990_000));
        assert!(usual.following(starved.following(usual)).value() < 0.11);
        assert!(usual.following(starved.following(starved)).value() < 0.5);
    }

    #[test]
    fn scarcest_resource_counts() {
        let of = |[shard_cpu_us, run_queue_us, process_cpu_us, cpu_limit_us, disk_us]: [u32; 5]| {
            let usage = ResourceUse {
                shard_cpu_us,
                run_queue_us,
                process_cpu_us,
                cpu_limit_us,
                disk_us,
                overhead_us: 0,
            };
            (100.0 * Utilization::measured(usage, 0).value()).round() as u32
        };
        for (case, milliseconds, percent) in [
            ("a full core", [950, 0, 1_000, 4_000, 0], 95),
            ("a quota", [120, 0, 120, 125, 0], 96),
            ("beside SQL", [100, 200, 1_900, 2_000, 0], 95),
            ("a disk", [100, 0, 100, 2_000, 930], 93),
            ("waits of a thread that sleeps", [230, 400, 230, 2_000, 0], 23),
            ("waits of one that does not", [300, 680, 300, 2_000, 0], 94),
            ("an unknown limit", [200, 0, 3_000, 0, 0], 20),
            ("only waits", [0, 1_000, 0, 0, 0], 0),
        ] {
            assert_eq!(of(milliseconds.map(|ms| ms * 1_000)), percent, "{case}");
        }
    }
}
