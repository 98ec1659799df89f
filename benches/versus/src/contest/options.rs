//! The arguments that `clusters` and `databases` share.

use std::{path::PathBuf, time::Duration};

use clap::{Args, value_parser};
use palisade_bench::Trial;

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Runs of each case on each database
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
    pub(crate) rounds: u32,
    /// Milliseconds that one run measures
    #[arg(long, default_value_t = 5_000, value_parser = value_parser!(u32).range(1..))]
    millis: u32,
    /// Milliseconds of load before each measurement [default: a fifth of --millis]
    #[arg(long)]
    warm_up_millis: Option<u32>,
    /// Runs only the cases whose names contain one of these texts
    #[arg(long, num_args = 1..)]
    pub(crate) only: Vec<String>,
    /// Runs only the databases whose names contain one of these texts
    #[arg(long, num_args = 1..)]
    pub(crate) database: Vec<String>,
    /// Directory for report.html and results.json [default: palisade-COMMAND]
    #[arg(long)]
    pub(super) out: Option<PathBuf>,
}

impl Options {
    /// Returns the parameters that all cases share.
    pub(crate) fn trial(&self, keys: u32) -> Trial {
        let [duration, warm_up] = [self.millis, self.warm_up_millis.unwrap_or(self.millis / 5)]
            .map(|millis| Duration::from_millis(millis.into()));
        Trial { keys, duration, warm_up, ..Trial::default() }
    }
}

/// Returns true if a name contains one of the patterns in any letter case, or there is no pattern.
pub(crate) fn is_chosen(patterns: &[String], name: &str) -> bool {
    patterns.is_empty()
        || patterns.iter().any(|it| name.to_lowercase().contains(&it.to_lowercase()))
}

/// Fails if a pattern matches none of the names.
pub(crate) fn check_patterns<'a>(
    patterns: &[String],
    names: impl IntoIterator<Item = &'a str>,
) -> anyhow::Result<()> {
    let names = Vec::from_iter(names);
    for pattern in patterns.chunks(1) {
        let is_known = names.iter().any(|name| is_chosen(pattern, name));
        anyhow::ensure!(is_known, "{:?} matches none of:\n  {}", pattern[0], names.join("\n  "));
    }
    Ok(())
}
