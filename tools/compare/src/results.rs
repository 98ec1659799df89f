//! The runs of a comparison, and their medians.

pub use palisade_bench::results::*;
use palisade_report::median;

/// The medians over all runs of one phase on one mode. A figure that no run has is NaN.
#[derive(Clone, Debug, PartialEq)]
pub struct Summary {
    /// The phase.
    pub phase: Phase,
    /// The replication mode.
    pub mode: String,
    /// Number of runs that the medians are over.
    pub runs: usize,
    /// Operations per second due in the first run; `None` in a closed loop.
    pub rate: Option<u64>,
    /// Operations per second.
    pub ops_per_s: f64,
    /// 50th percentile of latency, in microseconds.
    pub p50_us: f64,
    /// 99th percentile of latency, in microseconds.
    pub p99_us: f64,
    /// 99.9th percentile of latency, in microseconds.
    pub p999_us: f64,
    /// Longest time without a successful put on any one range, in milliseconds; `None` without a
    /// kill, a split or a switch of the mode.
    pub gap_ms: Option<f64>,
    /// Processor time of all servers per operation, in microseconds.
    pub server_cpu_us_per_op: f64,
    /// Processor time of the busiest server, divided by the operations of all, in microseconds.
    pub busiest_server_cpu_us_per_op: f64,
    /// Bytes that the busiest node sent to other nodes, divided by the operations of all.
    pub busiest_node_sent_bytes_per_op: f64,
    /// Log syncs of all servers per second.
    pub syncs_per_s: f64,
    /// Log entries made durable by one sync. A batch counts once for each commit.
    pub entries_per_sync: f64,
    /// Every check that did not pass, with its run, property and violation.
    pub violations: Vec<String>,
}

/// Returns true if the cluster was not started for the comparison.
pub(crate) fn is_running(results: &Results) -> bool {
    results.settings.log_backend.is_none()
}

/// Returns one summary per phase and mode that ran, ordered by phase, then by mode.
pub fn summaries(results: &Results) -> Vec<Summary> {
    let modes = results.modes();
    let mut summaries = Vec::new();
    for phase in Phase::ALL {
        for mode in &modes {
            summaries.extend(Summary::of(&results.runs_of(phase, mode)));
        }
    }
    summaries
}

/// Returns true if ranges had to stop during the run.
fn has_gap(run: &Run) -> bool {
    run.killed.is_some() || matches!(run.phase, Phase::ModeSwitch | Phase::SlowDisk | Phase::Split)
}

impl Summary {
    /// Returns the summary of runs of the same phase and mode, or `None` if there are no runs.
    fn of(runs: &[&Run]) -> Option<Summary> {
        let first = runs.first()?;
        let of = |figure: fn(&Run) -> f64| {
            median(runs.iter().map(|run| figure(run))).unwrap_or(f64::NAN)
        };
        Some(Summary {
            phase: first.phase,
            mode: first.mode.clone(),
            runs: runs.len(),
            rate: first.rate,
            ops_per_s: of(|run| run.ops_per_s),
            p50_us: of(|run| run.latency_us.p50 as f64),
            p99_us: of(|run| run.latency_us.p99 as f64),
            p999_us: of(|run| run.latency_us.p999 as f64),
            gap_ms: median(runs.iter().filter(|run| has_gap(run)).map(|run| run.unavailable_ms)),
            server_cpu_us_per_op: of(|run| run.server_cpu_us_per_op.unwrap_or(f64::NAN)),
            busiest_server_cpu_us_per_op: of(|run| {
                run.busiest_server_cpu_us_per_op.unwrap_or(f64::NAN)
            }),
            busiest_node_sent_bytes_per_op: of(|run| {
                run.busiest_node_sent_bytes_per_op.unwrap_or(f64::NAN)
            }),
            syncs_per_s: of(|run| run.log_syncs as f64 / run.seconds),
            entries_per_sync: of(|run| run.entries_per_sync),
            violations: runs
                .iter()
                .filter(|run| !run.check.passed())
                .map(|run| {
                    format!(
                        "{} ({}), {}: {}",
                        run.name, run.mode, run.check.name, run.check.verdict
                    )
                })
                .collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_takes_median_of_runs() {
        let runs = [9e3, 30e3, 10e3].map(|ops_per_s| Run { ops_per_s, ..Run::default() });
        let summary = Summary::of(&runs.each_ref()).unwrap();
        assert_eq!((summary.runs, summary.ops_per_s, summary.gap_ms), (3, 10e3, None));
    }
}
