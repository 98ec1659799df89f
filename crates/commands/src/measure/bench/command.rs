//! The steps of a benchmark, alone or all together.

use std::path::Path;

use clap::{Args, Subcommand};
use palisade_bench::{Dataset, Servers, Testbed, Trial};
use palisade_load::Stop;
use serde_json::json;
use signal_hook::consts::SIGINT;

use super::{
    agents::{AgentCount, AgentStep, NEEDS_CLUSTER},
    data::{self, Data},
    new_cluster::NewCluster,
    runner::{Measurement, Runner},
    sql::Sql,
    target::{Kind, Target},
    values::refuse,
    workloads::WorkloadChoice,
};
use crate::{
    Failure, block_on,
    database::Access,
    failed,
    output::{Output, print_error},
    signals::StopSignals,
};

pub(crate) const CLEANUP: &str = "palisade bench cleanup";

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    step: Option<Box<Step>>,
    #[command(flatten)]
    all_steps: Box<AllSteps>,
}

#[derive(Debug, Subcommand)]
enum Step {
    /// Write the rows of a workload into a database, for later runs
    Load(Load),
    /// Run a workload on the rows of `bench load`
    Run(Box<Run>),
    /// Remove the rows and the ranges that `bench` has created under a prefix, and no others
    Cleanup(Cleanup),
    /// Run TPC-C or TPC-H through SQL, in a new schema `tpcc` or `tpch` that is dropped afterwards
    Sql(Box<Sql>),
    /// Run a share of the load of `bench` or `compare` with --agents on another machine
    Agent(AgentStep),
}

pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    let stop = Stop::default();
    let cleanup = match arguments.step.as_deref() {
        None if arguments.all_steps.target.kind()? != Kind::Existing => None,
        None | Some(Step::Load(_) | Step::Agent(_)) => Some(CLEANUP),
        Some(Step::Sql(sql)) => Some(sql.cleanup()),
        Some(_) => None,
    };
    let trial = Trial {
        stop: stop.clone(),
        progress: Some(|second| print_error(format_args!("{second}"))),
        ..Trial::default()
    };
    let work = async {
        match arguments.step.map(|step| *step) {
            None => arguments.all_steps.run(trial).await,
            Some(Step::Load(load)) => load.run(trial).await,
            Some(Step::Run(run)) => run.run(trial).await,
            Some(Step::Cleanup(cleanup)) => cleanup.run().await,
            Some(Step::Agent(agent)) => agent.run(&stop).await,
            Some(Step::Sql(sql)) => sql.run(trial).await,
        }
    };
    run_until_signal(work, &stop, cleanup)
}

/// Drops `work` at a signal. If it needs a `cleanup`, the first signal only requests its stop.
pub(crate) fn run_until_signal(
    work: impl Future<Output = Result<(), Failure>>,
    stop: &Stop,
    cleanup: Option<&str>,
) -> Result<(), Failure> {
    block_on(async {
        let signals = StopSignals::catch()?;
        tokio::select! {
            biased;
            signaled = stop_at_signal(signals, stop, cleanup) => {
                signaled.and(Err(Failure::Interrupted))
            }
            result = Box::pin(work) => result,
        }
    })
}

async fn stop_at_signal(
    mut signals: StopSignals,
    stop: &Stop,
    cleanup: Option<&str>,
) -> Result<(), Failure> {
    signals.wait().await;
    stop.request();
    if let Some(cleanup) = cleanup {
        print_error(format_args!("stopping; another Ctrl-C leaves the rows to `{cleanup}`"));
        // A terminal that closes sends two hangups, and `timeout` sends SIGTERM twice.
        StopSignals::of([SIGINT])?.wait().await;
    }
    Ok(())
}

#[derive(Debug, Args)]
struct AllSteps {
    #[command(flatten)]
    workload: WorkloadChoice,
    #[command(flatten)]
    data: Data,
    #[command(flatten)]
    measurement: Measurement,
    #[command(flatten)]
    agents: AgentCount,
    #[command(flatten)]
    target: Target,
    /// Leave the rows and their ranges in the database, as `bench load` does
    #[arg(long)]
    keep: bool,
    #[command(flatten)]
    cluster: NewCluster,
}

