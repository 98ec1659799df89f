//! The tables that the terminal and the page share.

use palisade_load::Kind;
use palisade_report::{Estimate, Table, format};

use crate::{
    repeats::Repeats,
    results::{KindFigures, Run},
};

/// Returns a row for each load, with the confidence intervals of its repeats.
pub(super) fn loads(loads: &[Repeats<'_>]) -> Table {
    let mut table = Table::new(["load", "ops/s", "p50", "p99", "errors"]).numbers(1..5);
    for load in loads {
        table.row([
            load.label(),
            estimate(load.ops_per_s(), format::count),
            estimate(load.p50_us(), format::micros),
            estimate(load.p99_us(), format::micros),
            format::count(load.errors() as f64),
        ]);
    }
    table
}

/// Returns a row for each kind of operation.
pub(super) fn kinds(kinds: &[Kind]) -> Table {
    let headings =
        ["operation", "count", "errors", "aborts", "mean", "p50", "p90", "p99", "p99.9", "max"];
    let mut table = Table::new(headings).numbers(1..headings.len());
    for kind in kinds.iter().map(KindFigures::from) {
        let counts = [kind.ops, kind.errors, kind.aborts].map(|count| format::count(count as f64));
        let times =
            [kind.mean_us, kind.p50_us, kind.p90_us, kind.p99_us, kind.p999_us, kind.max_us];
        let times = times.map(|us| format::micros(if kind.ops == 0 { f64::NAN } else { us }));
        table.row([kind.name].into_iter().chain(counts).chain(times));
    }
    table
}

/// Returns a row for each run.
pub(super) fn runs(runs: &[Run]) -> Table {
    let headings =
        ["run", "seconds", "threads", "ops/s", "p99", "server CPU/op", "client CPU/op", "check"];
    let mut table = Table::new(headings).numbers(1..7);
    for run in runs {
        table.row([
            run.name.clone(),
            format::significant(run.seconds),
            run.threads.to_string(),
            format::count(run.ops_per_s),
            format::micros(run.latency_us.p99 as f64),
            format::micros(run.server_cpu_us_per_op.unwrap_or(f64::NAN)),
            format::micros(run.client_cpu_us_per_op),
            run.check.verdict.clone(),
        ]);
    }
    table
}

pub(super) fn estimate(estimate: Option<Estimate>, show: fn(f64) -> String) -> String {
    estimate.map_or_else(|| show(f64::NAN), |estimate| estimate.display(show))
}
