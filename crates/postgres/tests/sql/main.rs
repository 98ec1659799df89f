//! SQL through its protocol, over a database in memory.
//!
//! The recorded answers are those of PostgreSQL 15 in the C locale. With `PALISADE_POSTGRES=PORT`,
//! the ignored tests record them again, and compare more. That server must trust its user
//! `postgres`.
#![allow(clippy::disallowed_methods, clippy::print_stdout, reason = "tests use real sockets")]

mod advisory_locks;
mod answers;
mod copy;
mod drivers;
mod endings;
mod formats;
mod generator;
mod large_tables;
mod protocol;
mod restores;
mod rust_api;
mod storage;
mod support;
mod transactions;
mod views;
