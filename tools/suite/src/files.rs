//! Whole text files.

use std::{fs, path::Path};

use serde::Serialize;

use crate::error::SuiteError;

pub(crate) fn read(path: &Path) -> Result<String, SuiteError> {
    fs::read_to_string(path).map_err(SuiteError::io("read", path))
}

/// Writes a file. It has its old or its new contents if the process ends meanwhile.
pub(crate) fn replace(path: &Path, text: &str) -> Result<(), SuiteError> {
    let partial = path.with_added_extension("partial");
    let written = fs::write(&partial, text).and_then(|()| fs::rename(&partial, path));
    written.map_err(SuiteError::io("write", path))
}

pub(crate) fn json(results: &impl Serialize) -> String {
    serde_json::to_string(results).expect("results have only strings as keys") + "\n"
}
