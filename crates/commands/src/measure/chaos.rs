//! `palisade chaos`.

use std::{
    collections::BTreeSet,
    io::Read,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, Subcommand, ValueEnum};
use palisade_chaos::{Experiment, FaultClass, Random, RunOptions, SHIPPED, shipped};
use palisade_cluster::nemesis::{Event, parse_duration};
use serde_json::json;

use crate::{
    Failure,
    decoding::read_text,
    failed,
    file_argument::{self, input_name, is_stream},
    output::{Output, print_error},
    signals::stoppable,
};

/// Limit on the file of an experiment. The longest random one takes about 3 MB.
const MAX_FILE_BYTES: u64 = 16 << 20;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run experiments, each on a new cluster; exit status 1 if a hypothesis does not hold
    Run {
        /// Files of experiments, or names from `palisade chaos list`
        #[arg(value_name = "FILE", required_unless_present = "all")]
        files: Vec<PathBuf>,
        /// Run all experiments that ship with the program
        #[arg(long)]
        all: bool,
        /// Only check that the experiments are valid
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        runner: Runner,
    },
    /// Inject random faults for a given time, and write them as an experiment
    Random {
        /// How long to inject faults, from 1s to 6h
        #[arg(long, default_value = "1m", value_parser = parse_duration)]
        duration: Duration,
        /// Seed for the choice of faults; a random one by default
        #[arg(long)]
        seed: Option<u32>,
        /// Number of nodes of the cluster
        #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(3..=9))]
        nodes: u16,
        /// Classes of faults, separated by commas; all by default
        #[arg(long, value_enum, value_delimiter = ',')]
        faults: Vec<ClassArgument>,
        #[command(flatten)]
        runner: Runner,
    },
    /// List the experiments that ship with the program
    List {
        #[command(flatten)]
        output: Output,
    },
    /// Print the file of an experiment that ships with the program
    Show {
        /// A name from `palisade chaos list`
        name: String,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ClassArgument {
    Process,
    Network,
    Disk,
    Clock,
    Range,
}

impl ClassArgument {
    fn class(self) -> FaultClass {
        match self {
            Self::Process => FaultClass::Process,
            Self::Network => FaultClass::Network,
            Self::Disk => FaultClass::Disk,
            Self::Clock => FaultClass::Clock,
            Self::Range => FaultClass::Range,
        }
    }
}

#[derive(Debug, Args)]
struct Runner {
    /// Directory for the results, with a subdirectory for each experiment
    #[arg(long, default_value = "palisade-chaos")]
    out: PathBuf,
    /// Where to create a directory for the nodes' data, which is removed at the end
    #[arg(long)]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    output: Output,
}

impl Runner {
    async fn run(&self, experiments: &[Experiment]) -> Result<(), Failure> {
        let mut refuted = Vec::new();
        for experiment in experiments {
            let holds = self.run_one(experiment).await?;
            refuted.extend((!holds).then(|| experiment.name()));
        }
        if refuted.is_empty() {
            return Ok(());
        }
        Err(failed(format!("the hypothesis does not hold in {}", refuted.join(", "))))
    }

    /// Returns true if the hypothesis holds.
    async fn run_one(&self, experiment: &Experiment) -> Result<bool, Failure> {
        let options = RunOptions {
            program: std::env::current_exe().map_err(failed)?,
            data_dir: self.data_dir.clone(),
            out: self.out.join(experiment.file_name()),
        };
        print_error(format_args!("{}: {}", experiment.name(), experiment.hypothesis()));
        let print = |event: &Event| print_error(format_args!("{event}"));
        let report = palisade_chaos::run(experiment, &options, &print).await.map_err(failed)?;
        let page = options.out.join("report.html");
        self.output.result(format_args!("{report}\nreport: {}", page.display()), &report)?;
        Ok(report.verdict.holds)
    }
}

pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    match arguments.command {
        Command::Run { files, all, dry_run, runner } => {
            let experiments = read_all(&files, all)?;
            if dry_run {
                list(&experiments, runner.output)
            } else {
                stoppable(runner.run(&experiments))
            }
        }
        Command::Random { duration, seed, nodes, faults, runner } => {
            let seed = seed.map_or_else(getrandom::u32, Ok).map_err(failed)?;
            let chosen = if faults.is_empty() { ClassArgument::value_variants() } else { &faults };
            let classes = chosen.iter().map(|it| it.class()).collect();
            let experiment = Random { seed, duration, nodes, ranges: 6, classes }.experiment();
            stoppable(runner.run(&[experiment.map_err(|error| Failure::Usage(error.to_string()))?]))
        }
        Command::List { output } => list(&read_all(&[], true)?, output),
        Command::Show { name, output } => {
            let unknown = || Failure::Usage(format!("{name:?} is not in `palisade chaos list`"));
            let text = shipped(&name).ok_or_else(unknown)?;
            output.result(text.trim_end(), &json!({ "name": name, "toml": text }))
        }
    }
}

fn list(experiments: &[Experiment], output: Output) -> Result<(), Failure> {
    experiments.iter().try_for_each(|experiment| {
        let (name, hypothesis) = (experiment.name(), experiment.hypothesis());
        let json = json!({ "name": name, "hypothesis": hypothesis });
        output.result(format_args!("{name:19} {hypothesis}"), &json)
    })
}

/// Reads all experiments before the first one starts.
fn read_all(files: &[PathBuf], with_shipped: bool) -> Result<Vec<Experiment>, Failure> {
    let shipped = SHIPPED.iter().filter(|_| with_shipped);
    let shipped = shipped.map(|(_, text)| Experiment::parse(text).map_err(failed));
    let all: Vec<_> =
        files.iter().map(|path| read(path)).chain(shipped).collect::<Result<_, _>>()?;
    let mut names = BTreeSet::new();
    if let Some(name) = all.iter().map(Experiment::file_name).find(|it| !names.insert(it.clone())) {
        let problem = format!("two experiments would write their results to {name}: rename one");
        return Err(Failure::Usage(problem));
    }
    Ok(all)
}

/// Reads a file, or else the shipped experiment of that name.
fn read(path: &Path) -> Result<Experiment, Failure> {
    let invalid = |problem: String| Failure::Usage(format!("{}: {problem}", input_name(path)));
    if let Some(text) = path.to_str().and_then(shipped).filter(|_| !path.is_file()) {
        return Experiment::parse(text).map_err(failed);
    }
    if !is_stream(path) && matches!(path.try_exists(), Ok(false)) {
        return Err(invalid("it is neither a file nor in `palisade chaos list`".to_owned()));
    }
    let mut file = file_argument::open(path)?.take(MAX_FILE_BYTES);
    let read = read_text(&mut file);
    if file.limit() == 0 {
        return Err(invalid("an experiment must be smaller than 16 MiB".to_owned()));
    }
    let text = read.map_err(|error| invalid(error.to_string()))?;
    Experiment::parse(&text).map_err(|error| invalid(error.to_string()))
}
