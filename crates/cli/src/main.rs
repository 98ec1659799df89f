//! The program `palisade`.
//!
//! Exit status: 0 success, 1 a check failed, a key is absent or the command could not finish, 2
//! wrong usage, 130 Ctrl-C. `palisade lock` also returns the status of its command.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "drives the real machine")]

mod address;
mod allocator;
mod cluster;
mod completion;
mod connection;
mod credential_file;
mod credentials;
mod data;
mod database;
mod decoding;
mod file_argument;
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
mod start;
mod version;

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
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
    /// Run a local cluster until Ctrl-C
    Dev(cluster::dev::Arguments),
    /// Store a value under a key
    Put(data::put::Arguments),
    /// Print the value of a key; exit status 1 if it is absent
    Get(data::get::Arguments),
    /// Print the time that a key has left, or its lease; exit status 1 if it is absent
    Ttl(data::ttl::Arguments),
    /// Delete a key, or all keys with a prefix or within bounds
    #[command(alias = "del")]
    Delete(data::delete::Arguments),
    /// Print keys and values in the order of the keys, from one snapshot
    Scan(data::scan::Arguments),
    /// Serve any database in the protocol of PostgreSQL, until Ctrl-C
    Sql(sql::Arguments),
    /// Print the changes of keys in a cluster as they happen
    Watch(data::watch::Arguments),
    /// Create, read, list and delete change feeds: durable positions in the changes of keys
    Feed(data::feed::Arguments),
    /// Run a command while holding a lock, and return its exit status
    Lock(data::lock::Arguments),
    /// Run the command of `palisade lock`, which starts this
    #[command(hide = true)]
    Supervise(data::lock::supervisor::Arguments),
    /// Store the rows of a file of JSON lines or CSV
    Import(data::import::Arguments),
    /// Write the rows of one snapshot as JSON lines or CSV
    Export(data::export::Arguments),
    /// Show the state of a running cluster; exit status 1 if it is not healthy
    Status(cluster::status::Arguments),
    /// Write the config files, the secret and the certificates of a new cluster
    Init(cluster::init::Arguments),
    /// Run one node from a config file until SIGTERM or Ctrl-C
    Start(start::Arguments),
    /// Check what on this machine would make a node slow or unsafe
    Doctor(cluster::doctor::Arguments),
    /// Create the secret of a cluster, or derive keys for its clients
    Key(security::key::Arguments),
    /// Create an authority, and issue, renew and show certificates for TLS
    Cert(security::cert::command::Arguments),
    /// Manage users, their tokens and their certificates
    User(security::users::user::Arguments),
    /// Manage roles, and the keys that they may read and write
    Role(security::users::role::Arguments),
    /// Back up a database, and restore or verify backups
    Backup(data::backup::Arguments),
    /// List, add, drain and remove nodes
    Node(cluster::node::Arguments),
    /// List, move and transfer ranges
    Range(cluster::range::Arguments),
    /// Complete a rolling upgrade
    Upgrade(cluster::upgrade::Arguments),
    /// Continue a cluster whose majority is lost for good; may lose data
    Recover(cluster::recover::Arguments),
    /// Return unused disk space, or inspect or repair the data of a stopped node
    Storage(offline::storage::Arguments),
    /// Inspect a log on disk
    Wal(offline::wal::Arguments),
    /// Measure a workload on a new cluster, a running one or an embedded database
    Bench(measure::bench::Arguments),
    /// Measure both replication modes on this machine, and say which to choose when (two minutes)
    Compare(measure::compare::Arguments),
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
    /// Ctrl-C: exit status 130, the shells' convention.
    Interrupted,
    /// Another exit status of `palisade lock`, whose cause is already printed.
    Status(u8),
}

impl Failure {
    fn of_status(status: u8) -> Result<(), Self> {
        if status == 0 { Ok(()) } else { Err(Self::Status(status)) }
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::from_arg_matches(&command_line().get_matches());
    let result = match arguments.unwrap_or_else(|error| error.exit()).command {
        Command::Put(arguments) => data::put::run(arguments),
        Command::Get(arguments) => interruptible(data::get::run(arguments)),
        Command::Ttl(arguments) => interruptible(data::ttl::run(arguments)),
        Command::Delete(arguments) => interruptible(data::delete::run(arguments)),
        Command::Scan(arguments) => interruptible(data::scan::run(arguments)),
        Command::Sql(arguments) => block_on(sql::run(arguments)),
        Command::Watch(arguments) => interruptible(data::watch::run(arguments)),
        Command::Feed(arguments) => interruptible(data::feed::run(arguments)),
        Command::Lock(arguments) => block_on(data::lock::run(arguments)),
        Command::Supervise(arguments) => block_on(data::lock::supervisor::run(arguments)),
        Command::Import(arguments) => data::import::run(arguments),
        Command::Export(arguments) => interruptible(data::export::run(arguments)),
        Command::Dev(arguments) => cluster::dev::run(&arguments),
        Command::Init(arguments) => cluster::init::run(&arguments),
        Command::Compare(arguments) => signals::stoppable(measure::compare::run(arguments)),
        Command::Bench(arguments) => measure::bench::run(arguments),
        Command::Chaos(arguments) => measure::chaos::run(arguments),
        Command::Suite(arguments) => measure::suite::run(&arguments),
        Command::Check(arguments) => measure::check::run(&arguments),
        Command::Start(arguments) => start::run(&arguments),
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
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Usage(message)) => {
            output::print_error(format_args!("error: {message}"));
            ExitCode::from(2)
        }
        Err(Failure::Failed(message)) => {
            let message = connection::name_missing_right(message);
            output::print_error(format_args!("error: {message}"));
            ExitCode::from(1)
        }
        Err(Failure::Interrupted) => {
            output::print_error(format_args!("interrupted"));
            ExitCode::from(130)
        }
        Err(Failure::Status(status)) => ExitCode::from(status),
    }
}

/// Returns the definition of all arguments. A value from a list of choices has any letter case.
fn command_line() -> clap::Command {
    fn ignore_case(command: clap::Command) -> clap::Command {
        command.mut_subcommands(ignore_case).mut_args(|argument| {
            let takes_values = argument.get_action().takes_values();
            argument.ignore_case(takes_values)
        })
    }
    ignore_case(Arguments::command())
}

/// Runs a command until it ends, or drops it on Ctrl-C.
fn interruptible(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    block_on(async {
        tokio::select! {
            result = command => result,
            _ = tokio::signal::ctrl_c() => Err(Failure::Interrupted),
        }
    })
}

fn block_on(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| Failure::Failed(format!("no runtime: {error}")))?.block_on(command)
}

fn usage(error: impl std::fmt::Display) -> Failure {
    Failure::Usage(error.to_string())
}

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::Failed(error.to_string())
}
