//! The texts and tables of a report's page.

use palisade_cluster::nemesis::{Event, Injection, names};
use palisade_report::{Page, Table, format};

use crate::{
    experiment::{Definition, Experiment},
    verdict::{Degradation, Figures, Verdict},
};

/// The most events on a page. The JSON has all.
const MAX_EVENTS: usize = 2_000;

const FIGURES: [&str; 7] = ["in time", "late", "failed", "unknown", "p50", "p99", "slowest"];

/// Returns a page that begins with the answer.
pub(super) fn summary(
    experiment: &Experiment,
    verdict: &Verdict,
    answer: &str,
    findings: Vec<(&str, String)>,
) -> Page {
    let Definition { name, hypothesis, cluster, load, steady_state, .. } = &experiment.definition;
    let mut page = Page::new(format!("Chaos experiment: {name}"));
    page.lead(answer).paragraph(&format!("Hypothesis: {hypothesis}"));
    for failure in &verdict.failures {
        page.alert(&format!("Failed: {failure}"));
    }
    page.definitions(findings).note(&format!(
        "Nodes: {}. Ranges: {}. Load: {} puts and gets and {} transactions a second. Steady state: \
         {}% of each range's operations succeed in time, which is within {}.",
        cluster.nodes,
        cluster.ranges,
        load.rate,
        load.transaction_rate,
        steady_state.percent,
        steady_state.latency,
    ));
    page
}

pub(super) fn add_tables(
    page: &mut Page,
    verdict: &Verdict,
    faults: &[Injection],
    events: &[Event],
) {
    page.heading("Degradation").table(&phases(&verdict.degradation));
    page.heading("Ranges").table(&ranges(verdict));
    page.note("A range keeps its first number here, also after a split or a merge.");
    page.heading("Faults").table(&injections(faults));
    let mut timeline = Table::new(["second", "source", "event"]).numbers([0]);
    for Event { at_s, kind, text } in events.iter().take(MAX_EVENTS) {
        timeline.row([format!("{at_s:.2}"), kind.to_string(), text.clone()]);
    }
    page.heading("Timeline").table(&timeline);
    page.note("The cluster is polled, so its events appear up to half a second late.");
    if events.len() > MAX_EVENTS {
        page.note("The later events are in results.json.");
    }
}

fn phases(Degradation { before, during, after }: &Degradation) -> Table {
    let mut table = Table::new(["phase"].into_iter().chain(FIGURES)).numbers(1..8);
    for (name, figures) in [("before", before), ("faults and recovery", during), ("after", after)] {
        table.row([name.to_owned()].into_iter().chain(cells(figures)));
    }
    table
}

fn ranges(verdict: &Verdict) -> Table {
    let mut table = Table::new(["range", "disrupted"].into_iter().chain(FIGURES)).numbers(1..9);
    for range in &verdict.ranges {
        let total_s = range.disruptions.iter().fold(0.0, |sum, it| sum + it.until_s - it.from_s);
        table.row(
            [range.name(), format!("{total_s:.2} s")].into_iter().chain(cells(&range.figures)),
        );
    }
    table
}

fn injections(faults: &[Injection]) -> Table {
    let mut table = Table::new(["from", "until", "fault", "touches", "effect"]).numbers(0..2);
    for fault in faults {
        table.row([
            format!("{:.2}", fault.at_s),
            fault.until_s.map(|until_s| format!("{until_s:.2}")).unwrap_or_default(),
            fault.description.clone(),
            names('r', &fault.touched_ranges),
            match (&fault.miss, fault.hits) {
                (Some(miss), _) => format!("none: {miss}"),
                (None, Some(hits)) => format!("calls changed: {}", format::count(hits as f64)),
                (None, None) => "injected".to_owned(),
            },
        ]);
    }
    table
}

fn cells(it: &Figures) -> impl Iterator<Item = String> {
    let counts = [it.late, it.failed, it.unknown].map(|count| format::count(count as f64));
    [in_time(it)].into_iter().chain(counts).chain([it.p50_us, it.p99_us, it.max_us].map(latency))
}

/// Rounds down, so that only a flawless load shows 100%.
pub(super) fn in_time(figures: &Figures) -> String {
    let percent = (figures.in_time_percent() * 10.0).floor() / 10.0;
    format::plain(percent) + if percent.is_nan() { "" } else { "%" }
}

pub(super) fn latency(us: Option<f64>) -> String {
    format::micros(us.unwrap_or(f64::NAN))
}
