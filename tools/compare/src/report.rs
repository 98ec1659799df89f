//! A comparison as an HTML page: the answer, its evidence, and how each figure was measured.

mod figures;

use palisade_cluster::LogBackend;
use palisade_report::{
    Page, Table,
    format::{count, decimal, micros},
};

use crate::{
    comparison::Comparison,
    projection::Projection,
    results::{Phase, Results, is_running, summaries},
    scenario::Scenario,
    table,
};

const METHOD: [(&str, &str); 6] = [
    (
        "Rounds",
        "Each round runs each scenario on one mode right after the other. The order alternates.",
    ),
    (
        "Intervals",
        "95% confidence intervals of geometric means. They come from the ratios within rounds, and \
         leave out the drift of the machine that both modes share.",
    ),
    (
        "Latency",
        "From sending an operation to its reply. At a fixed rate, from the time when it was due.",
    ),
    ("Gap", "The longest time without a successful put on any one range."),
    (
        "Busiest",
        "The CPU time or the bytes sent to peers of the node that has the most, divided by all \
         operations. That node limits a cluster whose nodes have a machine each.",
    ),
    (
        "Check",
        "Every operation is recorded, and each history is checked for linearizability. For \
         transfers, the total of the accounts must be the same in every snapshot.",
    ),
];

const NEW_CLUSTERS: &str = "Each round starts new clusters for each mode, which share this \
    machine's cores and disk. A proxy delays, limits and counts the bytes between nodes. Delays \
    are one-way. Clients connect directly.";

const RUNNING_CLUSTER: &str = "Each mode had its own ranges in a running cluster, without faults \
    or proxies. The machine below is that of the command, and not of a node.";

/// Renders the whole report as an HTML document.
pub fn render_html(comparison: &Comparison) -> String {
    let results = &comparison.results;
    let mut page = Page::new("Palisade: Raft or chain replication?");
    add_answer(&mut page, comparison);
    if !comparison.rows.is_empty() {
        add_evidence(&mut page, comparison);
    }
    if let Some(machines) = &comparison.calibration {
        page.heading(table::PROJECTED)
            .table(&Projection::table(&comparison.projections))
            .note(&table::inputs(machines));
    }
    page.heading("Each scenario");
    for phase in Phase::ALL {
        add_scenario(&mut page, results, phase);
    }
    let clusters = if is_running(results) { RUNNING_CLUSTER } else { NEW_CLUSTERS };
    page.heading("How it was measured").paragraph(clusters).definitions(METHOD);
    page.heading("Settings and machine").definitions(facts(results));
    page.html()
}

fn add_answer(page: &mut Page, comparison: &Comparison) {
    for alert in comparison.alerts() {
        page.alert(&alert);
    }
    for statement in &comparison.answer {
        page.lead(&statement.claim).list(&statement.evidence);
        if !statement.costs.is_empty() {
            page.paragraph(table::COSTS).list(&statement.costs);
        }
    }
    page.note(&table::extent(comparison));
    for warning in comparison.warnings() {
        page.alert(&format!("Warning: {warning}"));
    }
}

fn add_evidence(page: &mut Page, Comparison { rows, .. }: &Comparison) {
    page.heading("Verdicts")
        .paragraph(
            "A mode is better only if the 95% intervals of the two modes are at least 3% apart. \
             A dash means that no difference was shown.",
        )
        .table(&table::verdict_table(rows))
        .figures(figures::intervals(rows));
    page.heading("Against the model")
        .paragraph(
            "Short probes of Raft calibrate a model, which predicts the figure of each mode. It \
             uses none of these measurements. The error is the larger one of both modes.",
        )
        .table(&table::theory_table(rows));
}

