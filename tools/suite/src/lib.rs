//! Sets of benchmarks in interleaved rounds, and their report.
//!
//! ```text
//! Suite ───────────┐               ┌─ report.html
//!                  ├─▶ Recording ──┤
//! benches/versus ──┘               └─ results.json ─▶ Document: the tables of a Markdown page
//! ```
//!
//! - Both files are replaced after each run, so they survive any end of the process.
//! - A run that fails its check, or in which an operation fails, is reported and enters no figure.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "measures real time")]

mod bench_process;
mod cases;
mod document;
mod error;
mod files;
mod recording;
mod report;
mod results;
mod scaling;
mod scaling_report;
mod source;
mod suite;
mod tables;

pub use document::Document;
pub use error::SuiteError;
pub use recording::Recording;
pub use results::{Cell, Group, Modelled, Results, Sample, Scaling, ScalingPoint, TextTable};
pub use scaling::ScalingLimits;
pub use suite::Suite;
