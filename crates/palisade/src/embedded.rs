//! Databases in this process.

use std::{path::Path, sync::Arc};

use palisade_client::{Client, ClientOptions, ClientState};
use palisade_embedded::{Database, RetentionOptions, StorageOptions};

use crate::{DatabaseBuilder, Error};

/// Opens the database in a directory, like [`open_with`](crate::open_with) with `file:DIRECTORY`,
/// and with options for its storage. Reads the log in the calling thread.
///
/// # Errors
///
/// [`Error::Embedded`]: the directory or its log cannot be used. No data was changed. Retryable
/// if another process has the directory open, once that process has ended.
///
/// # Examples
///
/// ```
/// use palisade::{BlockingClient, ClientOptions, StorageOptions};
///
/// # let directory = tempfile::tempdir().unwrap();
/// # let directory = directory.path().join("db");
/// let storage = StorageOptions { log_limit_bytes: 1 << 30, ..Default::default() };
/// let db = palisade::open_directory(&directory, storage, ClientOptions::default())?;
/// BlockingClient::from(db).put("key", "value")?;
/// # Ok::<(), palisade::Error>(())
/// ```
pub fn open_directory(
    directory: impl AsRef<Path>,
    storage: StorageOptions,
    options: ClientOptions,
) -> Result<Client, Error> {
    DatabaseBuilder::from(options).storage(storage).open_directory(directory)
}

/// Opens a new database in memory, like [`open_with`](crate::open_with) with `mem:`, and with
/// options for its storage. Only `split_keys`, `max_snapshot_age_s` and `retention_s` apply.
///
/// # Errors
///
/// [`Error::Embedded`]: the split keys are invalid, or a thread cannot be started.
///
/// # Examples
///
/// ```
/// use palisade::{BlockingClient, ClientOptions, Commit, StorageOptions};
///
/// // Two shards: one for the keys below "m", and one for the others.
/// let storage = StorageOptions { split_keys: vec!["m".into()], ..Default::default() };
/// let db = BlockingClient::from(palisade::open_memory(storage, ClientOptions::default())?);
/// db.commit(Commit::new().put("apple", "1").put("pear", "2"))?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn open_memory(storage: StorageOptions, options: ClientOptions) -> Result<Client, Error> {
    DatabaseBuilder::from(options).storage(storage).open_memory()
}

impl DatabaseBuilder {
    /// Opens the database in a directory, like [`open_directory`].
    ///
    /// # Errors
    ///
    /// As for [`open_directory`].
    ///
    /// # Examples
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// let db = palisade::DatabaseBuilder::new().open_directory(directory.path().join("db"))?;
    /// palisade::BlockingClient::from(db).put("key", "value")?;
    /// # Ok::<(), palisade::Error>(())
    /// ```
    pub fn open_directory(&self, directory: impl AsRef<Path>) -> Result<Client, Error> {
        let (storage, retention) = self.embedded_options();
        let directory = Some(directory.as_ref());
        self.embed(|state| Database::open(directory, &storage, retention, self.shards, state))
    }

    /// Opens a new database in memory, like [`open_memory`].
    ///
    /// # Errors
    ///
    /// As for [`open_memory`].
    ///
    /// # Examples
    ///
    /// ```
    /// let db = palisade::DatabaseBuilder::new().open_memory()?;
    /// palisade::BlockingClient::from(db).put("key", "value")?;
    /// # Ok::<(), palisade::Error>(())
    /// ```
    pub fn open_memory(&self) -> Result<Client, Error> {
        let (storage, _) = self.embedded_options();
        let retention = RetentionOptions::of(&storage);
        self.embed(|state| Database::open(None, &storage, retention, self.shards, state))
    }

    fn embed(
        &self,
        open: impl FnOnce(&Arc<ClientState>) -> Result<Database, palisade_embedded::OpenError>,
    ) -> Result<Client, Error> {
        let state = Arc::new(ClientState::default());
        Ok(self.client.in_process(Arc::new(open(&state)?), state)?)
    }
}
