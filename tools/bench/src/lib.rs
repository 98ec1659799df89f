//! Runs of the benchmark.
//!
//! A [`Trial`] describes a run. A [`Testbed`] measures it on Palisade, and a [`Peer`] on another
//! database. Both use the loops of `palisade_load`, and return a [`results::Run`]. A [`Plan`]
//! chooses the loads of sweeps, [`Rounds`] orders the runs of all commands, and a [`Report`]
//! evaluates them. Beside the data of an application, the rows belong to a [`Dataset`].
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "measures real time")]

mod agent;
mod agents;
mod baseline;
mod clock;
mod cpu_use;
mod dataset;
mod error;
mod faults;
mod key_layout;
mod large_writer;
mod load;
mod machine;
mod node_work;
mod output;
mod peer;
mod plan;
mod repeats;
mod report;
pub mod results;
mod rounds;
mod stolen_time;
mod testbed;
mod tpcc;
mod trial;
mod user;

pub use agent::Agent;
pub use agents::Agents;
pub use clock::ClockSeen;
pub use dataset::Dataset;
pub use error::TrialError;
pub use key_layout::KeyLayout;
pub use machine::machine;
pub use output::{OutputError, check_histories, write_history_file, write_results};
pub use peer::Peer;
pub use plan::{MAX_RATE, Plan, Sweep};
pub use report::{Histograms, Report};
pub use rounds::{Rounds, Turn};
pub use stolen_time::StolenTime;
pub use testbed::{Servers, Testbed, run_trial};
pub use tpcc::Tpcc;
pub use trial::{Finished, Outage, Trial};
