//! Palisade's log, its embedded database and its cluster beside others, on the same work. All are
//! measured in one run, in turns, in the same directory.

#[cfg(feature = "clusters")]
mod clusters;
mod contest;
mod databases;
#[cfg(feature = "sqlite")]
mod embedded_sql;
mod logs;
mod storage;

use std::{alloc::System, path::PathBuf};

use clap::{Parser, Subcommand};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

/// Counts allocations, with the feature `allocations`. All threads share its counters, so it slows
/// code that allocates in several threads.
#[cfg_attr(feature = "allocations", global_allocator)]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// The allocator of all databases, and of the program `palisade`. It replaces `malloc`
/// too. That of glibc keeps the freed memory of each thread.
#[cfg(not(feature = "allocations"))]
#[global_allocator]
static JEMALLOC: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

#[derive(Debug, Parser)]
#[command(about = "Palisade beside others on the same work")]
struct Arguments {
    /// Directory to write in; a temporary directory in it is removed at the end
    #[arg(long, global = true, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, Subcommand)]
enum What {
    /// The log beside raft-engine and a bare loop of direct writes
    Logs(logs::Arguments),
    /// The embedded database beside redb, fjall and, with the feature `rocksdb`, RocksDB
    Databases(databases::Arguments),
    /// The same databases with more data than memory: bytes written and read, CPU, restart
    Storage(storage::Arguments),
    /// The embedded database alone, overwritten for an hour: its disk space and its memory
    Endurance(storage::endurance::Arguments),
    /// Embedded SQL beside SQLite: lookups by key, and synced inserts
    #[cfg(feature = "sqlite")]
    Sql,
    /// A cluster beside etcd, Redis and PostgreSQL, whose programs must be installed
    #[cfg(feature = "clusters")]
    Clusters(clusters::Arguments),
    /// Watches and locks beside those of etcd, whose program must be installed
    #[cfg(feature = "clusters")]
    Coordination(clusters::coordination::Arguments),
    /// One process of the floor in `clusters`
    #[cfg(feature = "clusters")]
    #[command(hide = true)]
    Floor(clusters::floor::Replica),
}

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    if let What::Storage(arguments) = &arguments.what
        && storage::run_as_child(arguments)?
    {
        return Ok(());
    }
    let dir = tempfile::tempdir_in(&arguments.dir)?;
    match arguments.what {
        // It is killed, and would leave the directory behind.
        #[cfg(feature = "clusters")]
        What::Floor(replica) => {
            dir.close()?;
            replica.serve()
        }
        What::Logs(arguments) => logs::compare(dir.path(), &arguments),
        What::Databases(arguments) => block_on(databases::compare(dir.path(), &arguments)),
        What::Storage(arguments) => storage::compare(dir.path(), &arguments),
        What::Endurance(arguments) => storage::endurance::run(dir.path(), &arguments),
        #[cfg(feature = "sqlite")]
        What::Sql => embedded_sql::compare(dir.path()),
        #[cfg(feature = "clusters")]
        What::Clusters(arguments) => block_on(clusters::compare(dir.path(), &arguments)),
        #[cfg(feature = "clusters")]
        What::Coordination(arguments) => {
            block_on(clusters::coordination::compare(dir.path(), &arguments))
        }
    }
}

fn block_on(command: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(command)
}
