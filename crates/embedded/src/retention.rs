//! How long a database keeps replaced versions, and the file that records it.
//!
//! A program's options always apply. The file has two other uses:
//! - It holds the defaults that are fixed when the database is created: the age of snapshots, and
//!   whether the data limit follows the disk. A new directory gets the file before its owner, so a
//!   database without it is from an older release.
//! - It holds the retention that was set last, so that tools do not drop the program's history.

use std::path::Path;

use palisade_shard::history_us_for;
use palisade_wal::{DataDir, DataDirError, data_limit_of_disk};
use palisade_wire::{DEFAULT_SNAPSHOT_AGE_S, MAX_SNAPSHOT_AGE_US};
use serde::{Deserialize, Serialize};

use crate::{log::StorageOptions, toml_file::read_toml};

/// The file in the directory of the database.
pub(crate) const FILE: &str = "retention.toml";

/// The default age of snapshots in a database without a record.
const RELEASED_AGE_S: u64 = MAX_SNAPSHOT_AGE_US / 1_000_000;

/// The options about replaced versions that the frozen [`StorageOptions`] can't express.
#[derive(Clone, Copy, Debug, Default)]
pub struct RetentionOptions {
    /// Replaces [`StorageOptions::max_snapshot_age_s`]. `None` for the default of the database.
    pub max_snapshot_age_s: Option<u64>,
    /// Limit on the history in bytes, which the shards share equally. `None` for no limit.
    pub history_limit_bytes: Option<u64>,
    /// True if [`StorageOptions::data_limit_bytes`] applies instead of the default of the database.
    pub has_data_limit: bool,
    /// True if the settings apply to this open only, so that an existing database keeps its record.
    pub is_temporary: bool,
}

impl RetentionOptions {
    /// Returns the options that `storage` implies.
    pub fn of(storage: &StorageOptions) -> Self {
        let max_snapshot_age_s = Some(storage.max_snapshot_age_s);
        Self { max_snapshot_age_s, has_data_limit: true, ..Self::default() }
    }
}

/// The settings about replaced versions that a directory records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedRetention {
    /// Never changes.
    default_snapshot_age_s: u64,
    /// Never changes. False in a database of release 3.
    #[serde(default)]
    data_limit_follows_disk: bool,
    /// [`StorageOptions::retention_s`], as it was set last.
    pub retention_s: u64,
    /// [`RetentionOptions::history_limit_bytes`], as it was set last.
    pub history_limit_bytes: Option<u64>,
}

impl RecordedRetention {
    /// Returns the record of a directory, or `None` if it has none. Takes no lock.
    ///
    /// # Errors
    ///
    /// [`DataDirError::Damaged`] if the file can't be parsed (not retryable), or
    /// [`DataDirError::Io`].
    pub fn read(directory: &Path) -> Result<Option<Self>, DataDirError> {
        let remedy = format!(
            "It holds no data, and may be removed: `max_snapshot_age_s` then defaults to \
             {RELEASED_AGE_S}, and the data limit to 64 GiB"
        );
        read_toml(directory.join(FILE), &remedy)
    }

    fn write(&self, lock: &DataDir) -> Result<(), DataDirError> {
        lock.write_file(FILE, &toml::to_string(self).expect("numbers always encode"))
    }

    fn keeps_as_much_as(&self, other: &Self) -> bool {
        let limit_bytes = |record: &Self| record.history_limit_bytes.unwrap_or(u64::MAX);
        self.retention_s >= other.retention_s && limit_bytes(self) >= limit_bytes(other)
    }
}

/// The retention of a database that is being opened.
#[derive(Debug)]
pub(crate) struct Retention {
    /// `None` for the default of the database.
    max_snapshot_age_s: Option<u64>,
    has_data_limit: bool,
    is_temporary: bool,
    wanted: RecordedRetention,
    recorded: Option<RecordedRetention>,
}

impl Retention {
    /// Returns the retention of a database without a record.
    pub(crate) fn new(storage: &StorageOptions, options: RetentionOptions) -> Self {
        Self {
            max_snapshot_age_s: options.max_snapshot_age_s,
            has_data_limit: options.has_data_limit,
            is_temporary: options.is_temporary,
            wanted: RecordedRetention {
                default_snapshot_age_s: RELEASED_AGE_S,
                data_limit_follows_disk: false,
                retention_s: storage.retention_s,
                history_limit_bytes: options.history_limit_bytes,
            },
            recorded: None,
        }
    }

    /// Takes the defaults from a directory. One without an owner gets its record first.
    pub(crate) fn load(&mut self, directory: &Path, lock: &DataDir) -> Result<(), DataDirError> {
        if !DataDir::is_claimed(directory)? {
            self.wanted.default_snapshot_age_s = DEFAULT_SNAPSHOT_AGE_S;
            self.wanted.data_limit_follows_disk = true;
            self.wanted.write(lock)?;
        }
        self.recorded = RecordedRetention::read(directory)?;
        if let Some(recorded) = self.recorded {
            self.wanted.default_snapshot_age_s = recorded.default_snapshot_age_s;
            self.wanted.data_limit_follows_disk = recorded.data_limit_follows_disk;
        }
        Ok(())
    }

    /// Returns `storage` with the data limit that applies to a loaded directory.
    pub(crate) fn with_data_limit(
        &self,
        storage: &StorageOptions,
        directory: &Path,
    ) -> StorageOptions {
        let mut storage = storage.clone();
        if self.wanted.data_limit_follows_disk && !self.has_data_limit {
            storage.data_limit_bytes = data_limit_of_disk(directory);
        }
        storage
    }

