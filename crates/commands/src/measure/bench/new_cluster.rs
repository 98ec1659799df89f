//! The cluster that a benchmark starts for each run.

use std::{env, path::PathBuf};

use clap::{Args, value_parser};
use palisade_bench::{KeyLayout, Outage, Servers, Trial, results::Run};
use palisade_cluster::{ClockConfig, ClusterOptions, CpuQuota, Floor, TlsMode};
use palisade_map::REPLICAS;

use super::{
    runner::Runner,
    values::{BackendArgument, ExecutorArgument, fixed_clock, refuse},
};
use crate::{Failure, failed, ids, modes::ClusterModeArgument};

#[derive(Debug, Args)]
pub(super) struct NewCluster {
    /// Number of nodes to start
    #[arg(long, conflicts_with = "connect", default_value_t = 3)]
    #[arg(value_parser = value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// Number of shards of each node
    #[arg(long, conflicts_with = "connect", default_value_t = 1)]
    #[arg(value_parser = value_parser!(u16).range(1..=64))]
    shards: u16,
    /// Limit each node to this many cores, such as 0.125, once the rows are loaded; needs the right
    /// to create control groups
    #[arg(long, value_name = "CORES", value_parser = cores, conflicts_with = "connect")]
    node_cpu: Option<f64>,
    /// Where to create a directory for the nodes' data, which is removed at the end
    #[arg(long, conflicts_with = "connect")]
    data_dir: Option<PathBuf>,
    /// Number of ranges in each mode of a new cluster
    #[arg(long, default_value_t = 6, conflicts_with_all = ["connect", "ycsb"])]
    #[arg(value_parser = value_parser!(u16).range(1..=1024))]
    ranges: u16,
    /// Begin a new cluster with one range, which splits by itself
    #[arg(long, conflicts_with_all = ["connect", "ranges", "one_range"])]
    auto_split: bool,
    /// How the nodes' logs reach the disk: through a mapping of their files, or by direct writes
    #[arg(long, value_enum, default_value = "mapped", conflicts_with = "connect")]
    log_backend: BackendArgument,
    /// Give the nodes' clocks this fixed error bound, such as 50us or 2ms, instead of the cluster's
    /// own time
    #[arg(long, value_name = "DURATION", value_parser = fixed_clock, conflicts_with = "connect")]
    clock_bound: Option<ClockConfig>,
    /// What runs the tasks of the nodes' shards
    #[arg(long, value_enum, default_value = "auto", conflicts_with = "connect")]
    executor: ExecutorArgument,
    /// Use TLS on all links of the new cluster, and run the load as a user with a token and a role
    #[arg(long, conflicts_with = "connect")]
    tls: bool,
    /// Kill this node of the new cluster after 40% of the time
    #[arg(long, value_name = "NODE")]
    #[arg(value_parser = ids::node, conflicts_with_all = ["connect", "suspend"])]
    kill: Option<u16>,
    /// Suspend this node of the new cluster after 40% of the time: its connections stay open
    #[arg(long, value_name = "NODE", value_parser = ids::node, conflicts_with = "connect")]
    suspend: Option<u16>,
}

impl NewCluster {
    pub(super) fn apply(&self, trial: Trial) -> Result<Trial, Failure> {
        let splits = self.auto_split || trial.ycsb().is_some() && !trial.one_range;
        refuse(
            splits && trial.mode.is_none(),
            "--auto-split and -P begin with one range, so --mode must be raft or chain",
        )?;
        let (lost, nodes) = (self.kill.or(self.suspend), self.nodes);
        if let Some(node) = lost {
            refuse(
                node >= nodes,
                format!(
                    "node {node} does not exist: the cluster has {nodes} nodes, numbered from 0"
                ),
            )?;
        }
        Ok(Trial {
            layout: if splits { KeyLayout::Automatic } else { KeyLayout::Fixed },
            outage: lost.map(|node| Outage { node, suspends: self.suspend.is_some() }),
            ..trial
        })
    }

    /// Makes all runs, and reports them.
    pub(super) async fn measure(
        &self,
        mut runner: Runner<'_>,
        mode: ClusterModeArgument,
    ) -> Result<(), Failure> {
        if let Some(cores) = self.node_cpu {
            CpuQuota::new(cores).map_err(|error| failed(format!("--node-cpu: {error}")))?;
        }
        let data_dir = self.data_dir.clone().unwrap_or_else(env::temp_dir);
        let replicas = usize::from(self.nodes).min(REPLICAS);
        let floor = Floor::measure(&data_dir, replicas).map_err(|error| {
            failed(format!("cannot measure syncs in {}: {error}", data_dir.display()))
        })?;
        let options = ClusterOptions {
            nodes: self.nodes,
            shards: self.shards,
            ranges_per_mode: self.ranges,
            mode: mode.into(),
            data_dir: self.data_dir.clone(),
            executor: self.executor.config(),
            tls: self.tls.then_some(TlsMode::Required),
            log: self.log_backend.log(),
            clock: self.clock_bound.unwrap_or_default(),
            ..ClusterOptions::new(env::current_exe().map_err(failed)?)
        };
        let start = |trial: &Trial| Servers::start(options.clone(), trial.layout).map_err(failed);
        runner.measure_on_new(&data_dir, self.node_cpu, start).await?;
        let remark = describe(&floor, replicas, runner.runs());
        runner.report(Some(options.log.backend), Some(remark))
    }
}

fn cores(text: &str) -> Result<f64, String> {
    let cores = text.parse().ok().filter(|cores| (CpuQuota::MIN_CORES..=1024.0).contains(cores));
    cores.ok_or_else(|| format!("must be a number from {} to 1024", CpuQuota::MIN_CORES))
}

/// Describes the least latency of a commit on this machine, and compares a single run with it.
fn describe(floor: &Floor, replicas: usize, runs: &[Run]) -> String {
    let Floor { sync_us, shared_sync_us, round_trip_us } = floor;
    let machine = format!(
        "this machine: {sync_us} µs for a sync of 4 KiB, {shared_sync_us} µs with {replicas} at \
         once, {round_trip_us} µs for a round trip over the loopback to another core"
    );
    let [run] = runs else { return machine };
    let times = run.latency_us.p50 as f64 / floor.commit_us().max(1) as f64;
    format!("{machine}; p50 is {times:.2} times one such sync and two round trips")
}
