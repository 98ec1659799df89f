//! The results in sentences.

use std::{collections::BTreeSet, time::Duration};

use palisade_report::{Estimate, format};

use super::tables::estimate;
use crate::{
    repeats::Repeats,
    results::{Results, Run},
};

/// Threads that are busier than this may limit the throughput.
const BUSY_SHARE: f64 = 0.9;

/// Returns the load with the highest throughput, among those within the limit.
pub(super) fn best<'a, 'r>(
    loads: &'a [Repeats<'r>],
    limit: Option<Duration>,
) -> Option<&'a Repeats<'r>> {
    let mean = |load: &Repeats<'_>| load.ops_per_s().map_or(0.0, |estimate| estimate.mean);
    let within = loads.iter().filter(|load| limit.is_none_or(|limit| load.is_within(limit)));
    within.max_by(|a, b| mean(a).total_cmp(&mean(b)))
}

/// Returns the main result.
pub(super) fn headline(loads: &[Repeats<'_>], limit: Option<Duration>) -> String {
    let within = limit.map_or(String::new(), |limit| {
        format!(" within a p99 of {}", format::plain_micros(limit.as_micros() as f64))
    });
    let Some(best) = best(loads, limit) else { return format!("No load was served{within}.") };
    let mut text = format!(
        "The {}rate{within} is {} operations/s, with {} and a p99 of {}.",
        if loads.len() > 1 { "highest " } else { "" },
        estimate(best.ops_per_s(), format::count),
        best.label(),
        estimate(best.p99_us(), format::micros)
    );
    if let Some(tpmc) = Estimate::geometric(best.0.iter().filter_map(|run| Some(run.tpcc?.tpmc))) {
        text += &format!(" That is {} tpmC.", tpmc.display(format::count));
    }
    if limit.is_some_and(|limit| loads.iter().all(|load| load.is_within(limit))) {
        text += " No load has exceeded the limit, so a higher one may meet it too.";
    }
    text
}

/// Returns the reasons to distrust the figures.
pub(super) fn warnings(results: &Results, loads: &[Repeats<'_>]) -> BTreeSet<String> {
    let mut warnings = BTreeSet::from_iter(results.machine.warnings.iter().cloned());
    for load in loads {
        let mut warn = |text: &str| warnings.insert(format!("with {}, {text}", load.label()));
        if let Some(error) = load.0.iter().find_map(|run| run.first_error.as_ref()) {
            warn(&format!("the first error was in {error}"));
        }
        if !load.kept_up() {
            warn("fewer operations succeeded than were due");
        }
        if load.0.iter().any(|run| is_limited_by_generator(run)) {
            warn("the threads of the clients were always busy: raise --threads");
        }
    }
    warnings
}

fn is_limited_by_generator(run: &Run) -> bool {
    let busy_threads = run.client_cpu_us_per_op * run.ops_per_s / 1e6;
    !run.is_embedded() && busy_threads > BUSY_SHARE * f64::from(run.threads)
}
