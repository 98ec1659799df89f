//! Makes the runs of a benchmark, and reports them.

use std::{
    cell::Cell,
    fs,
    io::BufReader,
    path::{Path, PathBuf},
    slice,
};

use clap::{Args, Command, FromArgMatches};
use palisade_bench::{
    Dataset, Finished, Histograms, Plan, Report, Servers, StolenTime, Testbed, Trial,
    check_histories, machine,
    results::{Results, Run, Settings},
    write_history_file,
};
use palisade_cluster::LogBackend;

use super::{
    agents::AgentCount, data::with_progress, operations::Operations, schedule::Schedule,
    values::refuse,
};
use crate::{
    Failure,
    decoding::Utf8Reader,
    failed,
    file_argument::{self, input_name, no_stream},
    output::{print_bytes, print_error, print_line},
    version,
};

#[derive(Debug, PartialEq, Args)]
pub(super) struct Measurement {
    #[command(flatten)]
    operations: Operations,
    #[command(flatten)]
    schedule: Schedule,
    /// JSON results of an earlier benchmark, from which to report the differences beyond noise
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// Directory for report.html, results.json and the HDR histograms
    #[arg(long, value_name = "DIRECTORY", value_parser = no_stream())]
    out: Option<PathBuf>,
    /// File for the results, as JSON
    // The id `json` belongs to the global flag of `load` and `cleanup`.
    #[arg(long = "json", value_name = "FILE", value_parser = no_stream())]
    json_file: Option<PathBuf>,
    /// File for the history, as JSON lines, of every operation; it is also checked
    #[arg(long, value_name = "FILE", value_parser = no_stream())]
    history: Option<PathBuf>,
}

/// The arguments that also apply to a workload without clients and rates.
pub(super) struct Repetition<'a> {
    pub(super) repeats: Option<u32>,
    pub(super) is_quiet: bool,
    pub(super) json_file: Option<&'a Path>,
}

impl Measurement {
    /// Returns `None` if any other argument differs from its default.
    pub(super) fn as_repetition(&self) -> Option<Repetition<'_>> {
        let no_arguments = Self::augment_args(Command::new("bench")).get_matches_from(["bench"]);
        let mut plain = Self::from_arg_matches(&no_arguments).expect("no argument is required");
        let Schedule { repeats, quiet, .. } = self.schedule;
        (plain.schedule.repeats, plain.schedule.quiet) = (repeats, quiet);
        plain.json_file.clone_from(&self.json_file);
        let json_file = self.json_file.as_deref();
        (*self == plain).then_some(Repetition { repeats, is_quiet: quiet, json_file })
    }
}

/// A benchmark whose arguments are checked.
pub(super) struct Runner<'a> {
    arguments: &'a Measurement,
    trial: Trial,
    plan: Plan,
    baseline: Option<Results>,
    results: Results,
    histograms: Histograms,
}

impl<'a> Runner<'a> {
    /// Fails now for each argument that would otherwise fail after minutes of measurements.
    pub(super) fn new(arguments: &'a Measurement, mut trial: Trial) -> Result<Self, Failure> {
        trial.record |= arguments.history.is_some();
        let trial = arguments.schedule.apply(arguments.operations.apply(trial)?)?;
        let plan = arguments.schedule.plan(arguments.baseline.is_some());
        refuse(
            arguments.history.is_some() && !plan.is_single(),
            "--history holds one run, so it excludes repeats and sweeps",
        )?;
        let baseline =
            arguments.baseline.as_deref().map(|path| read_baseline(path, &trial)).transpose()?;
        if let Some(dir) = &arguments.out {
            fs::create_dir_all(dir)
                .map_err(|error| Failure::Usage(format!("{}: {error}", dir.display())))?;
        }
        let tool_version = env!("CARGO_PKG_VERSION").to_owned();
        let results = Results { tool_version, commit: version::commit(), ..Results::default() };
        Ok(Self { arguments, trial, plan, baseline, results, histograms: Histograms::default() })
    }

    pub(super) fn trial(&self) -> &Trial {
        &self.trial
    }

    pub(super) fn runs(&self) -> &[Run] {
        &self.results.runs
    }

    pub(super) async fn share(
        &self,
        count: AgentCount,
        testbed: &mut Testbed,
        prefix: &str,
    ) -> Result<(), Failure> {
        refuse(
            count.agents.is_some() && self.arguments.history.is_some(),
            "--history needs one clock: with --agents, use --workload register",
        )?;
        count.reserve(testbed, prefix, &self.trial).await
    }

    /// Gives each run a new database, so that none inherits the state of another. Its nodes get
    /// `node_cores` each once it is loaded.
    pub(super) async fn measure_on_new(
        &mut self,
        data_dir: &Path,
        node_cores: Option<f64>,
        start: impl Fn(&Trial) -> Result<Servers, Failure>,
    ) -> Result<(), Failure> {
        let measure = async |trial: &Trial| {
            let mut testbed = Testbed::open(start(trial)?).await.map_err(failed)?;
            let keys = testbed.arrange(trial).await.map_err(failed)?;
            let fill = async |rows: &Cell<_>| testbed.fill(trial, &keys, |it| rows.set(it)).await;
            with_progress(trial, fill).await.map_err(failed)?;
            if let Some((cluster, cores)) = testbed.cluster().zip(node_cores) {
                cluster.limit_cpu(cores).map_err(failed)?;
            }
            testbed.measure(trial, &keys, async |_| {}).await.map_err(failed)
        };
        self.measure(data_dir, measure).await
    }

