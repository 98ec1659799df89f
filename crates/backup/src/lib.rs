//! Backups: all data at one timestamp, in files.
//!
//! A backup is read from a snapshot, while others write. It can be restored into any database: one
//! with other nodes, ranges or replication modes, or one in a process. A backup after another one
//! holds only what has changed since.
//! With the [`FeedFile`] of a change feed, [`restore_at`] reaches any later point in time.
//!
//! ```text
//! monday ◀── tuesday ◀── wednesday        restore(&[monday, tuesday, wednesday])
//! all rows   changes     changes
//! ```
//!
//! # Examples
//!
//! ```
//! use palisade_backup::{create, restore};
//! # futures_lite::future::block_on(async {
//! # use std::sync::Arc;
//! # use palisade_client::{Client, ClientOptions, ClientState};
//! # let open = || {
//! #     let state = Arc::new(ClientState::default());
//! #     let storage = palisade_embedded::StorageOptions::default();
//! #     let database = palisade_embedded::Database::in_memory(&storage, &state).unwrap();
//! #     Client::in_process(Arc::new(database), state, ClientOptions::default()).unwrap()
//! # };
//! # let (client, other) = (open(), open());
//! # let dir = tempfile::tempdir()?;
//! # let [monday, tuesday] = ["monday", "tuesday"].map(|name| dir.path().join(name));
//! client.put("one", "1").await?;
//! create(&client, &[], &monday, &[]).await?;
//! client.put("two", "2").await?;
//! let changes = create(&client, &[monday.clone()], &tuesday, &[]).await?;
//! assert_eq!((changes.rows, changes.changes), (2, 1));
//! restore(&other, &[monday, tuesday], &[], false).await?;
//! assert_eq!(other.get("two").await?.unwrap().value, "2");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! # }).unwrap();
//! ```
//!
//! Invariants:
//! - A backup file is complete, or it does not exist under its name. None is ever replaced.
//! - A restored database has exactly the rows of the backup. This is checked at the end.
//! - Other clients never see a part of the rows: they are refused until that check has passed.
//!
//! Left out: reading several ranges at once. One task reads all rows in the order of their keys.
#![allow(clippy::disallowed_methods, reason = "reads and writes files of the machine")]

mod change;
mod changes;
mod create;
mod database;
mod dated;
mod encrypted;
mod expiries;
mod feed;
mod file;
mod grants;
mod replace;
mod restore;
mod sql_databases;
mod state;

use std::{io, path::PathBuf};

use palisade_client::{Bytes, ClientError, ErrorKind, Timestamp};
use thiserror::Error;

pub use create::{create, create_from_rows, create_stream};
#[doc(hidden)]
pub use dated::Dated;
#[doc(hidden)]
pub use feed::FeedLines;
pub use feed::{FeedFile, FeedFileError, PointInTime, restore_at, verify_at};
pub use palisade_encryption::EncryptionKey;
pub use restore::{restore, verify};
#[doc(hidden)]
pub use sql_databases::{DatabasesError, read_databases};

/// What a backup holds, or what was restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The timestamp of the data.
    pub at_ts: Timestamp,
    /// Number of rows at that timestamp.
    pub rows: u64,
    /// Number of rows that were written or deleted: in the file, or in the database.
    pub changes: u64,
}

/// Why a backup can't be created or restored.
#[derive(Debug, Error)]
pub enum BackupError {
    /// A file can't be read or written. Retryable once the cause is removed.
    #[error("cannot {action} {path}: {source}", path = path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The error that the kernel returned.
        source: io::Error,
    },
    /// A file is no backup, or is damaged. Not retryable.
    #[error("{path} is no complete backup: {what}", path = path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The check that failed.
        what: &'static str,
    },
    /// A backup does not follow the one before it in the list. Not retryable: name all backups from
    /// the first one on, in the order in which they were created.
    #[error(
        "{path} does not follow the file before it: name all backups from the first one on",
        path = path.display()
    )]
    WrongOrder {
        /// The file.
        path: PathBuf,
    },
    /// A backup is encrypted, and none of the keys decrypts its beginning. Not retryable.
    #[error(
        "{path} is encrypted: its key was not given, or its beginning is damaged",
        path = path.display()
    )]
    WrongKey {
        /// The file.
        path: PathBuf,
    },
    /// Keys were given, and a backup is not encrypted: it may be forged. Not retryable.
    #[error("{path} is not encrypted: use it without a key", path = path.display())]
    NotEncrypted {
        /// The file.
        path: PathBuf,
    },
    /// The database has rows that are to be replaced, and that was not permitted. Nothing was
    /// changed. Not retryable.
    #[error("the database is not empty: its rows would be replaced")]
    NotEmpty,
    /// The restored database differs from the backup, because another restore is in progress.
    /// Retryable: restore it again, and permit to replace rows.
    #[error("{key:?} differs from the backup after the restore: others write to the database")]
    Differs {
        /// The first key that differs.
        key: Bytes,
    },
    /// The database does not answer, or refuses. [`ClientError::is_retryable`] applies. A restore
    /// may have written a part of the rows: repeat it, and permit to replace rows.
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl BackupError {
    /// Returns the kind of the error. With any kind, a restore may have written some rows.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Client(error) => error.kind(),
            Self::Io { .. } => ErrorKind::System,
            Self::Damaged { .. } => ErrorKind::InvalidData,
            Self::WrongOrder { .. } | Self::NotEncrypted { .. } => ErrorKind::InvalidInput,
            Self::WrongKey { .. } => ErrorKind::PermissionDenied,
            Self::NotEmpty | Self::Differs { .. } => ErrorKind::FailedPrecondition,
        }
    }

    pub(crate) fn io(action: &'static str, path: &std::path::Path) -> impl Fn(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { action, path: path.clone(), source }
    }
}
