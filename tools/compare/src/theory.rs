//! Predicts each result from the messages that the protocols send.
//!
//! ```text
//! Raft     leader ══▶ each follower ──▶ leader        2 hops, n - 1 copies from the leader
//! chain    head ══▶ … ══▶ tail ──▶ … ──▶ head         2 (n - 1) hops, one copy from each member
//! ```
//!
//! Both send an entry before it is durable, so the syncs of all `n` replicas overlap. The commit
//! wait, twice the clock's error bound, runs beside replication.
//!
//! Where a link is the limit, that gives each mode's figure. Where shared cores and a shared disk
//! are, it only bounds their ratio. No constant is fitted to measurements.

use std::time::Duration;

use palisade_report::{Estimate, Interval};
use serde::{Deserialize, Serialize};

use crate::{
    metric::Metric,
    results::{Phase, Results, Run},
    scenario::{BANDWIDTH_BYTES_PER_S, Links, SLOW_MEMBER_DELAY, Scenario},
    verdict::Contrast,
};

/// The factor by which a result may depart from its prediction. It covers headers and heartbeats.
const TOLERANCE: f64 = 1.1;

/// From a crash to its detection, and to the next epoch of a chain: `docs/design/chain-repair.md`.
const DETECTION_MS: f64 = 240.0;
const CHAIN_REPAIR_MS: f64 = 280.0;

/// The result that theory predicts for a row.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Prediction {
    /// The predicted figures.
    pub expected: Expected,
    /// The derivation, in a sentence or two.
    pub reason: String,
    /// How the measurement relates to them.
    pub agreement: Agreement,
}

/// Predicted figures.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Expected {
    /// The figure of each mode, in the unit of the metric.
    Values([f64; 2]),
    /// Bounds on the second mode's figure divided by the first's.
    Ratio(Interval),
}

/// How a measurement relates to its prediction, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Agreement {
    /// The mean is within 10% of the prediction.
    Holds,
    /// The mean is further away, but noise may explain that.
    Unclear,
    /// The whole interval is more than 10% away.
    Miss,
}

impl Expected {
    fn agreement(self, contrast: &Contrast) -> Agreement {
        let judge = |low: f64, high: f64, mean, interval: Option<Interval>| {
            let allowed = Interval { low: low / TOLERANCE, high: high * TOLERANCE };
            match interval {
                _ if allowed.contains(mean) => Agreement::Holds,
                Some(interval) if !interval.overlaps(allowed) => Agreement::Miss,
                _ => Agreement::Unclear,
            }
        };
        let Contrast { estimates: [first, second], ratio, .. } = *contrast;
        match self {
            Self::Ratio(Interval { low, high }) => judge(low, high, ratio.value, ratio.interval),
            Self::Values([a, b]) => judge(a, a, first.mean, first.interval).max(judge(
                b,
                b,
                second.mean,
                second.interval,
            )),
        }
    }
}

/// The model of two modes in one scenario.
pub(crate) struct Theory<'a> {
    pub(crate) results: &'a Results,
    pub(crate) scenario: Scenario,
    /// One run of each mode, for its parameters.
    pub(crate) runs: [&'a Run; 2],
}

