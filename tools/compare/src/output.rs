//! Writes a comparison to files.

use std::{fs, path::Path};

use palisade_bench::OutputError;

use crate::{comparison::Comparison, report::render_html};

/// Writes `results.json` and `report.html` to an existing directory.
///
/// # Errors
///
/// Returns the first file that cannot be written.
pub fn write_all(dir: &Path, comparison: &Comparison) -> Result<(), OutputError> {
    write_comparison(&dir.join("results.json"), comparison)?;
    write(&dir.join("report.html"), &render_html(comparison))
}

/// Writes a comparison as JSON.
///
/// # Errors
///
/// Returns an error if the file cannot be written.
pub fn write_comparison(path: &Path, comparison: &Comparison) -> Result<(), OutputError> {
    write(path, &(serde_json::to_string_pretty(comparison).expect("results always encode") + "\n"))
}

fn write(path: &Path, text: &str) -> Result<(), OutputError> {
    fs::write(path, text).map_err(|source| OutputError { path: path.to_owned(), source })
}
