//! `palisade bench`.

mod agents;
mod command;
mod data;
mod new_cluster;
mod operations;
mod runner;
mod schedule;
mod sql;
mod target;
mod tpch;
mod values;
mod workloads;
mod ycsb;

pub(crate) use agents::AgentCount;
pub(crate) use command::{Arguments, CLEANUP, run, run_until_signal};
pub(crate) use target::prefix;
pub(crate) use values::{BackendArgument, ExecutorArgument, fixed_clock, value_bytes};
