//! The probes that measure the machines, and the costs that follow from them.
//!
//! Probes run only on Raft, without delays or faults, and enter no row. Each kind of operation runs
//! with few and with many clients. If 1 client needs 500 µs for a put each, and 256 need 4,070 µs,
//! a round of replication takes 486 µs, and each put adds 14 µs.

use palisade_load::Workload;
use palisade_report::median;
use serde::{Deserialize, Serialize};

use crate::{results::Run, scenario::BANDWIDTH_BYTES_PER_S};

/// A kind of operation whose costs are measured.
pub(crate) struct Probe {
    pub(crate) name: &'static str,
    pub(crate) workload: Workload,
    pub(crate) one_range: bool,
    /// So few clients still keep each range busy.
    pub(crate) few_clients: u32,
}

pub(crate) const MANY_CLIENTS: u32 = 256;

pub(crate) const PROBES: [Probe; 4] = [
    Probe { name: "probe of gets", workload: Workload::Get, one_range: true, few_clients: 1 },
    Probe { name: "probe of puts", workload: Workload::Put, one_range: true, few_clients: 1 },
    Probe { name: "probe of ranges", workload: Workload::Put, one_range: false, few_clients: 8 },
    Probe {
        name: "probe of transfers",
        workload: Workload::Bank,
        one_range: false,
        few_clients: 8,
    },
];

/// Large puts to one range of a running cluster.
pub(crate) const BANDWIDTH_PROBE: &str = "probe of bandwidth";

/// Single puts through the proxy of a new cluster.
pub(crate) const PROXY_PROBE: &str = "probe of the proxy";

/// The time or the CPU time in which each of some clients completes one operation.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cost {
    /// The part that the operations share.
    pub round_us: f64,
    /// The part that each of them adds.
    pub each_us: f64,
}

/// The use of one resource by each kind of operation.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Costs {
    /// Gets in one range.
    pub get: Cost,
    /// Puts to one range.
    pub put: Cost,
    /// Puts to several ranges.
    pub spread_put: Cost,
    /// Transactions over two ranges.
    pub transfer: Cost,
}

/// All that the model knows of the machines.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Calibration {
    /// Replicas of the ranges of the probes, a count.
    pub replicas: u8,
    /// A sync of the log.
    pub sync_us: f64,
    /// A get: the round trip between a client and a node.
    pub round_trip_us: f64,
    /// One message between nodes: half of what a put takes beyond the sync and that round trip,
    /// and at least half of the round trip, if the put leaves that much.
    pub hop_us: f64,
    /// The time that the proxy adds to a hop, or 0 if no scenario has delays.
    #[serde(default)]
    pub proxy_us: f64,
    /// How far the p99 of small writes lies above their median, in the typical probe.
    pub tail_us: f64,
    /// The longest pause of puts at full load.
    pub stall_us: f64,
    /// What a node sends at most: the limit of the proxy, or the rate of a leader of a running
    /// cluster. That of the leader may be limited by its disk or its CPU instead.
    pub bandwidth_bytes_per_s: f64,
    /// The time that passes.
    pub time: Costs,
    /// The CPU time of all nodes, if they run on this machine.
    pub cpu: Option<Costs>,
    /// That of the busiest node.
    pub busiest_cpu: Option<Costs>,
}

impl Calibration {
    /// Takes the medians of the rounds. Returns `None` if a probe has not run.
    pub(crate) fn of(probes: &[Run]) -> Option<Self> {
        let figure = |name, clients, of: fn(&Run) -> Option<f64>| {
            median(
                probes.iter().filter(|it| it.name == name && it.clients == clients).filter_map(of),
            )
        };
        let costs = |us_per_op| {
            let [get, put, spread_put, transfer] =
                PROBES.map(|Probe { name, few_clients, .. }| {
                    let [few, many] = [few_clients, MANY_CLIENTS].map(f64::from);
                    let few_us = few * figure(name, few_clients, us_per_op)?;
                    let each_us =
                        (many * figure(name, MANY_CLIENTS, us_per_op)? - few_us) / (many - few);
                    let each_us = each_us.clamp(0.0, few_us / few);
                    Some(Cost { round_us: few_us - few * each_us, each_us })
                });
            Some(Costs { get: get?, put: put?, spread_put: spread_put?, transfer: transfer? })
        };
        let [gets, puts, spread, _] = PROBES.map(|probe| probe.name);
        let p50_us = |name| figure(name, 1, |run| Some(run.latency_us.p50.max(1) as f64));
        let (round_trip_us, sync_us) = (p50_us(gets)?, figure(puts, 1, |run| Some(run.sync_us))?);
        // The sync is a mean, which a few slow ones can raise above the median of the puts.
        let put_us = p50_us(puts)?;
        let replication_us = (put_us - round_trip_us).max(0.0);
        let hop_us = (replication_us - sync_us).max(round_trip_us).min(replication_us) / 2.0;
        let sent = |run: &Run| run.ops_per_s * run.value_bytes as f64 * f64::from(run.replicas - 1);
        Some(Self {
            replicas: probes[0].replicas,
            sync_us: replication_us - 2.0 * hop_us,
            round_trip_us,
            hop_us,
            proxy_us: p50_us(PROXY_PROBE).map_or(0.0, |us| (us - put_us).max(0.0) / 2.0),
            tail_us: median(
                probes
                    .iter()
                    .filter(|it| ![gets, BANDWIDTH_PROBE, PROXY_PROBE].contains(&&*it.name))
                    .map(|it| (it.latency_us.p99 - it.latency_us.p50) as f64),
            )?,
            stall_us: figure(spread, MANY_CLIENTS, |it| Some(it.unavailable_ms * 1e3))?,
            bandwidth_bytes_per_s: median(
                probes.iter().filter(|it| it.name == BANDWIDTH_PROBE).map(sent),
            )
            .unwrap_or(BANDWIDTH_BYTES_PER_S as f64),
            time: costs(|run| Some(run.seconds * 1e6 / run.ops.max(1) as f64))?,
            cpu: costs(|run| run.server_cpu_us_per_op),
            busiest_cpu: costs(|run| run.busiest_server_cpu_us_per_op),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn put_is_divided_among_sync_and_hops_also_if_the_mean_sync_exceeds_it() {
        for (sync_us, expected_us) in [(200.0, [200.0, 100.0]), (900.0, [300.0, 50.0])] {
            let probes = PROBES.iter().flat_map(|probe| {
                [probe.few_clients, MANY_CLIENTS].map(|clients| {
                    let mut run =
                        Run { name: probe.name.into(), clients, sync_us, ..Run::default() };
                    let us = if probe.workload == Workload::Get { 100 } else { 500 };
                    (run.latency_us.p50, run.latency_us.p99) = (us, us);
                    run
                })
            });
            let found = Calibration::of(&Vec::from_iter(probes)).unwrap();
            assert_eq!([found.sync_us, found.hop_us], expected_us);
        }
    }
}
