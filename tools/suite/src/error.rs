//! The error of this crate.

use std::{
    io,
    path::{Path, PathBuf},
};

use thiserror::Error;

/// Why a suite or the update of a page failed.
#[derive(Debug, Error)]
pub enum SuiteError {
    /// A system call on a file failed.
    #[error("cannot {action} {path}: {source}", path = path.display())]
    Io {
        /// The verb for the call.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error that the kernel returned.
        source: io::Error,
    },
    /// An argument, or the contents of a file, cannot be used. The message says why.
    #[error("{0}")]
    Invalid(String),
    /// Runs have failed. The report has the results of the others.
    #[error("{count} of the runs failed, among them {example}")]
    Runs {
        /// Number of failed runs.
        count: usize,
        /// The name of one, and the cause.
        example: String,
    },
}

impl SuiteError {
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action, path: path.to_owned(), source }
    }
}
