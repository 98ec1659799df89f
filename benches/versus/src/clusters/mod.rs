//! Three replicas of each system on this machine. A write is synced on two when it returns.

pub(crate) mod coordination;
mod etcd;
pub(crate) mod floor;
mod group_commit;
mod palisade;
mod postgres;
mod postgres_store;
mod processes;
mod redis;

use std::path::{Path, PathBuf};

use clap::{Args, value_parser};
use palisade_bench::{KeyLayout, Tpcc, Trial, results::Run};
use palisade_load::{Tuning, Workload};

use self::{etcd::Etcd, floor::Floor, palisade::Palisade, postgres::Postgres, redis::Redis};
use crate::contest::{
    Case, Contest, Options, Running, System, check_patterns, is_chosen, ycsb_cases,
};

const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/release/palisade");

const CASES: [&[Case]; 2] = [
    &[
        ("put, 1 client", Workload::Put, 1),
        ("put, 64 clients", Workload::Put, 64),
        ("put, 256 clients", Workload::Put, 256),
        ("get, 1 client", Workload::Get, 1),
        ("get, 64 clients", Workload::Get, 64),
    ],
    &[
        ("put of two keys, 64 clients", Workload::PutPair, 64),
        ("read and write of two keys, 64 clients", Workload::Bank, 64),
        ("TPC-B, 16 clients", Workload::Tpcb, 16),
    ],
];

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: Options,
    /// Number of keys; TPC-B has one branch for each 100,000
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(2..))]
    keys: u32,
    /// Number of warehouses of TPC-C; each has ten clients
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u32).range(1..=50))]
    warehouses: u32,
    /// Gives Palisade the fixed ranges of `palisade bench`, instead of one that splits by itself
    #[arg(long)]
    fixed_ranges: bool,
    /// The program `palisade`, built in release mode
    #[arg(long, default_value = PROGRAM)]
    program: PathBuf,
}

pub(crate) async fn compare(dir: &Path, arguments: &Arguments) -> anyhow::Result<()> {
    let Arguments { options, program, .. } = arguments;
    let mut systems = vec![
        Product::Palisade(program),
        Product::Etcd,
        Product::Redis,
        Product::Postgres,
        Product::Floor,
    ];
    check_patterns(&options.database, systems.iter().map(System::name))?;
    systems.retain(|system| is_chosen(&options.database, system.name()));
    let layout = if arguments.fixed_ranges { KeyLayout::Fixed } else { KeyLayout::Automatic };
    let common = Trial { layout, ..options.trial(arguments.keys) };
    let mut cases = all_cases(&common, arguments.warehouses);
    check_patterns(&options.only, cases.iter().flatten().map(|case| case.name.as_str()))?;
    cases.iter_mut().for_each(|group| group.retain(|case| is_chosen(&options.only, &case.name)));
    println!("a write and sync of one page takes {} µs", palisade_cluster::median_sync_us(dir)?);
    let (command, title) = ("clusters", "Palisade beside other replicated databases");
    Contest { command, title, options, common, cases, systems, extras: Vec::new() }.run(dir).await
}

fn all_cases(common: &Trial, warehouses: u32) -> [Vec<Trial>; 3] {
    let trial = |&(name, workload, clients): &Case| Trial {
        name: name.to_owned(),
        workload,
        clients,
        ..common.clone()
    };
    let [keys, mut transactions] = CASES.map(|cases| Vec::from_iter(cases.iter().map(trial)));
    let tpcc = Tpcc { warehouses, think_times: false };
    let clients = tpcc.terminals();
    let name = format!("TPC-C, scale {warehouses}, {clients} clients");
    transactions.push(Trial { name, tpcc: Some(tpcc), clients, ..common.clone() });
    [keys, ycsb_cases(common, 64, "clients"), transactions]
        .map(|cases| cases.iter().flat_map(with_connections).collect())
}

/// Returns a case on one connection, and with one for each client.
fn with_connections(case: &Trial) -> Vec<Trial> {
    if case.clients == 1 {
        return vec![case.clone()];
    }
    // Each thread would have a connection.
    let shared = Trial { name: format!("{}, shared", case.name), threads: Some(1), ..case.clone() };
    let tuning = Tuning { own_connections: true, ..case.tuning };
    vec![shared, Trial { name: format!("{}, own", case.name), tuning, ..case.clone() }]
}

enum Product<'a> {
    /// Its program.
    Palisade(&'a Path),
    Etcd,
    Redis,
    Postgres,
    Floor,
}

enum Cluster {
    Palisade(Box<Palisade>),
    Etcd(Etcd),
    Redis(Redis),
    Postgres(Postgres),
    Floor(Floor),
}

impl System for Product<'_> {
    type Running = Cluster;

    fn name(&self) -> &'static str {
        match self {
            Self::Palisade(_) => "Palisade",
            Self::Etcd => "etcd",
            Self::Redis => "Redis",
            Self::Postgres => "PostgreSQL",
            Self::Floor => "floor",
        }
    }

    fn lacks(&self, trial: &Trial) -> Option<&'static str> {
        let (is_shared, locks) = (
            !trial.tuning.own_connections,
            trial.tpcc.is_some() || trial.workload.reads_for_update(),
        );
        match (self, trial.workload) {
            (Self::Floor, workload) if workload != Workload::Put || locks || !is_shared => {
                Some(floor::ONLY_PUTS)
            }
            (Self::Etcd | Self::Redis, _) if trial.tpcc.is_some() => {
                Some("it has no tables with indexes")
            }
            (Self::Redis | Self::Postgres, _) if is_shared && locks => {
                Some("a connection runs one transaction at a time")
            }
            (Self::Redis, Workload::Core(core)) if core.scans() => {
                Some("scans need an index in a sorted set, which this adapter does not keep")
            }
            _ => None,
        }
    }

    async fn start(&self, dir: &Path, trial: &Trial) -> anyhow::Result<Cluster> {
        Ok(match *self {
            Self::Palisade(program) => {
                Cluster::Palisade(Box::new(Palisade::start(dir, program, trial).await?))
            }
            Self::Etcd => Cluster::Etcd(Etcd::start(dir, trial).await?),
            Self::Redis => Cluster::Redis(Redis::start(dir, trial).await?),
            Self::Postgres => Cluster::Postgres(Postgres::start(dir, trial).await?),
            Self::Floor => Cluster::Floor(Floor::start(dir).await?),
        })
    }
}

impl Running for Cluster {
    fn settings(&self) -> String {
        match self {
            Self::Palisade(cluster) => cluster.settings(),
            Self::Etcd(cluster) => cluster.settings(),
            Self::Redis(cluster) => cluster.settings(),
            Self::Postgres(cluster) => cluster.settings(),
            Self::Floor(cluster) => cluster.settings(),
        }
    }

    async fn measure(&mut self, trial: &Trial) -> anyhow::Result<Run> {
        match self {
            Self::Palisade(cluster) => cluster.measure(trial).await,
            Self::Etcd(cluster) => cluster.measure(trial).await,
            Self::Redis(cluster) => cluster.measure(trial).await,
            Self::Postgres(cluster) => cluster.measure(trial).await,
            Self::Floor(cluster) => cluster.measure(trial).await,
        }
    }
}
