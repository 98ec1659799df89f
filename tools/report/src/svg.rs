//! The SVG elements of the charts.
//!
//! A picture stretches to the width of the page, while texts and markers keep their size. The style
//! sheet sets the colors, so that they follow the reader's light or dark setting.

use crate::html::{element, escape};

/// A fraction of the picture's width, and pixels from its top.
pub(crate) type Position = (f64, f64);

/// Pixels that the labels of a horizontal axis take.
pub(crate) const AXIS_HEIGHT: f64 = 24.0;

/// Number of colors in the style sheet.
const COLORS: usize = 7;

/// Series differ in shape as well as in color.
const SHAPES: [&str; 4] = [
    "M-4 0a4 4 0 0 0 8 0a4 4 0 0 0-8 0",
    "M-4-4h8v8h-8z",
    "M0-5 5 4H-5z",
    "M0-5.5 5.5 0 0 5.5-5.5 0z",
];

/// The style of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stroke {
    /// A continuous line.
    Solid,
    /// A dashed line.
    Dashed,
    /// In the background, without markers, and not in the legend.
    Faint,
}

/// Renders a whole picture, with a label for screen readers.
pub(crate) fn picture(height: f64, label: &str, markup: &str) -> String {
    let label = escape(label);
    format!(r#"<svg width="100%" height="{height}" role="img" aria-label="{label}">{markup}</svg>"#)
}

/// Renders a picture with its style sheet, and with room for labels at its left.
pub(crate) fn file(height: f64, markup: &str) -> String {
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="820" height="{height}"
style="background: var(--back); font-family: sans-serif"><style>{}</style>
<svg x="300" width="490">{markup}</svg></svg>
"#,
        include_str!("style.css")
    )
}

/// Gives the lines and markers in `markup` the color and the stroke of a series.
pub(crate) fn series(color: usize, stroke: Stroke, markup: &str) -> String {
    let stroke = match stroke {
        Stroke::Solid => "solid",
        Stroke::Dashed => "dashed",
        Stroke::Faint => "faint",
    };
    format!(r#"<g class="c{} {stroke}">{markup}</g>"#, color % COLORS)
}

pub(crate) fn line(class: &str, (x1, y1): Position, (x2, y2): Position) -> String {
    let (x1, x2) = (percent(x1), percent(x2));
    format!(r#"<line class="{class}" x1="{x1}" y1="{y1:.1}" x2="{x2}" y2="{y2:.1}"/>"#)
}

/// Renders a shaded area from its top left to its bottom right corner.
pub(crate) fn shade((left, top): Position, (right, bottom): Position) -> String {
    let (x, width, height) = (percent(left), percent((right - left).max(0.0)), bottom - top);
    format!(r#"<rect class="shade" x="{x}" y="{top}" width="{width}" height="{height}"/>"#)
}

pub(crate) fn polyline(points: impl Iterator<Item = Position>) -> String {
    let points: String = points.map(|(x, y)| format!("{:.1},{y:.1} ", x * 1e3)).collect();
    // Points cannot be percentages, so an inner picture stretches them.
    let frame = r#"viewBox="0 0 1000 100" height="100" preserveAspectRatio="none""#;
    format!(r#"<svg {frame}><polyline points="{points}"/></svg>"#)
}

pub(crate) fn text(class: &str, (x, y): Position, text: &str) -> String {
    format!(r#"<text class="{class}" x="{}" y="{y:.1}">{}</text>"#, percent(x), escape(text))
}

pub(crate) fn marker(color: usize, (x, y): Position) -> String {
    let (x, shape) = (percent(x), SHAPES[color % SHAPES.len()]);
    format!(r#"<svg x="{x}" y="{y:.1}"><path d="{shape}"/></svg>"#)
}

/// Renders a list that names each series once, beside a sample of its line.
pub(crate) fn legend<'a>(entries: impl Iterator<Item = (usize, Stroke, &'a str)>) -> String {
    let mut items = Vec::new();
    for (color, stroke, label) in entries.filter(|entry| !entry.2.is_empty()) {
        let sample = line("sample", (0.0, 6.0), (1.0, 6.0)) + &marker(color, (0.5, 6.0));
        let (sample, label) = (series(color, stroke, &sample), element("span", "", label));
        let item = format!(r#"<li><svg width="32" height="12">{sample}</svg>{label}</li>"#);
        if !items.contains(&item) {
            items.push(item);
        }
    }
    format!(r#"<ul class="legend">{}</ul>"#, items.concat())
}

fn percent(fraction: f64) -> String {
    format!("{:.2}%", fraction * 100.0)
}