    /// Records the settings if they have changed. A database must open on a full disk, so a failed
    /// write is left to the next open, unless the old record would make a tool drop history.
    pub(crate) fn record(&self, lock: &DataDir) -> Result<(), DataDirError> {
        match self.recorded {
            _ if self.is_temporary => Ok(()),
            Some(recorded) if recorded == self.wanted => Ok(()),
            Some(recorded) if !recorded.keeps_as_much_as(&self.wanted) => self.wanted.write(lock),
            _ => self.wanted.write(lock).or(Ok(())),
        }
    }

    pub(crate) fn max_snapshot_age_us(&self) -> u64 {
        let age_s = self.max_snapshot_age_s.unwrap_or(self.wanted.default_snapshot_age_s);
        age_s.saturating_mul(1_000_000)
    }

    pub(crate) fn history_us(&self) -> u64 {
        history_us_for(self.wanted.retention_s)
    }

    /// Returns the limit on the history of each of the `shards`.
    pub(crate) fn history_limit_bytes(&self, shards: u16) -> u64 {
        self.wanted.history_limit_bytes.map_or(u64::MAX, |bytes| bytes / u64::from(shards))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use palisade_wal::Owner;

    use super::*;

    const OWNER: Owner = Owner { cluster_id: 1, node: 0, shards: 1 };

    fn open(path: &Path, mut retention: Retention) -> Result<Retention, DataDirError> {
        let mut lock = DataDir::create(path)?;
        retention.load(path, &lock)?;
        lock.claim(OWNER, &[])?;
        retention.record(&lock).map(|()| retention)
    }

    fn with_age(max_snapshot_age_s: Option<u64>) -> Retention {
        let storage = StorageOptions::default();
        Retention::new(&storage, RetentionOptions { max_snapshot_age_s, ..Default::default() })
    }

    fn with_history(retention_s: u64, history_limit_bytes: Option<u64>) -> Retention {
        let storage = StorageOptions { retention_s, ..Default::default() };
        Retention::new(&storage, RetentionOptions { history_limit_bytes, ..Default::default() })
    }

    #[test]
    fn data_limit_follows_the_disk_only_in_a_new_directory_without_options() {
        let ([new, released], storage) =
            ([(); 2].map(|()| tempfile::tempdir().unwrap()), StorageOptions::default());
        DataDir::open(released.path(), OWNER, &[]).unwrap();
        let limit_bytes = |dir: &Path, options| {
            let retention = open(dir, Retention::new(&storage, options)).unwrap();
            retention.with_data_limit(&storage, dir).data_limit_bytes
        };
        assert_eq!(limit_bytes(new.path(), RetentionOptions::of(&storage)), 64 << 30);
        assert_eq!(limit_bytes(new.path(), Default::default()), data_limit_of_disk(new.path()));
        assert_eq!(limit_bytes(released.path(), Default::default()), 64 << 30);
    }

    #[test]
    fn only_a_new_directory_defaults_to_snapshots_of_an_hour() {
        let [new, released] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        DataDir::open(released.path(), OWNER, &[]).unwrap();
        for (dir, default_s) in [(new, 3_600), (released, 60)] {
            let age_s = |it| open(dir.path(), it).unwrap().max_snapshot_age_us() / 1_000_000;
            assert_eq!(age_s(with_age(Some(7))), 7);
            assert_eq!(age_s(with_age(Some(60))), 60);
            assert_eq!(age_s(with_age(None)), default_s);
        }
    }

    #[test]
    fn shards_share_the_limit_of_the_history() {
        assert_eq!(with_history(2, None).history_limit_bytes(2), u64::MAX);
        assert_eq!(with_history(2, Some(100)).history_limit_bytes(2), 50);
    }

    #[test]
    fn record_follows_the_last_open() {
        let dir = tempfile::tempdir().unwrap();
        for given @ (retention_s, limit_bytes) in [(9, None), (u64::MAX, Some(u64::MAX)), (1, None)]
        {
            open(dir.path(), with_history(retention_s, limit_bytes)).unwrap();
            let found = RecordedRetention::read(dir.path()).unwrap().unwrap();
            assert_eq!((found.retention_s, found.history_limit_bytes), given);
        }
    }

    #[test]
    fn failed_write_refuses_only_a_longer_history() {
        let dir = tempfile::tempdir().unwrap();
        open(dir.path(), with_history(9, Some(100))).unwrap();
        // The temporary file can't be created.
        fs::create_dir(dir.path().join("retention.tmp")).unwrap();
        open(dir.path(), with_history(8, Some(99))).unwrap();
        open(dir.path(), with_history(10, Some(100))).unwrap_err();
        open(dir.path(), with_history(9, None)).unwrap_err();
    }

    #[test]
    fn damaged_record_is_refused_with_its_remedy() {
        let dir = tempfile::tempdir().unwrap();
        open(dir.path(), with_history(1, None)).unwrap();
        for damage in [&b""[..], b"\xff", b"retention_s = -1"] {
            fs::write(dir.path().join(FILE), damage).unwrap();
            let error = open(dir.path(), with_history(1, None)).unwrap_err().to_string();
            assert!(error.contains(FILE) && error.contains("may be removed"), "{error}");
        }
    }
}
