//! Counts what operations cost, and compares that with their budgets: `cargo costs`.
//!
//! Timed runs differ by a third, so they never show a loss of 3%. These counts repeat within 1%.
//! Each case runs in a process of its own, under valgrind's cachegrind, with production's
//! client, frames, shards and log. `docs/testing/costs.md` has the method.
//!
//! Left out: the kernel, cache misses, and a node's executor, quotas and clock protocol.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "drives the real machine")]
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program")]

mod budgets;
mod callers;
mod case;
mod clock;
mod cluster;
mod costs;
mod counters;
mod embedded;
mod failure;
mod growth;
mod listener;
mod node;
mod program;
mod report;
mod sql;
mod tables;
mod valgrind;
mod workload;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::Parser;
// It is a dependency for the features that it selects.
use palisade_commands as _;

use crate::{
    budgets::{Budgets, Toolchain},
    case::Case,
    failure::Failure,
    report::Counted,
    workload::Workload,
};

/// Counts the costs of operations, and fails if one exceeds its budget by more than 2%
#[derive(Debug, Parser)]
#[command(name = "cargo costs")]
struct Arguments {
    /// The workloads to count [default: all, and the size of the program's code]
    workloads: Vec<Workload>,
    /// Measure only the size of the program's code
    #[arg(long, conflicts_with = "workloads")]
    code: bool,
    /// Only check that large queries of SQL take about ten times as much for ten times the rows
    #[arg(long, exclusive = true)]
    growth: bool,
    /// Write the counts as the new budgets
    #[arg(long, conflicts_with = "baseline")]
    record: bool,
    /// Compare with the counts of release 4 instead
    #[arg(long)]
    baseline: bool,
    /// Keep the profiles of cachegrind, from before and after each run, in this directory
    #[arg(long, value_name = "DIRECTORY")]
    profiles: Option<PathBuf>,
    /// Count this case in this process, which runs under cachegrind
    #[arg(long, hide = true)]
    case: Option<String>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let passed = match &arguments.case {
        Some(name) => count_here(name).map(|()| true),
        None if arguments.growth => growth::check(),
        None => count_and_compare(&arguments),
    };
    match passed.inspect_err(|error| eprintln!("error: {error}")) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) | Err(_) => ExitCode::FAILURE,
    }
}

/// Counts a case as the child of [`valgrind::count_in_child`].
fn count_here(name: &str) -> Result<(), Failure> {
    let counted = match name.strip_prefix(growth::CASE_PREFIX) {
        Some(rows) => toml::to_string(&growth::count(rows.parse()?)?),
        None => {
            let case = Case::all().find(|case| case.to_string() == name).ok_or("no such case")?;
            toml::to_string(&case.count()?)
        }
    };
    print!("{}", counted?);
    Ok(())
}

/// Returns false if a budget is exceeded, and was not recorded again.
fn count_and_compare(arguments: &Arguments) -> Result<bool, Failure> {
    let Arguments { workloads, code, record, baseline, profiles, .. } = arguments;
    if cfg!(debug_assertions) {
        return Err("the budgets are for an optimized build: run `cargo costs`".into());
    }
    let name = if *baseline { "release-4.toml" } else { "budgets.toml" };
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
    let mut budgets = Budgets::read(&path)?;
    let is_whole = workloads.is_empty() && !code;
    if *record && !is_whole && budgets.toolchain != Toolchain::of_this_build() {
        return Err("the budgets are for another toolchain, so record all workloads".into());
    }
    let is_chosen = |case: &Case| is_whole || workloads.contains(&case.workload);
    let mut cases: Vec<_> = Case::all().filter(is_chosen).collect();
    cases.retain(|case| !baseline || budgets.cases.contains_key(&case.to_string()));
    if cases.is_empty() && !code {
        return Err(format!("{name} has none of these workloads").into());
    }
    let counted = Counted {
        code_bytes: workloads.is_empty().then(program::code_bytes).transpose()?,
        cases: valgrind::count_all(&cases, profiles.as_deref())?,
    };
    report::print_table(&counted, &budgets);
    if *record {
        budgets.toolchain = Toolchain::of_this_build();
        budgets.code_bytes = counted.code_bytes.unwrap_or(budgets.code_bytes);
        budgets.cases.extend(counted.cases);
        budgets.write(&path)?;
        println!("\nRecorded in {}. The commit must give the reason of any rise.", path.display());
        return Ok(true);
    }
    Ok(*baseline || report::print_verdicts(&counted, &budgets))
}
