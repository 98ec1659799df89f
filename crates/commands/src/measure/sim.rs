//! `palisade sim`: simulates the run of one seed or of many.

use std::{
    iter,
    num::NonZero,
    panic,
    sync::atomic::{AtomicU64, Ordering},
    thread,
    time::Instant,
};

use clap::{ArgGroup, Args, value_parser};
use palisade_replication::Planted;
use palisade_simulator::{
    Failure, Parameters, PlanCounts, ScalingModel, ScalingSetup, ScalingSummary, SqlCounts,
    StorageSummary, Summary, Trace, Violation, explain, simulate, simulate_storage, simulate_time,
};
use palisade_wire::Mode;
use serde_json::{Value, json};

use crate::{
    Failure as CommandFailure,
    output::{Output, print_error},
};

/// Lines of the trace of a failed run that are printed by default.
const TRACE_LINES: usize = 200;

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("runs").required(true)))]
pub(crate) struct Arguments {
    /// Run one seed and print its parameters
    #[arg(long, value_name = "N", group = "runs")]
    seed: Option<u64>,
    /// Run N seeds on all cores
    #[arg(long, value_name = "N", group = "runs")]
    seeds: Option<u64>,
    /// Run one shard for each of the seeds instead, under two physical schedules
    #[arg(long)]
    storage: bool,
    /// Run only the clocks of a cluster for each of the seeds instead
    #[arg(long, conflicts_with = "storage")]
    time: bool,
    /// Run a short history with many splits and merges for each of the seeds instead
    #[arg(long, conflicts_with_all = ["storage", "time"])]
    splits: bool,
    /// Run a cluster in which keys and leases expire for each of the seeds instead
    #[arg(long, conflicts_with_all = ["storage", "time", "splits"])]
    expiry: bool,
    /// Run a cluster with sessions of SQL, changes of the schema and restores for each of the seeds
    #[arg(long, conflicts_with_all = ["storage", "time", "splits", "expiry"])]
    sql: bool,
    /// First of the seeds that `--seeds` runs
    #[arg(long, value_name = "S", default_value_t = 0, requires = "seeds")]
    first: u64,
    /// Check that a model of so many nodes spreads a uniform load, in both modes
    #[arg(long, value_name = "NODES", group = "runs")]
    #[arg(value_parser = value_parser!(u16).range(4..=100))]
    #[arg(conflicts_with_all = ["storage", "time", "splits", "expiry", "sql"])]
    scaling: Option<u16>,
    /// Search the first seed that catches a planted fault, or each of them with `all`
    #[cfg(feature = "planted-faults")]
    #[arg(long, value_name = "FAULT", group = "runs", conflicts_with_all = ["storage", "time"])]
    planted: Option<String>,
    /// Lines of the trace to print for a run that fails
    #[arg(long, value_name = "LINES", default_value_t = TRACE_LINES)]
    trace: usize,
    #[command(flatten)]
    output: Output,
}

impl Arguments {
    fn parameters(&self, seed: u64) -> Parameters {
        match self {
            Self { splits: true, .. } => Parameters::draw_splits(seed),
            Self { expiry: true, .. } => Parameters::draw_expiry(seed),
            Self { sql: true, .. } => Parameters::draw_sql(seed),
            _ => Parameters::draw(seed),
        }
    }
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), CommandFailure> {
    #[cfg(feature = "planted-faults")]
    if let Some(name) = &arguments.planted {
        return search_planted(name, arguments.output);
    }
    if let Some(nodes) = arguments.scaling {
        return run_scaling(nodes, arguments.output);
    }
    let Arguments { seed, seeds, first, output, .. } = *arguments;
    let (first, count, start) = (seed.unwrap_or(first), seeds.unwrap_or(1), Instant::now());
    let mut json = match seed {
        _ if arguments.storage => run_storage(first, count, output),
        _ if arguments.time => run_time(first, count, output),
        Some(seed) => run_one(seed, arguments),
        None => run_many(first, count, arguments),
    }?;
    json["first_seed"] = first.into();
    json["seeds"] = count.into();
    output.result(format_args!("took {:.1?}; everything held", start.elapsed()), &json)
}

