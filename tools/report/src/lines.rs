//! Charts of lines: timelines, and one figure against another.

use crate::{
    axis::Axis,
    html::{Figure, element},
    scale::Scale,
    statistics::{Estimate, Interval},
    svg::{self, Position, Stroke},
};

const TOP: f64 = 18.0;
const BOTTOM: f64 = 220.0;

/// Number of markers along a line: enough to identify it, few enough not to cover it.
const MARKERS: usize = 10;

/// A chart of lines, with error bars, marked moments and shaded periods.
#[derive(Clone, Debug)]
pub struct LineChart {
    title: String,
    x: Axis,
    y: Axis,
    /// The lines, in the order of the legend.
    pub lines: Vec<Line>,
    /// The marks. Each has a number in the picture, and its label below it.
    pub marks: Vec<Mark>,
    /// A value of the vertical axis that gets a dashed rule, such as a latency limit, and its name.
    pub limit: Option<(f64, String)>,
}

/// One line of a chart. It is interrupted at a point that an axis cannot show.
#[derive(Clone, Debug)]
pub struct Line {
    label: String,
    color: usize,
    stroke: Stroke,
    points: Vec<Point>,
}

/// A point of a line. A pair `(x, y)` converts to one without an error bar.
#[derive(Clone, Copy, Debug)]
pub struct Point {
    x: f64,
    y: f64,
    interval: Option<Interval>,
}

/// A moment or a period on the horizontal axis.
#[derive(Clone, Debug, PartialEq)]
pub struct Mark {
    from: f64,
    until: Option<f64>,
    label: String,
}

impl LineChart {
    /// Returns a chart without lines.
    pub fn new(title: impl Into<String>, x: Axis, y: Axis) -> Self {
        Self { title: title.into(), x, y, lines: Vec::new(), marks: Vec::new(), limit: None }
    }

