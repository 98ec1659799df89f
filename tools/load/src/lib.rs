//! The load generator: closed and open loops of puts, gets and transactions, their latencies, and
//! their history.
//!
//! A closed loop has a fixed number of clients, each of which sends its next operation when its
//! last one is answered. An open loop has a fixed rate: operations fall due on a schedule that does
//! not depend on responses. Their latency counts from the time at which they were due, so that a
//! stall also counts for the operations that it delayed.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "measures real time")]

mod appends;
mod bank;
mod buckets;
mod error;
mod integers;
mod keys;
mod large;
mod load;
mod measure;
mod pacer;
mod session;
mod tpcb;
mod value;
mod workload;

pub use bank::Audit;
pub use buckets::Buckets;
pub use error::LoadError;
pub use integers::preload_integers;
pub use keys::Keys;
pub use large::LargeCommit;
pub use load::{LoadOptions, preload, read_back, run};
pub use measure::{Backlog, Measured, Moment, Percentiles, TimeBucket};
pub use workload::{LargeTransaction, RowUpdate, Workload, Ycsb};
