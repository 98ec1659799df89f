//! What a unit of work costs a shard, on average over the last minute.
//!
//! The time that a shard uses in one interval says little about its speed, because a flush may
//! double it. Its units of work are steady. So shards are compared by their units, times a price
//! that changes slowly. A shard with little work so far has about the price of the whole cluster.

use super::utilization::Cost;

/// Each report takes one part in so many from the weight of the earlier ones of its shard.
const REMEMBERED_REPORTS: f64 = 32.0;

/// The price of the cluster counts for a shard as much as so many reports with the mean work.
const ASSUMED_REPORTS: f64 = 8.0;

/// The sums of recent reports, of one shard or of all.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Price {
    cost: Cost,
    work_per_s: f64,
    reports: f64,
}

impl Price {
    /// Adds the report of one of so many shards.
    pub(super) fn record(&mut self, cost: Cost, work_per_s: u64, shards: usize) {
        let kept = 1.0 - (REMEMBERED_REPORTS * shards as f64).recip();
        self.cost = self.cost * kept + cost;
        self.work_per_s = self.work_per_s * kept + work_per_s as f64;
        self.reports = self.reports * kept + 1.0;
    }

    /// Returns the cost of one unit a second at this shard. `None` if no shard has had any work.
    pub(super) fn of_unit(&self, of_cluster: &Self) -> Option<Cost> {
        let assumed = ASSUMED_REPORTS / of_cluster.reports.max(1.0);
        let work_per_s = self.work_per_s + assumed * of_cluster.work_per_s;
        (work_per_s > 0.0).then(|| (self.cost + of_cluster.cost * assumed) * work_per_s.recip())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ResourceUse, placement::planner::utilization::Utilization};

    /// Returns the load of a shard at its price, after reports with these CPU times for 1,000
    /// units. Another shard takes 100 ms for as many.
    fn load_after(cpu_ms: &[u32]) -> f64 {
        let utilization = |ms: u32| {
            let usage = ResourceUse { shard_cpu_us: 1_000 * ms, ..ResourceUse::default() };
            Utilization::measured(usage, 1_000)
        };
        let (mut own, mut of_cluster) = (Price::default(), Price::default());
        of_cluster.record(utilization(100).cost_of(1_000), 1_000, 2);
        for &ms in cpu_ms {
            own.record(utilization(ms).cost_of(1_000), 1_000, 1);
            for ms in [ms, 100] {
                of_cluster.record(utilization(ms).cost_of(1_000), 1_000, 2);
            }
        }
        utilization(0).assuming(1_000, own.of_unit(&of_cluster).unwrap(), 0.0).value()
    }

    #[test]
    fn price_follows_a_slow_core_but_not_one_flush() {
        assert!((0.099..0.101).contains(&load_after(&[])));
        assert!(load_after(&[&[100; 20][..], &[200]].concat()) < 0.11);
        assert!(load_after(&[200; 30]) > 0.18);
    }
}
