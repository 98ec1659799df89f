//! `palisade bench`.

use std::{path::PathBuf, time::Duration};

use clap::{Args, ValueEnum};
use palisade_client::{
    ClientOptions, CommitProtocol, MAX_TRANSACTION_BYTES, MAX_TRANSACTION_PARTS, Mode,
};
use palisade_cluster::{
    ClockConfig, ClusterOptions, ExecutorConfig, Floor, LogBackend, LogConfig, ModeConfig,
};
use palisade_compare::{
    KeyLayout, Outage, Servers, StolenTime, Trial, check_histories,
    results::{Phase, Results, Run, Settings},
    run_trial, write_history_file, write_results,
};
use palisade_control::REPLICAS;
use palisade_load::{Buckets, LargeTransaction, RowUpdate, Workload, Ycsb};

use crate::{
    Failure, connection::Connection, failed, file_argument::no_stream, ids, output::print_line,
};

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum ModeArgument {
    Raft,
    Chain,
    Mixed,
}

impl From<ModeArgument> for ModeConfig {
    fn from(mode: ModeArgument) -> Self {
        match mode {
            ModeArgument::Raft => Self::Raft,
            ModeArgument::Chain => Self::Chain,
            ModeArgument::Mixed => Self::Mixed,
        }
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum WorkloadArgument {
    Put,
    Get,
    /// Gets that are linearizable for their key alone; all members of a chain serve them (CRAQ)
    GetByKey,
    /// Half gets, half puts; popular keys, as in all of YCSB
    YcsbA,
    /// 95% gets, 5% puts
    YcsbB,
    /// Only gets
    YcsbC,
    /// 95% gets of new keys, 5% puts of new keys
    YcsbD,
    /// 95% scans, 5% puts of new keys
    YcsbE,
    /// Half gets, half transactions that read a key and write it
    YcsbF,
    /// Commits of two puts, in two ranges if there are several
    PutPair,
    /// Transfers between two accounts, in two ranges if there are several; their total is checked
    Bank,
    /// Transactions of TPC-B, over all ranges; they write the row of their branch, and 100,000 keys
    /// are one branch
    Tpcb,
    /// Transactions that append to lists and read them, in all ranges; their history is checked
    Append,
    /// Half gets, half puts, of random keys; their history is checked
    Register,
    /// Like bank, as one-shot commits with a lower bound; values are integers of 8 bytes
    BankOneShot,
    /// Like tpcb, as one-shot commits; values are integers of 8 bytes
    TpcbOneShot,
    /// Transactions over two ranges that all change one integer, by `add`; the total is checked
    HotAdd,
    /// Like hot-add, by `get_for_update` and `put`
    HotUpdate,
    /// Like hot-add, with a random row in place of the shared one
    DistinctAdd,
    /// Like hot-update, with a random row in place of the shared one
    DistinctUpdate,
    /// Puts; after 30% of the time, another client commits large transactions between their keys,
    /// and reads them back
    Large,
}

impl WorkloadArgument {
    fn workload(self, large: LargeTransaction) -> Workload {
        match self {
            Self::Put => Workload::Put,
            Self::Get => Workload::Get,
            Self::GetByKey => Workload::GetByKey,
            Self::YcsbA => Workload::Ycsb(Ycsb::A),
            Self::YcsbB => Workload::Ycsb(Ycsb::B),
            Self::YcsbC => Workload::Ycsb(Ycsb::C),
            Self::YcsbD => Workload::Ycsb(Ycsb::D),
            Self::YcsbE => Workload::Ycsb(Ycsb::E),
            Self::YcsbF => Workload::Ycsb(Ycsb::F),
            Self::PutPair => Workload::PutPair,
            Self::Bank => Workload::Bank,
            Self::Tpcb => Workload::Tpcb,
            Self::Append => Workload::Append,
            Self::Register => Workload::Mixed { read_percent: 50, by_key: false },
            Self::BankOneShot => Workload::BankOneShot,
            Self::TpcbOneShot => Workload::TpcbOneShot,
            Self::HotAdd => Workload::HotRow(RowUpdate::Add),
            Self::HotUpdate => Workload::HotRow(RowUpdate::ReadAndWrite),
            Self::DistinctAdd => Workload::DistinctRows(RowUpdate::Add),
            Self::DistinctUpdate => Workload::DistinctRows(RowUpdate::ReadAndWrite),
            Self::Large => Workload::Large(large),
        }
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ProtocolArgument {
    /// All ranges prepare their parts at once: the client waits for one round of replication
    Parallel,
    /// Two-phase commit: the client waits for the decision, a second round of replication
    Classic,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum BackendArgument {
    Mapped,
    Direct,
}

impl BackendArgument {
    /// Returns the default log settings with this backend.
    pub(crate) fn log(self) -> LogConfig {
        let backend = match self {
            Self::Mapped => LogBackend::Mapped,
            Self::Direct => LogBackend::Direct,
        };
        LogConfig { backend, ..LogConfig::default() }
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum ExecutorArgument {
    /// The ring if it starts, glommio on an older kernel, epoll without io_uring
    Auto,
    /// One io_uring per shard
    Ring,
    Glommio,
    /// Needs no io_uring
    Epoll,
}

impl ExecutorArgument {
    pub(crate) fn config(self) -> ExecutorConfig {
        match self {
            Self::Auto => ExecutorConfig::Auto,
            Self::Ring => ExecutorConfig::Ring,
            Self::Glommio => ExecutorConfig::Glommio,
            Self::Epoll => ExecutorConfig::Epoll,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Operation that the clients run
    #[arg(long, value_enum, default_value = "put")]
    workload: WorkloadArgument,
    /// Ranges under load; a new cluster has all its ranges in this mode
    #[arg(long, value_enum, default_value = "raft")]
    mode: ModeArgument,
    /// Put all keys into one range, whose replicas then limit the load
    #[arg(long)]
    one_range: bool,
    /// Begin a new cluster with one range, which splits by itself
    #[arg(long, conflicts_with_all = ["connect", "ranges", "one_range"])]
    auto_split: bool,
    /// First give the keys under `palisade-bench/` this many ranges of a running cluster, in the
    /// chosen mode; the ranges remain
    #[arg(long, value_name = "RANGES", value_parser = clap::value_parser!(u16).range(1..=i64::from(Buckets::MAX)))]
    presplit: Option<u16>,
    /// Protocol of commits over several ranges
    #[arg(long, value_enum, default_value = "parallel")]
    commit_protocol: ProtocolArgument,
    /// Number of clients of the closed loop
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    clients: u32,
    /// Operations per second of an open loop, which replaces the closed loop
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    rate: Option<u64>,
    /// Time limit of an operation in milliseconds, from when it was due: later ones are errors
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=600_000))]
    timeout_ms: Option<u64>,
    /// Seconds to measure
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// Size of a value in bytes
    #[arg(long, default_value_t = 256, value_parser = value_bytes)]
    value_bytes: usize,
    /// Number of keys; each is written once before the run
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    keys: u32,
    /// Number of keys in each transaction of the workload `large`
    #[arg(long, value_name = "KEYS", default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..=MAX_TRANSACTION_PARTS as i64))]
    large_keys: u32,
    /// Size of a value in those transactions, in bytes
    #[arg(long, value_name = "BYTES", default_value_t = 256, value_parser = value_bytes)]
    large_value_bytes: usize,
    /// Seed for the choice of keys
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Client addresses of a running cluster to use, comma-separated
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["nodes", "shards", "data_dir"])]
    connect: Vec<String>,
    /// File with a key from `palisade key derive`, for a running cluster that has a secret
    #[arg(long, requires = "connect")]
    key_file: Option<PathBuf>,
    /// Number of nodes to start
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// Number of ranges in each mode of a new cluster
    #[arg(long, default_value_t = 6, conflicts_with = "connect", value_parser = clap::value_parser!(u16).range(1..=1024))]
    ranges: u16,
    /// Number of shards of each node
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=64))]
    shards: u16,
    /// Where to create a directory for the nodes' data, which is removed at the end
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// How the nodes' logs reach the disk: mapped from the page cache, or written past it
    #[arg(long, value_enum, default_value = "mapped", conflicts_with = "connect")]
    log_backend: BackendArgument,
    /// Give the nodes' clocks this fixed error bound, such as 50us or 2ms, instead of the cluster's
    /// own time
    #[arg(long, value_name = "DURATION", value_parser = fixed_clock, conflicts_with = "connect")]
    clock_bound: Option<ClockConfig>,
    /// What runs the tasks of the nodes' shards
    #[arg(long, value_enum, default_value = "auto", conflicts_with = "connect")]
    executor: ExecutorArgument,
    /// Kill this node of the new cluster after 40% of the time
    #[arg(long, value_name = "NODE", value_parser = ids::node, conflicts_with_all = ["connect", "suspend"])]
    kill: Option<u16>,
    /// Suspend this node of the new cluster after 40% of the time: its connections stay open
    #[arg(long, value_name = "NODE", value_parser = ids::node, conflicts_with = "connect")]
    suspend: Option<u16>,
    /// File for the results, as JSON
    #[arg(long, value_name = "FILE", value_parser = no_stream())]
    json: Option<PathBuf>,
    /// File for the history, as JSON lines, of every operation; it is also checked
    #[arg(long, value_name = "FILE", value_parser = no_stream())]
    history: Option<PathBuf>,
}

impl Arguments {
    fn large_transaction(&self) -> Result<LargeTransaction, Failure> {
        let (rows, value_bytes) = (self.large_keys, self.large_value_bytes);
        if value_bytes.saturating_mul(rows as usize) > MAX_TRANSACTION_BYTES {
            return Err(Failure::Usage(format!(
                "a transaction has at most {MAX_TRANSACTION_BYTES} bytes: lower --large-keys or \
                 --large-value-bytes"
            )));
        }
        Ok(LargeTransaction { rows, value_bytes })
    }

