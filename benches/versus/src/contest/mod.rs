//! Runs the same cases on several databases in turn, with the loops of `palisade bench` and the
//! report of `palisade suite`.

mod options;
mod system;
mod ycsb;

use std::{
    path::Path,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use palisade_bench::{Rounds, Trial, Turn};
use palisade_load::Workload;
use palisade_suite::{Cell, Group, Recording, Results, TextTable};
use signal_hook::consts::{SIGINT, SIGTERM};

pub(crate) use options::{Options, check_patterns, is_chosen};
use system::Subject;
pub(crate) use system::{Running, System};
pub(crate) use ycsb::ycsb_cases;

/// The name and the title of each group of cases, in the order of their runs.
const GROUPS: [[&str; 2]; 3] =
    [["keys", "Single operations"], ["ycsb", "YCSB"], ["transactions", "Transactions"]];

/// The cases and the databases of one command.
pub(crate) struct Contest<'a, S> {
    pub(crate) command: &'static str,
    pub(crate) title: &'static str,
    pub(crate) options: &'a Options,
    /// The parameters that all cases share.
    pub(crate) common: Trial,
    /// The chosen cases of each of [`GROUPS`].
    pub(crate) cases: [Vec<Trial>; 3],
    /// The first one is the reference of all ratios.
    pub(crate) systems: Vec<S>,
    pub(crate) extras: Vec<TextTable>,
}

/// The name of a case, its workload and its number of clients.
pub(crate) type Case = (&'static str, Workload, u32);

impl<S: System> Contest<'_, S> {
    /// Runs all cases, and prints the results. A run that fails does not stop the others.
    pub(crate) async fn run(self, dir: &Path) -> anyhow::Result<()> {
        let default_out = || format!("palisade-{}", self.command).into();
        let out = self.options.out.clone().unwrap_or_else(default_out);
        let mut recording = Recording::begin(&out, self.plan(dir))?;
        let ended = tokio::select! {
            biased;
            error = interruption() => error,
            ended = self.measure(dir, &mut recording) => ended,
        };
        println!("{}", recording.summary());
        ended
    }

    async fn measure(self, dir: &Path, recording: &mut Recording) -> anyhow::Result<()> {
        let mut subjects: Vec<_> = self.systems.into_iter().map(Subject::new).collect();
        let (systems, rounds) = (subjects.len(), self.options.rounds);
        for (row, case) in self.cases.iter().flatten().enumerate() {
            for Turn { round, case: column } in Rounds::exactly(systems, rounds).alternating() {
                let seed = row as u64 * u64::from(rounds) + u64::from(round) + 1;
                let trial = Trial { seed, ..case.clone() };
                let subject = &mut subjects[column];
                if subject.system().lacks(&trial).is_some() {
                    continue;
                }
                let run = subject.measure(dir, &trial).await.map_err(|it| format!("{it:#}"));
                if let Some(settings) = subject.settings.take() {
                    recording.describe(subject.system().name(), settings);
                }
                eprintln!("{}", recording.add(row * systems + column, round, run)?);
            }
        }
        Ok(recording.finish()?)
    }

    fn plan(&self, dir: &Path) -> Results {
        let Trial { keys, value_bytes, duration, warm_up, .. } = self.common;
        let groups = GROUPS.iter().zip(&self.cases).filter(|(_, cases)| !cases.is_empty());
        let groups = groups.map(|(names, cases)| {
            let [name, title] = names.map(str::to_owned);
            Group { name, title, cells: cases.iter().flat_map(|case| self.cells(case)).collect() }
        });
        Results {
            title: self.title.to_owned(),
            method: format!(
                "The databases take turns on one machine, with the same loops and the same {keys} \
                 values of {value_bytes} bytes, or records of YCSB. Each run measures for \
                 {duration:?}, after a warm-up of {warm_up:?}."
            ),
            commit: commit(),
            machine: palisade_bench::machine(dir),
            groups: groups.collect(),
            extras: self.extras.clone(),
            ..Results::default()
        }
    }

    fn cells(&self, case: &Trial) -> impl Iterator<Item = Cell> {
        self.systems.iter().map(|system| Cell {
            case: case.name.clone(),
            system: system.name().to_owned(),
            unsupported: system.lacks(case).map(str::to_owned),
            ..Cell::default()
        })
    }
}

/// Returns the commit of the checkout from which this program was built.
fn commit() -> Option<String> {
    let arguments = ["-C", env!("CARGO_MANIFEST_DIR"), "describe", "--always", "--dirty"];
    let output = Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Fails on Ctrl-C or SIGTERM.
pub(crate) async fn interruption() -> anyhow::Result<()> {
    let has_arrived = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, has_arrived.clone())?;
    }
    while !has_arrived.load(Ordering::Relaxed) {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    anyhow::bail!("interrupted")
}
