//! Runs the rounds of a comparison.

use std::{slice, time::Duration};

use indicatif::{ProgressBar, ProgressStyle};
use palisade_bench::{Finished, Rounds, StolenTime, check_histories, machine, write_history_file};

use crate::{
    clusters::Clusters,
    comparison::Comparison,
    error::CompareError,
    options::CompareOptions,
    plan::{Round, Step},
    results::{Results, Run, Settings},
    running::RunningCluster,
};

const DEFAULT_BUDGET: Duration = Duration::from_secs(120);
const FULL_BUDGET: Duration = Duration::from_secs(720);

/// With fewer rounds, the intervals are too wide for most verdicts.
const MIN_ROUNDS: u32 = 3;
const MAX_ROUNDS: u32 = 10;

/// Runs a comparison, and checks the history of each run. Without a terminal, `on_line` gets one
/// line of progress after each run.
///
/// It starts its own clusters, unless one is `running`. Then the future must not be dropped: it
/// cleans up before it returns, also after [`CompareOptions::stop`].
///
/// A run that fails ends the comparison. The result then holds the earlier runs, and the error in
/// [`Comparison::failure`].
pub async fn compare(
    options: &CompareOptions,
    mut running: Option<RunningCluster<'_>>,
    on_line: impl Fn(&str),
) -> Comparison {
    let data_dir = options.cluster.data_dir.clone().unwrap_or_else(std::env::temp_dir);
    let mut machine = machine(if running.is_some() { "".as_ref() } else { &data_dir });
    let stolen_time = StolenTime::start();
    let mut runner = Runner::new(options, &on_line);
    let outcome = runner.run_rounds(&mut running).await;
    let mut failure = outcome.err().map(|error| format!("{}: {error}", runner.progress.message()));
    let mut settings = options.settings();
    if let Some(running) = &mut running {
        runner.announce("removing the rows and ranges");
        let left = running.clean_up().await.err().map(|error| error.to_string());
        failure = failure.into_iter().chain(left).reduce(|first, second| first + "\n" + &second);
        let Run { nodes, shards, .. } = runner.probes.first().cloned().unwrap_or_default();
        settings = Settings { nodes, shards, log_backend: None, ..settings };
    }
    runner.progress.finish_and_clear();
    machine.warnings.extend(stolen_time.warning());
    let mut results = Results {
        tool_version: env!("CARGO_PKG_VERSION").to_owned(),
        commit: None,
        machine,
        settings,
        runs: runner.runs,
    };
    results.settings.clock_bound_us =
        results.settings.log_backend.and(results.clock()).map(|clock| clock.mean_bound_us);
    Comparison { failure, ..Comparison::of(results, runner.probes) }
}

struct Runner<'a> {
    options: &'a CompareOptions,
    on_line: &'a dyn Fn(&str),
    /// Its message names the current step.
    progress: ProgressBar,
    runs: Vec<Run>,
    probes: Vec<Run>,
}

impl<'a> Runner<'a> {
    fn new(options: &'a CompareOptions, on_line: &'a dyn Fn(&str)) -> Self {
        let style = ProgressStyle::with_template("[{elapsed_precise}] {prefix} {bar:30} {msg}");
        let progress = ProgressBar::new(0).with_style(style.expect("the template is valid"));
        progress.enable_steady_tick(Duration::from_millis(200));
        Self { options, on_line, progress, runs: Vec::new(), probes: Vec::new() }
    }

    fn announce(&self, step: &'static str) {
        self.progress.set_message(step);
        if self.progress.is_hidden() {
            (self.on_line)(step);
        }
    }

    async fn run_rounds(
        &mut self,
        running: &mut Option<RunningCluster<'_>>,
    ) -> Result<(), CompareError> {
        if let Some(running) = running {
            self.announce("splitting off the ranges");
            running.prepare(self.options).await?;
        }
        for turn in rounds(self.options) {
            let round = Round {
                options: self.options,
                number: turn.round + 1,
                is_running: running.is_some(),
            };
            let (probes, stages) = (round.probes(), round.stages());
            self.progress.set_prefix(format!("round {}", round.number));
            self.progress.set_length(stages.iter().chain(&probes).flatten().count() as u64);
            self.progress.set_position(0);
            for stage in probes {
                self.run_stage(&stage, running, Self::record_probe).await?;
            }
            for stage in stages {
                self.run_stage(&stage, running, Self::record).await?;
            }
        }
        Ok(())
    }

