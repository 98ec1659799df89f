//! `EXPLAIN` as JSON. A field that PostgreSQL has too has its name.

use palisade_sql_values::json::quote;

use super::{
    Measurement, Total, milliseconds, per_run,
    steps::{Detail, Step},
};
use crate::{physical::Estimate, syntax::ast::ExplainOptions};

/// Deeper objects are not indented further, so that the text stays linear in the plan.
const MAX_INDENTED_DEPTH: usize = 64;

pub(super) fn document(top: &Step, totals: &[(&str, Total)], options: ExplainOptions) -> String {
    let mut writer = Writer { text: String::new(), depth: 0, is_first: true, options };
    writer.open('[');
    writer.begin_item();
    writer.open('{');
    writer.field("Plan", "");
    writer.step(top);
    for (name, total) in totals {
        match total {
            Total::Time(time) => writer.field(name, milliseconds(*time, 1)),
            Total::Count(count) => writer.field(name, count),
        }
    }
    writer.close('}');
    writer.close(']');
    writer.text
}

struct Writer {
    text: String,
    depth: usize,
    /// True until the open object or array has an item.
    is_first: bool,
    options: ExplainOptions,
}

impl Writer {
    fn step(&mut self, step: &Step) {
        self.open('{');
        self.field("Node Type", quote(&step.kind));
        if let Some(name) = &step.name {
            self.field("Subplan Name", quote(name));
        }
        step.properties.iter().for_each(|(name, value)| self.field(name, quote(value)));
        if self.options.has_costs {
            self.estimate(step.estimate);
        }
        if let Some(measurement) = step.measurement {
            self.measurement(measurement);
        }
        for (name, detail) in &step.details {
            match detail {
                Detail::Text(text) => self.field(name, quote(text)),
                Detail::Count(count) => self.field(name, count),
            }
        }
        if !step.inputs.is_empty() {
            self.field("Plans", "");
            self.open('[');
            for input in &step.inputs {
                self.begin_item();
                self.step(input);
            }
            self.close(']');
        }
        self.close('}');
    }

    fn estimate(&mut self, Estimate { rows, startup, total, once }: Estimate) {
        self.field("Startup Cost", format_args!("{:.2}", once + startup));
        self.field("Total Cost", format_args!("{:.2}", once + total));
        self.field("Plan Rows", format_args!("{rows:.0}"));
    }

    fn measurement(&mut self, measurement: Measurement) {
        let Measurement { runs, rows, startup, total, requests, round_trips, .. } = measurement;
        if self.options.has_timing {
            self.field("Actual Startup Time", milliseconds(startup, runs));
            self.field("Actual Total Time", milliseconds(total, runs));
        }
        self.field("Actual Rows", per_run(rows, runs));
        self.field("Actual Loops", runs);
        self.field("Requests", requests);
        self.field("Round Trips", round_trips);
    }

    fn field(&mut self, name: &str, value: impl std::fmt::Display) {
        self.begin_item();
        self.text += &format!("\"{name}\": {value}");
    }

    fn begin_item(&mut self) {
        if !self.is_first {
            self.text.push(',');
        }
        self.new_line();
    }

    fn open(&mut self, bracket: char) {
        self.text.push(bracket);
        (self.depth, self.is_first) = (self.depth + 1, true);
    }

    fn close(&mut self, bracket: char) {
        self.depth -= 1;
        self.new_line();
        self.text.push(bracket);
    }

    fn new_line(&mut self) {
        self.text.push('\n');
        self.text += &"  ".repeat(self.depth.min(MAX_INDENTED_DEPTH));
        self.is_first = false;
    }
}
