//! Databases in this process.

use std::{path::Path, sync::Arc};

use palisade_client::{Client, ClientOptions, ClientState};
use palisade_embedded::{Database, RetentionOptions, StorageOptions};

use crate::{DatabaseBuilder, Error};

/// Opens the database in a directory, with options for its storage and its calls.
#[deprecated = "use `DatabaseBuilder`"]
#[doc(hidden)]
pub fn open_directory(
    directory: impl AsRef<Path>,
    storage: StorageOptions,
    options: ClientOptions,
) -> Result<Client, Error> {
    DatabaseBuilder::from(options).storage(storage).open_directory(directory)
}

/// Opens a new database in memory, with options for its storage and its calls.
#[deprecated = "use `DatabaseBuilder`"]
#[doc(hidden)]
pub fn open_memory(storage: StorageOptions, options: ClientOptions) -> Result<Client, Error> {
    DatabaseBuilder::from(options).storage(storage).open_memory()
}

impl DatabaseBuilder {
    /// Opens the database in a directory, like `file:DIRECTORY`, for any path. Reads the log in the
    /// calling thread.
    ///
    /// # Errors
    ///
    /// [`Error::Embedded`]: the directory or its log cannot be used. No data was changed. Retryable
    /// if another process has the directory open, once that process has ended.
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

    /// Opens a new database in memory, like `mem:`.
    ///
    /// # Errors
    ///
    /// [`Error::Embedded`]: the split keys are invalid, or a thread cannot be started.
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
