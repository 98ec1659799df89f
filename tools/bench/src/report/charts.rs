//! The charts of the page.

use std::time::Duration;

use palisade_load::Kind;
use palisade_report::{Axis, Estimate, Figure, Line, LineChart, Mark, Point, format};

use crate::{
    repeats::Repeats,
    results::{Bucket, Run},
};

/// The most points of a timeline. A longer run has several buckets in each.
const MAX_POINTS: usize = 600;

/// Returns latency against throughput, and throughput against the load.
pub(super) fn sweep(loads: &[Repeats<'_>], limit: Option<Duration>) -> [Figure; 2] {
    let line = |name, color, latency: fn(&Repeats<'_>) -> Option<Estimate>| {
        let points = loads
            .iter()
            .filter_map(|load| Some(Point::estimated(load.ops_per_s()?.mean, latency(load)?)));
        Line::new(name, color, points)
    };
    let mut latency =
        LineChart::new("Latency against throughput", throughput_axis(), latency_axis());
    latency.lines =
        vec![line("p50", 0, |load| load.p50_us()), line("p99", 1, |load| load.p99_us())];
    latency.limit = limit.map(|limit| (limit.as_micros() as f64, "limit of p99".to_owned()));

    let offered = match loads.iter().any(|load| load.first().rate.is_some()) {
        true => Axis::linear("operations/s due", format::compact),
        false => Axis::log("clients", format::plain),
    };
    let points = loads.iter().filter_map(|load| {
        let offered = load.first().rate.unwrap_or(load.first().clients.into());
        Some(Point::estimated(offered as f64, load.ops_per_s()?))
    });
    let mut throughput = LineChart::new("Throughput against load", offered, throughput_axis());
    throughput.lines.push(Line::new("completed", 0, points));
    [latency.figure(), throughput.figure()]
}

/// Returns the latency of each kind by percentile, as far as its count resolves them.
pub(super) fn percentiles(kinds: &[Kind]) -> Figure {
    // At `x`, one in `x` operations is slower.
    let percentile = |x: f64| format!("{}%", (100.0 - 100.0 / x) as f32);
    let mut chart = LineChart::new(
        "Latency by percentile",
        Axis::log("percentile", percentile),
        latency_axis(),
    );
    for (color, Kind { name, latencies, .. }) in kinds.iter().enumerate() {
        let steps = (0..=50).map(|tenths| 10_f64.powf(f64::from(tenths) / 10.0));
        let resolved = steps.take_while(|x| *x <= latencies.count() as f64);
        chart.lines.push(Line::new(
            *name,
            color,
            resolved.map(|x| (x, latencies.quantile_us(1.0 - 1.0 / x))),
        ));
    }
    chart.figure()
}

/// Returns the throughput and the p99 of each run over time.
pub(super) fn timelines(load: &Repeats<'_>) -> [Figure; 2] {
    let mean = |buckets: &[Bucket]| {
        buckets.iter().map(|it| it.ops_per_s).sum::<f64>() / buckets.len() as f64
    };
    let worst = |buckets: &[Bucket]| buckets.iter().map(|it| it.p99_us as f64).fold(0.0, f64::max);
    [
        timeline(load, "Throughput over time", throughput_axis(), mean),
        timeline(load, "p99 over time", latency_axis(), worst),
    ]
}

fn timeline(load: &Repeats<'_>, title: &str, axis: Axis, value: fn(&[Bucket]) -> f64) -> Figure {
    let mut chart = LineChart::new(title, Axis::seconds(), axis);
    for (number, Run { series, .. }) in load.0.iter().enumerate() {
        let groups = series.chunks(series.len().div_ceil(MAX_POINTS).max(1));
        let points = groups.map(|buckets| (buckets[0].at_s, value(buckets)));
        chart.lines.push(Line::new(format!("run {}", number + 1), number, points));
    }
    chart.marks.extend(
        load.first()
            .killed
            .map(|lost| Mark::moment(lost.at_s, format!("node {} is lost", lost.node))),
    );
    chart.figure()
}

fn throughput_axis() -> Axis {
    Axis::linear("operations/s", format::compact)
}

fn latency_axis() -> Axis {
    Axis::log("latency", format::plain_micros)
}