impl AllSteps {
    async fn run(&self, trial: Trial) -> Result<(), Failure> {
        let trial = self.cluster.apply(self.data.apply(self.workload.apply(trial)?)?)?;
        let kind = self.target.kind()?;
        if kind != Kind::Existing {
            refuse(self.keep, "--keep needs --connect with a cluster or file:DIRECTORY")?;
            self.data.refuse_presplit()?;
            refuse(self.agents.agents.is_some(), NEEDS_CLUSTER)?;
        }
        let mut runner = Runner::new(&self.measurement, trial)?;
        match kind {
            Kind::NewCluster => self.cluster.measure(runner, self.data.mode).await,
            Kind::Memory => {
                let open = || palisade::DatabaseBuilder::new().open_memory().map_err(failed);
                runner
                    .measure_on_new(Path::new(""), None, |_| open().map(Servers::Embedded))
                    .await?;
                runner.report(None, None)
            }
            Kind::Existing => {
                let run = async |testbed: &mut Testbed| self.run_beside_data(testbed, runner).await;
                self.target.with(Access::Write, run).await
            }
        }
    }

    async fn run_beside_data(
        &self,
        testbed: &mut Testbed,
        mut runner: Runner<'_>,
    ) -> Result<(), Failure> {
        let data_dir = self.target.directory()?;
        runner.share(self.agents, testbed, self.target.prefix()).await?;
        let dataset = self.data.load(testbed, &self.target, runner.trial(), self.keep).await?;
        let result = runner.measure_on(&data_dir, testbed, &dataset).await;
        let result = result.and_then(|()| runner.report(None, None));
        if self.keep { result } else { data::remove_after(result, testbed, &dataset).await }
    }
}

#[derive(Debug, Args)]
struct Load {
    #[command(flatten)]
    workload: WorkloadChoice,
    #[command(flatten)]
    data: Data,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    output: Output,
}

impl Load {
    async fn run(&self, trial: Trial) -> Result<(), Failure> {
        let trial = self.data.apply(self.workload.apply(trial)?)?;
        let load =
            async |testbed: &mut Testbed| self.data.load(testbed, &self.target, &trial, true).await;
        let prefix = self.target.with(Access::Write, load).await?.to_string();
        self.output
            .result(format!("loaded the rows under {prefix:?}"), &json!({ "prefix": prefix }))
    }
}

#[derive(Debug, Args)]
struct Run {
    #[command(flatten)]
    workload: WorkloadChoice,
    #[command(flatten)]
    measurement: Measurement,
    #[command(flatten)]
    agents: AgentCount,
    #[command(flatten)]
    target: Target,
}

impl Run {
    async fn run(&self, trial: Trial) -> Result<(), Failure> {
        let trial = self.workload.apply(trial)?;
        let run = async |testbed: &mut Testbed| {
            let dataset = self.target.kept_dataset(testbed).await?.ok_or_else(|| {
                let prefix = self.target.prefix();
                failed(format!("no rows are loaded under {prefix:?}: run `palisade bench load`"))
            })?;
            let trial = dataset.adapt(trial).map_err(failed)?;
            let mut runner = Runner::new(&self.measurement, trial)?;
            runner.share(self.agents, testbed, self.target.prefix()).await?;
            runner.measure_on(&self.target.directory()?, testbed, &dataset).await?;
            runner.report(None, None)
        };
        // `Access::Write` would create a database at a mistyped path.
        self.target.with(Access::Delete, run).await
    }
}

#[derive(Debug, Args)]
struct Cleanup {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    output: Output,
}

impl Cleanup {
    async fn run(&self) -> Result<(), Failure> {
        let prefix = self.target.prefix();
        let remove_all = async |testbed: &mut Testbed| {
            let mut removed = Vec::new();
            for dataset in Dataset::list(testbed.client(), prefix).await.map_err(failed)? {
                dataset.remove(testbed.client()).await.map_err(failed)?;
                removed.push(dataset.to_string());
            }
            Ok(removed)
        };
        let removed = self.target.with(Access::Delete, remove_all).await?;
        let lines = removed.iter().map(|prefix| format!("removed the rows under {prefix:?}"));
        let text = lines.reduce(|all, line| all + "\n" + &line);
        let text = text.unwrap_or_else(|| format!("no rows of a benchmark are under {prefix:?}"));
        self.output.result(text, &json!({ "removed": removed }))
    }
}
