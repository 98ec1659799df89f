//! The results of a comparison: the format of `results.json`, and the medians that every table
//! shows.
//!
//! Every number has its unit in its name or its documentation. All floats are finite, because JSON
//! cannot represent any other.

pub use palisade_bench::results::*;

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
    /// Log syncs of all servers per second.
    pub syncs_per_s: f64,
    /// Log entries made durable by one sync.
    pub entries_per_sync: f64,
    /// Every check that did not pass, with its run, property and violation.
    pub violations: Vec<String>,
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

/// Returns the median of the finite values: for an even number, the mean of the middle two.
fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.filter(|value| value.is_finite()).collect();
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    let upper = *values.get(middle)?;
    Some(if values.len().is_multiple_of(2) { (values[middle - 1] + upper) / 2.0 } else { upper })
}

#[cfg(test)]
pub(crate) mod sample {
    //! Sample results, for tests of the code that shows results.

    use super::*;

    pub(crate) fn run(phase: Phase, mode: &str, ops_per_s: f64, p99: u64) -> Run {
        let latency = Latency { p50: p99 / 4, p90: p99 / 2, p99, p999: p99 * 2, max: p99 * 10 };
        Run {
            name: format!("{} 1", phase.title()),
            phase,
            mode: mode.to_string(),
            workload: "mixed".to_string(),
            nodes: 3,
            shards: 2,
            clients: 32,
            rate: phase.is_open_loop().then_some(10_000),
            value_bytes: 128,
            keys: 1000,
            ranges_at_start: 1,
            ranges_at_end: if phase == Phase::Split { 2 } else { 1 },
            seconds: 2.0,
            ops: (ops_per_s * 2.0) as u64,
            ops_per_s,
            errors: 0,
            unsent: 0,
            unanswered: 0,
            aborts: 0,
            retries: 0,
            latency_us: latency,
            put_latency_us: latency,
            commit_wait_us: Latency::default(),
            clock: None,
            get_latency_us: Some(latency),
            unavailable_ms: 340.0,
            killed: matches!(phase, Phase::Kill | Phase::Pause).then_some(Kill {
                node: 2,
                at_s: 1.0,
                suspended: phase == Phase::Pause,
            }),
            split: (phase == Phase::Split).then_some(Split { at_s: 0.6, duration_s: 0.5 }),
            large: None,
            server_cpu_us_per_op: Some(41.5),
            busiest_server_cpu_us_per_op: Some(20.5),
            client_cpu_us_per_op: 12.0,
            log_syncs: 3000,
            log_bytes: 1 << 20,
            log_entries: 20_100,
            messages: 24_000,
            kernel_entries: 60_000,
            entries_per_sync: 6.7,
            executor: "ring, because the configuration names it".to_string(),
            check: Check { name: "linearizable".to_string(), verdict: "ok".to_string() },
            series: (0..20_u32)
                .map(|i| {
                    let at_s = f64::from(i) / 10.0;
                    Bucket { at_s, ops_per_s, p50_us: p99 / 4, p99_us: p99 }
                })
                .collect(),
            ..Run::default()
        }
    }

    pub(crate) fn results(runs: Vec<Run>) -> Results {
        Results {
            tool_version: "0.1.0".to_string(),
            commit: Some("abc1234".to_string()),
            machine: Machine {
                cores: 2,
                kernel: "Linux 6.1".to_string(),
                file_system: "ext4".to_string(),
                other_load: 0.25,
                ..Machine::default()
            },
            settings: Settings {
                nodes: 3,
                shards: 2,
                clients: 32,
                rate: 10_000,
                value_bytes: 128,
                keys: 1000,
                read_percent: 50,
                clock_bound_us: Some(50),
                log_backend: Some(palisade_cluster::LogBackend::Direct),
            },
            runs,
        }
    }

    pub(crate) fn all_phases() -> Results {
        let runs = Phase::ALL.into_iter().flat_map(|phase| {
            [run(phase, "raft", 10_000.0, 4000), run(phase, "chain", 11_200.0, 3000)]
        });
        results(runs.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_round_trip_through_json() {
        let results = sample::all_phases();
        let json = serde_json::to_string(&results).unwrap();
        assert!(json.contains(r#""phase":"closed-loop""#), "{json}");
        assert_eq!(serde_json::from_str::<Results>(&json).unwrap(), results);
    }

    #[test]
    fn summary_takes_median_of_runs() {
        let runs = [9000.0, 30_000.0, 10_000.0].map(|ops| sample::run(Phase::Kill, "raft", ops, 1));
        let [summary]: [Summary; 1] = summaries(&sample::results(runs.into())).try_into().unwrap();
        assert_eq!((summary.runs, summary.ops_per_s, summary.gap_ms), (3, 10_000.0, Some(340.0)));
    }

    #[test]
    fn median_ignores_nan_values() {
        assert_eq!(median([4.0, f64::NAN, 1.0].into_iter()), Some(2.5));
        assert_eq!(median([f64::NAN].into_iter()), None);
    }
}
