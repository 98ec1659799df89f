//! What the clients saw over time, with the faults shaded. Operations count at their starts.

use palisade_report::{Axis, Figure, Line, LineChart, Mark, format};

use crate::{
    experiment::Definition,
    verdict::{Figures, Record, Sample, Verdict},
};

/// The shortest time that one point of a line stands for, and the most points.
const MIN_BUCKET_S: f64 = 0.2;
const MAX_BUCKETS: f64 = 300.0;

/// More marks would hide the lines.
const MAX_MARKS: usize = 24;

pub(super) fn all(definition: &Definition, record: &Record, verdict: &Verdict) -> [Figure; 4] {
    let bucket_s = MIN_BUCKET_S.max(record.load_end_s / MAX_BUCKETS);
    let charts = Charts { definition, record, bucket_s };
    [
        charts.outcomes(),
        charts.ranges(verdict),
        charts.latency("Median latency", |it| it.p50_us),
        charts.latency("Highest latency", |it| it.max_us),
    ]
}

struct Charts<'a> {
    definition: &'a Definition,
    record: &'a Record,
    bucket_s: f64,
}

impl Charts<'_> {
    fn outcomes(&self) -> Figure {
        let line = |name, color, count: fn(&Figures) -> u64| {
            Line::new(name, color, self.points(|_| true, |it| count(it) as f64 / self.bucket_s))
        };
        let mut chart = self.chart("Outcomes", Axis::linear("operations/s", format::compact));
        chart.lines = vec![
            line("in time", 0, |it| it.in_time),
            line("late", 1, |it| it.late),
            line("failed", 2, |it| it.failed),
            line("unknown", 3, |it| it.unknown),
        ];
        chart.figure()
    }

    fn ranges(&self, verdict: &Verdict) -> Figure {
        let mut chart =
            self.chart("Ranges and transactions", Axis::linear("% in time", format::plain));
        for (color, of) in verdict.ranges.iter().enumerate() {
            let points = self.points(|it| it.range == of.range, Figures::in_time_percent);
            chart.lines.push(Line::new(of.name(), color, points));
        }
        chart.limit = Some((self.definition.steady_state.percent, "steady state".to_owned()));
        chart.figure()
    }

    fn latency(&self, title: &str, us: fn(&Figures) -> Option<f64>) -> Figure {
        let line = |name, color, is_of: fn(&Sample) -> bool| {
            Line::new(name, color, self.points(is_of, |it| us(it).unwrap_or(f64::NAN)))
        };
        let mut chart = self.chart(title, Axis::log("latency", format::plain_micros));
        chart.lines = vec![
            line("puts", 0, |it| it.is_put),
            line("gets", 1, |it| !it.is_put && it.range.is_some()),
            line("transactions", 2, |it| it.range.is_none()),
        ];
        let limit_us = self.definition.steady_state.latency.seconds() * 1e6;
        chart.limit = Some((limit_us, "steady state".to_owned()));
        chart.figure()
    }

    fn chart(&self, title: &str, y: Axis) -> LineChart {
        let mut chart = LineChart::new(title, Axis::seconds(), y);
        if self.record.injections.len() <= MAX_MARKS {
            let injected = self.record.injections.iter().filter(|it| it.miss.is_none());
            chart.marks.extend(injected.map(|it| match it.until_s {
                Some(until_s) => Mark::period(it.at_s, until_s, &it.description),
                None => Mark::moment(it.at_s, &it.description),
            }));
        }
        chart
    }

    /// Returns a point for each whole bucket.
    fn points(
        &self,
        is_of: impl Fn(&Sample) -> bool,
        value: impl Fn(&Figures) -> f64,
    ) -> Vec<(f64, f64)> {
        let samples = &self.record.samples;
        let first = |bucket: f64| samples.partition_point(|it| it.start_s < bucket * self.bucket_s);
        let point = |bucket: f64| {
            let within = samples[first(bucket)..first(bucket + 1.0)].iter().filter(|it| is_of(it));
            let figures = Figures::of(within, &self.definition.steady_state);
            ((bucket + 0.5) * self.bucket_s, value(&figures))
        };
        (0..(self.record.load_end_s / self.bucket_s) as u32).map(f64::from).map(point).collect()
    }
}
