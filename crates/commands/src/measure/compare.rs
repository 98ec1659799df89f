//! `palisade compare`.

use std::{path::PathBuf, time::Duration};

use clap::Args;
use palisade_bench::{Dataset, Servers, Testbed, Trial};
use palisade_client::Mode;
use palisade_cluster::{ClockConfig, ClusterOptions, TlsMode};
use palisade_compare::{
    CompareOptions, Comparison, RUNNING_PHASES, RunningCluster, results::Phase, table, write_all,
    write_comparison,
};
use palisade_load::Stop;
use serde::{
    Deserialize,
    de::{IntoDeserializer, value},
};

use crate::{
    Failure,
    connection::Connection,
    credentials::Credentials,
    failed,
    file_argument::no_stream,
    ids,
    measure::bench::{
        AgentCount, BackendArgument, CLEANUP, ExecutorArgument, fixed_clock, prefix,
        run_until_signal, value_bytes,
    },
    modes::ModeArgument,
    output::{print_error, print_line},
    usage, version,
};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// HOST:PORT of the nodes of a running cluster, in which to compare without faults, as its
    /// administrator [default: new clusters]
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["nodes", "shards", "kill"])]
    #[arg(conflicts_with_all = ["data_dir", "log_backend", "clock_bound", "executor", "tls"])]
    connect: Vec<String>,
    #[command(flatten)]
    credentials: Credentials,
    /// The beginning of all keys in a running cluster
    #[arg(long, requires = "connect", default_value = Dataset::DEFAULT_PREFIX)]
    #[arg(value_parser = prefix)]
    prefix: String,
    #[command(flatten)]
    agents: AgentCount,
    /// Number of nodes of the cluster
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(3..=9))]
    nodes: u16,
    /// Number of shards of each node
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=64))]
    shards: u16,
    /// Number of clients of the closed loops
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    clients: u32,
    /// Operations per second of the open loops
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    rate: u64,
    /// Size of a value in bytes
    #[arg(long, default_value_t = 256, value_parser = value_bytes)]
    value_bytes: usize,
    /// Number of keys
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    keys: u32,
    /// Percentage of gets among the operations
    #[arg(long, default_value_t = 25, value_parser = clap::value_parser!(u32).range(0..=99))]
    read_percent: u32,
    /// Seconds that each run measures, instead of the 0.3 to 3 that suit its scenario; the runs
    /// with a killed or suspended node or a slow disk take twice as long
    #[arg(long, value_parser = seconds)]
    seconds: Option<Duration>,
    /// Number of rounds, instead of the 3 to 10 that fit in two minutes, or in twelve with --full
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    repeats: Option<u32>,
    /// Seed for the choice of keys
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of the node that is killed, suspended or gets a slow disk
    #[arg(long, default_value_t = 0, value_parser = ids::node)]
    kill: u16,
    /// Run all scenarios: more delays, value sizes and shares of gets, five replicas, a slow
    /// member, a slow disk, a suspended node, a split, and wide clock error bounds
    #[arg(long)]
    full: bool,
    /// Run only one scenario, such as `kill` or `slow-disk`; a wrong name lists all
    #[arg(long, value_parser = phase)]
    only: Option<Phase>,
    /// Run this mode on both sides, to count the false verdicts that noise causes on this machine
    #[arg(long, value_enum, value_name = "MODE")]
    against_itself: Option<ModeArgument>,
    /// Write the history of every run, not only the first and those that fail their check
    #[arg(long)]
    keep_histories: bool,
    /// Where to create a directory for the nodes' data, which is removed at the end
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// How the nodes' logs reach the disk: through a mapping of their files, or by direct writes
    #[arg(long, value_enum, default_value = "mapped")]
    log_backend: BackendArgument,
    /// Give the nodes' clocks this fixed error bound, such as 50us or 2ms, instead of the cluster's
    /// own time
    #[arg(long, value_name = "DURATION", value_parser = fixed_clock)]
    clock_bound: Option<ClockConfig>,
    /// What runs the tasks of the nodes' shards
    #[arg(long, value_enum, default_value = "auto")]
    executor: ExecutorArgument,
    /// Use TLS on all links of the clusters, and run the load as a user with a token and a role
    #[arg(long)]
    tls: bool,
    /// Directory for report.html, results.json and the histories
    #[arg(long, default_value = "palisade-compare")]
    out: PathBuf,
    /// Additional file for the results, as JSON
    #[arg(long, value_name = "FILE", value_parser = no_stream())]
    json: Option<PathBuf>,
}