/// Spreads a load over so many modelled nodes, in both modes side by side.
fn run_scaling(nodes: u16, output: Output) -> Result<(), CommandFailure> {
    let start = Instant::now();
    let spread = |mode| {
        let setup = ScalingSetup { keys: ScalingSetup::FEW_KEYS, ..ScalingSetup::new(nodes, mode) };
        (mode, ScalingModel::start(setup).spread())
    };
    let results = thread::scope(|scope| {
        let runs = [Mode::Raft, Mode::Chain].map(|mode| scope.spawn(move || spread(mode)));
        runs.map(|run| run.join().unwrap_or_else(|payload| panic::resume_unwind(payload)))
    });
    let mut json = json!({ "nodes": nodes });
    for (mode, summary) in &results {
        let ScalingSummary { puts_per_s, failed_puts, ranges, .. } = *summary;
        let load = summary.highest_load();
        output.step(format_args!(
            "{mode}: {puts_per_s:.0} puts/s in {ranges} ranges, {failed_puts} failed; the busiest \
             node has {load:.2} times the mean load"
        ))?;
        json[mode.to_string()] =
            json!({ "puts_per_s": puts_per_s, "ranges": ranges, "highest_load": load });
    }
    if let Some((mode, _)) = results.iter().find(|(_, summary)| !summary.has_spread()) {
        return Err(CommandFailure::Failed(format!("{mode} has not spread within two minutes")));
    }
    output.result(format_args!("took {:.1?}; everything held", start.elapsed()), &json)
}

/// Prints the first seed that catches each planted fault of this name.
#[cfg(feature = "planted-faults")]
fn search_planted(name: &str, output: Output) -> Result<(), CommandFailure> {
    let mut missed = Vec::new();
    for fault in palisade_simulator::PLANTED_FAULTS {
        if name != "all" && name != fault.name {
            continue;
        }
        match fault.search() {
            Some((seed, failure)) => {
                let (name, violation) = (fault.name, failure.violation.to_string());
                let json = json!({ "fault": name, "seed": seed, "violation": violation });
                output.result(format_args!("{name}: seed {seed}: {violation}"), &json)?;
            }
            None => missed.push(fault.name),
        }
    }
    if missed.is_empty() {
        return Ok(());
    }
    let seeds = palisade_simulator::MAX_SEEDS;
    Err(CommandFailure::Failed(format!("not caught within {seeds} seeds: {}", missed.join(", "))))
}

fn run_one(seed: u64, arguments: &Arguments) -> Result<Value, CommandFailure> {
    let (parameters, output) = (&arguments.parameters(seed), arguments.output);
    output.step(parameters)?;
    let summary = simulate(parameters, Trace::Off).map_err(|it| explain_failure(&it, arguments))?;
    output.step(describe(&summary))?;
    let mut total = Total::default();
    total.add(&summary);
    total.report(arguments)
}

/// Runs seeds on all cores until one fails. Returns the results of the others, in any order.
fn run_seeds<T: Send, E: Send>(
    first: u64,
    count: u64,
    run: impl Fn(u64) -> Result<T, E> + Sync,
) -> Result<Vec<T>, E> {
    let (next, end) = (AtomicU64::new(first), first.saturating_add(count));
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let worker = || {
        let seeds = iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let results = seeds.take_while(|seed| *seed < end).map(&run);
        results.collect::<Result<Vec<_>, _>>().inspect_err(|_| next.store(end, Ordering::Relaxed))
    };
    let results: Result<Vec<_>, _> = thread::scope(|scope| {
        let workers: Vec<_> = (0..cores).map(|_| scope.spawn(worker)).collect();
        workers.into_iter().map(|worker| worker.join().expect("runs catch panics")).collect()
    });
    Ok(results?.into_iter().flatten().collect())
}

fn run_storage(first: u64, count: u64, output: Output) -> Result<Value, CommandFailure> {
    let summaries = run_seeds(first, count, |seed| {
        simulate_storage(seed, Planted::default()).map_err(|it| failure_of("storage", seed, &it))
    });
    let mut total = StorageSummary::default();
    summaries?.iter().for_each(|summary| total.add(summary));
    let StorageSummary { answers, past_answers, crashes, table_bytes } = total;
    output.step(format_args!(
        "{count} seeds from {first} on, twice each: {answers} answers, {past_answers} of them \
         about the past, {crashes} crashes, {} MiB of tables",
        table_bytes >> 20
    ))?;
    Ok(json!({
        "answers": answers,
        "past_answers": past_answers,
        "crashes": crashes,
        "table_bytes": table_bytes,
    }))
}

fn run_time(first: u64, count: u64, output: Output) -> Result<Value, CommandFailure> {
    let readings = run_seeds(first, count, |seed| {
        simulate_time(seed, Planted::default()).map_err(|it| failure_of("time", seed, &it))
    });
    let readings: u64 = readings?.iter().sum();
    output.step(format_args!("{count} seeds from {first} on: {readings} readings of clocks"))?;
    Ok(json!({ "readings": readings }))
}

/// Describes a failed run of the kind that `flag` selects.
fn failure_of(flag: &str, seed: u64, violation: &Violation) -> CommandFailure {
    let replay = format!("palisade sim --{flag} --seed {seed}");
    let text = format!("seed {seed}, commit {}: {violation}; replay with `{replay}`", commit());
    CommandFailure::Failed(text)
}

