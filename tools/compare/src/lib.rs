//! Comparison of the two replication modes, and single runs of the benchmark.
//!
//! Every run of a comparison has its own cluster of real processes, so that no run inherits the log
//! of another. The history of every run is checked, independent of its figures.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "measures real time")]

mod compare;
mod output;
pub mod report;
pub mod results;
pub mod table;

pub use compare::{CompareOptions, compare};
pub use output::write_all;
pub use palisade_bench::{
    ClockSeen, Finished, KeyLayout, Outage, OutputError, Servers, StolenTime, Trial, TrialError,
    check_histories, machine, run_trial, write_history_file, write_results,
};
