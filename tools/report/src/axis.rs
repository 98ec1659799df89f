//! The description of an axis.

use crate::{format, scale::Scale, svg};

/// The most labels below a chart. More would touch each other on a phone.
const MAX_LABELS: usize = 6;

/// An axis, whose ends follow from the values of its chart.
#[derive(Clone, Debug)]
pub struct Axis {
    pub(crate) label: String,
    pub(crate) tick: fn(f64) -> String,
    kind: Kind,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Linear,
    Log,
    Time,
}

impl Axis {
    /// Returns an axis that begins at zero. `tick` formats a value in about eight characters.
    pub fn linear(label: impl Into<String>, tick: fn(f64) -> String) -> Self {
        Self { label: label.into(), tick, kind: Kind::Linear }
    }

    /// Returns a logarithmic axis of whole decades. It shows only values above zero.
    pub fn log(label: impl Into<String>, tick: fn(f64) -> String) -> Self {
        Self { label: label.into(), tick, kind: Kind::Log }
    }

    /// Returns the axis of a timeline in seconds, which ends with its last value.
    pub fn seconds() -> Self {
        Self { label: "seconds".to_owned(), tick: format::plain, kind: Kind::Time }
    }

    pub(crate) fn scale(&self, values: impl Iterator<Item = f64>) -> Scale {
        match self.kind {
            Kind::Linear => Scale::from_zero(values),
            Kind::Log => Scale::decades(values),
            Kind::Time => Scale::up_to(values),
        }
    }

    /// Renders the axis horizontally at height `y`. Its labels take [`svg::AXIS_HEIGHT`] below it.
    pub(crate) fn horizontal(&self, scale: &Scale, y: f64) -> String {
        let mut markup = svg::line("axis", (0.0, y), (1.0, y));
        let step = scale.ticks().len().div_ceil(MAX_LABELS).max(1);
        for &tick in scale.ticks().iter().step_by(step) {
            let Some(x) = scale.at(tick) else { continue };
            markup += &svg::line("axis", (x, y), (x, y + 5.0));
            markup += &svg::text("", (x, y + 19.0), &(self.tick)(tick));
        }
        markup
    }
}