fn run_many(first: u64, count: u64, arguments: &Arguments) -> Result<Value, CommandFailure> {
    let output = arguments.output;
    let mut total = Total::default();
    let summaries =
        run_seeds(first, count, |seed| simulate(&arguments.parameters(seed), Trace::Off));
    let summaries = summaries.map_err(|failure| explain_failure(&failure, arguments))?;
    summaries.iter().for_each(|summary| total.add(summary));
    output.step(format_args!(
        "{} seeds from {first} on: {} simulated hours, {} operations, {} crashes, {} elections, \
         {}, hash {:016x}",
        total.runs,
        total.simulated_us / 3_600_000_000,
        total.operations,
        total.crashes,
        total.elections,
        total.plans,
        total.hash
    ))?;
    total.report(arguments)
}

#[derive(Default)]
struct Total {
    runs: u64,
    simulated_us: u64,
    operations: u64,
    crashes: u64,
    elections: u64,
    plans: PlanCounts,
    sql: SqlCounts,
    /// Wrapping sum of the hashes of all runs, so that their order does not matter.
    hash: u64,
}

impl Total {
    /// Prints the counts of runs with SQL, and returns all counts.
    fn report(&self, arguments: &Arguments) -> Result<Value, CommandFailure> {
        let mut json = self.to_json();
        if !arguments.sql {
            return Ok(json);
        }
        let SqlCounts { statements, replays, deadlocks, unknown_outcomes, .. } = self.sql;
        let SqlCounts { schema_changes, audits, restores, .. } = self.sql;
        arguments.output.step(format_args!(
            "{statements} statements, {replays} replays, {deadlocks} deadlocks, \
             {unknown_outcomes} unknown outcomes, {schema_changes} schema changes, \
             {audits} audits, {restores} restores"
        ))?;
        json["sql"] = json!({
            "statements": statements,
            "replays": replays,
            "deadlocks": deadlocks,
            "unknown_outcomes": unknown_outcomes,
            "schema_changes": schema_changes,
            "audits": audits,
            "restores": restores,
        });
        Ok(json)
    }

    fn to_json(&self) -> Value {
        json!({
            "simulated_us": self.simulated_us,
            "operations": self.operations,
            "crashes": self.crashes,
            "elections": self.elections,
            "splits": self.plans.splits,
            "merges": self.plans.merges,
            "shard_changes": self.plans.shard_changes,
            "cancelled_plans": self.plans.cancelled,
            "hash": format!("{:016x}", self.hash),
        })
    }

    fn add(&mut self, summary: &Summary) {
        self.runs += 1;
        self.simulated_us += summary.simulated_us;
        self.operations += summary.operations;
        self.crashes += summary.crashes;
        self.elections += summary.elections;
        self.plans += summary.plans;
        self.sql += summary.sql;
        self.hash = self.hash.wrapping_add(summary.hash);
    }
}

fn describe(summary: &Summary) -> String {
    let Summary { hash, events, simulated_us, operations, crashes, elections, plans, .. } = summary;
    let seconds = simulated_us / 1_000_000;
    format!(
        "{seconds} s of virtual time: {events} events, {operations} operations, {crashes} crashes, \
         {elections} elections, {plans}\nhash {hash:016x}"
    )
}

/// Runs a failed seed again and prints its trace.
fn explain_failure(failure: &Failure, arguments: &Arguments) -> CommandFailure {
    match explain(&failure.parameters, arguments.trace) {
        Some(again) => print_error(format_args!("{again}")),
        None => {
            print_error(format_args!(
                "{failure}\nbut a second run of the seed did not fail: not deterministic"
            ));
        }
    }
    let Failure { parameters, violation, .. } = failure;
    let flag = match arguments {
        Arguments { splits: true, .. } => " --splits",
        Arguments { expiry: true, .. } => " --expiry",
        Arguments { sql: true, .. } => " --sql",
        _ => "",
    };
    CommandFailure::Failed(format!(
        "seed {}, commit {}: {violation}; replay with `palisade sim --seed {}{flag}`",
        parameters.seed,
        commit(),
        parameters.seed
    ))
}

/// Returns the Git commit of the working directory, or `unknown` outside a checkout.
fn commit() -> String {
    let output = std::process::Command::new("git").args(["rev-parse", "--short", "HEAD"]).output();
    let known = output.ok().filter(|output| output.status.success());
    known.map_or_else(
        || "unknown".to_owned(),
        |output| String::from_utf8_lossy(&output.stdout).trim().to_owned(),
    )
}
