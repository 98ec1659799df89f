//! Embedded databases with more data than memory: what they write, read and keep.
//!
//! Each database runs in a process of its own, whose memory a control group limits, page cache
//! included. That process is killed under load at the end, and a second one measures the restart.

mod closed_loop;
pub(crate) mod endurance;
mod memory_limit;
mod open_loop;
mod overload;
mod raw_reads;
mod steps;
mod usage;

use std::{
    env, fs, iter,
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, ensure};
use clap::Args;
use comfy_table::Table;
use palisade_bench::{Rounds, Turn};

use crate::databases::{Open, fjall, palisade};
use memory_limit::MemoryLimit;
use steps::Step;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Measurements of each database; medians are reported
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Number of keys. Each row has 272 bytes
    #[arg(long, default_value_t = 30_000_000)]
    keys: u64,
    /// Memory that each database may use for rows and caches, in MiB
    #[arg(long, default_value_t = 1024)]
    memory_mib: u64,
    /// Memory of each process, page cache included, in MiB
    #[arg(long, default_value_t = 1536)]
    process_mib: u64,
    /// Rows that are overwritten at random, in percent of all rows
    #[arg(long, default_value_t = 200)]
    overwritten_percent: u64,
    /// Seconds of each measurement that is limited by time
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Seconds in which twice as many rows are offered as the database can write
    #[arg(long, default_value_t = 600, value_parser = clap::value_parser!(u64).range(1..))]
    overload_seconds: u64,
    /// Runs only these steps, after the load
    #[arg(long, value_delimiter = ',', default_value = "overwrite,read,zipfian,put,overload,idle")]
    steps: Vec<Step>,
    /// Runs only the databases whose names are in this list
    #[arg(long, value_delimiter = ',', default_value = "palisade,fjall,rocksdb")]
    databases: Vec<String>,
    /// Measures this database in this process
    #[arg(long, hide = true)]
    child: Option<String>,
    /// The directory of that database
    #[arg(long, hide = true)]
    child_dir: Option<PathBuf>,
}

/// All databases.
const DATABASES: &[(&str, Open)] = &[
    ("palisade", palisade::open),
    ("palisade-lz4", palisade::open_compressed),
    ("palisade-encrypted", palisade::open_encrypted),
    ("palisade-history", palisade::open_with_history),
    // As with RocksDB, a quarter of the memory is left for memtables.
    ("fjall", |path, bytes| fjall::open(path, bytes / 4 * 3)),
    #[cfg(feature = "rocksdb")]
    ("rocksdb", crate::databases::rocksdb::open_direct),
];

/// The figures of one database by name, in the order of the steps: one value for each round.
type Figures = Vec<(String, Vec<f64>)>;

pub(crate) fn compare(dir: &Path, arguments: &Arguments) -> anyhow::Result<()> {
    let is_chosen = |(name, _): &&(&str, Open)| arguments.databases.iter().any(|it| it == name);
    let databases: Vec<_> = DATABASES.iter().filter(is_chosen).map(|(name, _)| *name).collect();
    let mut columns = vec![Figures::new(); databases.len()];
    for Turn { case, .. } in Rounds::exactly(databases.len(), arguments.rounds) {
        let (name, figures) = (databases[case], &mut columns[case]);
        let path = dir.join(name);
        let limit = MemoryLimit::create(arguments.process_mib << 20);
        if let Err(error) = &limit {
            println!("{name}: only its own setting limits its memory: {error:#}");
        }
        // The first process creates the database, the second one opens it again.
        for _ in 0..2 {
            run_child(name, &path, limit.as_ref().ok(), figures)?;
        }
        fs::remove_dir_all(&path)?;
    }
    let mut table = Table::new();
    table.set_header(iter::once("median").chain(databases));
    let longest = columns.iter().max_by_key(|figures| figures.len());
    for (name, _) in longest.context("no database has such a name")? {
        let cells = columns.iter().map(|figures| median(figures, name));
        table.add_row(iter::once(name.clone()).chain(cells));
    }
    println!("{table}");
    Ok(())
}

/// Runs the steps in this process if it was started for that. Returns false if it was not.
pub(crate) fn run_as_child(arguments: &Arguments) -> anyhow::Result<bool> {
    let (Some(name), Some(path)) = (&arguments.child, &arguments.child_dir) else {
        return Ok(false);
    };
    let (_, open) = DATABASES.iter().find(|(known, _)| known == name).context("no such name")?;
    if path.exists() {
        steps::restart(*open, path, arguments)?;
    } else {
        steps::all(*open, path, arguments)?;
    }
    Ok(true)
}

fn run_child(
    name: &str,
    path: &Path,
    limit: Option<&MemoryLimit>,
    figures: &mut Figures,
) -> anyhow::Result<()> {
    let mut command = Command::new(env::current_exe()?);
    command.args(env::args_os().skip(1)).args(["--child", name]).arg("--child-dir").arg(path);
    // With an arena for each of many threads, a process takes far more memory than it uses.
    command.env("MALLOC_CONF", "narenas:1");
    let child = command.stdout(Stdio::piped()).spawn()?;
    limit.map(|limit| limit.add(child.id())).transpose()?;
    let output = child.wait_with_output()?;
    let printed = String::from_utf8(output.stdout)?;
    for (figure, value) in printed.lines().filter_map(|line| line.split_once('\t')) {
        if !figures.iter().any(|(known, _)| known == figure) {
            figures.push((figure.to_owned(), Vec::new()));
        }
        let known = figures.iter_mut().find(|(known, _)| known == figure);
        known.expect("it was added").1.push(value.parse()?);
    }
    let is_killed = output.status.signal() == Some(libc::SIGKILL);
    if is_killed && !printed.ends_with(steps::LAST_WORDS) {
        println!("{name}: killed before its last step, probably for its memory");
    }
    ensure!(is_killed || output.status.success(), "{name}: {}", output.status);
    Ok(())
}

fn median(figures: &Figures, name: &str) -> String {
    let Some((_, values)) = figures.iter().find(|(known, _)| known == name) else {
        return "-".to_owned();
    };
    let mut values = values.clone();
    values.sort_by(f64::total_cmp);
    match values[values.len() / 2] {
        value @ 100.0.. => format!("{value:.0}"),
        value => format!("{value:.2}"),
    }
}
