//! Chaos experiments: a new local cluster under load, timed faults, and a verdict on a hypothesis.
//!
//! ```text
//!               ┌─▶ Nemesis ──▶ injections ─┐
//! Experiment ───┼─▶ load ─────▶ histories ──┼─▶ Verdict ─▶ Report: text, JSON, HTML
//!               └─▶ observer ─▶ events ─────┘
//! ```
//!
//! - An experiment names no address, process or path. It acts only on the nodes that it starts.
//! - An invalid experiment starts nothing.
//! - A hypothesis does not hold if a fault had no effect, or if the steady state never existed.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use palisade_chaos::{Experiment, RunOptions, run, shipped};
//!
//! let experiment = Experiment::parse(shipped("kill-leader").unwrap())?;
//! let options = RunOptions { program: "palisade".into(), data_dir: None, out: "out".into() };
//! let report = run(&experiment, &options, &|event| println!("{event}")).await?;
//! assert!(report.verdict.holds);
//! # Ok(()) }
//! ```
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "drives real processes")]

mod error;
mod experiment;
mod observer;
mod output;
mod random;
mod report;
mod run;
mod shipped;
mod verdict;

pub use error::{ChaosError, InvalidExperiment};
pub use experiment::Experiment;
pub use random::{FaultClass, Random};
pub use report::Report;
pub use run::{RunOptions, run};
pub use shipped::{SHIPPED, shipped};
pub use verdict::Verdict;
