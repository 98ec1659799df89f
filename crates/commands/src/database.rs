//! How a command reaches data: in a cluster, in a directory, or in memory.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::Args;
use palisade::{Client, ClientOptions, DatabaseBuilder, EncryptionKey, StorageOptions};
use palisade_embedded::{Database as Embedded, RecordedRetention, RetentionOptions};
use palisade_salvage::Directory;
use palisade_shard::{history_us_for, stored_ranges};
use palisade_wal::files::IDENTITY;

use crate::{
    Failure, address::Address, connection::Connection, failed, output::print_error, security::key,
};

/// Longer than any command runs, and than any program keeps replaced versions: ten years.
const UNLIMITED_S: u64 = 10 * 365 * 24 * 60 * 60;

/// More than the data limit of any program: 256 TiB.
const UNLIMITED_BYTES: u64 = 1 << 48;

/// What a command does to a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    /// Changes the database without adding rows.
    Delete,
    /// Adds rows. Only this creates a database.
    Write,
}

#[derive(Debug, Args)]
pub(crate) struct Database {
    #[command(flatten)]
    pub(crate) connection: Connection,
    /// For file:DIRECTORY, the file with its encryption key
    #[arg(long, value_name = "FILE", display_order = 102)]
    storage_key_file: Option<PathBuf>,
    /// For file:DIRECTORY, how long replaced versions are kept [default: as set last]
    #[arg(long, value_name = "SECONDS", display_order = 103)]
    retention_s: Option<u64>,
}

impl Database {
    pub(crate) fn new(connection: Connection, storage_key_file: Option<PathBuf>) -> Self {
        Self { connection, storage_key_file, retention_s: None }
    }

    /// Opens the database, runs `work`, and closes it, which reports errors of the disk.
    pub(crate) async fn with<T>(
        &self,
        access: Access,
        work: impl AsyncFnOnce(&Client) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let client = match self.connection.given_address()? {
            Some(Address::Directory(path)) => self.open_directory(&path, access)?,
            _ if self.storage_key_file.is_some() || self.retention_s.is_some() => {
                let cause = "--storage-key-file and --retention-s need --connect file:DIRECTORY";
                return Err(Failure::Usage(cause.to_owned()));
            }
            Some(Address::Memory) => DatabaseBuilder::new().open_memory().map_err(failed)?,
            Some(Address::Cluster(_)) | None => self.connection.open_for_data().await?,
        };
        let result = work(&client.with_timeout(self.connection.call_timeout())).await?;
        client.close().map_err(failed)?;
        Ok(result)
    }

    fn open_directory(&self, path: &Path, access: Access) -> Result<Client, Failure> {
        let ((storage, retention), state) = (self.options_for(path, access)?, Arc::default());
        let database = Embedded::in_directory(path, &storage, retention, &state).map_err(failed)?;
        Client::in_process(Arc::new(database), state, ClientOptions::default()).map_err(failed)
    }

    /// Returns options with which the command drops nothing that the directory's program keeps.
    fn options_for(
        &self,
        path: &Path,
        access: Access,
    ) -> Result<(StorageOptions, RetentionOptions), Failure> {
        let is_new = matches!(path.join(IDENTITY).try_exists(), Ok(false));
        // Exit status 2, so that a script does not take a mistyped path for an absent key.
        if is_new && access != Access::Write {
            let cause =
                if path.exists() { &format!("has no {IDENTITY}") } else { "does not exist" };
            return Err(Failure::Usage(format!("{} is no database: it {cause}", path.display())));
        }
        let mut storage = StorageOptions {
            encryption_keys: key::read_encryption_keys(self.storage_key_file.as_deref())?,
            max_snapshot_age_s: UNLIMITED_S,
            ..StorageOptions::default()
        };
        let recorded = RecordedRetention::read(path).map_err(failed)?;
        let last_retention_s = match recorded {
            Some(recorded) => recorded.retention_s,
            // Release 2 records none, and the default would drop its history.
            None if !is_new && has_history(path, &storage.encryption_keys) => UNLIMITED_S,
            None => storage.retention_s,
        };
        storage.retention_s = self.retention_s.unwrap_or(last_retention_s);
        // A change feed keeps a history without a retention.
        let may_have_history =
            || history_us_for(last_retention_s) > 0 || has_history(path, &storage.encryption_keys);
        if access != Access::Write || may_have_history() {
            // The program may have raised the limit, and a shard near its limit drops history.
            storage.data_limit_bytes = UNLIMITED_BYTES;
        }
        if self.retention_s.is_none() && last_retention_s == UNLIMITED_S && access != Access::Read {
            print_error(format_args!(
                "warning: {} has replaced versions, and keeps all of them without --retention-s",
                path.display()
            ));
        }
        let retention = RetentionOptions {
            history_limit_bytes: recorded.and_then(|recorded| recorded.history_limit_bytes),
            has_data_limit: storage.data_limit_bytes == UNLIMITED_BYTES,
            // Later commands trust the record, so neither a guess nor a read changes it.
            is_temporary: self.retention_s.is_none() || access == Access::Read,
            ..RetentionOptions::of(&storage)
        };
        Ok((storage, retention))
    }
}

/// Returns true if a checkpoint has a history, whose versions may all be in the log. Returns false
/// if the directory can't be read: opening it then reports the cause, or migrates a format that has
/// no history.
fn has_history(path: &Path, keys: &[EncryptionKey]) -> bool {
    Directory::read(path, keys).is_ok_and(|directory| {
        let shards =
            directory.shards.iter().filter_map(|it| stored_ranges(it.log.recovered()).ok());
        shards.flatten().any(|range| range.history_ts.is_some())
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        database: Database,
    }

    #[test]
    fn default_data_limit_applies_only_to_writes_without_a_history() {
        let database = Command::parse_from(["palisade"]).database;
        for (retention_s, access, is_limited) in [
            (1, Access::Write, true),
            (1, Access::Read, false),
            (1, Access::Delete, false),
            (9_999, Access::Write, false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let storage = StorageOptions { retention_s, ..StorageOptions::default() };
            drop(DatabaseBuilder::new().storage(storage).open_directory(dir.path()).unwrap());
            let (storage, retention) = database.options_for(dir.path(), access).unwrap();
            assert_eq!(storage.data_limit_bytes < UNLIMITED_BYTES, is_limited, "{access:?}");
            assert_eq!(retention.has_data_limit, !is_limited, "{access:?}");
        }
    }
}
