//! Errors of reading and repairing.

use std::{
    io,
    path::{Path, PathBuf},
};

use palisade_embedded::SplitKeysError;
use palisade_shard::StoppedError;
use palisade_wal::{DataDirError, WalError};
use palisade_wire::WireError;
use thiserror::Error;

/// Why stopped directories can't be read or repaired. Retryable once the named cause is removed.
#[derive(Debug, Error)]
pub enum SalvageError {
    /// A directory can't be locked, or is no data directory.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The split keys of an embedded database can't be read.
    #[error(transparent)]
    SplitKeys(#[from] SplitKeysError),
    /// A file operation failed.
    #[error(transparent)]
    Wal(#[from] WalError),
    /// A range can't be decoded.
    #[error(transparent)]
    Range(#[from] StoppedError),
    /// Another record can't be decoded.
    #[error("the log holds a record that this build cannot read: {0}")]
    Record(#[from] WireError),
    /// The directories are not of one cluster, or not of one time.
    #[error("the directories do not belong together: {0}")]
    Mismatch(String),
    /// An acknowledged commit may be in none of the directories.
    #[error("acknowledged commits may be missing: {0}")]
    Incomplete(String),
    /// Other nodes have copies of the data.
    #[error(
        "{path} is a replica of a cluster, and a repair would make it differ from the others. \
         Start the node: it replaces damaged tables by itself. If it does not start, replace it: \
         `palisade node drain`, `node remove`, and `node add` with an empty directory. If a \
         majority is lost for good, use `palisade recover`",
        path = .0.display()
    )]
    Replicated(PathBuf),
    /// No log is left that records the nodes and the ranges.
    #[error(
        "no log in {path} records the node's cluster any more. For a single node, run `palisade \
         storage repair` with `--config`. The file must state the `mode` with which the node was \
         created: its default is \"raft\", and was \"mixed\" in release 2",
        path = .0.display()
    )]
    NoShape(PathBuf),
    /// A repair has not replaced any file.
    #[error("nothing was changed: {0}")]
    Refused(String),
}

impl SalvageError {
    pub(crate) fn io(action: &'static str, path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| WalError::Io { action, path: path.to_owned(), source }.into()
    }
}
