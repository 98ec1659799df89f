//! Errors of a data directory.

use std::{
    io,
    path::{Path, PathBuf},
};

use palisade_encryption::NoEntropy;
use thiserror::Error;

/// Why a data directory can't be used. The logs in it were not changed.
#[derive(Debug, Error)]
pub enum DataDirError {
    /// A file operation failed. Retryable once the cause is fixed.
    #[error("cannot {action} {path}: {source}", path = path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error that the kernel returned.
        source: io::Error,
    },
    /// Another process has locked the directory. Retryable once that process has ended.
    #[error(
        "the data directory {path} is in use by another process: stop that first, or use another \
         directory",
        path = path.display()
    )]
    InUse {
        /// The data directory.
        path: PathBuf,
    },
    /// The directory belongs to another node, cluster or program, or has another number of shards
    /// or format version. Not retryable.
    #[error(
        "the data directory {path} holds {found}, but is opened for {expected}: correct that, or use \
         another directory",
        path = path.display()
    )]
    Foreign {
        /// The data directory.
        path: PathBuf,
        /// The owner that the directory names.
        found: String,
        /// The owner that it was opened for.
        expected: String,
    },
    /// The directory is encrypted, and none of the keys is its own. Not retryable.
    #[error(
        "the data directory {path} is encrypted, and its key is not among the {given} that were \
         given",
        path = path.display()
    )]
    WrongKey {
        /// The data directory.
        path: PathBuf,
        /// Number of keys that were tried.
        given: usize,
    },
    /// Keys were given for a directory that was created without one. Not retryable.
    #[error(
        "the data directory {path} is not encrypted, and can't be encrypted later: open it without \
         a key, or move the data to a new directory",
        path = path.display()
    )]
    NotEncrypted {
        /// The data directory.
        path: PathBuf,
    },
    /// No key can be created or encrypted without random numbers. Retryable.
    #[error(transparent)]
    NoEntropy(#[from] NoEntropy),
    /// A file that describes the directory is damaged or lost. Not retryable.
    #[error("{path} cannot be understood: {reason}", path = path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
}

pub(crate) fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DataDirError {
    let path = path.to_owned();
    move |source| DataDirError::Io { action, path, source }
}
