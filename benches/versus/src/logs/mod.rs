//! Durable commits of 256-byte records: Palisade's log, the crate `raft-engine`, and a bare loop of
//! direct writes.
//!
//! There are two kinds of concurrent writers. Threads that block are the kind that raft-engine
//! supports. For them, all logs but raft-engine, which has its own, use the same group commit
//! (`group_commit.rs`), so that only the logs differ. Tasks of one executor are the kind with which
//! a shard uses its log.

mod bare;
mod commits;
pub(crate) mod cost;
pub(crate) mod direct_file;
mod engine;
mod group_commit;
mod palisade;
mod recovery;
mod tasks;

use std::{path::Path, time::Duration};

use clap::Args;

/// The payload of every record.
const PAYLOAD: [u8; 256] = [7; 256];

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Measurements of each log; medians are reported
    #[arg(long, default_value_t = 15)]
    rounds: u32,
    /// Concurrent writers
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64])]
    writers: Vec<usize>,
    /// Milliseconds of one measurement
    #[arg(long, default_value_t = 500)]
    millis: u64,
    /// Bytes of the log that is recovered
    #[arg(long, default_value_t = 1 << 30)]
    recovery_bytes: u64,
}

pub(crate) fn compare(dir: &Path, arguments: &Arguments) -> anyhow::Result<()> {
    let duration = Duration::from_millis(arguments.millis);
    commits::measure(dir, &arguments.writers, arguments.rounds, duration)?;
    cost::measure(dir)?;
    recovery::measure(dir, arguments.recovery_bytes)
}
