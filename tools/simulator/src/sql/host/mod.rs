//! What SQL needs of a machine: an executor, clocks, randomness, and the driver of its client.

mod machine;
mod process;

pub(super) use machine::Machine;
pub(super) use process::Process;
