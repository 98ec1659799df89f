//! What the planner remembers of one shard: its latest report, and the changes that this report
//! does not show yet.
//!
//! The planner knows about how much load its own moves shift. So a shard may take part in several
//! of them, and is judged by bounds meanwhile: as a sender by the least load that it will have, and
//! as a receiver by the most. After any other change, it waits for a report.
//!
//! Its *load* is the utilization that its recent work would cause at its [price](super::prices).

use palisade_wire::{PeerAddress, RangeId};

use super::{
    prices::Price,
    report::LoadReport,
    thresholds::Thresholds,
    utilization::{BUSY, Cost, Utilization},
    weight::Weight,
};

/// Limit on the ranges whose data a shard sends or receives at once, for the planner's moves.
const MAX_COPIES: usize = 2;

/// The same while all these copies together are smaller than a small range.
const MAX_SMALL_COPIES: usize = 8;

/// The load of a shard that measures its use is a moving average over about so many reports.
const AVERAGED_REPORTS: u64 = 8;

/// The load and the bytes that a move takes from one shard to another.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shift {
    pub(super) from: PeerAddress,
    pub(super) to: PeerAddress,
    /// The cost of the work at `from`.
    pub(super) relief: Cost,
    /// Its cost at `to`.
    pub(super) burden: Cost,
    pub(super) bytes: u64,
}

#[derive(Debug)]
pub(super) struct ShardRecord {
    pub(super) report: LoadReport,
    /// That of the latest interval.
    pub(super) utilization: Utilization,
    /// The work of that interval. The report has an average.
    pub(super) latest_work_per_s: u64,
    load: Utilization,
    price: Price,
    /// The mean CPU time of the other threads of its process.
    other_cpu: Option<f64>,
    /// The number of reports in a row that no change of its ranges has affected.
    steady_reports: u64,
    reported_us: u64,
    pending: Vec<PendingChange>,
    /// When it was last seen in a change whose effect is unknown.
    disturbed_us: Option<u64>,
    /// True if it takes part in a plan.
    pub(super) has_plan: bool,
    /// Since when it has called for changes that even the load.
    load_call_us: Option<u64>,
    /// Since when it has called for changes that even only bytes or counts.
    other_call_us: Option<u64>,
}

/// A change of known effect, which the latest report shows in part at most.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingChange {
    range: RangeId,
    added: (Cost, u64),
    removed: (Cost, u64),
    /// The bytes of the range that the shard sends or receives.
    copied_bytes: u64,
    /// When it was last seen in progress.
    seen_us: u64,
}

impl PendingChange {
    /// Returns the part of the shard `at` in a change that is proposed now.
    pub(super) fn new(
        range: RangeId,
        at: PeerAddress,
        shifts: &[Shift],
        copied_bytes: u64,
        now_us: u64,
    ) -> Self {
        let added = shifts.iter().find(|it| it.to == at).map(|it| (it.burden, it.bytes));
        let removed = shifts.iter().find(|it| it.from == at).map(|it| (it.relief, it.bytes));
        let (added, removed) = (added.unwrap_or_default(), removed.unwrap_or_default());
        Self { range, added, removed, copied_bytes, seen_us: now_us }
    }
}

impl ShardRecord {
    /// Returns the record of a shard that is about to report for the first time.
    pub(super) fn new(thresholds: &Thresholds) -> Self {
        let idle = Utilization::counted(0, thresholds);
        Self {
            report: LoadReport::default(),
            utilization: idle,
            latest_work_per_s: 0,
            load: idle,
            price: Price::default(),
            other_cpu: None,
            steady_reports: 0,
            reported_us: 0,
            pending: Vec::new(),
            disturbed_us: None,
            has_plan: false,
            load_call_us: None,
            other_call_us: None,
        }
    }

    /// Takes in a report, and forgets the changes that had ended before its interval. Adds it to
    /// the price of a cluster with so many shards.
    pub(super) fn update(
        &mut self,
        mut report: LoadReport,
        (of_cluster, shards): (&mut Price, usize),
        thresholds: &Thresholds,
        now_us: u64,
    ) {
        let is_recent = |seen_us| now_us < seen_us + thresholds.look_us() + thresholds.report_us;
        self.pending.retain(|change| is_recent(change.seen_us));
        self.disturbed_us = self.disturbed_us.filter(|us| is_recent(*us));
        self.utilization = report.utilization(thresholds);
        self.latest_work_per_s = report.work_per_s;
        self.steady_reports = if self.is_settled() { self.steady_reports + 1 } else { 0 };
        if report.usage.is_none() {
            self.load = self.utilization;
        } else {
            if self.is_settled() && report.work_per_s >= thresholds.active_work_per_s() {
                let cost = self.utilization.cost_of(report.work_per_s);
                self.price.record(cost, report.work_per_s, 1);
                of_cluster.record(cost, report.work_per_s, shards);
            }
            report.average_with(&self.report, self.averaged_reports());
            self.load = self.expected_utilization(report.work_per_s, of_cluster);
        }
        (self.report, self.reported_us) = (report, now_us);
    }

    /// Returns true if it measures its use of its machine, and does not only count its work.
    pub(super) fn is_measured(&self) -> bool {
        self.report.usage.is_some()
    }

    fn averaged_reports(&self) -> u64 {
        self.steady_reports.clamp(1, AVERAGED_REPORTS)
    }

    /// Returns the part by which its load may be off, if one report may be off by the part `swing`.
    pub(super) fn uncertain_part(&self, swing: f64) -> f64 {
        if self.is_measured() { swing / self.averaged_reports() as f64 } else { 0.0 }
    }

