//! Reads the small files of settings in a directory.

use std::{fs, io::ErrorKind, path::PathBuf};

use palisade_wal::DataDirError;
use serde::de::DeserializeOwned;

/// Returns the content of a file, or `None` if it does not exist. `remedy` ends the error for a
/// damaged one.
pub(crate) fn read_toml<T: DeserializeOwned>(
    path: PathBuf,
    remedy: &str,
) -> Result<Option<T>, DataDirError> {
    match fs::read(&path) {
        Ok(bytes) => toml::from_slice(&bytes).map(Some).map_err(|error| DataDirError::Damaged {
            path,
            reason: format!("{}. {remedy}", error.message()),
        }),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(source) => Err(DataDirError::Io { action: "read", path, source }),
    }
}
