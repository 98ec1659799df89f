//! The commands of the program `palisade`.
//!
//! Exit status: 0 success, 1 a check failed, a key is absent or the command could not finish, 2
//! wrong usage, 3 the condition of a write does not hold, 130 Ctrl-C. `palisade lock` also returns
//! the status of its command.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "drives the real machine")]

mod address;
mod cluster;
mod command_line;
mod completion;
mod connection;
mod credential_file;
mod credentials;
mod data;
mod database;
mod decoding;
mod file_argument;
mod http_client;
mod ids;
mod key_arguments;
mod lifetime;
mod measure;
mod modes;
mod new_files;
mod offline;
mod output;
#[cfg(test)]
mod reference;
mod security;
mod signals;
mod sql;
mod sql_overview;
mod sql_waits;
mod start;
mod time;
mod version;

use std::{
    env,
    ffi::OsString,
    pin::{Pin, pin},
    process::ExitCode,
};

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
pub use palisade_sql::MemoryMeter;
use palisade_wire::escape;

const FIRST_STEPS: &str = "\
First steps:
  palisade dev                  run a local cluster; then, in another terminal:
  palisade put greeting hello
  palisade get greeting";

/// Palisade: a sharded, replicated, strictly serializable key-value store
#[derive(Debug, Parser)]
#[command(name = "palisade", version, long_version = version::TEXT.as_str())]
#[command(arg_required_else_help = true, after_help = FIRST_STEPS)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Store a value under a key
    Put(data::put::Arguments),
    /// Print the value of a key; exit status 1 if it is absent
    Get(data::get::Arguments),
    /// Delete a key, or all keys with a prefix or within bounds
    #[command(alias = "del")]
    Delete(data::delete::Arguments),
    /// Print keys and values in the order of the keys, from one snapshot
    Scan(data::scan::Arguments),
    /// Add to a counter, and print the result
    Increment(data::increment::Arguments),
    /// Run the reads and writes on standard input as one transaction
    Txn(data::txn::Arguments),
    /// Print the time that a key has left, or its lease; exit status 1 if it is absent
    Ttl(data::ttl::Arguments),
    /// Grant, renew, list and revoke leases, whose keys end with them
    Lease(data::lease::Arguments),
    /// Run a command while holding a lock, and return its exit status
    Lock(data::lock::Arguments),
    /// Run the command of `palisade lock`, which starts this
    #[command(hide = true)]
    Supervise(data::lock::supervisor::Arguments),
    /// Print the changes of keys in a cluster as they happen
    Watch(data::watch::Arguments),
    /// Create, read, list and delete change feeds: durable positions in the changes of keys
    Feed(data::feed::Arguments),
    /// Store the rows of a JSON or CSV file, as keys or in an SQL table
    Import(data::import::Arguments),
    /// Write the rows of one snapshot as JSON or CSV
    Export(data::export::Arguments),
    /// Serve any database in the protocol of PostgreSQL, until Ctrl-C
    Sql(sql::Arguments),
    /// Run a local cluster until Ctrl-C
    Dev(cluster::dev::Arguments),
    /// Write the config files, the secret and the certificates of a new cluster
    Init(cluster::init::Arguments),
    /// Run one node from a config file until SIGTERM or Ctrl-C
    Start(start::Arguments),
    /// Run a new node that joins a cluster, until SIGTERM or Ctrl-C
    Join(cluster::join::Arguments),
    /// Check what on this machine would make a node slow or unsafe
    Doctor(cluster::doctor::Arguments),
    /// Estimate the downtime and the chance of loss for a size of cluster
    Availability(cluster::availability::Arguments),
    /// Show the state of a running cluster; exit status 1 if it is not healthy
    Status(cluster::status::Arguments),
    /// List, invite, drain and remove nodes
    Node(cluster::node::Arguments),
    /// List, move and transfer ranges
    Range(cluster::range::Arguments),
    /// Back up a database once or on a schedule, and restore or verify backups
    Backup(data::backup::Arguments),
    /// Keeps the suggestion of `recover` from those who look for `backup restore`
    #[command(hide = true, disable_help_flag = true)]
    Restore {
        #[arg(allow_hyphen_values = true)]
        _words: Vec<OsString>,
    },
    /// Complete a rolling upgrade
    Upgrade(cluster::upgrade::Arguments),
    /// Continue a cluster whose majority is lost for good; may lose data
    Recover(cluster::recover::Arguments),
    /// Return unused disk space, or inspect or repair the data of a stopped node
    Storage(offline::storage::Arguments),
    /// Inspect a log on disk
    Wal(offline::wal::Arguments),
    /// Manage users, their tokens and their certificates
    User(security::users::user::Arguments),
    /// Manage roles, and the keys that they may read and write
    Role(security::users::role::Arguments),
    /// Create the secret of a cluster, or derive keys for its clients
    Key(security::key::Arguments),
    /// Create an authority, and issue, renew and show certificates for TLS
    Cert(security::cert::command::Arguments),
    /// Measure both replication modes on this machine, and say which to choose when (two minutes)
    Compare(Box<measure::compare::Arguments>),
    /// Measure a workload on a new cluster, a running one or an embedded database
    Bench(measure::bench::Arguments),
    /// Run the standard set of benchmarks on this machine, and write one report (ten minutes)
    Suite(measure::suite::Arguments),
    /// Test a hypothesis on a new local cluster, under load and faults
    Chaos(measure::chaos::Arguments),
    /// Check a recorded history
    Check(measure::check::Arguments),
    /// Simulate whole clusters under faults in virtual time
    Sim(measure::sim::Arguments),
    /// Print the script with which a shell completes these commands
    Completion(completion::Arguments),
}

