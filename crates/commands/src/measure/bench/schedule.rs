//! The arguments that set how much load runs, for how long and how often.

use std::{collections::BTreeSet, time::Duration};

use clap::{Args, value_parser};
use palisade_bench::{MAX_RATE, Plan, Sweep, Tpcc, Trial};
use palisade_load::Workload;

use super::values::refuse;
use crate::Failure;

pub(super) const MAX_CLIENTS: i64 = 100_000;
pub(super) const MAX_SECONDS: u64 = 86_400;

#[derive(Debug, PartialEq, Args)]
pub(super) struct Schedule {
    /// Number of clients of the closed loop [default: 64; for `tpcc` 10 for each warehouse]
    #[arg(long, value_parser = value_parser!(u32).range(1..=MAX_CLIENTS))]
    clients: Option<u32>,
    /// Operations per second of an open loop, which replaces the closed loop
    #[arg(long, value_parser = value_parser!(u64).range(1..=MAX_RATE))]
    rate: Option<u64>,
    /// Time limit of an operation in milliseconds, from when it was due: later ones are errors
    #[arg(long, value_parser = value_parser!(u64).range(1..=600_000))]
    timeout_ms: Option<u64>,
    /// Number of threads that run the clients [default: by the cores and the load]
    #[arg(long, value_parser = value_parser!(u32).range(1..=1024))]
    threads: Option<u32>,
    /// How long to run before measuring, such as 0s or 2m
    #[arg(long, value_name = "DURATION", default_value = "500ms", value_parser = duration)]
    warm_up: Duration,
    /// Seconds to measure [default: 10; with --operations a day]
    #[arg(long, value_parser = value_parser!(u64).range(1..=MAX_SECONDS))]
    seconds: Option<u64>,
    /// End a run after this many measured operations
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..))]
    operations: Option<u64>,
    /// Number of runs of each load; several give confidence intervals [default: 1; with --baseline
    /// 3]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=1_000))]
    pub(super) repeats: Option<u32>,
    /// Run a closed loop with each of these numbers of clients, comma-separated
    #[arg(long, value_name = "CLIENTS", value_delimiter = ',', conflicts_with_all = ["clients", "rate"], value_parser = value_parser!(u32).range(1..=MAX_CLIENTS))]
    sweep_clients: Vec<u32>,
    /// Run an open loop at each of these rates, comma-separated
    #[arg(long, value_name = "RATES", value_delimiter = ',', conflicts_with_all = ["sweep_clients", "rate"], value_parser = value_parser!(u64).range(1..=MAX_RATE))]
    sweep_rates: Vec<u64>,
    /// Find the highest rate whose p99 is at most this, such as 5ms: within a sweep, or by a search
    /// that begins at --rate
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    latency_limit: Option<Duration>,
    /// Print no lines of progress
    #[arg(long)]
    pub(super) quiet: bool,
}

impl Schedule {
    pub(super) fn apply(&self, trial: Trial) -> Result<Trial, Failure> {
        let Self { threads, warm_up, .. } = *self;
        // The flags override the properties of YCSB.
        let rate = self.rate.or(trial.rate);
        let operations = self.operations.or(trial.operations.filter(|_| self.seconds.is_none()));
        refuse(
            trial.tuning.own_connections && (self.has_open_loop() || rate.is_some()),
            "--own-connections needs a closed loop",
        )?;
        let is_timed = trial.outage.is_some() || matches!(trial.workload, Workload::Large(_));
        refuse(
            is_timed && operations.is_some(),
            "--kill, --suspend and the workload large need --seconds instead of --operations",
        )?;
        refuse(
            self.has_open_loop() && trial.tpcc.is_some_and(|tpcc| tpcc.think_times),
            "think times set the rate by themselves: use --clients or --sweep-clients",
        )?;
        let seconds = self.seconds.or(self.operations.and(Some(MAX_SECONDS)));
        Ok(Trial {
            clients: self.clients.or(trial.tpcc.map(Tpcc::terminals)).unwrap_or(trial.clients),
            timeout: self.timeout_ms.map(Duration::from_millis),
            duration: seconds.map_or(trial.duration, Duration::from_secs),
            progress: trial.progress.filter(|_| !self.quiet),
            rate,
            threads,
            warm_up,
            operations,
            ..trial
        })
    }

    pub(super) fn plan(&self, has_baseline: bool) -> Plan {
        let sweep = match (&self.sweep_clients[..], &self.sweep_rates[..]) {
            ([], []) => Sweep::None,
            ([], rates) => Sweep::Rates(ascending(rates)),
            (clients, _) => Sweep::Clients(ascending(clients)),
        };
        let repeats = self.repeats.unwrap_or(if has_baseline { 3 } else { 1 });
        Plan { sweep, repeats, latency_limit: self.latency_limit }
    }

    fn has_open_loop(&self) -> bool {
        let searches = self.latency_limit.is_some() && self.sweep_clients.is_empty();
        searches || self.rate.is_some() || !self.sweep_rates.is_empty()
    }
}

fn ascending<T: Copy + Ord>(values: &[T]) -> Vec<T> {
    BTreeSet::from_iter(values).into_iter().copied().collect()
}

fn duration(text: &str) -> Result<Duration, String> {
    match humantime::parse_duration(&text.to_lowercase()).map_err(|error| error.to_string())? {
        duration if duration.as_secs() > MAX_SECONDS => Err("must be at most a day".to_owned()),
        duration => Ok(duration),
    }
}
