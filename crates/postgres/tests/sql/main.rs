//! SQL through its protocol, over a database in memory.
//!
//! The recorded answers are those of PostgreSQL 15. With `PALISADE_POSTGRES=PORT`, the ignored
//! tests record them again, and compare more. That server must trust its user `postgres`.
#![allow(clippy::disallowed_methods, clippy::print_stdout, reason = "tests use real sockets")]

mod advisory_locks;
mod answers;
mod copy;
mod databases;
mod drivers;
mod endings;
mod executor;
mod formats;
mod generator;
mod hash_sharding;
mod large_tables;
mod pipelines;
mod plans;
mod portals;
mod protocol;
mod query_generator;
mod restores;
mod rewrites;
mod rust_api;
mod scan_programs;
mod sequences;
mod slices;
mod statistics;
mod storage;
mod support;
mod templates;
mod tpch;
mod transactions;
mod type_generator;
mod views;