/// Why a command failed.
#[derive(Debug)]
enum Failure {
    /// Wrong usage: exit status 2.
    Usage(String),
    /// A check failed, or the work could not be done: exit status 1.
    Failed(String),
    /// The condition of a write does not hold: exit status 3.
    Unmet(String),
    /// Ctrl-C: exit status 130, the shells' convention.
    Interrupted,
    /// Another exit status of `palisade lock`, whose cause is already printed.
    Status(u8),
}

impl Failure {
    fn of_status(status: u8) -> Result<(), Self> {
        if status == 0 { Ok(()) } else { Err(Self::Status(status)) }
    }

    /// Prints the cause, and returns the exit status.
    fn report(self) -> u8 {
        let (message, status) = match self {
            Self::Failed(cause) => (format!("error: {}", connection::name_missing_right(cause)), 1),
            Self::Usage(cause) => (format!("error: {cause}"), 2),
            Self::Unmet(cause) => (format!("nothing was written: {cause}"), 3),
            Self::Interrupted => ("interrupted".to_owned(), 130),
            Self::Status(status) => return status,
        };
        output::print_error(format_args!("{message}"));
        status
    }
}

impl From<palisade::ClientError> for Failure {
    fn from(error: palisade::ClientError) -> Self {
        failed(error)
    }
}

/// Runs the command that the arguments of the process name, and returns its exit status. A node
/// measures the memory of SQL with `meter`.
pub fn run(meter: MemoryMeter) -> ExitCode {
    let root = command_line();
    let words = command_line::reorder(&root, env::args_os());
    let arguments = Arguments::from_arg_matches(&root.get_matches_from(words));
    let result = match arguments.unwrap_or_else(|error| error.exit()).command {
        Command::Put(arguments) => data::put::run(arguments),
        Command::Get(arguments) => interruptible(data::get::run(arguments)),
        Command::Ttl(arguments) => interruptible(data::ttl::run(arguments)),
        Command::Delete(arguments) => interruptible(data::delete::run(arguments)),
        Command::Scan(arguments) => interruptible(data::scan::run(arguments)),
        Command::Increment(arguments) => interruptible(data::increment::run(arguments)),
        Command::Txn(arguments) => data::txn::run(&arguments),
        Command::Lease(arguments) => interruptible(data::lease::run(arguments)),
        Command::Sql(arguments) => block_on(sql::run(arguments)),
        Command::Watch(arguments) => interruptible(data::watch::run(arguments)),
        Command::Feed(arguments) => interruptible(data::feed::run(arguments)),
        Command::Lock(arguments) => block_on(data::lock::run(arguments)),
        Command::Supervise(arguments) => block_on(data::lock::supervisor::run(arguments)),
        Command::Import(arguments) => data::import::run(&arguments),
        Command::Export(arguments) => interruptible(data::export::run(arguments)),
        Command::Dev(arguments) => cluster::dev::run(&arguments),
        Command::Init(arguments) => cluster::init::run(&arguments),
        Command::Compare(arguments) => measure::compare::run(&arguments),
        Command::Bench(arguments) => measure::bench::run(arguments),
        Command::Chaos(arguments) => measure::chaos::run(arguments),
        Command::Suite(arguments) => measure::suite::run(&arguments),
        Command::Check(arguments) => measure::check::run(&arguments),
        Command::Start(arguments) => start::run(&arguments, meter),
        Command::Join(arguments) => cluster::join::run(&arguments, meter),
        Command::Availability(arguments) => cluster::availability::run(&arguments),
        Command::Restore { .. } => Err(usage("to restore a backup, use `palisade backup restore`")),
        Command::Sim(arguments) => measure::sim::run(&arguments),
        Command::Status(arguments) => interruptible(cluster::status::run(arguments)),
        Command::Range(arguments) => interruptible(cluster::range::run(arguments)),
        Command::Node(arguments) => interruptible(cluster::node::run(arguments)),
        Command::Recover(arguments) => interruptible(cluster::recover::run(arguments)),
        Command::Upgrade(arguments) => interruptible(cluster::upgrade::run(arguments)),
        Command::Backup(arguments) => data::backup::run(arguments),
        Command::Doctor(arguments) => interruptible(cluster::doctor::run(&arguments)),
        Command::Storage(arguments) => offline::storage::run(&arguments),
        Command::Wal(arguments) => offline::wal::run(&arguments),
        Command::Key(arguments) => security::key::run(&arguments),
        Command::Cert(arguments) => security::cert::command::run(arguments),
        // It may block on standard input, where a handler of Ctrl-C would not run.
        Command::User(arguments) => block_on(security::users::user::run(arguments)),
        Command::Role(arguments) => interruptible(security::users::role::run(arguments)),
        Command::Completion(arguments) => completion::run(&arguments),
    };
    result.map_or_else(Failure::report, |()| 0).into()
}

/// Returns the definition of all arguments.
fn command_line() -> clap::Command {
    command_line::complete(Arguments::command())
}

/// Runs a command until it ends, or drops it on Ctrl-C.
fn interruptible(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    run_until_interrupted(pin!(command))
}

fn run_until_interrupted(command: Running<'_, ()>) -> Result<(), Failure> {
    block_on(async {
        tokio::select! {
            result = command => result,
            _ = tokio::signal::ctrl_c() => Err(Failure::Interrupted),
        }
    })
}

fn block_on<T>(command: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::Failed(format!("no runtime: {error}")))?;
    runtime.block_on(pin!(command) as Running<'_, T>)
}

/// A command as a trait object, so that the runtime is not compiled again for each command.
type Running<'a, T> = Pin<&'a mut (dyn Future<Output = Result<T, Failure>> + 'a)>;

fn usage(error: impl std::fmt::Display) -> Failure {
    Failure::Usage(error.to_string())
}

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::Failed(error.to_string())
}
