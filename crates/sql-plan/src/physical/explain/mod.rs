//! The output of `EXPLAIN`.
//!
//! ```text
//! Nested Loop Join  (cost=205.00..431.20 rows=5) (actual rows=5 loops=1 requests=3 round trips=3)
//!   ->  Key Lookup using c_pkey on c  (cost=…
//!         Key: c.id = 7
//!   ->  Index Scan using o_customer_idx on o  (cost=…
//!         Key: o.customer = c.id
//! ```
//!
//! Filters and projections are shown as parts of their inputs. A measurement includes the inputs.

mod json;
mod steps;
mod text;

use std::time::Duration;

use super::plan::Plan;
use crate::{catalog::Namespace, syntax::ast::ExplainOptions};

/// What all runs of an operator have taken, with its inputs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Measurement {
    pub runs: u64,
    pub rows: u64,
    /// The rows and index entries that a scan has fetched.
    pub keys_read: u64,
    /// For each run, the time until its first row.
    pub startup: Duration,
    pub total: Duration,
    pub requests: u64,
    pub round_trips: u64,
}

/// The measurements of `EXPLAIN ANALYZE`.
#[derive(Debug, Default)]
pub struct Profile {
    /// By the [ids](super::Operator::id) of the operators.
    pub operators: Vec<Measurement>,
    /// That of the whole statement, also with the checks of its writes.
    pub statement: Measurement,
}

/// Returns the rows of the answer. `profile` is `None` if the plan has not run.
pub fn explain(
    plan: &Plan,
    namespace: &Namespace,
    options: ExplainOptions,
    planning: Duration,
    profile: Option<&Profile>,
) -> Vec<String> {
    let top = steps::of_plan(plan, namespace, options, profile);
    let mut totals = Vec::new();
    if options.has_summary {
        totals.push(("Planning Time", Total::Time(planning)));
        if let Some(Profile { statement, .. }) = profile {
            totals.push(("Execution Time", Total::Time(statement.total)));
            totals.push(("Requests", Total::Count(statement.requests)));
            totals.push(("Round Trips", Total::Count(statement.round_trips)));
        }
    }
    match options.is_json {
        true => vec![json::document(&top, &totals, options)],
        false => text::lines(&top, &totals, options),
    }
}

/// A figure of the whole statement.
enum Total {
    Time(Duration),
    Count(u64),
}

fn milliseconds(time: Duration, runs: u64) -> String {
    format!("{:.3}", time.as_secs_f64() * 1000.0 / runs.max(1) as f64)
}

/// As in PostgreSQL, rows and times are shown for one run.
fn per_run(count: u64, runs: u64) -> u64 {
    (count + runs / 2) / runs.max(1)
}
