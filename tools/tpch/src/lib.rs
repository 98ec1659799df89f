//! A workload derived from TPC-H. Its results are no audited TPC results.
//!
//! The crate `tpchgen` has the rows and the texts of the queries. One scale gives every server the
//! same rows, so their answers can be compared by their checksums. `docs/testing/tpch.md` lists the
//! deviations from the specification.
//!
//! ```no_run
//! use palisade_tpch::Dataset;
//!
//! # async fn example() -> Result<(), palisade_load::Cause> {
//! let dataset = Dataset::create("postgres://postgres@127.0.0.1:7900/postgres").await?;
//! dataset.load(0.05).await?;
//! println!("query 6 takes {} ms", dataset.measure(6, 3).await?.least_ms());
//! dataset.remove().await?;
//! # Ok(()) }
//! ```
#![allow(clippy::disallowed_methods, reason = "measures real time")]

mod dataset;
mod queries;
mod tables;

pub use dataset::{Dataset, Measured};
pub use queries::{QUERIES, query};
pub use tables::{Chunk, MIN_SCALE, TABLES, chunks};
