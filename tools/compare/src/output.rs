//! Writes the files of a comparison.

use std::{fs, io, path::Path};

use palisade_bench::{Finished, OutputError, write_history_file, write_results};

use crate::{report::render_html, results::Results};

/// Writes the recorded histories, `results.json` and `report.html` to a directory, which is created
/// if needed. Stores the file name of each history in its run.
///
/// # Errors
///
/// Returns the first file or directory that cannot be written.
pub fn write_all(
    dir: &Path,
    results: &mut Results,
    finished: &[Finished],
) -> Result<(), OutputError> {
    fs::create_dir_all(dir).map_err(failed(dir))?;
    let runs = results.runs.iter_mut().zip(finished).enumerate();
    for (at, (run, finished)) in runs.filter(|(_, (_, run))| !run.history.is_empty()) {
        let name = format!("history-{}-{}.jsonl", at + 1, run.mode);
        write_history_file(&dir.join(&name), &finished.history)?;
        run.history = Some(name);
    }
    write_results(&dir.join("results.json"), results)?;
    let path = dir.join("report.html");
    fs::write(&path, render_html(results)).map_err(failed(&path))
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> OutputError {
    let path = path.to_owned();
    move |source| OutputError { path, source }
}
