//! Watches and locks of Palisade beside those of etcd.
//!
//! Each case gets two new clusters, which take turns. All clients of a run share one thread with
//! their connections, so one clock times a write and its delivery.

mod etcd;
mod fan_out;
mod figures;
mod hand_overs;
mod idle_watches;
mod latency;
mod palisade;
mod service;
mod timing;
mod writers;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context;
use clap::{Args, value_parser};
use palisade_bench::{KeyLayout, Rounds, Trial};
use tokio::task::LocalSet;

use self::{
    figures::{Figure, Results},
    service::Service,
    timing::{Timing, settle},
};
use super::{PROGRAM, etcd::Etcd, palisade::Palisade};
use crate::contest::{check_patterns, interruption, is_chosen};

const CASES: [(&str, Case); 7] = [
    ("puts beside 10,000 idle watches", Case::PutsBesideWatches),
    ("CPU of 10,000 idle watches", Case::CpuOfWatches),
    ("latency of a watch", Case::Latency),
    ("fan-out to 1,000 equal watchers", Case::FanOut { are_distinct: false }),
    ("fan-out to 1,000 distinct watchers", Case::FanOut { are_distinct: true }),
    ("lock, 8 clients", Case::Lock { clients: 8 }),
    ("lock, 64 clients", Case::Lock { clients: 64 }),
];

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Runs of each case on each database. The CPU of idle watches is measured once
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Milliseconds that one run measures, after a warm-up of a fifth of them
    #[arg(long, default_value_t = 2_500, value_parser = value_parser!(u32).range(1..))]
    millis: u32,
    /// Milliseconds over which the CPU is measured with idle watches, and again without
    #[arg(long, default_value_t = 20_000, value_parser = value_parser!(u32).range(1..))]
    idle_millis: u32,
    /// Runs only the cases whose names contain one of these texts
    #[arg(long, num_args = 1..)]
    only: Vec<String>,
    /// The program `palisade`, built in release mode
    #[arg(long, default_value = PROGRAM)]
    program: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Case {
    PutsBesideWatches,
    CpuOfWatches,
    Latency,
    FanOut { are_distinct: bool },
    Lock { clients: usize },
}

/// Runs the chosen cases, and prints the figures of those that have ended.
pub(crate) async fn compare(dir: &Path, arguments: &Arguments) -> anyhow::Result<()> {
    check_patterns(&arguments.only, CASES.map(|(name, _)| name))?;
    println!("a write and sync of one page takes {} µs", palisade_cluster::median_sync_us(dir)?);
    let mut results = Results::default();
    let cases = async {
        for (name, case) in CASES.into_iter().filter(|(name, _)| is_chosen(&arguments.only, name)) {
            case.compare(name, dir, arguments, &mut results).await.context(name)?;
        }
        Ok(())
    };
    let ended = tokio::select! {
        biased;
        error = interruption() => error,
        ended = cases => ended,
    };
    println!("{results}");
    ended
}

impl Case {
    async fn compare(
        self,
        name: &'static str,
        dir: &Path,
        arguments: &Arguments,
        results: &mut Results,
    ) -> anyhow::Result<()> {
        let dirs = [tempfile::tempdir_in(dir)?, tempfile::tempdir_in(dir)?];
        // The cases write their own keys.
        let trial = Trial { keys: 1, layout: KeyLayout::Automatic, ..Trial::default() };
        let palisade = Palisade::start(dirs[0].path(), &arguments.program, &trial).await?;
        let palisade = palisade::Nodes::new(palisade)?;
        let etcd = Etcd::start(dirs[1].path(), &trial).await?;
        results.etcd_version = etcd.version().to_owned();

        let (rounds, millis) = match self {
            Self::CpuOfWatches => (1, arguments.idle_millis),
            _ => (arguments.rounds, arguments.millis),
        };
        let timing = Timing::new(Duration::from_millis(millis.into()));
        let mut turns = Rounds::exactly(2, rounds).alternating();
        for round in 0..rounds {
            let mut figures = [Vec::new(), Vec::new()];
            for system in turns.by_ref().take(2).map(|turn| turn.case) {
                settle(|| palisade.cpu_us() + etcd.cpu_us()).await;
                figures[system] = match system {
                    0 => self.run(&palisade, timing, round).await.context("Palisade")?,
                    _ => self.run(&etcd, timing, round).await.context("etcd")?,
                };
            }
            eprintln!("{}", results.add(name, figures));
        }
        Ok(())
    }

    /// Measures one run. Its tasks and connections end with it.
    async fn run(
        self,
        service: &impl Service,
        timing: Timing,
        round: u32,
    ) -> anyhow::Result<Vec<Figure>> {
        let run = async {
            match self {
                Self::PutsBesideWatches => idle_watches::puts(service, timing, round).await,
                Self::CpuOfWatches => idle_watches::cpu(service, timing).await,
                Self::Latency => latency::measure(service, timing).await,
                Self::FanOut { are_distinct } => {
                    fan_out::measure(service, timing, are_distinct).await
                }
                Self::Lock { clients } => hand_overs::measure(service, timing, clients).await,
            }
        };
        LocalSet::new().run_until(run).await
    }
}
