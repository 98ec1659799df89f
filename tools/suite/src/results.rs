//! The format of `results.json`. It has a few figures of each run, and no time series.

use std::collections::BTreeMap;

use palisade_bench::results::{Machine, Run};
use palisade_report::{Estimate, Ratio};
use serde::{Deserialize, Serialize};

/// All runs of one command.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Results {
    /// The title of the report.
    pub title: String,
    /// The rows, the length of a run and the like, in sentences.
    pub method: String,
    /// The commit from which Palisade was built, if it is known.
    pub commit: Option<String>,
    /// The machine of servers and clients.
    pub machine: Machine,
    /// False while the command runs, and if it was interrupted.
    pub is_finished: bool,
    /// The version and the durability of each system, by its name.
    pub systems: BTreeMap<String, String>,
    /// The sections of the report.
    pub groups: Vec<Group>,
    /// Measurements other than runs of a workload.
    pub extras: Vec<TextTable>,
    /// The section on scaling, if it was selected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scaling: Option<Scaling>,
}

/// The rates of puts in clusters of several sizes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Scaling {
    /// The load and the times, in sentences.
    pub method: String,
    /// Why no real cluster is measured, although that was selected.
    pub unsupported: Option<String>,
    /// The runs that have ended.
    pub points: Vec<ScalingPoint>,
}

/// One run of a real or a modelled cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ScalingPoint {
    /// `raft` or `chain`.
    pub mode: String,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of ranges at the end.
    pub ranges: usize,
    /// True if it began with these ranges, and not with one.
    pub has_fixed_ranges: bool,
    /// `None` if the run has failed.
    pub puts_per_s: Option<f64>,
    /// The cause of that.
    pub failure: Option<String>,
    /// `None` for real nodes.
    pub model: Option<Modelled>,
}

/// What only the model shows of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Modelled {
    /// The load of the busiest node, relative to the mean.
    pub highest_load: f64,
    /// The parts of the nodes' CPU time that each activity has taken, the largest first.
    pub activities: Vec<(String, f64)>,
}

/// Cases that share a table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Group {
    /// The name in the markers of a page.
    pub name: String,
    /// The heading in the report.
    pub title: String,
    /// The system of the first cell is the reference of all ratios.
    pub cells: Vec<Cell>,
}

/// The runs of one case on one system.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Cell {
    /// The workload and its number of clients.
    pub case: String,
    /// The database, or the setting of Palisade.
    pub system: String,
    /// The command that repeats one run.
    pub command: Option<String>,
    /// Why the system cannot run this case.
    pub unsupported: Option<String>,
    /// The runs that succeeded.
    pub samples: Vec<Sample>,
    /// The cause of each run that failed.
    pub failures: Vec<String>,
}

/// The figures of one run, with at most three decimal places.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// The number of the round, from 0.
    pub round: u32,
    /// Operations or transactions per second.
    pub ops_per_s: f64,
    /// The median latency.
    pub p50_us: f64,
    /// The 99th percentile of the latency.
    pub p99_us: f64,
    /// The 99.9th percentile of the latency.
    pub p999_us: f64,
    /// Processor time of all servers; `None` for an embedded database.
    pub server_cpu_us_per_op: Option<f64>,
    /// Processor time of the generator's process, which includes an embedded database.
    pub client_cpu_us_per_op: f64,
    /// How often a transaction ran again after a conflict.
    pub aborts_per_op: f64,
    /// The check that the run passed, if its workload has one.
    pub check: Option<String>,
}

/// A table of formatted figures.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextTable {
    /// The name in the markers of a page.
    pub name: String,
    /// The heading of each column.
    pub headings: Vec<String>,
    /// The texts of each row, of which the first names it.
    pub rows: Vec<Vec<String>>,
}

impl Results {
    pub(crate) fn cells(&self) -> impl Iterator<Item = &Cell> {
        self.groups.iter().flat_map(|group| &group.cells)
    }

    /// Returns the name and the cause of each failed run.
    pub(crate) fn failures(&self) -> impl Iterator<Item = String> {
        let of_cells = self
            .cells()
            .flat_map(|cell| cell.failures.iter().map(|cause| format!("{}: {cause}", cell.name())));
        let points = self.scaling.iter().flat_map(|scaling| &scaling.points);
        let of_point = |point: &ScalingPoint| {
            point.failure.as_ref().map(|cause| format!("{}: {cause}", point.name()))
        };
        of_cells.chain(points.filter_map(of_point))
    }
}

impl ScalingPoint {
    pub(crate) fn name(&self) -> String {
        let kind = if self.model.is_some() { "modelled" } else { "real" };
        let ranges = self.has_fixed_ranges.then(|| format!(" and {} ranges", self.ranges));
        format!("{} {kind} nodes{} ({})", self.nodes, ranges.unwrap_or_default(), self.mode)
    }
}

impl Group {
    /// Returns the cells of each case.
    pub(crate) fn cases(&self) -> impl Iterator<Item = &[Cell]> {
        self.cells.chunk_by(|one, other| one.case == other.case)
    }

    pub(crate) fn systems(&self) -> Vec<&str> {
        let first_case = self.cases().next().unwrap_or_default();
        first_case.iter().map(|cell| cell.system.as_str()).collect()
    }
}

impl Cell {
    pub(crate) fn name(&self) -> String {
        format!("{} ({})", self.case, self.system)
    }

    pub(crate) fn throughput(&self) -> Option<Estimate> {
        self.estimate(|sample| sample.ops_per_s)
    }

    pub(crate) fn estimate(&self, figure: fn(&Sample) -> f64) -> Option<Estimate> {
        Estimate::geometric(self.samples.iter().map(figure))
    }

    /// Returns the ratio of the throughputs, over the rounds in which both runs succeeded.
    pub(crate) fn relative_to(&self, reference: &Self) -> Option<Ratio> {
        Ratio::paired(self.samples.iter().filter_map(|own| {
            let other = reference.samples.iter().find(|other| other.round == own.round)?;
            Some((own.ops_per_s, other.ops_per_s))
        }))
    }
}

impl Sample {
    /// Returns the figures of a run, or why they are not valid.
    pub(crate) fn of(run: &Run, round: u32) -> Result<Self, String> {
        if run.check.failed() {
            return Err(format!("consistency violation: {}", run.check.verdict));
        }
        if run.errors > 0 {
            let cause = run.first_error.as_deref().unwrap_or("the cause is unknown");
            return Err(format!("{} of the operations failed: {cause}", run.errors));
        }
        if run.ops == 0 {
            return Err("no operation ended in the measured time".to_owned());
        }
        let rounded = |figure: f64| (figure * 1_000.0).round() / 1_000.0;
        // Only the figures of a kind have fractions of a microsecond.
        let [p50_us, p99_us, p999_us] = match (&run.kinds[..], run.latency_us) {
            ([only], _) => [only.p50_us, only.p99_us, only.p999_us].map(rounded),
            (_, all) => [all.p50, all.p99, all.p999].map(|us| us as f64),
        };
        Ok(Self {
            round,
            ops_per_s: rounded(run.ops_per_s),
            p50_us,
            p99_us,
            p999_us,
            server_cpu_us_per_op: run.server_cpu_us_per_op.map(rounded),
            client_cpu_us_per_op: rounded(run.client_cpu_us_per_op),
            aborts_per_op: rounded(run.aborts as f64 / run.ops as f64),
            check: run.check.is_made().then(|| run.check.name.clone()),
        })
    }
}
