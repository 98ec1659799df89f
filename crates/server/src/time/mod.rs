//! Drives the clock of a node: see `timekeeping`.
//!
//! The clock has a thread and connections of its own, so that no answer waits behind a turn of a
//! shard or behind its messages. The shards read a copy of its state.

mod links;
mod shard_clock;
mod thread;

pub(crate) use links::Link;
pub(crate) use shard_clock::ShardClock;
pub(crate) use thread::{ClockHandle, ClockThread};
