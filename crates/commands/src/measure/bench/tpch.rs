//! `palisade bench sql --workload tpch`.

use std::{
    cell::Cell,
    fs::{self, File},
    io,
    path::Path,
};

use palisade_bench::Trial;
use palisade_tpch::{Dataset, MIN_SCALE, Measured, QUERIES};
use serde_json::json;

use super::{data::with_progress, runner::Repetition};
use crate::{
    Failure, failed,
    output::{print_error, print_line},
};

pub(super) const CLEANUP: &str = "DROP SCHEMA tpch CASCADE";

const DEFAULT_REPEATS: u32 = 3;

/// At this scale, the highest key of an order still fits an `int`.
const MAX_SCALE: f64 = 300.0;

pub(super) fn parse_scale(text: &str) -> Result<f64, String> {
    let scale = text.parse().ok().filter(|scale| (MIN_SCALE..=MAX_SCALE).contains(scale));
    scale.ok_or_else(|| format!("expected a number from {MIN_SCALE} to {MAX_SCALE}"))
}

/// Loads the tables, prints the time of each query, and drops the tables.
pub(super) async fn run(
    server: &str,
    scale: f64,
    Repetition { repeats, is_quiet, json_file }: Repetition<'_>,
    trial: Trial,
) -> Result<(), Failure> {
    if let Some(path) = json_file {
        check_writable(path)
            .map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))?;
    }
    let trial = Trial { progress: trial.progress.filter(|_| !is_quiet), ..trial };
    let dataset = Dataset::create(server).await;
    let dataset = dataset.map_err(|cause| failed(format!("cannot create the tables: {cause}")))?;
    let work = measure(&dataset, scale, repeats.unwrap_or(DEFAULT_REPEATS), &trial);
    let measured = trial.stop.unless_requested(work).await.unwrap_or(Err(Failure::Interrupted));
    let removed = dataset.remove().await.map_err(failed);
    if removed.is_err() {
        print_error(format_args!("the tables remain: run `{CLEANUP}`"));
    }
    let queries = measured?;
    let mean_ms = geometric_mean_ms(&queries);
    print_line(format_args!("geometric mean: {mean_ms:.1} ms at scale {scale}"))?;
    if let Some(path) = json_file {
        let results = json!({ "scale": scale, "geometric_mean_ms": mean_ms, "queries": queries });
        fs::write(path, format!("{results:#}\n"))
            .map_err(|error| failed(format!("{}: {error}", path.display())))?;
    }
    removed
}

/// Leaves the file as it is, so that a failed run keeps earlier results.
fn check_writable(path: &Path) -> io::Result<()> {
    match File::create_new(path) {
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        Err(_) if path.is_file() || path.is_dir() => {
            File::options().append(true).open(path).map(drop)
        }
        // The reader of a pipe would take a first close for the end of the results.
        Err(_) => Ok(()),
    }
}

async fn measure(
    dataset: &Dataset,
    scale: f64,
    repeats: u32,
    trial: &Trial,
) -> Result<Vec<Measured>, Failure> {
    let loaded = with_progress(trial, async |_: &Cell<_>| dataset.load(scale).await).await;
    loaded.map_err(|cause| failed(format!("cannot load the tables: {cause}")))?;
    print_line(format_args!("query      rows  checksum   least time"))?;
    let mut all = Vec::new();
    for number in QUERIES {
        let measured = dataset.measure(number, repeats).await;
        let measured = measured.map_err(|cause| failed(format!("query {number}: {cause}")))?;
        let (Measured { rows, checksum, .. }, least_ms) = (&measured, measured.least_ms());
        print_line(format_args!("{number:5}  {rows:8}  {checksum:08x}  {least_ms:8.1} ms"))?;
        all.push(measured);
    }
    Ok(all)
}

fn geometric_mean_ms(queries: &[Measured]) -> f64 {
    let logarithms = queries.iter().map(|query| query.least_ms().ln());
    (logarithms.sum::<f64>() / queries.len() as f64).exp()
}
