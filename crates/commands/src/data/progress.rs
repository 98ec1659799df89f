//! The progress of an import or an export, on standard error.

use std::{
    fmt,
    time::{Duration, Instant},
};

use indicatif::{HumanBytes, ProgressBar, ProgressFinish, ProgressStyle};
use serde_json::{Value, json};

use crate::output::print_error;

/// Interval between two lines, if standard error is no terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Progress {
    bar: ProgressBar,
    rows: usize,
    /// Size of their keys and values.
    bytes: usize,
    logged_at: Instant,
}

impl Progress {
    /// Shows a bar if the size of the input is known, and otherwise only the counts.
    pub(super) fn new(input_bytes: Option<u64>) -> Self {
        let (bar, template) = match input_bytes {
            Some(bytes) => (ProgressBar::new(bytes), "{bar:24} {percent}%, {eta} left: {msg}"),
            None => (ProgressBar::no_length(), "{spinner} {msg}"),
        };
        let style = ProgressStyle::with_template(template).expect("the templates are valid");
        let bar = bar.with_style(style).with_finish(ProgressFinish::AndClear);
        Self { bar, rows: 0, bytes: 0, logged_at: Instant::now() }
    }

    /// Returns the bar, whose position counts bytes of the input.
    pub(super) fn bar(&self) -> &ProgressBar {
        &self.bar
    }

    pub(super) fn rows(&self) -> usize {
        self.rows
    }

    pub(super) fn add(&mut self, rows: usize, bytes: usize) {
        self.rows += rows;
        self.bytes += bytes;
        self.bar.set_message(self.to_string());
        if self.bar.is_hidden() && self.logged_at.elapsed() >= LOG_INTERVAL {
            self.logged_at = Instant::now();
            print_error(format_args!("so far {self}"));
        }
    }

    pub(super) fn to_json(&self) -> Value {
        let seconds = self.bar.elapsed().as_secs_f64();
        json!({ "rows": self.rows, "bytes": self.bytes, "seconds": seconds })
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = if self.rows == 1 { "row" } else { "rows" };
        let (size, seconds) = (HumanBytes(self.bytes as u64), self.bar.elapsed().as_secs_f64());
        write!(f, "{} {noun} ({size}) in {seconds:.1} s", self.rows)
    }
}