    fn expected_utilization(&mut self, work_per_s: u64, of_cluster: &Price) -> Utilization {
        let latest = self.utilization.other_cpu();
        let other_cpu = self.other_cpu.get_or_insert(latest);
        *other_cpu += (latest - *other_cpu) / AVERAGED_REPORTS as f64;
        let unit = self.price.of_unit(of_cluster).unwrap_or_default();
        self.utilization.assuming(work_per_s, unit, *other_cpu).following(self.load)
    }

    /// Returns what some work would add to its load.
    pub(super) fn cost_of(&self, work_per_s: u64) -> Cost {
        self.load.cost_of(work_per_s)
    }

    /// Returns the least that a cost counts, even if its disk is the scarcest resource.
    pub(super) fn cpu_share_of(&self, cost: Cost) -> f64 {
        self.load.cpu_share_of(cost)
    }

    pub(super) fn begin(&mut self, change: PendingChange) {
        self.pending.push(change);
    }

    /// Records that one of its ranges is changing.
    pub(super) fn mark(&mut self, range: RangeId, now_us: u64) {
        match self.pending.iter_mut().rfind(|change| change.range == range) {
            Some(change) => change.seen_us = now_us,
            None => self.disturb(now_us),
        }
    }

    /// Records that its load changes by an unknown amount.
    pub(super) fn disturb(&mut self, now_us: u64) {
        self.disturbed_us = Some(now_us);
    }

    /// Records for which kinds of change it calls now. The kinds wait apart, because a lasting call
    /// for even bytes would otherwise let the noise of the load through. A call outlasts the
    /// changes of the shard, so the move of a part follows its split without a further wait.
    pub(super) fn record_calls(&mut self, for_load: bool, for_other: bool, now_us: u64) {
        let is_settled = self.is_settled();
        let calls = [(&mut self.load_call_us, for_load), (&mut self.other_call_us, for_other)];
        for (since_us, calls) in calls {
            if calls {
                since_us.get_or_insert(now_us);
            } else if is_settled {
                *since_us = None;
            }
        }
    }

    /// Returns true if it has called for this kind of change for at least `patience_us`.
    pub(super) fn insists(&self, for_load: bool, patience_us: u64, now_us: u64) -> bool {
        let since_us = if for_load { self.load_call_us } else { self.other_call_us };
        since_us.is_some_and(|us| us + patience_us <= now_us)
    }

    pub(super) fn has_expired(&self, thresholds: &Thresholds, now_us: u64) -> bool {
        now_us >= self.reported_us + thresholds.expiry_us()
    }

    /// Returns true if the interval of its report began after the last change of its ranges.
    pub(super) fn is_settled(&self) -> bool {
        self.disturbed_us.is_none() && self.pending.is_empty()
    }

    /// Returns true if the bounds of its load are known, and its report shows `range` as it is.
    pub(super) fn is_predictable(&self, range: RangeId) -> bool {
        self.disturbed_us.is_none() && self.pending.iter().all(|change| change.range != range)
    }

    /// Returns true if it may send or receive one more range, with so many bytes. `now_us` is the
    /// time of the look.
    pub(super) fn may_copy(&self, bytes: u64, thresholds: &Thresholds, now_us: u64) -> bool {
        let copies = self.pending.iter().filter(|it| it.copied_bytes > 0 && it.seen_us == now_us);
        let all_bytes = copies.clone().fold(bytes, |sum, it| sum.saturating_add(it.copied_bytes));
        let are_small = all_bytes < thresholds.small_bytes();
        copies.count() < if are_small { MAX_SMALL_COPIES } else { MAX_COPIES }
    }

    pub(super) fn is_busy(&self) -> bool {
        self.utilization.value() >= BUSY
    }

    /// Returns the least utilization that it will have.
    pub(super) fn least_utilization(&self) -> f64 {
        self.utilization.with(-self.pending.iter().map(|it| it.removed.0).sum::<Cost>())
    }

    /// Returns its utilization with some more leaderships, or `None` if it should receive none.
    pub(super) fn utilization_with(&self, added: Cost) -> Option<f64> {
        self.accepts(0).then(|| self.utilization.with(added))
    }

    /// Returns true if it may receive a copy of `bytes`, and then still has room to compact all
    /// that it receives.
    pub(super) fn accepts(&self, bytes: u64) -> bool {
        let bytes = self.pending.iter().fold(bytes, |sum, it| sum.saturating_add(it.added.1));
        self.report.leaderships.is_some() && bytes <= self.report.free_bytes / 2
    }

    /// Returns its weight in the report.
    pub(super) fn weight(&self, thresholds: &Thresholds) -> Weight {
        let fixed_bytes = f64::from(self.report.replicas) * thresholds.replica_bytes() as f64;
        Weight { load: self.load.value(), bytes: self.report.data_bytes as f64 + fixed_bytes }
    }

    /// Returns the least weight that it will have, if it also gives away some cost.
    pub(super) fn least_weight(&self, removed: Cost, thresholds: &Thresholds) -> Weight {
        let cost = removed + self.pending.iter().map(|it| it.removed.0).sum();
        let bytes: f64 = self.pending.iter().map(|it| it.removed.1 as f64).sum();
        Weight { load: self.load.with(-cost), bytes: self.weight(thresholds).bytes - bytes }
    }

    /// Returns the most weight that it will have, if it also receives some cost.
    pub(super) fn most_weight(&self, added: Cost, thresholds: &Thresholds) -> Weight {
        let cost = added + self.pending.iter().map(|it| it.added.0).sum();
        let bytes: f64 = self.pending.iter().map(|it| it.added.1 as f64).sum();
        Weight { load: self.load.with(cost), bytes: self.weight(thresholds).bytes + bytes }
    }
}