    async fn run_stage(
        &mut self,
        stage: &[Step],
        running: &mut Option<RunningCluster<'_>>,
        record: fn(&mut Self, &Finished) -> Result<(), CompareError>,
    ) -> Result<(), CompareError> {
        let Some(first) = stage.first() else { return Ok(()) };
        self.progress.set_message(format!("starting clusters for {}", first.trial.name));
        let mut clusters =
            Clusters::start(self.options, if running.is_some() { &[] } else { stage }).await?;
        for step in stage {
            let name = format!("{} on {}", step.trial.name, step.mode_name);
            self.progress.set_message(name.clone());
            let finished = match running {
                Some(running) => running.run(step).await,
                None => clusters.run(step).await,
            };
            let mut finished = self.options.check_stop().and(finished)?;
            finished.run.mode.clone_from(&step.mode_name);
            if self.progress.is_hidden() {
                (self.on_line)(&format!("{name}: {:.0} operations/s", finished.run.ops_per_s));
            }
            record(self, &finished)?;
            self.progress.inc(1);
        }
        Ok(())
    }

    fn record_probe(&mut self, Finished { run, .. }: &Finished) -> Result<(), CompareError> {
        if run.check.failed() {
            return Err(CompareError::Violation(run.check.verdict.clone()));
        }
        self.probes.push(run.clone());
        Ok(())
    }

    /// Adds a run with the check of its history, and writes the history if it is to be kept.
    fn record(&mut self, finished: &Finished) -> Result<(), CompareError> {
        let number = self.runs.len() + 1;
        let run = self.runs.push_mut(finished.run.clone());
        check_histories(slice::from_mut(run), slice::from_ref(finished));
        let is_kept = self.options.keep_histories || number == 1 || !run.check.passed();
        if is_kept && !finished.history.is_empty() {
            let name = format!("history-{number}-{}.jsonl", run.mode);
            write_history_file(&self.options.history_dir.join(&name), &finished.history)?;
            run.history = Some(name);
        }
        Ok(())
    }
}

/// A round runs as a whole, so it is the only case.
fn rounds(options: &CompareOptions) -> Rounds {
    let budget = if options.full { FULL_BUDGET } else { DEFAULT_BUDGET };
    match options.repeats {
        Some(repeats) => Rounds::exactly(1, repeats),
        None => Rounds::within(1, MIN_ROUNDS..=MAX_ROUNDS, budget),
    }
}

#[cfg(test)]
mod tests {
    use palisade_history::{Action, Completion, History, Operation};

    use super::*;
    use crate::sample;

    /// Returns a run whose only operation reads a key that was never written.
    fn run_that_reads(value: Option<u64>) -> Finished {
        let (action, outcome) = (Action::Read(value), Completion::Ok);
        let read = Operation { process: 0, start_ns: 1, end_ns: 2, key: 0, action, outcome };
        let run = Run { mode: "raft".to_owned(), ..Run::default() };
        Finished { run, history: History::Registers(vec![read]), kinds: Vec::new() }
    }

    #[test]
    fn all_histories_are_checked_and_the_first_and_failed_ones_are_kept() {
        for keep_histories in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let history_dir = dir.path().to_owned();
            let options = CompareOptions { history_dir, keep_histories, ..sample::options() };
            let mut runner = Runner::new(&options, &|_| {});
            for value in [None, None, Some(7)] {
                runner.record(&run_that_reads(value)).unwrap();
            }
            assert!(runner.runs.iter().map(|run| run.check.passed()).eq([true, true, false]));
            let kept =
                [1, 2, 3].map(|at| dir.path().join(format!("history-{at}-raft.jsonl")).exists());
            assert_eq!(kept, [true, keep_histories, true]);
            assert!(runner.runs.iter().map(|run| run.history.is_some()).eq(kept));
        }
    }

    #[test]
    fn rounds_fill_the_budget_unless_their_number_is_given() {
        let rounds = |repeats, round_s| {
            let options = CompareOptions { repeats, full: false, ..sample::options() };
            let round = Duration::from_secs(round_s);
            let mut rounds = rounds(&options);
            (0..).find(|done| rounds.next_after(round * *done).is_none()).unwrap()
        };
        assert_eq!([1, 22, 100].map(|round_s| rounds(None, round_s)), [10, 5, 3]);
        assert_eq!([1, 20].map(|repeats| rounds(Some(repeats), 22)), [1, 20]);
    }
}
