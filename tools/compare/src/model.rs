//! Predicts each figure from a [`Calibration`], and from the messages that the protocols send.
//!
//! ```text
//! Raft     leader ══▶ each follower ──▶ leader        2 hops, n - 1 copies from the leader
//! chain    head ══▶ … ══▶ tail ──▶ … ──▶ head         2 (n - 1) hops, one copy from each member
//! ```
//!
//! Both send an entry before it is durable, so the syncs of all `n` replicas overlap. The commit
//! wait, twice the clock's error bound, runs beside replication.
//!
//! Invariant: a prediction depends on the parameters of its run, and on none of its figures.
//!
//! Left out: conflicts, compactions, and the CPU time of large values.

use crate::{
    calibration::{Calibration, Cost, Costs},
    metric::Metric,
    results::{Phase, Run},
    scenario::{Links, SLOW_MEMBER_DELAY, Scenario},
};

/// From a crash to its detection, and to the next epoch of a chain: `docs/design/chain-repair.md`.
const DETECTION_US: f64 = 240e3;
const CHAIN_REPAIR_US: f64 = 280e3;

/// A client leaves a node after a request and a probe without a reply: `docs/design/silence.md`.
const SILENCE_US: f64 = 400e3;

/// Above this use of its capacity, an open loop has no steady state to predict.
const MAX_UTILIZATION: f64 = 0.95;

/// One mode with some replicas, on the calibrated machines.
#[derive(Clone, Copy)]
pub(crate) struct Model<'a> {
    pub(crate) machines: &'a Calibration,
    pub(crate) is_chain: bool,
    pub(crate) replicas: u8,
    /// True if more replicas must share the same cores and disk.
    pub(crate) shares_machine: bool,
}

