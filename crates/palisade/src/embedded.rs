//! Databases in this process.

use std::{path::Path, sync::Arc};

use palisade_client::{Client, ClientOptions, ClientState};
use palisade_embedded::{Database, StorageOptions};

use crate::Error;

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
#[expect(clippy::needless_pass_by_value, reason = "callers build the options for this call")]
pub fn open_directory(
    directory: impl AsRef<Path>,
    storage: StorageOptions,
    options: ClientOptions,
) -> Result<Client, Error> {
    open(options, |state| Database::in_directory(directory.as_ref(), &storage, state))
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
#[expect(clippy::needless_pass_by_value, reason = "callers build the options for this call")]
pub fn open_memory(storage: StorageOptions, options: ClientOptions) -> Result<Client, Error> {
    open(options, |state| Database::in_memory(&storage, state))
}

fn open(
    options: ClientOptions,
    open: impl FnOnce(&Arc<ClientState>) -> Result<Database, palisade_embedded::OpenError>,
) -> Result<Client, Error> {
    let state = Arc::new(ClientState::default());
    Ok(Client::in_process(Arc::new(open(&state)?), state, options)?)
}
