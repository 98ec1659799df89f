//! Why directories can't be read.

use std::{
    io,
    path::{Path, PathBuf},
};

use thiserror::Error;

/// Why directories of format 2 can't be read. Nothing was changed.
#[derive(Debug, Error)]
pub enum LegacyError {
    /// A file can't be read. Retryable once the cause is fixed.
    #[error("cannot read {path}: {source}", path = path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error that the kernel returned.
        source: io::Error,
    },
    /// A process has locked the directory. Retryable once that process has ended.
    #[error("the data directory {path} is in use: stop all nodes first", path = path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The directory has another format. Not retryable.
    #[error(
        "{path} has data format {format}, not 2: give the directories of one cluster",
        path = path.display()
    )]
    OtherFormat {
        /// The directory.
        path: PathBuf,
        /// Its format.
        format: u32,
    },
    /// A file is not what the release wrote. Not retryable.
    #[error("{path} is damaged: {what}", path = path.display())]
    Damaged {
        /// The file, or the directory of the log.
        path: PathBuf,
        /// The check that failed.
        what: String,
    },
    /// Two directories can't be read together. Not retryable.
    #[error("{one} and {other} {what}", one = one.display(), other = other.display())]
    Mismatch {
        /// One directory.
        one: PathBuf,
        /// The other one.
        other: PathBuf,
        /// How they conflict.
        what: String,
    },
    /// Acknowledged writes may be in directories that were not given. Retryable with those.
    #[error("acknowledged writes may be missing, because {why}: give the directories of all nodes")]
    TooFew {
        /// What is missing.
        why: String,
    },
}

impl LegacyError {
    pub(crate) fn io(path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io { path: path.to_owned(), source }
    }

    pub(crate) fn damaged(path: &Path, what: impl Into<String>) -> Self {
        Self::Damaged { path: path.to_owned(), what: what.into() }
    }

    /// Returns the error for a range whose records verify, and can't be decoded.
    pub(crate) fn undecodable(log: &Path, range: u32) -> impl Fn(&'static str) -> Self {
        move |what| Self::damaged(log, format!("range {range} can't be decoded: {what}"))
    }
}