fn add_scenario(page: &mut Page, results: &Results, phase: Phase) {
    let mut summaries = summaries(results);
    summaries.retain(|summary| summary.phase == phase);
    if summaries.is_empty() {
        return;
    }
    page.details(
        &format!("{} ({})", Scenario::of(phase).situation(is_running(results)), phase.title()),
        |page| {
            page.subheading("Medians").table(&table::median_table(&summaries));
            page.figures(figures::timelines(results, phase));
            page.subheading("Every run").table(&run_table(results, phase));
        },
    );
}

fn run_table(results: &Results, phase: Phase) -> Table {
    let figures = ["seconds", "p50", "p99", "max"];
    let counts = ["clients", "ops", "errors", "not sent", "not answered", "aborts", "retries"];
    let headings = ["run", "mode", "check"].into_iter().chain(figures).chain(counts);
    let mut table = Table::new(headings).numbers(3..);
    for run in results.runs.iter().filter(|run| run.phase == phase) {
        let check = format!("{}: {}", run.check.name, run.check.verdict);
        let mut cells = vec![run.name.clone(), run.mode.clone(), check, decimal(run.seconds, 1)];
        let (latency, clients) = (run.latency_us, run.clients.into());
        cells.extend([latency.p50, latency.p99, latency.max].map(|us| micros(us as f64)));
        let counts =
            [clients, run.ops, run.errors, run.unsent, run.unanswered, run.aborts, run.retries];
        cells.extend(counts.map(|number| count(number as f64)));
        table.row(cells);
    }
    table
}

fn facts(results: &Results) -> Vec<(&'static str, String)> {
    let (settings, machine) = (&results.settings, &results.machine);
    let version = match &results.commit {
        Some(commit) => format!("{} (commit {commit})", results.tool_version),
        None => results.tool_version.clone(),
    };
    vec![
        ("Version", version),
        ("Nodes", format!("{}, with {} shards each", settings.nodes, settings.shards)),
        ("Clients", settings.clients.to_string()),
        ("Agents", results.runs.iter().map(|run| run.agents).max().unwrap_or(0).to_string()),
        ("Open-loop rate", format!("{} ops/s", count(settings.rate as f64))),
        ("Keys", count(f64::from(settings.keys))),
        ("Value size", format!("{} bytes", count(settings.value_bytes as f64))),
        ("Reads", format!("{} %", settings.read_percent)),
        (
            "Clocks, in the run with the widest bound",
            results.clock().map_or("unknown".to_owned(), |clock| clock.to_string()),
        ),
        (
            "Logs",
            match settings.log_backend {
                Some(LogBackend::Mapped) => "mapped".to_owned(),
                Some(LogBackend::Direct) => "direct".to_owned(),
                None => "unknown".to_owned(),
            },
        ),
        ("TLS", if results.runs.iter().any(|run| run.tls) { "yes" } else { "no" }.to_owned()),
        ("Executor", results.runs.first().map_or(String::new(), |run| run.executor.clone())),
        ("Processor", machine.cpu.clone()),
        ("Cores", machine.cores.to_string()),
        ("Kernel", machine.kernel.clone()),
        ("Clock source of the kernel", machine.clock_source.clone()),
        ("Disk", machine.disk.clone()),
        ("File system", machine.file_system.clone()),
        ("Load before the runs", decimal(machine.other_load, 2)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn report_begins_with_the_answer_and_shows_every_scenario() {
        let comparison = sample::comparison(&sample::options(), |_| {});
        let html = render_html(&comparison);
        assert!(html.contains(&format!("</h1>\n<p class=\"lead\">{}", comparison.answer[0].claim)));
        assert_eq!(html.matches("<details>").count(), Phase::ALL.len());
        assert!(html.contains("node 2 killed") && html.contains("node 2 suspended"));
    }

    #[test]
    fn report_handles_missing_runs_and_measurements() {
        let idle = sample::comparison(&sample::options(), |run| {
            (run.ops, run.seconds) = (0, 0.0);
            run.series.clear();
        });
        for html in [idle, Comparison::of(Results::default(), Vec::new())].iter().map(render_html) {
            assert!(html.contains("there is no verdict") && !html.contains("NaN"));
        }
    }
}
