//! The load generator: closed and open loops, their latencies, and their history.
//!
//! ```text
//! drive ── threads, loops, latencies
//!   └─ Scenario ── the operations of each client
//!        ├─ StoreLoad ── puts, gets, YCSB, transfers and TPC-B on any Store
//!        └─ PalisadeLoad ── those, the workloads of Palisade alone, histories and watches
//! ```
//!
//! A closed loop has a fixed number of clients, each of which sends its next operation when its
//! last one is answered. An open loop has a fixed rate: operations fall due on a schedule that does
//! not depend on responses. Their latency counts from the time at which they were due, so that a
//! stall also counts for the operations that it delayed.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "measures real time")]
#![allow(async_fn_in_trait, reason = "no future leaves its thread, so none needs `Send`")]

mod appends;
mod bank;
mod buckets;
mod chooser;
mod connector;
mod distribution;
mod driver;
mod error;
mod integers;
mod keys;
mod large;
mod load;
mod mix;
mod palisade_load;
mod palisade_store;
mod preload;
mod stop;
mod store;
mod store_load;
mod store_session;
mod tpcb;
mod value;
mod watchers;
mod workload;
mod ycsb;
mod ycsb_properties;

pub use bank::Audit;
pub use buckets::Buckets;
pub use connector::Connector;
pub use distribution::Distribution;
pub use driver::{
    Backlog, Kind, Latencies, Measured, Moment, OnMoment, Outcome, Percentiles, Progress, Scenario,
    Schedule, Session, TimeBucket, drive,
};
pub use error::{Cause, LoadError};
pub use keys::Keys;
pub use large::LargeCommit;
pub use load::{LoadOptions, run, run_until};
pub use mix::{Mix, Tuning};
pub use palisade_load::PalisadeLoad;
pub use palisade_store::PalisadeStore;
pub use preload::{delete_inserted, fill, preload, preload_until, read_back};
pub use stop::Stop;
pub use store::{Database, Store};
pub use store_load::StoreLoad;
pub use workload::{LargeTransaction, RowUpdate, Workload, Ycsb};
pub use ycsb_properties::{CoreWorkload, Properties};
