//! Compares the two replication modes, and answers which to choose, and when.
//!
//! ```text
//! scenario ─▶ plan ─▶ compare ─▶ runs ─▶ row: verdict, theory ─▶ answer ─▶ table, report
//!                        └─▶ probes ─▶ calibration ─▶ model ─▶ theory, projection
//! ```
//!
//! - Each round gives each mode new clusters, so the luck of a cluster counts as noise. In a
//!   running cluster, each mode has its own ranges instead.
//! - The two runs of a scenario are adjacent, and their order alternates from round to round.
//! - A row has a verdict only if the intervals of its two modes part.
//! - The history of every run is checked, independent of its figures.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "measures real time")]

mod answer;
mod calibration;
mod clusters;
mod compare;
mod comparison;
mod error;
mod metric;
mod model;
mod options;
mod output;
mod plan;
mod projection;
pub mod report;
pub mod results;
mod row;
mod running;
#[cfg(test)]
mod sample;
mod scenario;
pub mod table;
mod theory;
mod verdict;

pub use answer::Statement;
pub use calibration::{Calibration, Cost, Costs};
pub use compare::compare;
pub use comparison::Comparison;
pub use metric::Metric;
pub use options::CompareOptions;
pub use output::{write_all, write_comparison};
pub use palisade_bench::{
    ClockSeen, Finished, KeyLayout, Outage, OutputError, Servers, StolenTime, Trial, TrialError,
    check_histories, machine, run_trial, write_history_file, write_results,
};
pub use plan::RUNNING_PHASES;
pub use projection::Projection;
pub use row::Row;
pub use running::RunningCluster;
pub use table::verdict_table;
pub use theory::{Agreement, Expected, Prediction};
pub use verdict::{Contrast, Verdict};
