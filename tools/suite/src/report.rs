//! The results as a web page, and as text for a terminal.

use std::collections::BTreeSet;

use palisade_report::{Axis, Dot, DotChart, DotRow, Estimate, Figure, Page, format};

use crate::{
    results::{Cell, Group, Results},
    scaling_report, tables,
};

const LEGEND: &str = "Throughputs and latencies are geometric means of the runs. Parentheses and \
    bars are 95% confidence intervals: a ratio whose interval includes 1 is within the noise. CPU \
    and aborts are for each operation, and medians of the runs.";

pub(crate) fn html(results: &Results) -> String {
    let mut page = Page::new(&results.title);
    page.paragraph(&results.method).note(LEGEND);
    for alert in alerts(results) {
        page.alert(&alert);
    }
    for group in &results.groups {
        add_group(&mut page, group);
    }
    if let Some(scaling) = &results.scaling {
        scaling_report::add_section(&mut page, scaling);
    }
    if !results.extras.is_empty() {
        page.heading("Other measurements");
    }
    for texts in &results.extras {
        page.table(&tables::extra(texts));
    }
    page.heading("Systems and machine").definitions(&results.systems);
    page.table(&tables::machine(&results.machine, results.commit.as_deref())).html()
}

pub(crate) fn text(results: &Results) -> String {
    let mut parts = Vec::new();
    for group in &results.groups {
        parts.push(format!("{}\n{}", group.title, tables::details(group).text()));
        parts.extend((group.systems().len() > 1).then(|| tables::relative(group).text()));
    }
    if let Some(scaling) = &results.scaling {
        parts.push(format!("{}\n{}", scaling_report::TITLE, scaling_report::table(scaling).text()));
        parts.extend(scaling_report::remarks(scaling));
    }
    parts.extend(results.extras.iter().map(|texts| tables::extra(texts).text()));
    parts.extend(alerts(results));
    parts.join("\n\n")
}

fn alerts(results: &Results) -> impl Iterator<Item = String> {
    let lacks_interval = |cell: &Cell| cell.unsupported.is_none() && cell.samples.len() < 2;
    let gap = match results.is_finished {
        false => Some("these results are partial"),
        true if results.cells().any(lacks_interval) => {
            Some("some cases have fewer than the two runs that an interval needs")
        }
        true => None,
    };
    let warnings = gap.into_iter().chain(results.machine.warnings.iter().map(String::as_str));
    let failures = results.failures().map(|failure| format!("failed: {failure}"));
    failures.chain(warnings.map(|warning| format!("warning: {warning}")))
}

fn add_group(page: &mut Page, group: &Group) {
    page.heading(&group.title);
    if group.systems().len() > 1 {
        page.table(&tables::relative(group)).details("Latency and CPU", |page| {
            page.table(&tables::details(group));
        });
    } else {
        page.table(&tables::details(group));
    }
    for remark in group.cells.iter().filter_map(remark).collect::<BTreeSet<_>>() {
        page.note(&remark);
    }
    if group.cells.iter().any(|cell| !cell.samples.is_empty()) {
        page.figures(charts(group));
    }
    let commands: Vec<_> = group.cells.iter().filter_map(|cell| cell.command.as_deref()).collect();
    if !commands.is_empty() {
        page.details("Commands", |page| {
            page.code(&commands.join("\n"));
        });
    }
}

fn remark(cell: &Cell) -> Option<String> {
    if let Some(reason) = &cell.unsupported {
        return Some(format!("{} is unsupported: {reason}.", cell.name()));
    }
    let check = cell.samples.first()?.check.as_ref()?;
    Some(format!("Checked where it applies: {check}."))
}

fn charts(group: &Group) -> [Figure; 2] {
    let rates = DotChart::new("Throughput", Axis::log("a second", format::compact), format::count);
    let tails = DotChart::new("Latency", Axis::log("p99", format::plain_micros), format::micros);
    let p99 = |cell: &Cell| cell.estimate(|run| run.p99_us);
    [plot(rates, group, Cell::throughput), plot(tails, group, p99)]
}

fn plot(mut chart: DotChart, group: &Group, figure: fn(&Cell) -> Option<Estimate>) -> Figure {
    for cells in group.cases() {
        let dots = cells.iter().enumerate().filter_map(|(color, cell)| {
            let series = if cells.len() > 1 { cell.system.as_str() } else { "" };
            figure(cell).map(|it| Dot::new(series, color, it.mean, it.interval))
        });
        chart.rows.push(DotRow::new(&cells[0].case, dots));
    }
    chart.figure()
}