impl Model<'_> {
    /// Returns a figure of a run and its derivation, or `None` if the probes lack the CPU time.
    pub(crate) fn predict(
        self,
        metric: Metric,
        run: &Run,
        read_percent: u32,
    ) -> Option<(f64, &'static str)> {
        let (scenario, time) = (Scenario::of(run.phase), &self.machines.time);
        let clients = f64::from(run.clients);
        let few_puts_us = |delay_us: f64| {
            self.put_us(self.machines.proxy_us + delay_us) + (clients - 1.0) * time.put.each_us
        };
        Some(match (scenario.links, metric) {
            (Links::Loopback, Metric::Gap) => self.gap_us(run.phase),
            (Links::Loopback, _) => self.under_load(metric, run, read_percent)?,
            (Links::Delayed(delay), _) => (
                few_puts_us(delay.as_micros() as f64),
                "A round trip from the client, a sync, and two hops for Raft or for each link.",
            ),
            (Links::SlowMember, _) => (
                few_puts_us(0.0)
                    + if self.is_chain { 2.0 * SLOW_MEMBER_DELAY.as_micros() as f64 } else { 0.0 },
                "Raft commits without the slow follower. A chain adds the round trip to its tail.",
            ),
            (Links::Limited { .. }, Metric::SentBytes) => (
                self.busiest_bytes(run),
                "A leader sends each value to every follower, and a member of a chain to one.",
            ),
            (Links::Limited { .. }, _) => (
                (self.machines.bandwidth_bytes_per_s / self.busiest_bytes(run))
                    .min(1e6 * clients / few_puts_us(0.0)),
                "The bandwidth, divided by the bytes that the busiest node sends for a put.",
            ),
        })
    }

    /// Returns the latency of a single put, if each hop takes `delay_us` longer than in the probes.
    pub(crate) fn put_us(self, delay_us: f64) -> f64 {
        let Calibration { sync_us, round_trip_us, hop_us, replicas, .. } = *self.machines;
        let further_hops = if self.is_chain { 2.0 * f64::from(self.replicas - 2) } else { 0.0 };
        let crowding =
            if self.shares_machine { f64::from(self.replicas) / f64::from(replicas) } else { 1.0 };
        round_trip_us
            + crowding * (sync_us + 2.0 * hop_us)
            + further_hops * hop_us
            + (2.0 + further_hops) * delay_us
    }

    /// Returns the copies that the busiest node sends, for each put to any range. Range `i` has its
    /// members on nodes `i`, `i + 1`, and so on.
    pub(crate) fn busiest_copies(self, nodes: usize, ranges: usize) -> f64 {
        let mut copies = vec![0.0; nodes];
        for range in 0..ranges {
            for copy in 0..usize::from(self.replicas) - 1 {
                copies[if self.is_chain { range + copy } else { range } % nodes] += 1.0;
            }
        }
        copies.into_iter().fold(0.0, f64::max) / ranges as f64
    }

    fn busiest_bytes(self, run: &Run) -> f64 {
        // The ranges of a side have the same members, also in a larger cluster.
        self.busiest_copies(self.replicas.into(), run.ranges_at_start.max(1))
            * run.value_bytes as f64
    }

    fn gap_us(self, phase: Phase) -> (f64, &'static str) {
        let (wait_us, reason) = match phase {
            Phase::Kill => (
                if self.is_chain { CHAIN_REPAIR_US } else { DETECTION_US },
                "Both modes notice the loss after 240 ms. A chain also waits for range 0.",
            ),
            Phase::Pause => (SILENCE_US, "Clients leave a silent node after 400 ms."),
            _ => (0.0, "The change itself takes a few commits."),
        };
        // An election or a seal, the first entry after it, and the put itself.
        (wait_us + self.machines.stall_us + 3.0 * self.put_us(0.0), reason)
    }

    fn under_load(
        self,
        metric: Metric,
        run: &Run,
        read_percent: u32,
    ) -> Option<(f64, &'static str)> {
        let reads = match run.phase {
            Phase::Transfers => 0.0,
            other => f64::from(other.read_percent().unwrap_or(read_percent)) / 100.0,
        };
        let per_op_us = |costs: Costs| {
            let Cost { round_us, each_us } = self.mix(&costs, run, reads);
            round_us / f64::from(run.clients) + each_us
        };
        let reason = "The clients share a round, and each adds its operation. The round of a chain \
                      is as much longer as its single put.";
        Some(match metric {
            Metric::Throughput => (1e6 / per_op_us(self.machines.time), reason),
            Metric::Cpu => (per_op_us(self.machines.cpu?), reason),
            Metric::BusiestCpu => {
                let mut costs = self.machines.busiest_cpu?;
                costs.get.each_us /=
                    if run.mode.ends_with("CRAQ") { self.replicas.into() } else { 1.0 };
                (per_op_us(costs), "A share of a round, and the operation. CRAQ divides the gets.")
            }
            Metric::P99 => (
                self.median_us(run, reads) + self.machines.tail_us,
                "The median, and the tail of the probes.",
            ),
            _ => (
                self.median_us(run, reads),
                "A round that grows with the load, or the commit wait if that is longer.",
            ),
        })
    }

    /// Returns the mean cost of an operation, with a share of gets from 0 to 1.
    fn mix(self, costs: &Costs, run: &Run, reads: f64) -> Cost {
        let write = match Scenario::of(run.phase) {
            Scenario { phase: Phase::Transfers, .. } => costs.transfer,
            other if other.has_one_range() => costs.put,
            _ => costs.spread_put,
        };
        let round_us =
            write.round_us * self.put_us(0.0) / Self { is_chain: false, ..self }.put_us(0.0);
        // Puts alone move in step. Among gets, an operation finds half a round in progress.
        let rounds = 1.0 - reads + if 0.0 < reads && reads < 1.0 { 0.5 } else { 0.0 };
        Cost {
            round_us: rounds * round_us + reads * costs.get.round_us,
            each_us: (1.0 - reads) * write.each_us + reads * costs.get.each_us,
        }
    }

    fn median_us(self, run: &Run, reads: f64) -> f64 {
        let Cost { round_us, each_us } = self.mix(&self.machines.time, run, reads);
        let Some(rate) = run.rate else { return round_us + f64::from(run.clients) * each_us };
        // By Little's law, a round holds the operations that arrive in its own time.
        let latency_us = round_us / (1.0 - (rate as f64 * each_us / 1e6).min(MAX_UTILIZATION));
        let bound_us = run.phase.clock_bound_us().filter(|_| reads < 0.5);
        // The commit wait begins once the put is ordered.
        bound_us.map_or(latency_us, |us| latency_us.max(2.0 * us as f64 + latency_us / 2.0))
    }
}
