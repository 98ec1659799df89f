//! The runs of the section on scaling: real clusters as far as one machine holds them, and then
//! the simulator's model.

use std::{path::Path, time::Duration};

use palisade_cluster::CpuQuota;
use palisade_simulator::{ScalingModel, ScalingSetup};
use palisade_wire::Mode;
use tokio::task::yield_now;

use crate::{
    bench_process::BenchProcess,
    error::SuiteError,
    results::{Modelled, Sample, Scaling, ScalingPoint},
};

/// The names of its groups: all runs, the real ones, and the modelled ones.
pub(crate) const GROUPS: [&str; 3] = ["scaling", "scaling-real", "scaling-model"];

const NODE_CORES: f64 = 0.125;
const CLIENTS_PER_NODE: u32 = 64;

/// The real nodes have as many keys as the modelled ones.
const KEYS: u32 = ScalingSetup::FEW_KEYS;

const MEASURED_S: u64 = 10;

const REAL_NODES: [u16; 3] = [3, 6, 9];
const MODELLED_NODES: [u16; 4] = [3, 9, 30, 100];

/// The largest cluster also runs with so many ranges.
const MANY_RANGES: u16 = 10_000;

/// What bounds the time of the section on scaling.
#[derive(Clone, Copy, Debug)]
pub struct ScalingLimits {
    /// Larger clusters are left out.
    pub max_nodes: u16,
    /// How long a cluster spreads its load before it is measured, in seconds.
    pub spread_s: u64,
}

impl Default for ScalingLimits {
    fn default() -> Self {
        Self { max_nodes: 100, spread_s: 110 }
    }
}

/// One cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScalingCase {
    mode: Mode,
    nodes: u16,
    kind: Kind,
    spread_s: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Real,
    Model,
    ModelWithManyRanges,
}

/// The selected runs.
#[derive(Debug)]
pub(crate) struct ScalingPlan {
    pub(crate) cases: Vec<ScalingCase>,
    spread_s: u64,
    unsupported: Option<String>,
}

impl ScalingPlan {
    /// Returns `None` unless one of the names is among the [`GROUPS`]. The real runs are left out
    /// if this process may not limit their CPUs.
    pub(crate) fn select(names: &[String], limits: ScalingLimits) -> Option<Self> {
        let [all, real, model] = GROUPS.map(|group| names.iter().any(|name| name == group));
        let unsupported = (all || real).then(|| CpuQuota::new(NODE_CORES).err()).flatten();
        let mut sizes = Vec::new();
        if (all || real) && unsupported.is_none() {
            sizes.extend(REAL_NODES.map(|nodes| (nodes, Kind::Real)));
        }
        if all || model {
            sizes.extend(MODELLED_NODES.map(|nodes| (nodes, Kind::Model)));
            sizes.extend(MODELLED_NODES.last().map(|nodes| (*nodes, Kind::ModelWithManyRanges)));
        }
        let ScalingLimits { max_nodes, spread_s } = limits;
        sizes.retain(|(nodes, _)| *nodes <= max_nodes);
        let cases = sizes.into_iter().flat_map(|(nodes, kind)| {
            [Mode::Raft, Mode::Chain].map(|mode| ScalingCase { mode, nodes, kind, spread_s })
        });
        let unsupported = unsupported.map(|error| error.to_string());
        (all || real || model).then(|| Self { cases: cases.collect(), spread_s, unsupported })
    }

    /// Returns the section before its first run.
    pub(crate) fn results(&self) -> Scaling {
        let method = format!(
            "Each node has an eighth of a core, and {CLIENTS_PER_NODE} clients that put random \
             keys out of {KEYS}. A cluster begins with one range, spreads for {} s, and is then \
             measured for {MEASURED_S} s, once. The model runs the same shards in virtual time. It \
             leaves out the limits of disks and networks, so its rates are no measurements.",
            self.spread_s
        );
        Scaling { method, unsupported: self.unsupported.clone(), points: Vec::new() }
    }
}

impl ScalingCase {
    /// Dropping the future ends the run.
    pub(crate) async fn run(
        self,
        program: &Path,
        data_dir: &Path,
    ) -> Result<ScalingPoint, SuiteError> {
        let point =
            ScalingPoint { mode: self.mode.to_string(), nodes: self.nodes, ..Default::default() };
        if self.kind != Kind::Real {
            return Ok(self.model(point).await);
        }
        let process = BenchProcess::start(program, &self.arguments(), data_dir)?;
        let run = process.finish_after(Duration::from_secs(self.spread_s)).await;
        Ok(match run.and_then(|run| Ok((Sample::of(&run, 0)?.ops_per_s, run.ranges_at_end))) {
            Ok((rate, ranges)) => ScalingPoint { puts_per_s: Some(rate), ranges, ..point },
            Err(cause) => ScalingPoint { failure: Some(cause), ..point },
        })
    }

    /// Returns the arguments of `palisade bench`.
    fn arguments(self) -> Vec<String> {
        let Self { mode, nodes, spread_s, .. } = self;
        let clients = CLIENTS_PER_NODE * u32::from(nodes);
        let line = format!(
            "--workload put --mode {mode} --nodes {nodes} --node-cpu {NODE_CORES} --auto-split \
             --keys {KEYS} --clients {clients} --warm-up {spread_s}s --seconds {MEASURED_S}"
        );
        line.split_whitespace().map(str::to_owned).collect()
    }

    async fn model(self, point: ScalingPoint) -> ScalingPoint {
        let fixed_ranges = (self.kind == Kind::ModelWithManyRanges).then_some(MANY_RANGES);
        let mut model = ScalingModel::start(ScalingSetup {
            keys: KEYS,
            fixed_ranges,
            cpu_share: NODE_CORES,
            ..ScalingSetup::new(self.nodes, self.mode)
        });
        // Fixed ranges need no time to spread.
        for _ in 0..fixed_ranges.map_or(self.spread_s, |_| self.spread_s.min(MEASURED_S)) {
            model.run_for(1);
            yield_now().await;
        }
        let summary = model.run_for(MEASURED_S);
        let rounded = |figure: f64| (figure * 1_000.0).round() / 1_000.0;
        let activities = summary.activities.iter();
        let activities = activities.map(|(kind, share)| (kind.name().to_owned(), rounded(*share)));
        let failed_puts = summary.failed_puts;
        ScalingPoint {
            ranges: summary.ranges,
            has_fixed_ranges: fixed_ranges.is_some(),
            puts_per_s: (failed_puts == 0).then(|| rounded(summary.puts_per_s)),
            failure: (failed_puts > 0).then(|| format!("{failed_puts} of the puts failed")),
            model: Some(Modelled {
                highest_load: rounded(summary.highest_load()),
                activities: activities.collect(),
            }),
            ..point
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_groups_select_it_and_the_limit_leaves_out_large_clusters() {
        let count = |name: &str, max_nodes| {
            let limits = ScalingLimits { max_nodes, ..ScalingLimits::default() };
            ScalingPlan::select(&[name.to_owned()], limits).map(|plan| plan.cases.len())
        };
        assert_eq!([count("keys", 100), count("model", 100)], [None, None]);
        assert_eq!([count("scaling-model", 100), count("scaling-model", 29)], [Some(10), Some(4)]);
    }
}
