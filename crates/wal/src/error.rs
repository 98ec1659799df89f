//! Errors of the log.

use std::{io, path::PathBuf};

use palisade_encryption::NoEntropy;
use rustix::io::Errno;
use thiserror::Error;

/// What to do about a file that is missing, old or damaged.
pub(crate) const REMEDY: &str = "If the right file was only moved, put it back. Otherwise replace \
    this node if others have its data, or run `palisade storage repair`";

/// Why a log can't be opened or appended to.
#[derive(Debug, Error)]
pub enum WalError {
    /// A file operation failed. Retryable once its cause is fixed: for a full disk, once there is
    /// space.
    #[error("cannot {action} {path}: {source}", path = path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error that the kernel returned.
        source: io::Error,
    },
    /// Durable records are damaged or missing. Not retryable: replace the node, or repair a single
    /// copy.
    #[error(
        "{path} is damaged at byte {offset}: {what}. Nothing was changed. {REMEDY}",
        path = path.display()
    )]
    Corrupt {
        /// The damaged segment.
        path: PathBuf,
        /// Offset of the damage in the file, in bytes.
        offset: u64,
        /// The check that failed.
        what: &'static str,
    },
    /// The file belongs to another log, or was written with another format version or segment size.
    /// Not retryable.
    #[error("{path} cannot be used by this shard: {what}", path = path.display())]
    Foreign {
        /// The file.
        path: PathBuf,
        /// The property that does not match.
        what: &'static str,
    },
    /// A record has the right checksum, and can't be decrypted. Not retryable.
    #[error(
        "{path} has a record at byte {offset} that the key of the data directory did not encrypt: \
         the file was changed, or is a copy from another directory. Nothing was changed",
        path = path.display()
    )]
    NotAuthentic {
        /// The segment.
        path: PathBuf,
        /// Offset of the record in the file, in bytes.
        offset: u64,
    },
    /// Nothing can be encrypted without random numbers. Retryable.
    #[error(transparent)]
    NoEntropy(#[from] NoEntropy),
    /// The next segment is still being prepared. Retryable after a short wait.
    #[error("the next log segment is still being prepared")]
    NotReady,
    /// An earlier sync failed. Not retryable: restart the node, which recovers from the files.
    #[error("a sync of the log failed earlier; nothing is appended any more. Restart the node")]
    Poisoned,
    /// The log has reached its limit. Retryable once segments are released, or with a higher limit.
    #[error("the log has reached its limit of {limit_bytes} bytes")]
    Full {
        /// The configured limit, in bytes.
        limit_bytes: u64,
    },
}

impl WalError {
    /// Returns true if the process or the machine has run out of open files or of memory.
    pub fn is_out_of_resources(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_out_of_resources(source))
    }

    pub(crate) fn io(
        action: &'static str,
        path: &std::path::Path,
    ) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action, path: path.to_owned(), source }
    }
}

/// Returns true if an operation has failed for lack of open files or of memory. That may end at any
/// time.
pub fn is_out_of_resources(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
}
