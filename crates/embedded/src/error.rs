//! Why a database cannot be opened.

use std::{io, path::PathBuf};

use palisade_client::{Cause, ClientError, ErrorKind};
use palisade_shard::{RecoveryError, ReplayError, ShardError};
use palisade_wal::{DataDirError, WalError};
use thiserror::Error;

use crate::split_keys::{MAX_SHARDS, SplitKeysError};

/// Why a database cannot be opened. No data was changed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The key space cannot be split as required.
    #[error(transparent)]
    SplitKeys(#[from] SplitKeysError),
    /// The log cannot be used.
    #[error(transparent)]
    Wal(#[from] WalError),
    /// The log's records are inconsistent.
    #[error(transparent)]
    Replay(#[from] ReplayError),
    /// The shard cannot start with the contents of its log.
    #[error(transparent)]
    Shard(#[from] ShardError),
    /// A thread cannot be started.
    #[error("a thread cannot be started: {0}")]
    Thread(#[source] io::Error),
    /// The log cannot be written, or the operating system provides no randomness.
    #[error(transparent)]
    Client(ClientError),
    /// A directory of data format 2 cannot be migrated. No row was lost: once the cause is fixed,
    /// the next open completes the migration.
    #[error("cannot migrate {path} from data format 2: {cause}", path = path.display())]
    #[non_exhaustive]
    Migration {
        /// The directory.
        path: PathBuf,
        /// The error of the step that failed.
        #[source]
        cause: Cause,
    },
    /// The number of shards is out of bounds.
    #[error(
        "`shards` is {given}, but must be from {least} to {MAX_SHARDS}: at least one more than \
         there are split keys"
    )]
    #[non_exhaustive]
    InvalidShards {
        /// The number in the options.
        given: u16,
        /// The number of parts between the split keys.
        least: usize,
    },
    /// The database was created with another number of shards.
    #[error(
        "`shards` is {given}, but the database was created with {recorded}: omit the option, or \
         restore a backup into a new database"
    )]
    #[non_exhaustive]
    ShardsChanged {
        /// The number in the options.
        given: u16,
        /// The number of the database.
        recorded: u16,
    },
}

impl OpenError {
    /// Returns the kind of the error. See [`ErrorKind`] for an example.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::DataDir(DataDirError::InUse { .. }) => ErrorKind::Unavailable,
            Self::DataDir(DataDirError::WrongKey { .. }) => ErrorKind::PermissionDenied,
            Self::Wal(WalError::Full { .. }) => ErrorKind::StorageFull,
            Self::DataDir(DataDirError::Foreign { .. } | DataDirError::NotEncrypted { .. })
            | Self::SplitKeys(_)
            | Self::InvalidShards { .. }
            | Self::ShardsChanged { .. } => ErrorKind::InvalidInput,
            Self::DataDir(DataDirError::Damaged { .. })
            | Self::Wal(
                WalError::Corrupt { .. } | WalError::Foreign { .. } | WalError::NotAuthentic { .. },
            )
            | Self::Replay(_)
            | Self::Shard(_) => ErrorKind::InvalidData,
            Self::DataDir(_)
            | Self::Wal(_)
            | Self::Thread(_)
            | Self::Client(_)
            | Self::Migration { .. } => ErrorKind::System,
        }
    }

    /// Returns true if opening may succeed later: another process has the directory open.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::DataDir(DataDirError::InUse { .. }))
    }
}

impl From<RecoveryError<WalError>> for OpenError {
    fn from(error: RecoveryError<WalError>) -> Self {
        match error {
            RecoveryError::Log(error) => Self::Wal(error),
            RecoveryError::Replay(error) => Self::Replay(error),
            RecoveryError::Shard(error) => Self::Shard(error),
        }
    }
}
