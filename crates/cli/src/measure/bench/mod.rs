//! `palisade bench`.

mod command;
mod data;
mod new_cluster;
mod operations;
mod runner;
mod schedule;
mod sql;
mod target;
mod values;
mod workloads;

pub(crate) use command::{Arguments, run};
pub(crate) use values::{BackendArgument, ExecutorArgument, fixed_clock, value_bytes};
