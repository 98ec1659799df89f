//! `EXPLAIN` as lines of text.

use std::fmt::Write;

use super::{
    Measurement, Total, milliseconds, per_run,
    steps::{Detail, Step},
};
use crate::{physical::Estimate, syntax::ast::ExplainOptions};

pub(super) fn lines(top: &Step, totals: &[(&str, Total)], options: ExplainOptions) -> Vec<String> {
    let mut lines = Vec::new();
    add_step(top, "", options, &mut lines);
    lines.extend(totals.iter().map(|(name, total)| match total {
        Total::Time(time) => format!("{name}: {} ms", milliseconds(*time, 1)),
        Total::Count(count) => format!("{name}: {count}"),
    }));
    lines
}

/// `prefix` begins the first line. The others are indented by its length.
fn add_step(step: &Step, prefix: &str, options: ExplainOptions, lines: &mut Vec<String>) {
    lines.push(format!("{prefix}{}{}", step.title, figures(step, options)));
    let indent = " ".repeat(prefix.len());
    lines.extend(step.details.iter().map(|(name, detail)| match detail {
        Detail::Text(text) => format!("{indent}  {name}: {text}"),
        Detail::Count(count) => format!("{indent}  {name}: {count}"),
    }));
    for input in &step.inputs {
        lines.extend(input.name.clone());
        add_step(input, &format!("{indent}  ->  "), options, lines);
    }
}

fn figures(step: &Step, options: ExplainOptions) -> String {
    let mut text = String::new();
    if options.has_costs {
        let Estimate { rows, startup, total, once } = step.estimate;
        _ = write!(text, "  (cost={:.2}..{:.2} rows={rows:.0})", once + startup, once + total);
    }
    match step.measurement {
        None => {}
        Some(Measurement { runs: 0, .. }) => text += " (never executed)",
        Some(Measurement { runs, rows, startup, total, requests, round_trips, .. }) => {
            text += " (actual ";
            if options.has_timing {
                _ = write!(
                    text,
                    "time={}..{} ",
                    milliseconds(startup, runs),
                    milliseconds(total, runs)
                );
            }
            let rows = per_run(rows, runs);
            _ = write!(
                text,
                "rows={rows} loops={runs} requests={requests} round trips={round_trips})"
            );
        }
    }
    text
}
