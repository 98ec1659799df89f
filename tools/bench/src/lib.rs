//! Runs of the benchmark.
//!
//! A [`Trial`] describes a run. A [`Testbed`] measures it on Palisade, and a [`Peer`] on another
//! database. Both use the loops of `palisade_load`, and return a [`results::Run`].
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "measures real time")]

mod clock;
mod cpu_use;
mod disturbances;
mod error;
mod key_layout;
mod large_writer;
mod load;
mod machine;
mod node_work;
mod output;
mod peer;
pub mod results;
mod stolen_time;
mod testbed;
mod trial;

pub use clock::ClockSeen;
pub use error::TrialError;
pub use key_layout::KeyLayout;
pub use machine::machine;
pub use output::{OutputError, check_histories, write_history_file, write_results};
pub use peer::Peer;
pub use stolen_time::StolenTime;
pub use testbed::{Servers, Testbed, run_trial};
pub use trial::{Finished, Outage, Trial};
