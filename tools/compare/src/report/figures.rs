//! The charts of a comparison.

use std::ptr;

use palisade_report::{
    Axis, Dot, DotChart, DotRow, Figure, Line, LineChart, Mark, Stroke,
    format::{compact, plain_micros},
};

use crate::{
    metric::Metric,
    results::{Bucket, Phase, Results, Run},
    row::Row,
};

/// Returns one chart for each figure, with the interval of each mode in each scenario.
pub(super) fn intervals(rows: &[Row]) -> impl Iterator<Item = Figure> {
    let charts = [
        (Metric::Throughput, "Throughput", Axis::log("operations/s", compact)),
        (Metric::P50, "Median latency", Axis::log("", plain_micros)),
        (Metric::SentBytes, "Bytes sent by the busiest node", Axis::linear("per put", compact)),
        (Metric::Gap, "Longest pause of writes", Axis::linear("", plain_micros)),
        (
            Metric::BusiestCpu,
            "CPU of the busiest node",
            Axis::linear("per operation", plain_micros),
        ),
        (Metric::Cpu, "CPU of all nodes", Axis::linear("per operation", plain_micros)),
        (Metric::P99, "p99 latency", Axis::log("", plain_micros)),
    ];
    charts.into_iter().filter_map(|(metric, title, axis)| {
        let mut chart = DotChart::new(title, axis, metric.format());
        chart.rows.extend(rows.iter().filter(|row| row.metric == metric).map(dots));
        (!chart.rows.is_empty()).then(|| chart.figure())
    })
}

fn dots(row: &Row) -> DotRow {
    let sides = row.modes.iter().zip(row.contrast.estimates);
    let dots = sides.map(|(mode, it)| Dot::new(mode, color(mode), it.mean, it.interval));
    DotRow::new(row.title(), dots)
}

/// Returns throughput and latency over time, of each mode's run with the median throughput.
pub(super) fn timelines(results: &Results, phase: Phase) -> [Figure; 2] {
    let timeline = |title, axis| LineChart::new(title, Axis::seconds(), axis);
    let mut throughput =
        timeline("Throughput, with the median run in front", Axis::linear("operations/s", compact));
    let mut latency = timeline("Latency of the median run", Axis::log("", plain_micros));
    for mode in results.modes() {
        let mut runs = results.runs_of(phase, mode);
        runs.sort_by(|a, b| a.ops_per_s.total_cmp(&b.ops_per_s));
        let Some(&median) = runs.get(runs.len() / 2) else { continue };
        for run in runs {
            let stroke = if ptr::eq(run, median) { Stroke::Solid } else { Stroke::Faint };
            throughput.lines.push(line(run, "", |it| it.ops_per_s).stroke(stroke));
        }
        latency.lines.push(line(median, " p50", |it| it.p50_us as f64));
        latency.lines.push(line(median, " p99", |it| it.p99_us as f64).stroke(Stroke::Dashed));
    }
    // All runs of a phase have their event at the same time.
    let event = results.runs.iter().filter(|run| run.phase == phase).find_map(event);
    [throughput, latency].map(|mut chart| {
        chart.marks.extend(event.clone());
        chart.figure()
    })
}

fn line(run: &Run, suffix: &str, figure: fn(&Bucket) -> f64) -> Line {
    let points = run.series.iter().map(|bucket| (bucket.at_s, figure(bucket)));
    Line::new(format!("{}{suffix}", run.mode), color(&run.mode), points)
}

fn event(run: &Run) -> Option<Mark> {
    let loss = run.killed.map(|lost| {
        let how = if lost.suspended { "suspended" } else { "killed" };
        Mark::moment(lost.at_s, format!("node {} {how}", lost.node))
    });
    loss.or(run.split.map(|it| Mark::period(it.at_s, it.at_s + it.duration_s, "the first split")))
}

/// A mode has the same color in every chart, and no other mode in its scenario has it.
fn color(mode: &str) -> usize {
    match mode {
        "raft" => 0,
        "chain" => 1,
        "raft 2PC" => 3,
        _ => 2,
    }
}