    fn layout(&self) -> Result<KeyLayout, Failure> {
        if !self.connect.is_empty() {
            return Ok(self.presplit.map_or(KeyLayout::Existing, KeyLayout::Presplit));
        }
        if self.presplit.is_some() {
            let message = "--presplit needs --connect: --ranges sets the ranges of a new cluster";
            return Err(Failure::Usage(message.to_owned()));
        }
        if self.auto_split && matches!(self.mode, ModeArgument::Mixed) {
            let message = "--auto-split begins with one range, so --mode must be raft or chain";
            return Err(Failure::Usage(message.to_owned()));
        }
        Ok(if self.auto_split { KeyLayout::Automatic } else { KeyLayout::Fixed })
    }
}

/// Parses the argument of `--clock-bound`. A number without a unit is in microseconds.
pub(crate) fn fixed_clock(text: &str) -> Result<ClockConfig, String> {
    let number = text.trim_end_matches(char::is_alphabetic);
    let unit_us = match text[number.len()..].to_lowercase().as_str() {
        "" | "us" | "µs" => 1.0,
        "ms" => 1e3,
        "s" => 1e6,
        unit => return Err(format!("the unit is us, ms or s, and not {unit:?}")),
    };
    let max_us = ClockConfig::default().max_offset_us;
    match number.trim().parse::<f64>().map(|number| (number * unit_us).round()) {
        Ok(us) if (0.0..=max_us as f64).contains(&us) => Ok(ClockConfig::fixed(us as u64)),
        _ => Err(format!("must be a duration from 0 to {} ms", max_us / 1_000)),
    }
}

pub(crate) fn value_bytes(text: &str) -> Result<usize, String> {
    let bytes: usize = text.parse().map_err(|_| "not a number".to_owned())?;
    if !(8..=palisade_client::MAX_VALUE_BYTES).contains(&bytes) {
        return Err(format!("must be from 8 to {}", palisade_client::MAX_VALUE_BYTES));
    }
    Ok(bytes)
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let trial = Trial {
        name: "bench".to_owned(),
        phase: if arguments.rate.is_some() { Phase::OpenLoop } else { Phase::ClosedLoop },
        mode: match arguments.mode {
            ModeArgument::Raft => Some(Mode::Raft),
            ModeArgument::Chain => Some(Mode::Chain),
            ModeArgument::Mixed => None,
        },
        layout: arguments.layout()?,
        one_range: arguments.one_range,
        workload: arguments.workload.workload(arguments.large_transaction()?),
        protocol: match arguments.commit_protocol {
            ProtocolArgument::Parallel => CommitProtocol::Parallel,
            ProtocolArgument::Classic => CommitProtocol::Classic,
        },
        clients: arguments.clients,
        rate: arguments.rate,
        timeout: arguments.timeout_ms.map(Duration::from_millis),
        value_bytes: arguments.value_bytes,
        keys: arguments.keys,
        duration: Duration::from_secs(arguments.seconds),
        outage: match (arguments.kill, arguments.suspend) {
            (Some(node), _) => Some(Outage { node, suspends: false }),
            (_, Some(node)) => Some(Outage { node, suspends: true }),
            _ => None,
        },
        switches: false,
        seed: arguments.seed,
        record: arguments.history.is_some()
            || matches!(arguments.workload, WorkloadArgument::Register),
        ..Trial::default()
    };
    let name = trial.workload.name();
    let has_history = trial.workload.is_of_single_keys() || trial.workload == Workload::Append;
    if trial.record && !has_history {
        return Err(Failure::Usage(format!("{name} has no history that can be checked")));
    }
    if trial.keys < 2 && trial.workload.is_of_pairs() {
        return Err(Failure::Usage(format!("{name} needs two keys")));
    }
    if let Some(Outage { node, .. }) = trial.outage
        && node >= arguments.nodes
    {
        return Err(Failure::Usage(format!(
            "node {node} does not exist: the cluster has {} nodes, numbered from 0",
            arguments.nodes
        )));
    }
    let program = std::env::current_exe().map_err(failed)?;
    let data_dir = arguments.data_dir.clone().unwrap_or_else(std::env::temp_dir);
    let mut machine = palisade_compare::machine(&data_dir);
    let starts_nodes = arguments.connect.is_empty();
    let replicas = usize::from(arguments.nodes).min(REPLICAS);
    let floor = match starts_nodes {
        true => Some(Floor::measure(&data_dir, replicas).map_err(|error| {
            failed(format!("cannot measure syncs in {}: {error}", data_dir.display()))
        })?),
        false => None,
    };
    let servers = if starts_nodes {
        let cluster = ClusterOptions {
            nodes: arguments.nodes,
            shards: arguments.shards,
            ranges_per_mode: arguments.ranges,
            mode: arguments.mode.into(),
            data_dir: arguments.data_dir,
            executor: arguments.executor.config(),
            log: arguments.log_backend.log(),
            clock: arguments.clock_bound.unwrap_or_default(),
            ..ClusterOptions::new(program)
        };
        Servers::start(cluster, trial.layout).map_err(failed)?
    } else {
        let connection = Connection::new(arguments.connect, arguments.key_file);
        let options = ClientOptions { key: connection.options()?.key, ..ClientOptions::default() };
        Servers::Running(connection.endpoints()?, options)
    };
    let stolen_time = StolenTime::start();
    let finished = run_trial(servers, &trial).await.map_err(failed)?;
    machine.warnings.extend(stolen_time.warning());
    let mut runs = vec![finished.run.clone()];
    check_histories(&mut runs, std::slice::from_ref(&finished));
    if let Some(path) = &arguments.history {
        write_history_file(path, &finished.history).map_err(failed)?;
    }
    print(&runs[0])?;
    if let Some(floor) = floor {
        let Floor { sync_us, shared_sync_us, round_trip_us } = floor;
        print_line(format_args!(
            "this machine: {sync_us} µs for a sync of 4 KiB, {shared_sync_us} µs with {replicas} \
             at once, {round_trip_us} µs for a round trip over the loopback to another core; p50 \
             is {:.2} times one such sync and two round trips",
            runs[0].latency_us.p50 as f64 / floor.commit_us().max(1) as f64
        ))?;
    }
    for warning in machine.warnings.iter().chain(&ranges_warning(&trial, &runs[0])) {
        print_line(format_args!("warning: {warning}"))?;
    }
    let check = &runs[0].check;
    let failure = (check.is_made() && !check.passed())
        .then(|| format!("consistency violation: {}", check.verdict));
    if let Some(path) = &arguments.json {
        let run = &runs[0];
        let settings = Settings {
            nodes: run.nodes,
            shards: run.shards,
            clients: run.clients,
            rate: run.rate.unwrap_or(0),
            value_bytes: run.value_bytes,
            keys: run.keys,
            read_percent: trial.workload.read_percent(),
            clock_bound_us: run.clock.filter(|_| starts_nodes).map(|clock| clock.mean_bound_us),
            log_backend: starts_nodes.then(|| arguments.log_backend.log().backend),
        };
        let results = Results {
            tool_version: env!("CARGO_PKG_VERSION").to_owned(),
            commit: crate::version::commit(),
            machine,
            settings,
            runs,
        };
        write_results(path, &results).map_err(failed)?;
    }
    failure.map_or(Ok(()), |message| Err(Failure::Failed(message)))
}

/// Returns a warning if the keys lay in other ranges than the name of the run suggests.
fn ranges_warning(trial: &Trial, run: &Run) -> Option<String> {
    let counts = [run.ranges_at_start, run.ranges_at_end];
    if trial.one_range && counts != [1, 1] {
        return Some("the cluster has split the keys of --one-range".to_owned());
    }
    (trial.workload.is_distributed() && counts.contains(&1)).then(|| {
        let which = if counts == [1, 1] { "all" } else { "possibly some" };
        format!("{} is meant for several ranges, but {which} of it ran in one", run.workload)
    })
}

fn print(run: &Run) -> Result<(), Failure> {
    let us = |us: u64| format!("{:.2} ms", us as f64 / 1_000.0);
    let latency = run.latency_us;
    print_line(format_args!(
        "{} on {}: {:.0} operations/s ({} in {:.1} s, {} errors, {} retries, {} aborts)",
        run.workload,
        run.mode,
        run.ops_per_s,
        run.ops,
        run.seconds,
        run.errors,
        run.retries,
        run.aborts
    ))?;
    print_line(format_args!(
        "when measuring ended: {} operations were due and not sent, {} sent and not answered",
        run.unsent, run.unanswered
    ))?;
    print_line(format_args!(
        "latency: p50 {}, p90 {}, p99 {}, p99.9 {}, max {}",
        us(latency.p50),
        us(latency.p90),
        us(latency.p99),
        us(latency.p999),
        us(latency.max)
    ))?;
    print_line(format_args!(
        "ranges: {} at the start, {} at the end",
        run.ranges_at_start, run.ranges_at_end
    ))?;
    if let Some(large) = &run.large {
        let [committed_ms, readable_ms] = large.medians_ms();
        print_line(format_args!(
            "{} transactions of {} values of {} bytes: committed after {committed_ms:.1} ms, \
             readable after {readable_ms:.1} ms (medians)",
            large.committed_ms.len(),
            large.keys,
            large.value_bytes
        ))?;
        for (when, puts) in [("before", large.puts_before_us), ("during", large.puts_during_us)] {
            let [p50, p99, max] = [puts.p50, puts.p99, puts.max].map(us);
            print_line(format_args!("puts {when} them: p50 {p50}, p99 {p99}, max {max}"))?;
        }
    }
    if let Some(lost) = run.killed {
        let what = if lost.suspended { "suspended" } else { "killed" };
        print_line(format_args!(
            "node {} was {what}: the longest gap between puts on one range was {:.0} ms",
            lost.node, run.unavailable_ms
        ))?;
    }
    let server = run.server_cpu_us_per_op.map_or("unknown".to_owned(), |us| format!("{us:.1} µs"));
    print_line(format_args!(
        "CPU per operation: servers {server}, clients {:.1} µs",
        run.client_cpu_us_per_op
    ))?;
    let per_op = |count: u64| count as f64 / run.ops.max(1) as f64;
    print_line(format_args!(
        "all nodes, per operation: {:.1} log entries of {:.0} bytes in total, {:.2} syncs, {:.1} \
         messages",
        per_op(run.log_entries),
        per_op(run.log_bytes),
        per_op(run.log_syncs),
        per_op(run.messages)
    ))?;
    let entries = match run.kernel_entries {
        0 => String::new(),
        count => format!(
            "; {:.1} entries into the kernel per operation and node",
            per_op(count) / f64::from(run.nodes)
        ),
    };
    print_line(format_args!("executor: {}{entries}", run.executor))?;
    if let Some(clock) = run.clock {
        let wait = run.commit_wait_us;
        print_line(format_args!("clocks: {clock}"))?;
        print_line(format_args!(
            "commits waited for them {} µs (p50), {} µs (p99) beyond their replication",
            wait.p50, wait.p99
        ))?;
    }
    if run.check.is_made() {
        print_line(format_args!("check: {} {}", run.check.name, run.check.verdict))?;
    }
    Ok(())
}
