//! The errors of feed files.

use std::path::PathBuf;

use palisade_client::{ChangeFeedError, ErrorKind, Timestamp};
use thiserror::Error;

use crate::{BackupError, Dated};

/// Why a feed file can't be continued or restored.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum FeedFileError {
    /// A file is no feed file, or is damaged. Not retryable.
    #[error("{path} is no intact feed file: {what}", path = path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The check that failed.
        what: String,
    },
    /// Another process appends to the file. Retryable once it has ended.
    #[error("another process appends to {path}", path = path.display())]
    InUse {
        /// The file.
        path: PathBuf,
    },
    /// Another feed, an earlier one of the same name, or standard output has filled the file. Not
    /// retryable.
    #[error("{path} was not written for this change feed: name a new file", path = path.display())]
    OtherFeed {
        /// The file.
        path: PathBuf,
    },
    /// The feed was acknowledged beyond the end of the file. Not retryable.
    #[error(
        "{path} ends at {end}, and the change feed was acknowledged up to {position}: the \
         transactions in between went elsewhere. Name a new file",
        path = path.display(),
        end = Dated(*end_ts),
        position = Dated(*position_ts)
    )]
    Overtaken {
        /// The file.
        path: PathBuf,
        /// Its last progress line.
        end_ts: Timestamp,
        /// The position of the feed.
        position_ts: Timestamp,
    },
    /// A file lacks some keys, or the database's own records. Not retryable.
    #[error(
        "{path} does not cover all keys: a restore needs a feed without a span, and a file that \
         `palisade feed read --output` has written",
        path = path.display()
    )]
    PartOfKeys {
        /// The file.
        path: PathBuf,
    },
    /// The database of the backup did not have the feed of a file. Not retryable.
    #[error(
        "{path} is of another database than the backup, or its feed was created after the backup",
        path = path.display()
    )]
    OtherDatabase {
        /// The file.
        path: PathBuf,
    },
    /// No file has the transactions of a period after the backup. Not retryable.
    #[error(
        "the transactions from {after} to {until} are missing: name the feed file before \
         {path}, or a later backup",
        path = path.display(),
        after = Dated(*after_ts),
        until = Dated(*until_ts)
    )]
    Gap {
        /// The file that begins after the gap.
        path: PathBuf,
        /// The beginning of the gap.
        after_ts: Timestamp,
        /// Its end.
        until_ts: Timestamp,
    },
    /// The time lies before the last backup. Not retryable.
    #[error(
        "{at} is before the backup, which has the data of {backup}: name an earlier one",
        at = Dated(*at_ts),
        backup = Dated(*backup_ts)
    )]
    BeforeBackup {
        /// The time to restore.
        at_ts: Timestamp,
        /// The timestamp of the backup.
        backup_ts: Timestamp,
    },
    /// The files end before the time to restore, or before the backup. Retryable once they grow.
    #[error(
        "the feed files end at {end}, before {at}",
        end = Dated(*end_ts),
        at = Dated(*at_ts)
    )]
    BeyondFeed {
        /// The time to restore, or else that of the backup.
        at_ts: Timestamp,
        /// The last progress line.
        end_ts: Timestamp,
    },
    /// The feed can't be read or acknowledged. [`ChangeFeedError::is_retryable`] applies.
    #[error(transparent)]
    Feed(#[from] ChangeFeedError),
    /// A file can't be read or written, or the restore has failed.
    #[error(transparent)]
    Backup(#[from] BackupError),
}

impl FeedFileError {
    /// Returns the kind of the error. See [`ErrorKind`] for an example.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Feed(error) => error.kind(),
            Self::Backup(error) => error.kind(),
            Self::InUse { .. } => ErrorKind::Unavailable,
            Self::Damaged { .. } => ErrorKind::InvalidData,
            Self::Overtaken { .. } => ErrorKind::FailedPrecondition,
            Self::OtherFeed { .. }
            | Self::PartOfKeys { .. }
            | Self::OtherDatabase { .. }
            | Self::Gap { .. }
            | Self::BeforeBackup { .. }
            | Self::BeyondFeed { .. } => ErrorKind::InvalidInput,
        }
    }
}