    pub(super) async fn measure_on(
        &mut self,
        data_dir: &Path,
        testbed: &mut Testbed,
        dataset: &Dataset,
    ) -> Result<(), Failure> {
        let keys = dataset.keys(&self.trial).map_err(failed)?;
        let measure =
            async |trial: &Trial| testbed.measure(trial, &keys, async |_| {}).await.map_err(failed);
        self.measure(data_dir, measure).await
    }

    pub(super) async fn measure(
        &mut self,
        data_dir: &Path,
        mut measure: impl AsyncFnMut(&Trial) -> Result<Finished, Failure>,
    ) -> Result<(), Failure> {
        self.results.machine = machine(data_dir);
        let stolen_time = StolenTime::start();
        while let Some(trial) = self.plan.next(&self.trial, self.runs()) {
            if !self.plan.is_single() && trial.progress.is_some() {
                print_error(format_args!("{}", trial.name));
            }
            let finished = measure(&trial).await;
            if trial.stop.is_requested() {
                return Err(Failure::Interrupted);
            }
            self.add(&finished?)?;
        }
        self.results.machine.warnings.extend(stolen_time.warning());
        Ok(())
    }

    fn add(&mut self, finished: &Finished) -> Result<(), Failure> {
        let run = self.results.runs.push_mut(finished.run.clone());
        check_histories(slice::from_mut(run), slice::from_ref(finished));
        self.histograms.add(run, &finished.kinds);
        let Some(path) = &self.arguments.history else { return Ok(()) };
        write_history_file(path, &finished.history).map_err(failed)
    }

    /// Prints the results and `remark`, and writes the files. Only a new cluster has a known
    /// `log_backend`. Fails if a check has failed.
    pub(super) fn report(
        mut self,
        log_backend: Option<LogBackend>,
        remark: Option<String>,
    ) -> Result<(), Failure> {
        self.results.settings = self.settings(log_backend);
        let report = Report::new(
            &self.results,
            &self.histograms,
            self.plan.latency_limit,
            self.baseline.as_ref(),
        );
        let warning = self.runs().iter().find_map(|run| ranges_warning(&self.trial, run));
        let lines = warning.into_iter().chain(remark).map(|line| line + "\n");
        print_bytes((report.to_string() + &lines.collect::<String>()).as_bytes()).map(drop)?;
        if let Some(dir) = &self.arguments.out {
            report.write_all(dir).map_err(failed)?;
            print_line(format_args!("report: {}", dir.join("report.html").display()))?;
        }
        if let Some(path) = &self.arguments.json_file {
            report.write_json(path).map_err(failed)?;
        }
        report.violation().map_or(Ok(()), |run| {
            Err(failed(format!("consistency violation: {}", run.check.verdict)))
        })
    }

    fn settings(&self, log_backend: Option<LogBackend>) -> Settings {
        let Run { nodes, shards, clients, rate, value_bytes, keys, .. } = self.runs()[0];
        Settings {
            nodes,
            shards,
            clients,
            rate: rate.unwrap_or(0),
            value_bytes,
            keys,
            read_percent: self.trial.tuning.read_percent_of(self.trial.workload),
            clock_bound_us: log_backend.and(self.results.clock()).map(|clock| clock.mean_bound_us),
            log_backend,
        }
    }
}

fn read_baseline(path: &Path, trial: &Trial) -> Result<Results, Failure> {
    let name = input_name(path);
    let text = Utf8Reader::new(file_argument::open(path)?, None)
        .map_err(|error| failed(format!("{name}: {error}")))?;
    let results: Results = serde_json::from_reader(BufReader::new(text)).map_err(|error| {
        Failure::Usage(format!("{name} is no result of `palisade bench --json`: {error}"))
    })?;
    let workload = trial.workload_name();
    refuse(
        !results.runs.iter().any(|run| run.workload == workload),
        format!("{name} has no run of the workload {workload}"),
    )?;
    Ok(results)
}

/// Returns a warning if the keys lay in other ranges than the name of the run suggests.
fn ranges_warning(trial: &Trial, run: &Run) -> Option<String> {
    let counts = [run.ranges_at_start, run.ranges_at_end];
    if trial.one_range && counts != [1, 1] {
        return Some("warning: the cluster has split the keys of --one-range".to_owned());
    }
    (trial.workload.is_distributed() && counts.contains(&1) && !run.is_embedded()).then(|| {
        let (name, which) = (&run.workload, if counts == [1, 1] { "all" } else { "possibly some" });
        format!("warning: {name} is meant for several ranges, but {which} of it ran in one")
    })
}