    /// Renders the chart.
    pub fn figure(&self) -> Figure {
        let named = self.lines.iter().filter(|line| line.stroke != Stroke::Faint);
        let mut markup = svg::legend(named.map(|it| (it.color, it.stroke, it.label.as_str())));
        markup += &element("div", "y-label", &self.y.label);
        markup += &format!(r#"<div class="plot">{}</div>"#, self.picture());
        markup += &element("div", "x-label", &self.x.label);
        let marks =
            self.marks.iter().zip(1..).map(|(it, number)| format!("{number}: {}", it.label));
        let limit = self.limit.iter().map(|(_, name)| format!("horizontal rule: {name}"));
        let notes: String = marks.chain(limit).map(|note| element("li", "", &note)).collect();
        Figure::new(&self.title, &format!(r#"{markup}<ul class="legend">{notes}</ul>"#))
    }

    fn picture(&self) -> String {
        let (x, y) = self.scales();
        let mut markup = self.x.horizontal(&x, BOTTOM);
        for &tick in y.ticks() {
            let Some(height) = height_of(&y, tick) else { continue };
            markup += &svg::line("grid", (0.0, height), (1.0, height));
            markup += &svg::text("left", (0.0, height + 4.0), &(self.y.tick)(tick));
        }
        markup.extend(self.marks.iter().zip(1..).filter_map(|(mark, number)| mark.svg(&x, number)));
        if let Some(height) = self.limit.as_ref().and_then(|(value, _)| height_of(&y, *value)) {
            markup += &svg::line("mark", (0.0, height), (1.0, height));
        }
        // Later elements cover earlier ones, so faint lines come first.
        let mut lines: Vec<&Line> = self.lines.iter().collect();
        lines.sort_by_key(|line| line.stroke != Stroke::Faint);
        markup.extend(lines.iter().map(|line| line.svg(&x, &y)));
        if self.points().all(|point| point.position(&x, &y).is_none()) {
            markup += &svg::text("", (0.5, TOP.midpoint(BOTTOM)), "nothing was measured");
        }
        svg::picture(BOTTOM + svg::AXIS_HEIGHT, &self.title, &markup)
    }

    fn scales(&self) -> (Scale, Scale) {
        let marks = self.marks.iter().map(|mark| mark.until.unwrap_or(mark.from));
        let values = self.points().flat_map(|point| Scale::room_for(point.y, point.interval));
        (
            self.x.scale(self.points().map(|point| point.x).chain(marks)),
            self.y.scale(values.chain(self.limit.iter().map(|(value, _)| *value))),
        )
    }

    fn points(&self) -> impl Iterator<Item = &Point> {
        self.lines.iter().flat_map(|line| &line.points)
    }
}

impl Line {
    /// Returns a solid line. `color` is any number, and selects both the color and the marker.
    pub fn new(
        label: impl Into<String>,
        color: usize,
        points: impl IntoIterator<Item = impl Into<Point>>,
    ) -> Self {
        let points = points.into_iter().map(Into::into).collect();
        Self { label: label.into(), color, stroke: Stroke::Solid, points }
    }

    /// Returns the line with another stroke.
    pub fn stroke(self, stroke: Stroke) -> Self {
        Self { stroke, ..self }
    }

    fn svg(&self, x: &Scale, y: &Scale) -> String {
        let placed: Vec<_> = self.points.iter().map(|point| point.position(x, y)).collect();
        let every = (placed.len() / MARKERS).max(1);
        let mut markup: String = self.points.iter().filter_map(|it| it.error_bar(x, y)).collect();
        for piece in placed.split(Option::is_none) {
            let points = piece.iter().flatten().copied();
            if piece.len() > 1 {
                markup += &svg::polyline(points.clone());
            }
            if self.stroke != Stroke::Faint {
                // Neighboring colors mark different points, so that both show where lines coincide.
                let first = (self.color % 2 * every / 2).min(piece.len() / 2);
                let marked = points.skip(first).step_by(every);
                markup.extend(marked.map(|point| svg::marker(self.color, point)));
            }
        }
        svg::series(self.color, self.stroke, &markup)
    }
}

impl Point {
    /// Returns a point with the confidence interval of `y` as its error bar.
    pub fn estimated(x: f64, y: Estimate) -> Self {
        Self { x, y: y.mean, interval: y.interval }
    }

    fn position(&self, x: &Scale, y: &Scale) -> Option<Position> {
        Some((x.at(self.x)?, height_of(y, self.y)?))
    }

    fn error_bar(&self, x: &Scale, y: &Scale) -> Option<String> {
        let (across, Interval { low, high }) = (x.at(self.x)?, self.interval?);
        let bottom = height_of(y, low).unwrap_or(BOTTOM);
        Some(svg::line("error", (across, bottom), (across, height_of(y, high)?)))
    }
}

impl From<(f64, f64)> for Point {
    fn from((x, y): (f64, f64)) -> Self {
        Self { x, y, interval: None }
    }
}

impl Mark {
    /// Returns a vertical line.
    pub fn moment(at: f64, label: impl Into<String>) -> Self {
        Self { from: at, until: None, label: label.into() }
    }

    /// Returns a shaded period.
    pub fn period(from: f64, until: f64, label: impl Into<String>) -> Self {
        Self { from, until: Some(until), label: label.into() }
    }

    fn svg(&self, x: &Scale, number: u32) -> Option<String> {
        let from = x.at(self.from)?;
        let mut markup = svg::line("mark", (from, TOP), (from, BOTTOM));
        if let Some(until) = self.until.and_then(|until| x.at(until)) {
            markup += &svg::shade((from, TOP), (until, BOTTOM));
        }
        // Successive marks may be at the same moment, so their numbers take turns on three rows.
        let height = TOP - 5.0 + 14.0 * f64::from((number - 1) % 3);
        Some(markup + &svg::text("mark-label", (from, height), &number.to_string()))
    }
}

fn height_of(scale: &Scale, value: f64) -> Option<f64> {
    Some(BOTTOM - scale.at(value)? * (BOTTOM - TOP))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::plain;

    fn chart(y: Axis, points: &[impl Into<Point> + Copy]) -> String {
        let mut chart = LineChart::new("chart", Axis::seconds(), y);
        chart.lines.push(Line::new("raft", 0, points.iter().copied()));
        chart.marks.push(Mark::period(1.0, 2.0, "node 2 killed"));
        chart.figure().0
    }

    #[test]
    fn chart_never_draws_non_finite_values() {
        let inputs: [&[(f64, f64)]; 4] = [
            &[],
            &[(0.0, 0.0)],
            &[(f64::NAN, 1.0), (1.0, f64::NAN), (2.0, f64::INFINITY)],
            &[(0.0, 1.0), (1.0, 0.0), (2.0, -3.0), (3.0, 1e12)],
        ];
        for input in inputs {
            let both = chart(Axis::linear("", plain), input) + &chart(Axis::log("", plain), input);
            assert!(!both.contains("NaN") && !both.contains("inf"), "{input:?}: {both}");
        }
        assert!(chart(Axis::log("", plain), &[(0.0, 0.0)]).contains("nothing was measured"));
    }

    #[test]
    fn line_is_interrupted_at_zero_on_log_scale() {
        let points = [(0.0, 1.0), (1.0, 2.0), (2.0, 0.0), (3.0, 1.0), (4.0, 2.0)];
        assert_eq!(chart(Axis::log("", plain), &points).matches("<polyline").count(), 2);
        assert_eq!(chart(Axis::linear("", plain), &points).matches("<polyline").count(), 1);
    }

    #[test]
    fn error_bars_and_periods_lie_at_their_values() {
        let point = Point { x: 4.0, y: 7.0, interval: Some(Interval { low: 5.0, high: 10.0 }) };
        let markup = chart(Axis::linear("", plain), &[point]);
        assert!(markup.contains(r#""error" x1="100.00%" y1="119.0" x2="100.00%" y2="18.0""#));
        assert!(markup.contains(r#""shade" x="25.00%" y="18" width="25.00%""#));
        assert!(markup.contains("<li>1: node 2 killed</li>"));
    }
}
