//! Charts of named values with their error bars, one below the other.

use std::collections::BTreeMap;

use crate::{
    axis::Axis,
    html::{Figure, element},
    scale::Scale,
    statistics::Interval,
    svg::{self, Stroke},
};

/// Height of the track of one dot, in pixels.
const TRACK: f64 = 20.0;

/// A chart of rows of dots along one horizontal axis.
#[derive(Clone, Debug)]
pub struct DotChart {
    title: String,
    axis: Axis,
    format: fn(f64) -> String,
    /// The rows, from top to bottom.
    pub rows: Vec<DotRow>,
    /// A value that gets a dashed rule, such as the ratio 1.
    pub reference: Option<f64>,
}

/// The dots that are compared with each other, under one label.
#[derive(Clone, Debug)]
pub struct DotRow {
    label: String,
    dots: Vec<Dot>,
}

/// One value of a series.
#[derive(Clone, Debug)]
pub struct Dot {
    series: String,
    color: usize,
    value: f64,
    interval: Option<Interval>,
}

impl DotChart {
    /// Returns a chart without rows. `format` gives the text beside each dot.
    pub fn new(title: impl Into<String>, axis: Axis, format: fn(f64) -> String) -> Self {
        Self { title: title.into(), axis, format, rows: Vec::new(), reference: None }
    }

    /// Renders the chart.
    pub fn figure(&self) -> Figure {
        let dots = || self.rows.iter().flat_map(|row| &row.dots);
        let values = dots().flat_map(|dot| Scale::room_for(dot.value, dot.interval));
        let scale = self.axis.scale(values.chain(self.reference));
        let mut grid = String::new();
        for row in &self.rows {
            grid += &element("div", "row-label", &row.label);
            for dot in &row.dots {
                grid += &self.track(&scale, dot);
                grid += &element("div", "number", &(self.format)(dot.value));
            }
        }
        grid += &svg::picture(svg::AXIS_HEIGHT, "axis", &self.axis.horizontal(&scale, 1.0));
        let legend = svg::legend(dots().map(|it| (it.color, Stroke::Solid, it.series.as_str())));
        let label = element("div", "x-label", &self.axis.label);
        Figure::new(&self.title, &format!(r#"{legend}<div class="dots">{grid}</div>{label}"#))
    }

    /// Renders the chart as a file of its own. The dots of a row share one track.
    pub fn svg(&self) -> String {
        let dots = || self.rows.iter().flat_map(|row| &row.dots);
        let scale = self.axis.scale(dots().map(|dot| dot.value).chain(self.reference));
        let (top, bottom) = (3.0 * TRACK, (3 + self.rows.len()) as f64 * TRACK);
        let rule = |class, value| scale.at(value).map(|x| svg::line(class, (x, top), (x, bottom)));
        let mark =
            |dot: &Dot, at| svg::series(dot.color, Stroke::Solid, &svg::marker(dot.color, at));
        let mut markup = svg::text("mark-label", (0.5, TRACK), &self.title)
            + &self.axis.horizontal(&scale, bottom);
        markup.extend(scale.ticks().iter().filter_map(|it| rule("grid", *it)));
        markup.extend(self.reference.and_then(|value| rule("mark", value)));
        let series = BTreeMap::from_iter(dots().map(|dot| (dot.color, dot)));
        for (dot, number) in series.values().zip(1..) {
            let (x, y) = (f64::from(number) / (series.len() + 1) as f64, 2.0 * TRACK);
            markup.extend([svg::text("left", (x, y + 4.0), &dot.series), mark(dot, (x, y))]);
        }
        for (row, number) in self.rows.iter().zip(0..) {
            let y = top + (f64::from(number) + 0.5) * TRACK;
            markup.extend([
                svg::text("left", (0.0, y + 4.0), &row.label),
                svg::line("grid", (0.0, y), (1.0, y)),
            ]);
            markup
                .extend(row.dots.iter().filter_map(|it| Some(mark(it, (scale.at(it.value)?, y)))));
        }
        svg::file(bottom + svg::AXIS_HEIGHT, &markup)
    }

    fn track(&self, scale: &Scale, dot: &Dot) -> String {
        let rule = |class, value| scale.at(value).map(|x| svg::line(class, (x, 0.0), (x, TRACK)));
        let mut markup: String = scale.ticks().iter().filter_map(|it| rule("grid", *it)).collect();
        markup.extend(self.reference.and_then(|value| rule("mark", value)));
        markup.extend(dot.svg(scale));
        svg::picture(TRACK, &dot.series, &markup)
    }
}

impl DotRow {
    /// Returns a row. Each dot has a track of its own, so that error bars never cover each other.
    pub fn new(label: impl Into<String>, dots: impl IntoIterator<Item = Dot>) -> Self {
        Self { label: label.into(), dots: dots.into_iter().collect() }
    }
}

impl Dot {
    /// Returns a dot with `interval` as its error bar. The legend names `series` unless it is
    /// empty. `color` is any number, and selects both the color and the marker.
    pub fn new(
        series: impl Into<String>,
        color: usize,
        value: f64,
        interval: Option<Interval>,
    ) -> Self {
        Self { series: series.into(), color, value, interval }
    }

    fn svg(&self, scale: &Scale) -> Option<String> {
        let middle = TRACK / 2.0;
        let end = |value| (scale.at(value).unwrap_or(0.0), middle);
        let bar = self.interval.map(|it| svg::line("error", end(it.low), end(it.high)));
        let marker = svg::marker(self.color, (scale.at(self.value)?, middle));
        Some(svg::series(self.color, Stroke::Solid, &(bar.unwrap_or_default() + &marker)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::{micros, plain_micros};

    #[test]
    fn dots_show_their_values_and_each_series_is_named_once() {
        let mut chart = DotChart::new("latency", Axis::log("", plain_micros), micros);
        for us in [1230.0, 0.0, f64::NAN] {
            chart.rows.push(DotRow::new("p99", [Dot::new("raft", 0, us, None)]));
        }
        let markup = chart.figure().0;
        assert!(markup.contains("1.23 ms") && !markup.contains("NaN"), "{markup}");
        assert_eq!(markup.matches("<span>raft</span>").count(), 1);
    }
}
