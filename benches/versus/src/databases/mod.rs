//! Embedded databases with the same keys and values. Every write is durable when it returns, and
//! every transaction is serializable.

mod bare_sync;
mod committer;
mod database;
mod engine;
pub(crate) mod fjall;
mod opening;
pub(crate) mod palisade;
mod redb;
#[cfg(feature = "rocksdb")]
pub(crate) mod rocksdb;

use std::path::Path;

use clap::{Args, value_parser};
use palisade_bench::Trial;
use palisade_load::{Distribution, Tuning, Workload, Ycsb};

use crate::contest::{Case, Contest, Options, check_patterns, is_chosen, ycsb_cases};
pub(crate) use database::{Database, Open, Pair, key};
use engine::Engine;

/// The case that is compared with a bare sync.
const SINGLE_PUTS: &str = "put, 1 thread";
const SCANS: &str = "scan of 100 rows, 2 threads";
const UPDATES: &str = "increment, 16 threads";

const CASES: [&[Case]; 2] = [
    &[
        ("get, 1 thread", Workload::Get, 1),
        ("get, 2 threads", Workload::Get, 2),
        ("get, 64 threads", Workload::Get, 64),
        (SCANS, Workload::Ycsb(Ycsb::E), 2),
        (SINGLE_PUTS, Workload::Put, 1),
        ("put, 16 threads", Workload::Put, 16),
        ("put, 64 threads", Workload::Put, 64),
    ],
    &[
        (UPDATES, Workload::Ycsb(Ycsb::F), 16),
        ("transfer, 16 threads", Workload::Bank, 16),
        ("TPC-B, 16 threads", Workload::Tpcb, 16),
    ],
];

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: Options,
    /// Number of keys; TPC-B has one branch for each 100,000
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(1..))]
    keys: u32,
    /// Memory that each database may use for rows, in MiB. To compare with data that does not fit,
    /// limit the memory of the whole process too: the others also use the page cache
    #[arg(long, default_value_t = 1024)]
    memory_mib: u64,
}

pub(crate) async fn compare(dir: &Path, arguments: &Arguments) -> anyhow::Result<()> {
    let (options, mut systems) = (&arguments.options, engines(arguments.memory_mib << 20));
    let (common, mut extras) = (options.trial(arguments.keys), Vec::new());
    let trial = |&(name, workload, clients): &Case| Trial {
        name: name.to_owned(),
        workload,
        clients,
        tuning: tuning(name),
        ..common.clone()
    };
    let [keys, transactions] = CASES.map(|cases| cases.iter().map(trial).collect());
    let mut cases = [keys, ycsb_cases(&common, 16, "threads"), transactions];
    let names = cases.iter().flatten().map(|case| case.name.as_str()).chain(opening::ROWS);
    check_patterns(&options.only, names)?;
    check_patterns(&options.database, systems.iter().map(|engine| engine.name))?;
    systems.retain(|engine| is_chosen(&options.database, engine.name));

    if opening::ROWS.iter().any(|name| is_chosen(&options.only, name)) {
        extras.push(opening::table(dir, &systems, options.rounds)?);
    }
    if is_chosen(&options.only, SINGLE_PUTS) {
        extras.push(bare_sync::table(dir, &common).await?);
    }
    cases.iter_mut().for_each(|group| group.retain(|case| is_chosen(&options.only, &case.name)));
    let (command, title) = ("databases", "Palisade beside other embedded databases");
    Contest { command, title, options, common, cases, systems, extras }.run(dir).await
}

/// Returns the tuning of a case. Two cases take one kind of operation from a workload of YCSB.
fn tuning(case: &str) -> Tuning {
    let uniform = Tuning { distribution: Some(Distribution::Uniform), ..Tuning::default() };
    match case {
        SCANS => Tuning { read_percent: Some(100), scan_rows: Some(100), ..uniform },
        UPDATES => Tuning { read_percent: Some(0), ..uniform },
        _ => Tuning::default(),
    }
}

/// Returns all databases. Each has the settings of its documentation.
fn engines(memory_bytes: u64) -> Vec<Engine> {
    let engine = |name, package, settings, open: Open| Engine {
        name,
        package,
        settings,
        open,
        memory_bytes,
    };
    vec![
        engine("Palisade", "palisade", palisade::SETTINGS, palisade::open),
        engine("redb", "redb", redb::SETTINGS, redb::open),
        engine("redb, batched", "redb", committer::SETTINGS, redb::open_batched),
        engine("fjall", "fjall", fjall::SETTINGS, fjall::open),
        engine("fjall, batched", "fjall", committer::SETTINGS, fjall::open_batched),
        #[cfg(feature = "rocksdb")]
        engine("RocksDB", "librocksdb-sys", rocksdb::SETTINGS, rocksdb::open),
    ]
}
