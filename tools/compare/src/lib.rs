//! Comparison of the two replication modes, and single runs of the benchmark.
//!
//! Every run of a comparison has its own cluster of real processes, so that no run inherits the log
//! of another. The history of every run is checked, independent of its figures.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "measures real time")]

mod clock;
mod compare;
mod error;
mod key_layout;
mod large_writer;
mod machine;
mod output;
pub mod report;
pub mod results;
mod stolen_time;
pub mod table;
mod trial;

pub use clock::ClockSeen;
pub use compare::{CompareOptions, compare};
pub use error::TrialError;
pub use key_layout::KeyLayout;
pub use machine::machine;
pub use output::{OutputError, check_histories, write_all, write_history_file, write_results};
pub use stolen_time::StolenTime;
pub use trial::{Finished, Outage, Servers, Trial, run_trial};
