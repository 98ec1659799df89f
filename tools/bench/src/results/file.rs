//! All runs of a command, with their machine and their parameters.

use palisade_cluster::LogBackend;
use palisade_report::format;
use serde::{Deserialize, Serialize};

use super::{phase::Phase, run::Run};
use crate::clock::ClockSeen;

/// The results of one benchmark.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Results {
    /// Version of the program that ran the benchmark.
    pub tool_version: String,
    /// Commit that the program was built from, if known.
    pub commit: Option<String>,
    /// The machine that ran all servers and all clients.
    pub machine: Machine,
    /// The parameters of the benchmark.
    pub settings: Settings,
    /// The runs, in the order in which they ran.
    pub runs: Vec<Run>,
}

/// The machine that a benchmark ran on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Machine {
    /// Number of processor cores that the process may use.
    pub cores: usize,
    /// Model of the processor, or its architecture.
    #[serde(default)]
    pub cpu: String,
    /// Size of the memory, in bytes; 0 if unknown.
    #[serde(default)]
    pub memory_bytes: u64,
    /// The block device of the data directories; empty if unknown.
    #[serde(default)]
    pub disk: String,
    /// The kernel's clock source, such as `tsc`; empty if unknown.
    #[serde(default)]
    pub clock_source: String,
    /// Name and release of the kernel.
    pub kernel: String,
    /// Type of the file system that holds the data directories.
    pub file_system: String,
    /// One-minute load average just before the first run, in processes, not percent.
    pub other_load: f64,
    /// Properties of this machine that distort the figures, one sentence each.
    pub warnings: Vec<String>,
}

/// The parameters of a benchmark.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Settings {
    /// Servers in the cluster, a count.
    pub nodes: u32,
    /// Shards per server, a count.
    pub shards: u32,
    /// Concurrent clients, a count.
    pub clients: u32,
    /// Operations per second due in an open loop.
    pub rate: u64,
    /// Size of a written value, in bytes.
    pub value_bytes: usize,
    /// Distinct keys, a count.
    pub keys: u32,
    /// Share of reads among the operations, in percent.
    pub read_percent: u32,
    /// The mean error bound in [`Results::clock`], in microseconds; `None` if the servers were not
    /// started for the run.
    pub clock_bound_us: Option<u64>,
    /// How the nodes' logs are written to disk; `None` if the servers were not started for the run.
    pub log_backend: Option<LogBackend>,
}

impl Results {
    /// Returns the names and values that describe the program and the machine. The names are the
    /// same for all results, and a value is empty if it is unknown.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        let machine = self.machine.clone();
        let memory = (machine.memory_bytes > 0).then(|| format::bytes(machine.memory_bytes as f64));
        let log_backend = self.settings.log_backend.map_or("", |backend| match backend {
            LogBackend::Mapped => "mapped",
            LogBackend::Direct => "direct",
        });
        vec![
            ("version", self.tool_version.clone()),
            ("commit", self.commit.clone().unwrap_or_default()),
            ("processor", machine.cpu),
            ("cores", machine.cores.to_string()),
            ("memory", memory.unwrap_or_default()),
            ("kernel", machine.kernel),
            ("disk", machine.disk),
            ("file system", machine.file_system),
            ("log backend", log_backend.to_owned()),
            ("kernel's clock", machine.clock_source),
            ("nodes' clocks", self.clock().map_or("", |clock| clock.source.name()).to_owned()),
        ]
    }

    /// Returns the clocks of the run with the widest mean bound. Loads with a bound of their own
    /// count only if there are no others.
    pub fn clock(&self) -> Option<ClockSeen> {
        let rank =
            |run: &&Run| (!run.phase.affects_clocks(), run.clock.map(|clock| clock.mean_bound_us));
        self.runs.iter().max_by_key(rank)?.clock
    }

    /// Returns the modes, in the order in which they first ran.
    pub fn modes(&self) -> Vec<&str> {
        let mut modes: Vec<&str> = Vec::new();
        for run in &self.runs {
            if !modes.contains(&run.mode.as_str()) {
                modes.push(&run.mode);
            }
        }
        modes
    }

    /// Returns the runs of one phase on one mode, in the order in which they ran.
    pub fn runs_of(&self, phase: Phase, mode: &str) -> Vec<&Run> {
        self.runs.iter().filter(|run| run.phase == phase && run.mode == mode).collect()
    }
}