impl Theory<'_> {
    /// Returns the prediction of a figure, held against its measurement.
    pub(crate) fn predict(&self, metric: Metric, contrast: &Contrast) -> Prediction {
        let (expected, reason) = self.values(metric).unwrap_or_else(|| self.ratio(metric));
        Prediction { expected, reason: reason.to_owned(), agreement: expected.agreement(contrast) }
    }

    fn values(&self, metric: Metric) -> Option<(Expected, &'static str)> {
        let each = |of: &dyn Fn(&Run) -> Option<f64>| {
            Some(Expected::Values([of(self.runs[0])?, of(self.runs[1])?]))
        };
        let others = u32::from(self.scenario.replicas) - 1;
        Some(match (self.scenario.links, metric) {
            (Links::Delayed(delay), Metric::P50) => (
                each(&|run| self.latency_us(run, 2 * delay, 2 * others * delay))?,
                "Raft adds one round trip to the latency without delay. A chain adds one for each \
                 link, because the acknowledgement returns through all members.",
            ),
            (Links::SlowMember, Metric::P50) => (
                each(&|run| self.latency_us(run, Duration::ZERO, 2 * SLOW_MEMBER_DELAY))?,
                "Raft commits without the slow follower. A chain adds the round trip to its tail.",
            ),
            (Links::Limited { .. }, Metric::SentBytes) => (
                each(&|run| Some(self.busiest_bytes(run)))?,
                "A leader sends each value to every follower. Each member of a chain but the tail \
                 sends it once. Many ranges spread these roles over the nodes.",
            ),
            (Links::Limited { .. }, Metric::Throughput) => (
                each(&|run| Some(BANDWIDTH_BYTES_PER_S as f64 / self.busiest_bytes(run)))?,
                "The bandwidth, divided by the bytes that the busiest node sends for a put. This \
                 is an upper limit. A member of a chain forwards only whole batches, so its link \
                 idles when the clients' puts gather in a few of them.",
            ),
            (Links::Loopback, Metric::P50) if self.results.settings.read_percent < 50 => {
                let wait_us = 2.0 * self.scenario.phase.clock_bound_us()? as f64;
                (
                    each(&|run| Some(self.mean(Phase::OpenLoop, run, p50_us)?.max(wait_us)))?,
                    "A put takes twice the error bound, or as long as in the open loop.",
                )
            }
            _ => return None,
        })
    }

    /// Returns the latency of a put whose replication takes longer than in the baseline.
    fn latency_us(&self, run: &Run, raft_adds: Duration, chain_adds: Duration) -> Option<f64> {
        let added_us = if is_chain(run) { chain_adds } else { raft_adds }.as_micros() as f64;
        let baseline = self.scenario.baseline()?;
        let wait_us = |run: &Run| run.commit_wait_us.p50 as f64;
        // The delay hides as much of the commit wait. The cluster's own time adds no wait, because
        // its error bound is about the one-way delay.
        let replication_us = self.mean(baseline, run, |run| p50_us(run) - wait_us(run))?;
        Some(self.mean(baseline, run, p50_us)?.max(replication_us + added_us))
    }

    /// Returns the mean of a figure in another phase, for the mode of `run`.
    fn mean(&self, phase: Phase, run: &Run, figure: impl Fn(&Run) -> f64) -> Option<f64> {
        let runs = self.results.runs_of(phase, &run.mode);
        Estimate::geometric(runs.into_iter().map(figure)).map(|estimate| estimate.mean)
    }

    /// Returns the bytes of values that the busiest node sends, for each put to any range. In a new
    /// cluster, range `i` of a mode has its members on nodes `i`, `i + 1`, and so on.
    fn busiest_bytes(&self, run: &Run) -> f64 {
        let (nodes, ranges) = (run.nodes.max(1) as usize, run.ranges_at_start.max(1));
        let mut copies = vec![0.0; nodes];
        for range in 0..ranges {
            for copy in 0..usize::from(self.scenario.replicas) - 1 {
                let sender = if is_chain(run) { range + copy } else { range };
                copies[sender % nodes] += 1.0;
            }
        }
        copies.into_iter().fold(0.0, f64::max) * run.value_bytes as f64 / ranges as f64
    }

    fn ratio(&self, metric: Metric) -> (Expected, &'static str) {
        const HOPS: &str = "Both modes wait for one sync. A chain takes a round trip for each \
                            link, and Raft one in all.";
        const CRAQ: &str = "At best, all members of the chain share the gets evenly.";
        let replicas = f64::from(self.scenario.replicas);
        let links = replicas - 1.0;
        let is_craq = self.runs[1].mode.ends_with("CRAQ");
        let (low, high, reason) = match (self.scenario.phase, metric) {
            _ if is_chain(self.runs[0]) == is_chain(self.runs[1]) => {
                (1.0, 1.0, "Both sides run the same mode.")
            }
            (_, Metric::BusiestCpu) if is_craq => (replicas.recip(), 1.0, CRAQ),
            (_, Metric::Throughput) if is_craq => (links.recip(), replicas, CRAQ),
            (Phase::Reads100, _) => (1.0, 1.0, "Leader and head both read under a lease."),
            (Phase::Kill | Phase::Pause, _) => (
                1.0,
                CHAIN_REPAIR_MS / DETECTION_MS,
                "Both modes notice the loss equally late. A chain also waits for range 0.",
            ),
            (Phase::SlowDisk, _) => {
                (0.0, 1.0, "A chain waits for the slow disk until its member leaves.")
            }
            (_, Metric::Cpu) => (
                1.0,
                1.5,
                "A link of a chain carries up to three messages for a batch: entries, durable \
                 index and commit index. Raft's carries two.",
            ),
            (_, Metric::BusiestCpu) => {
                (links.recip(), 1.0, "A head sends to one member, and a leader to all others.")
            }
            (_, Metric::Throughput) => (links.recip(), 1.0, HOPS),
            _ => (1.0, links, HOPS),
        };
        (Expected::Ratio(Interval { low, high }), reason)
    }
}

fn is_chain(run: &Run) -> bool {
    run.mode.starts_with("chain")
}

fn p50_us(run: &Run) -> f64 {
    Metric::P50.of(run)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn predictions_count_hops_and_copies() {
        let rows = sample::comparison(&sample::options(), |_| {}).rows;
        for (phase, metric, values) in [
            (Phase::Delay20Ms, Metric::P50, [41_000.0, 81_000.0]),
            (Phase::FiveDelay1Ms, Metric::P50, [3_000.0, 9_000.0]),
            (Phase::SlowMember, Metric::P50, [1_000.0, 21_000.0]),
            (Phase::Clocks5Ms, Metric::P50, [10_000.0, 10_000.0]),
            (Phase::Bandwidth64Kib, Metric::Throughput, [95.0, 191.0]),
            (Phase::FiveBandwidth, Metric::SentBytes, [65_536.0, 16_384.0]),
            (Phase::BandwidthSpread, Metric::SentBytes, [10_923.0, 10_923.0]),
        ] {
            let row = rows.iter().find(|row| (row.phase, row.metric) == (phase, metric)).unwrap();
            let Expected::Values(expected) = row.theory.expected else { panic!("{row:?}") };
            assert_eq!(expected.map(f64::round), values, "{phase:?}");
        }
    }

    #[test]
    fn miss_needs_the_whole_interval_outside_the_prediction() {
        let agreement = |chain: [f64; 3]| {
            let contrast = Contrast::of(Metric::P50, chain.into_iter().map(|it| [40.0, it]));
            Expected::Values([40.0, 80.0]).agreement(&contrast.unwrap())
        };
        assert_eq!(agreement([83.0, 84.0, 85.0]), Agreement::Holds);
        assert_eq!(agreement([70.0, 100.0, 140.0]), Agreement::Unclear);
        assert_eq!(agreement([99.0, 100.0, 101.0]), Agreement::Miss);
        assert_eq!(agreement([59.0, 60.0, 61.0]), Agreement::Miss);
    }
}
