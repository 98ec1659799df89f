//! `palisade suite`.

use std::{
    env, fs,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, value_parser};
use palisade_suite::{Document, Recording, Results, ScalingLimits, Suite, SuiteError};
use serde_json::json;

use crate::{
    Failure, failed,
    output::{Output, print_error},
    signals::stoppable,
    version,
};

/// The arguments that only a measurement takes.
const MEASURING: [&str; 6] = ["minutes", "only", "max_nodes", "spread_seconds", "data_dir", "out"];

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Wall time of all runs, including their set-up, without those of scaling
    #[arg(long, default_value = "10", value_parser = minutes)]
    minutes: Duration,
    /// Run only these groups, and the cases whose names contain one of these words; a wrong name
    /// lists all. The group scaling runs only if it is named
    #[arg(long, value_name = "NAME", num_args = 1..)]
    only: Vec<String>,
    /// For the group scaling, leave out the clusters with more nodes
    #[arg(long, value_name = "NODES", default_value_t = ScalingLimits::default().max_nodes)]
    #[arg(value_parser = value_parser!(u16).range(3..))]
    max_nodes: u16,
    /// For the group scaling, how long a cluster spreads its load before it is measured
    #[arg(long, value_name = "SECONDS", default_value_t = ScalingLimits::default().spread_s)]
    #[arg(value_parser = value_parser!(u64).range(..=3_600))]
    spread_seconds: u64,
    /// Where to create a directory for the data of each run, which is removed at its end
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Directory for report.html and results.json
    #[arg(long, default_value = "palisade-suite")]
    out: PathBuf,
    /// Measure nothing, and rewrite the marked tables of this Markdown page from its results
    #[arg(long, value_name = "FILE", conflicts_with_all = MEASURING)]
    page: Option<PathBuf>,
    /// New results for the page: a results.json of the suite, the peers or compare
    #[arg(long, value_name = "NAME=FILE", num_args = 1.., value_parser = named_file)]
    #[arg(requires = "page", conflicts_with_all = MEASURING)]
    results: Vec<(String, PathBuf)>,
    #[command(flatten)]
    output: Output,
}

fn minutes(text: &str) -> Result<Duration, &'static str> {
    match text.parse::<f64>() {
        Ok(minutes @ 0.01..=1_440.0) => Ok(Duration::from_secs_f64(minutes * 60.0)),
        _ => Err("must be a number from 0.01 to 1440"),
    }
}

fn named_file(text: &str) -> Result<(String, PathBuf), &'static str> {
    let (name, file) = text.split_once('=').ok_or("must be like suite=out/results.json")?;
    Ok((name.to_owned(), file.into()))
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    match &arguments.page {
        Some(page) => update_page(page, arguments),
        None => measure(arguments),
    }
}

fn measure(arguments: &Arguments) -> Result<(), Failure> {
    let limits =
        ScalingLimits { max_nodes: arguments.max_nodes, spread_s: arguments.spread_seconds };
    let suite = Suite::new(&arguments.only, arguments.minutes, limits).map_err(failure)?;
    let program = env::current_exe().map_err(failed)?;
    let data_dir = arguments.data_dir.clone().unwrap_or_else(env::temp_dir);
    fs::create_dir_all(&data_dir)
        .map_err(|error| failed(format!("cannot create {}: {error}", data_dir.display())))?;
    let plan = Results { commit: version::commit(), ..suite.plan(&data_dir) };
    print_error(format_args!("{}", plan.method));
    let mut recording = Recording::begin(&arguments.out, plan).map_err(failure)?;
    let ended = stoppable(async {
        let progress = |line: &str| print_error(format_args!("{line}"));
        suite.run(&program, &data_dir, &mut recording, progress).await.map_err(failure)
    });
    arguments.output.result(recording.summary(), &recording.results())?;
    ended
}

fn update_page(page: &Path, arguments: &Arguments) -> Result<(), Failure> {
    let mut document = Document::open(page).map_err(failure)?;
    for (name, file) in &arguments.results {
        let tables = document.import(name, file).map_err(failure)?;
        arguments.output.step(format_args!("tables: {}", tables.join(", ")))?;
    }
    let changed = document.update().map_err(failure)?;
    let state = if changed { "updated" } else { "unchanged" };
    arguments
        .output
        .result(format_args!("{}: {state}", page.display()), &json!({ "changed": changed }))
}

fn failure(error: SuiteError) -> Failure {
    match error {
        SuiteError::Invalid(message) => Failure::Usage(message),
        other => failed(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bench_accepts_the_command_of_each_case() {
        let suite = Suite::new(&[], Duration::from_secs(600), ScalingLimits::default());
        let plan = suite.unwrap().plan(&env::temp_dir());
        for cell in plan.groups.into_iter().flat_map(|group| group.cells) {
            crate::command_line().try_get_matches_from(cell.command.unwrap().split(' ')).unwrap();
        }
    }
}
