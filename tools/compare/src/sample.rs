//! Sample comparisons for tests.

use palisade_cluster::ClusterOptions;
use palisade_load::{Stop, Workload};

use crate::{
    calibration::PROXY_PROBE,
    comparison::Comparison,
    options::CompareOptions,
    plan::{Round, Step},
    results::{Bucket, Check, Kill, Latency, Results, Run},
    scenario::Scenario,
};

/// Returns the options of `--full`.
pub(crate) fn options() -> CompareOptions {
    CompareOptions {
        cluster: ClusterOptions::new("palisade".into()),
        clients: 64,
        rate: 5_000,
        value_bytes: 256,
        keys: 5_000,
        read_percent: 25,
        duration: None,
        repeats: None,
        seed: 1,
        kill: 2,
        full: true,
        only: None,
        against_itself: None,
        history_dir: "histories".into(),
        keep_histories: false,
        stop: Stop::default(),
    }
}

/// Returns three rounds of the real plan. All runs have the same figures before `change`.
pub(crate) fn comparison(options: &CompareOptions, change: impl Fn(&mut Run)) -> Comparison {
    let round = |number| Round { options, number, is_running: false };
    let steps = (1..=3).flat_map(|number| round(number).stages().concat());
    let mut runs: Vec<Run> = steps.map(run).collect();
    runs.iter_mut().for_each(change);
    Comparison::of(
        Results { settings: options.settings(), runs, ..Results::default() },
        round(1).probes().into_iter().flatten().map(probe).collect(),
    )
}

/// A single put takes 500 µs, of which the sync has 200. A get takes 100, and each client adds 10.
/// The proxy adds 30 µs to a hop.
fn probe(step: Step) -> Run {
    let us = if step.trial.workload == Workload::Get { 90 } else { 490 }
        + 10 * u64::from(step.trial.clients)
        + 60 * u64::from(step.trial.name == PROXY_PROBE);
    let mut run = Run {
        ops: step.trial.clients.into(),
        seconds: us as f64 / 1e6,
        sync_us: 200.0,
        ..run(step)
    };
    run.latency_us.p50 = us;
    run
}

fn run(Step { mode_name, trial, .. }: Step) -> Run {
    let bucket = |at_s| Bucket { at_s, ops_per_s: 10_000.0, p50_us: 1_000, p99_us: 4_000 };
    Run {
        name: trial.name,
        phase: trial.phase,
        mode: mode_name,
        nodes: Scenario::of(trial.phase).replicas.into(),
        replicas: Scenario::of(trial.phase).replicas,
        clients: trial.clients,
        rate: trial.rate,
        value_bytes: trial.value_bytes,
        ranges_at_start: if trial.one_range { 1 } else { 6 },
        seconds: 1.0,
        ops: 10_000,
        ops_per_s: 10_000.0,
        latency_us: Latency { p50: 1_000, p90: 2_000, p99: 4_000, p999: 8_000, max: 9_000 },
        unavailable_ms: 250.0,
        killed: trial.outage.map(|it| Kill { node: 2, at_s: 0.4, suspended: it.suspends }),
        server_cpu_us_per_op: Some(41.5),
        busiest_server_cpu_us_per_op: Some(20.5),
        busiest_node_sent_bytes_per_op: Some(700.0),
        check: Check { name: "linearizable".to_owned(), verdict: "ok".to_owned() },
        series: [0.0, 0.5].map(bucket).into(),
        ..Run::default()
    }
}
