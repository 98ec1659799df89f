//! Migrates a directory of data format 2 when it is opened.
//!
//! The rows are copied to a new database inside the directory, with their versions. Once that was
//! compared with them, its files replace the old ones: see `steps`.
//!
//! Invariants:
//! - The directory is locked throughout, with the lock that every release takes.
//! - The old files do not change until the new database has been reopened and compared row by row.
//! - After a crash or an error at any point, the next open completes the migration.
//!
//! Left out: replaced versions. A read at a timestamp before the last old commit is refused.

mod load;
mod steps;

use std::{fs, path::Path, sync::Arc, time::Duration};

use palisade_client::{BlockingClient, Cause, Client, ClientOptions, ClientState, InProcess};
use palisade_legacy::{Contents, Version};
use palisade_wal::{DataDir, WalError};

use self::steps::Step;
use crate::{error::OpenError, log::StorageOptions, retention};

/// Time limit for each page of the comparison.
const READ_TIMEOUT: Duration = Duration::from_secs(600);

/// The cause of a failed migration.
type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Opens a database of the present format.
pub(crate) type Open<D> =
    fn(Option<&Path>, &StorageOptions, &Arc<ClientState>) -> Result<D, OpenError>;

/// Migrates a directory if it has format 2, or completes a migration that was interrupted. The new
/// database is created with the options in `storage`. Does nothing to any other directory.
///
/// # Errors
///
/// [`OpenError::DataDir`] if the directory can't be locked, and [`OpenError::Migration`].
pub(crate) fn complete<D: InProcess + 'static>(
    directory: &Path,
    storage: &StorageOptions,
    open: Open<D>,
) -> Result<(), OpenError> {
    if Step::next(directory).is_ok_and(|step| step.is_none()) {
        return Ok(());
    }
    let lock = DataDir::create(directory)?;
    let copy = |new: &Path| copy(&palisade_legacy::read_embedded(directory)?, new, storage, open);
    let run = || -> Result<(), Failure> {
        while let Some(step) = Step::next(directory)? {
            step.run(directory, &lock, copy)?;
        }
        Ok(())
    };
    run().map_err(|cause| OpenError::Migration { path: directory.into(), cause: Cause::new(cause) })
}

/// Creates a database in the directory `new`, and verifies that it has exactly the `contents`.
fn copy<D: InProcess + 'static>(
    contents: &Contents,
    new: &Path,
    storage: &StorageOptions,
    open: Open<D>,
) -> Result<(), Failure> {
    match load::create(new, storage, contents) {
        Ok(()) => {
            verify(contents, new, storage, open)?;
            // The copy is no new database, so it keeps the defaults of the releases.
            Ok(fs::remove_file(new.join(retention::FILE))?)
        }
        // The log fills up only with rows for which the tables have no room.
        Err(OpenError::Wal(WalError::Full { .. })) => {
            Err("the rows do not fit: free space on the disk, or raise `data_limit_bytes`".into())
        }
        Err(error) => Err(error.into()),
    }
}