fn seconds(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().filter(|seconds| (0.1..=86_400.0).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or("expected a number of seconds from 0.1 to 86400")
}

fn phase(name: &str) -> Result<Phase, value::Error> {
    Phase::deserialize(name.to_lowercase().into_deserializer())
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let options = options(arguments)?;
    let work = async { report(arguments, measure(arguments, &options).await?, &options.stop) };
    run_until_signal(work, &options.stop, (!arguments.connect.is_empty()).then_some(CLEANUP))
}

fn options(arguments: &Arguments) -> Result<CompareOptions, Failure> {
    if arguments.connect.is_empty() {
        if arguments.credentials.is_given() || arguments.agents.agents.is_some() {
            return Err(usage("credentials and --agents need --connect"));
        }
    } else if arguments.only.is_some_and(|it| !RUNNING_PHASES.contains(&it)) {
        let names = serde_json::json!(RUNNING_PHASES);
        return Err(usage(format!("--connect injects no fault or delay, and runs only {names}")));
    }
    if arguments.kill >= arguments.nodes {
        return Err(Failure::Usage(format!(
            "there is no node {} to kill: nodes are numbered 0 to {}",
            arguments.kill,
            arguments.nodes - 1
        )));
    }
    // Fail here rather than after a minute of measurements.
    std::fs::create_dir_all(&arguments.out)
        .map_err(|error| Failure::Usage(format!("{}: {error}", arguments.out.display())))?;
    let program = std::env::current_exe().map_err(failed)?;
    Ok(CompareOptions {
        cluster: ClusterOptions {
            nodes: arguments.nodes,
            shards: arguments.shards,
            data_dir: arguments.data_dir.clone(),
            executor: arguments.executor.config(),
            tls: arguments.tls.then_some(TlsMode::Required),
            log: arguments.log_backend.log(),
            clock: arguments.clock_bound.unwrap_or_default(),
            ..ClusterOptions::new(program)
        },
        clients: arguments.clients,
        rate: arguments.rate,
        value_bytes: arguments.value_bytes,
        keys: arguments.keys,
        read_percent: arguments.read_percent,
        duration: arguments.seconds,
        repeats: arguments.repeats,
        seed: arguments.seed,
        kill: arguments.kill,
        full: arguments.full,
        only: arguments.only,
        against_itself: arguments.against_itself.map(Mode::from),
        history_dir: arguments.out.clone(),
        keep_histories: arguments.keep_histories,
        stop: Stop::default(),
    })
}

async fn measure(arguments: &Arguments, options: &CompareOptions) -> Result<Comparison, Failure> {
    let Arguments { connect, credentials, prefix, agents, .. } = arguments;
    let on_line = |line: &str| print_error(format_args!("{line}"));
    if connect.is_empty() {
        return Ok(palisade_compare::compare(options, None, on_line).await);
    }
    let nodes = Connection::new(connect.clone(), credentials.clone()).endpoints()?;
    let mut testbed =
        Testbed::open(Servers::Running(nodes, credentials.builder()?)).await.map_err(failed)?;
    let (duration, stop) = (options.duration.unwrap_or_default(), options.stop.clone());
    agents.reserve(&mut testbed, prefix, &Trial { duration, stop, ..Trial::default() }).await?;
    let running = RunningCluster::new(&mut testbed, prefix);
    let comparison = palisade_compare::compare(options, Some(running), on_line).await;
    testbed.set_agents(None).await;
    Ok(comparison)
}

fn report(arguments: &Arguments, mut comparison: Comparison, stop: &Stop) -> Result<(), Failure> {
    if stop.is_requested() {
        problems(&comparison).for_each(|problem| print_error(format_args!("{problem}")));
        return Err(Failure::Interrupted);
    }
    comparison.results.commit = version::commit();
    // A comparison that could not start leaves the report of an earlier one in place.
    if !comparison.results.runs.is_empty() {
        write_all(&arguments.out, &comparison).map_err(failed)?;
        if let Some(path) = &arguments.json {
            write_comparison(path, &comparison).map_err(failed)?;
        }
        print_line(format_args!("{}", table::render(&comparison)))?;
        print_line(format_args!("report: {}", arguments.out.join("report.html").display()))?;
    }
    outcome(&comparison)
}

fn outcome(comparison: &Comparison) -> Result<(), Failure> {
    let message = problems(comparison).reduce(|first, second| first + "\n" + &second);
    message.map_or(Ok(()), |message| Err(Failure::Failed(message)))
}

/// Returns the first violation, and the error that ended the runs. That says whether rows remain.
fn problems(comparison: &Comparison) -> impl Iterator<Item = String> {
    let violation = comparison.results.runs.iter().find(|run| !run.check.passed()).map(|run| {
        format!("consistency violation in {} on {}: {}", run.name, run.mode, run.check.verdict)
    });
    violation.into_iter().chain(comparison.failure.clone())
}
