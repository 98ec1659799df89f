//! Checks the recorded histories, and writes results and histories to files.

use std::{
    fs::File,
    io::{self, BufWriter, Write},
    path::{Path, PathBuf},
};

use palisade_history::History;
use serde::Serialize;
use thiserror::Error;

use crate::{
    results::{Check, Results, Run},
    trial::Finished,
};

/// A file or directory could not be written. The message names it and the cause.
#[derive(Debug, Error)]
#[error("cannot write {path}: {source}", path = path.display())]
pub struct OutputError {
    /// The file or directory.
    pub path: PathBuf,
    /// The error that the kernel returned.
    pub source: io::Error,
}

/// Checks the history of every run that has one, and stores the verdict in the run.
pub fn check_histories(runs: &mut [Run], finished: &[Finished]) {
    let recorded = runs.iter_mut().zip(finished).filter(|(_, run)| !run.history.is_empty());
    // An agent may have found a violation in its own history.
    for (run, finished) in recorded.filter(|(run, _)| !run.check.failed()) {
        let verdict = match finished.history.check() {
            Ok(()) => "ok".to_owned(),
            Err(violation) => violation.to_string(),
        };
        run.check = Check { name: finished.history.property().to_owned(), verdict };
    }
}

/// Writes results as JSON.
///
/// # Errors
///
/// Returns an error if the file cannot be written.
pub fn write_results(path: &Path, results: &Results) -> Result<(), OutputError> {
    write_json(path, results)
}

/// Writes a history as JSON lines.
///
/// # Errors
///
/// Returns an error if the file cannot be written.
pub fn write_history_file(path: &Path, history: &History) -> Result<(), OutputError> {
    write_file(path, |out| palisade_history::write_history(out, history))
}

pub(crate) fn write_json(path: &Path, value: &impl Serialize) -> Result<(), OutputError> {
    write_file(path, |out| {
        serde_json::to_writer_pretty(&mut *out, value)?;
        writeln!(out)
    })
}

pub(crate) fn write_file(
    path: &Path,
    write: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>,
) -> Result<(), OutputError> {
    let written = File::create(path).map(BufWriter::new).and_then(|mut out| {
        write(&mut out)?;
        out.flush()
    });
    written.map_err(|source| OutputError { path: path.to_owned(), source })
}