fn verify<D: InProcess + 'static>(
    contents: &Contents,
    new: &Path,
    storage: &StorageOptions,
    open: Open<D>,
) -> Result<(), Failure> {
    let state = Arc::default();
    // The comparison of many rows takes longer than a snapshot may stay readable otherwise.
    let storage = StorageOptions { max_snapshot_age_s: 24 * 60 * 60, ..storage.clone() };
    let database = Arc::new(open(Some(new), &storage, &state)?);
    let client = Client::in_process(database, state, ClientOptions::default())?;
    let client = BlockingClient::from(client).with_timeout(READ_TIMEOUT);
    let differs =
        |key| Err(format!("the copy differs from the original at the key {key:?}").into());
    let mut expected = contents.rows.iter();
    for row in client.scan(..) {
        let row = row?;
        let version = Version { ts: row.version_ts.to_bits(), value: row.value };
        match expected.next() {
            Some(original) if original == (&row.key, &version) => {}
            Some((key, _)) => return differs(row.key.min(key.clone())),
            None => return differs(row.key),
        }
    }
    match expected.next() {
        Some((key, _)) => differs(key.clone()),
        None => Ok(client.close()?),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use palisade_client::{ClientError, Timestamp};
    use tempfile::TempDir;

    use super::*;
    use crate::{Database, RetentionOptions};

    const OPEN: Open<Database> = |path, storage, state| {
        Database::in_directory(
            path.expect("it has a directory"),
            storage,
            RetentionOptions::default(),
            state,
        )
    };

    /// A timestamp in the year 2100: the clock of the old program was ahead.
    const FUTURE_TS: u64 = 4_102_444_800_000_000 << 12;

    /// Returns rows whose versions are not in the order of their keys. Some have the same.
    fn contents(rows: u64, value_bytes: usize) -> Contents {
        let row = |at: u64| {
            let value = vec![at as u8; value_bytes].into();
            (Bytes::from(format!("{at:04}")), Version { ts: FUTURE_TS - at % (rows - 2), value })
        };
        Contents { rows: (0..rows).map(row).collect(), last_ts: FUTURE_TS + (1 << 40) }
    }

    /// Returns a directory of format 2 whose log can't be read.
    fn old_directory() -> TempDir {
        let dir = tempfile::tempdir().unwrap();
        let id = u64::from_be_bytes(*b"embedded");
        let identity = format!("format_version = 2\ncluster_id = {id}\nnode = 0\nshards = 1\n");
        fs::write(dir.path().join("identity.toml"), identity).unwrap();
        fs::create_dir_all(dir.path().join("shard-000/log")).unwrap();
        fs::write(dir.path().join("shard-000/log/00000000.seg"), "old").unwrap();
        dir
    }

    /// Runs `count` steps. Returns false if the migration has fewer.
    fn run_steps(dir: &Path, count: usize, contents: &Contents, storage: &StorageOptions) -> bool {
        let lock = DataDir::create(dir).unwrap();
        (0..count).all(|_| {
            let run = |step: Step| step.run(dir, &lock, |new| copy(contents, new, storage, OPEN));
            Step::next(dir).unwrap().map(|step| run(step).unwrap()).is_some()
        })
    }

    fn client(dir: &Path, storage: &StorageOptions) -> BlockingClient {
        let state = Arc::default();
        let database = Arc::new(OPEN(Some(dir), storage, &state).unwrap());
        Client::in_process(database, state, ClientOptions::default()).unwrap().into()
    }

    #[test]
    fn open_completes_a_migration_that_stopped_after_any_step() {
        let storage = StorageOptions { split_keys: vec!["0005".into()], ..Default::default() };
        let contents = contents(10, 8);
        // Copy, SetAside, MoveIn for two shards and three files, Publish.
        for steps in 1..=8 {
            let dir = old_directory();
            assert!(run_steps(dir.path(), steps, &contents, &storage));
            let without_migration = DataDir::existing(dir.path(), &[]).map(drop);
            assert_eq!(without_migration.is_ok(), steps == 8, "{without_migration:?}");
            assert!(!palisade_legacy::is_embedded(dir.path()), "the old release refuses it");
            verify(&contents, dir.path(), &StorageOptions::default(), OPEN).unwrap();
            assert!(!dir.path().join("format-2-migration").exists());
            let record = fs::read_to_string(dir.path().join(retention::FILE)).unwrap();
            assert!(record.contains("default_snapshot_age_s = 60\n"), "{record}");
        }
    }

    #[test]
    fn copy_that_was_not_put_in_place_is_discarded() {
        let (dir, storage) = (old_directory(), StorageOptions::default());
        // After this crash, the old release has deleted a row.
        copy(&contents(5, 8), &dir.path().join("format-2-migration/new"), &storage, OPEN).unwrap();
        assert!(run_steps(dir.path(), 1, &contents(4, 8), &storage));
        verify(&contents(4, 8), dir.path(), &storage, OPEN).unwrap();
    }

    #[test]
    fn no_file_is_removed_if_the_identity_is_replaced_during_a_migration() {
        let (dir, storage) = (old_directory(), StorageOptions::default());
        let identity = dir.path().join("identity.toml");
        let of_format_2 = fs::read(&identity).unwrap();
        assert!(run_steps(dir.path(), 2, &contents(4, 8), &storage));
        for replaced in [of_format_2, b"damaged".to_vec()] {
            fs::write(&identity, replaced).unwrap();
            OPEN(Some(dir.path()), &storage, &Arc::default()).unwrap_err();
            assert!(dir.path().join("format-2-migration/old/log/00000000.seg").exists());
        }
    }

    #[test]
    fn directory_without_a_log_migrates_to_an_empty_database() {
        let dir = old_directory();
        fs::remove_dir_all(dir.path().join("shard-000")).unwrap();
        verify(&Contents::default(), dir.path(), &StorageOptions::default(), OPEN).unwrap();
    }

    #[test]
    fn comparison_finds_each_kind_of_difference() {
        let (dir, storage) = (tempfile::tempdir().unwrap(), StorageOptions::default());
        load::create(dir.path(), &storage, &contents(4, 8)).unwrap();
        type Change = fn(&mut Contents, Bytes);
        let changes: [(&str, Change); 5] = [
            ("0001", |it, key| it.rows.get_mut(&key).unwrap().ts += 1),
            ("0002", |it, key| it.rows.get_mut(&key).unwrap().value.truncate(7)),
            ("0000", |it, key| drop(it.rows.remove(&key))),
            ("0003", |it, key| drop(it.rows.remove(&key))),
            ("0004", |it, key| drop(it.rows.insert(key, Version { ts: 1, value: "".into() }))),
        ];
        for (key, change) in changes {
            let mut other = contents(4, 8);
            change(&mut other, key.into());
            let error = verify(&other, dir.path(), &storage, OPEN).unwrap_err().to_string();
            assert!(error.contains(key), "{error}");
        }
    }

    #[test]
    fn later_commits_are_above_the_last_old_one_and_earlier_reads_are_refused() {
        let (dir, contents) = (tempfile::tempdir().unwrap(), contents(4, 8));
        let storage = StorageOptions { retention_s: 100_000, ..Default::default() };
        load::create(dir.path(), &storage, &contents).unwrap();
        let db = client(dir.path(), &storage);
        let earlier = db.snapshot_at(Timestamp::from_bits(contents.last_ts - 1)).get("0000");
        assert!(matches!(earlier, Err(ClientError::SnapshotTooOld { .. })), "{earlier:?}");
        assert!(db.put("key", "value").unwrap().commit_ts.to_bits() > contents.last_ts);
    }

    #[test]
    fn rows_may_exceed_the_limit_of_the_log_but_not_that_of_the_data() {
        // These are 100 MiB: more than the log and the limited data hold together.
        let (dir, contents) = (tempfile::tempdir().unwrap(), contents(400, 256 << 10));
        let storage = StorageOptions { log_limit_bytes: 80 << 20, ..Default::default() };
        copy(&contents, &dir.path().join("fits"), &storage, OPEN).unwrap();
        let storage = StorageOptions { data_limit_bytes: 8 << 20, ..storage };
        let error = copy(&contents, &dir.path().join("full"), &storage, OPEN).unwrap_err();
        assert!(error.to_string().contains("raise `data_limit_bytes`"), "{error}");
    }
}
