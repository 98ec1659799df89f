//! Runs the standard set within a time limit.

use std::{
    collections::BTreeMap,
    path::Path,
    time::{Duration, Instant},
};

use palisade_bench::Rounds;

use crate::{
    bench_process::BenchProcess,
    cases::Case,
    error::SuiteError,
    recording::Recording,
    results::{Cell, Group, Results},
    scaling::{GROUPS, ScalingLimits, ScalingPlan},
};

/// The rounds for which the length of a run is chosen. Fewer give wide intervals.
const PLANNED_ROUNDS: u64 = 5;

/// The usual time in which a run starts its cluster, loads it and warms up.
const SET_UP_S: u64 = 2;

/// Beyond this length of a run, more time adds rounds.
const MAX_RUN_S: u64 = 30;

const SETTINGS: &str = "Three nodes with Raft, of which two sync each write before it is \
    acknowledged. An embedded database syncs its one log. Transactions are strictly serializable.";

/// A selection from the standard set, with its time limit.
///
/// ```
/// use std::time::Duration;
///
/// let (only, limit) = (["ycsb".to_owned()], Duration::from_secs(120));
/// let suite = palisade_suite::Suite::new(&only, limit, Default::default())?;
/// assert_eq!(suite.plan(&std::env::temp_dir()).groups[0].cells.len(), 6);
/// # Ok::<(), palisade_suite::SuiteError>(())
/// ```
#[derive(Debug)]
pub struct Suite {
    cases: Vec<Case>,
    limit: Duration,
    run_s: u64,
    scaling: Option<ScalingPlan>,
}

impl Suite {
    /// Selects the groups that `only` names and the cases whose names contain one of its texts, or
    /// all if it is empty. `limit` is the wall time of all runs, including their set-up. The
    /// section on scaling runs only if it is named, and has limits of its own.
    ///
    /// # Errors
    ///
    /// Returns [`SuiteError::Invalid`], with a list of all cases, if a text matches none.
    pub fn new(
        only: &[String],
        limit: Duration,
        limits: ScalingLimits,
    ) -> Result<Self, SuiteError> {
        let scaling = ScalingPlan::select(only, limits);
        let others =
            Vec::from_iter(only.iter().filter(|name| !GROUPS.contains(&&***name)).cloned());
        let cases = match scaling.is_some() && others.is_empty() {
            true => Vec::new(),
            false => Case::select(&others)?,
        };
        let share_s = limit.as_secs() / (PLANNED_ROUNDS * cases.len().max(1) as u64);
        let run_s = share_s.saturating_sub(SET_UP_S).clamp(1, MAX_RUN_S);
        Ok(Self { cases, limit, run_s, scaling })
    }

    /// Returns the results before the first run, without a commit.
    pub fn plan(&self, data_dir: &Path) -> Results {
        let group = |cases: &[Case]| Group {
            name: cases[0].section.name.to_owned(),
            title: cases[0].section.title.to_owned(),
            cells: cases.iter().map(|case| self.cell(case)).collect(),
        };
        let sections = self.cases.chunk_by(|one, other| one.section == other.section);
        let of_cases = format!(
            "The cases take turns. Each run loads a new database, and measures it for {} s. ",
            self.run_s
        );
        let of_cases = if self.cases.is_empty() { "" } else { &of_cases };
        Results {
            title: "Palisade's standard benchmarks".to_owned(),
            method: format!("{of_cases}Nodes and clients share one machine."),
            scaling: self.scaling.as_ref().map(ScalingPlan::results),
            machine: palisade_bench::machine(data_dir),
            systems: BTreeMap::from([("Palisade".to_owned(), SETTINGS.to_owned())]),
            groups: sections.map(group).collect(),
            ..Results::default()
        }
    }

    /// Runs `program bench` for each case in turn, into a recording of [`Suite::plan`]. `program`
    /// is an absolute path. Dropping the future kills the current run.
    ///
    /// # Errors
    ///
    /// Returns [`SuiteError::Io`] at once, and [`SuiteError::Runs`] at the end.
    pub async fn run(
        &self,
        program: &Path,
        data_dir: &Path,
        recording: &mut Recording,
        progress: impl Fn(&str),
    ) -> Result<(), SuiteError> {
        let (start, mut rounds) =
            (Instant::now(), Rounds::within(self.cases.len(), 0..=u32::MAX, self.limit));
        while let Some(turn) = rounds.next() {
            let mut arguments = self.cases[turn.case].arguments(self.run_s);
            arguments.push(format!("--seed={}", turn.round + 1));
            let process = BenchProcess::start(program, &arguments, data_dir)?;
            let run = process.finish_after(Duration::ZERO).await;
            if run.is_err() {
                rounds.fail(turn);
            }
            let line = recording.add(turn.case, turn.round, run)?;
            progress(&format!("[{} of {}] {line}", clock(start.elapsed()), clock(self.limit)));
        }
        let clusters = self.scaling.as_ref().map_or(&[][..], |plan| &plan.cases);
        for (cluster, number) in clusters.iter().zip(1..) {
            let line = recording.add_point(cluster.run(program, data_dir).await?)?;
            progress(&format!("[cluster {number} of {}] {line}", clusters.len()));
        }
        recording.finish()
    }

    fn cell(&self, case: &Case) -> Cell {
        let command = format!("palisade bench {}", case.arguments(self.run_s).join(" "));
        let [case, system] = case.labels().map(str::to_owned);
        Cell { case, system, command: Some(command), ..Cell::default() }
    }
}

fn clock(time: Duration) -> String {
    format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}
