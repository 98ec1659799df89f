//! Locks a data directory and checks its owner. A directory belongs to one node of one cluster, and
//! is used by one process at a time.
//!
//! An encrypted directory has a random key of its own. Its identity file holds that key, encrypted
//! with a key of the operator. So the operator's key is replaced without rewriting any data.
//! The file has the only copy of the directory's key.

use std::{
    fs::{self, File, OpenOptions},
    io,
    path::{self, Path, PathBuf},
};

use palisade_encryption::{Cipher, EncryptionKey, NoEntropy};
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::directory::{create_durably, sync};

/// The newest format of a data directory that this build reads.
pub const NEWEST_FORMAT: u32 = 10;

/// The format of a directory until [`DataDir::set_format`] is called.
const FIRST_FORMAT: u32 = 9;

/// The oldest format that this build reads.
const OLDEST_FORMAT: u32 = 7;

/// The file that names the owner.
const IDENTITY: &str = "identity.toml";

/// The file that a process locks.
const LOCK: &str = "LOCK";

/// The node that a data directory belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// Id of the cluster.
    pub cluster_id: u64,
    /// Id of the node in the cluster.
    pub node: u16,
    /// Number of shards of the node.
    pub shards: u16,
}

/// The content of `identity.toml`.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Identity {
    format_version: u32,
    cluster_id: u64,
    node: u16,
    shards: u16,
    /// The key of the logs and the tables, itself encrypted. `None` if they are not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    data_key: Option<String>,
}

/// A locked data directory. The lock is released when this value is dropped or the process ends.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    lock: File,
    cipher: Option<Cipher>,
}

/// Why a data directory can't be used. The logs in it were not changed.
#[derive(Debug, Error)]
pub enum DataDirError {
    /// A file operation failed. Retryable once the cause is fixed.
    #[error("cannot {action} {path}: {source}", path = path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error that the kernel returned.
        source: io::Error,
    },
    /// Another process has locked the directory. Retryable once that process has ended.
    #[error(
        "the data directory {path} is in use by another process: stop that first, or use another \
         directory",
        path = path.display()
    )]
    InUse {
        /// The data directory.
        path: PathBuf,
    },
    /// The directory belongs to another node, cluster or program, or has another number of shards
    /// or format version. Not retryable.
    #[error(
        "the data directory {path} holds {found}, but is opened for {expected}: correct that, or use \
         another directory",
        path = path.display()
    )]
    Foreign {
        /// The data directory.
        path: PathBuf,
        /// The owner that the directory names.
        found: String,
        /// The owner that it was opened for.
        expected: String,
    },
    /// The directory is encrypted, and none of the keys is its own. Not retryable.
    #[error(
        "the data directory {path} is encrypted, and its key is not among the {given} that were \
         given",
        path = path.display()
    )]
    WrongKey {
        /// The data directory.
        path: PathBuf,
        /// Number of keys that were tried.
        given: usize,
    },
    /// Keys were given for a directory that was created without one. Not retryable.
    #[error(
        "the data directory {path} is not encrypted, and can't be encrypted later: open it without \
         a key, or move the data to a new directory",
        path = path.display()
    )]
    NotEncrypted {
        /// The data directory.
        path: PathBuf,
    },
    /// No key can be created or encrypted without random numbers. Retryable.
    #[error(transparent)]
    NoEntropy(#[from] NoEntropy),
    /// The file that names the owner can't be parsed, or was lost. Not retryable.
    #[error("{path} cannot be understood: {reason}", path = path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The parser's message.
        reason: String,
    },
}

impl Drop for DataDir {
    fn drop(&mut self) {
        // Closing the file is not enough: a child process that was just forked still has it open.
        // If this fails, the lock lasts until the child closes the file.
        let _ = flock(&self.lock, FlockOperation::Unlock);
    }
}

impl DataDir {
    /// Locks a directory and checks that it belongs to `owner`. Creates the directory and its
    /// identity file if they do not exist.
    ///
    /// A new directory is encrypted with the first of the `keys`, if there is one. An existing one
    /// may be encrypted with any of them, and needs the first one from then on.
    ///
    /// # Errors
    /// - [`DataDirError::InUse`] if another process has locked it. Retryable.
    /// - [`DataDirError::Foreign`] or [`DataDirError::Damaged`] if the identity does not match or
    ///   can't be parsed. Not retryable.
    /// - [`DataDirError::WrongKey`] or [`DataDirError::NotEncrypted`] if the keys do not match. Not
    ///   retryable.
    /// - [`DataDirError::Io`] if a file operation failed, or [`DataDirError::NoEntropy`].
    pub fn open(path: &Path, owner: Owner, keys: &[EncryptionKey]) -> Result<Self, DataDirError> {
        let mut dir = Self::create(path)?;
        dir.claim(owner, keys)?;
        Ok(dir)
    }

    /// Locks a directory, which is created if it does not exist. [`DataDir::claim`] must follow
    /// before its logs are opened.
    ///
    /// # Errors
    /// [`DataDirError::InUse`] and [`DataDirError::Io`], as for [`DataDir::open`].
    pub fn create(path: &Path) -> Result<Self, DataDirError> {
        create_durably(path).map_err(failed("create", path))?;
        // The working directory of the process may change while the directory is in use.
        Self::lock(&path::absolute(path).map_err(failed("find", path))?, true)
    }

    /// Checks the owner and the keys, as [`DataDir::open`] does. A new directory gets them.
    ///
    /// # Errors
    /// Those of [`DataDir::open`] but [`DataDirError::InUse`].
    pub fn claim(&mut self, owner: Owner, keys: &[EncryptionKey]) -> Result<(), DataDirError> {
        let found = Identity::read(&self.path.join(IDENTITY))?;
        let format_version = found.as_ref().map_or(FIRST_FORMAT, |found| found.format_version);
        let mut identity = Identity { format_version, ..Identity::of(owner) };
        let data_key = match &found {
            Some(found) => found.check(&self.path, owner, keys)?,
            // A new identity would hide that the key of the data is lost.
            None if self.shard_dir(0).exists() => {
                let reason = "it is missing, although the directory has data".to_owned();
                return Err(DataDirError::Damaged { path: self.path.join(IDENTITY), reason });
            }
            None => keys.first().map(|_| EncryptionKey::random()).transpose()?,
        };
        self.cipher = data_key.as_ref().map(Cipher::new);
        let first = &keys[..keys.len().min(1)];
        if found.is_some_and(|found| found.check(&self.path, owner, first).is_ok()) {
            return Ok(());
        }
        let wrapped = keys.first().zip(data_key).map(|(key, own)| Cipher::new(key).wrap(&own));
        identity.data_key = wrapped.transpose()?;
        self.write_identity(&identity)
    }

    /// Returns the format that the directory states.
    ///
    /// # Errors
    /// [`DataDirError::Io`] or [`DataDirError::Damaged`] if its identity can't be read.
    pub fn format(&self) -> Result<u32, DataDirError> {
        Ok(self.identity()?.format_version)
    }

    /// Durably states a format, so that programs which do not know it refuse the directory. Only a
    /// directory without data may get an older one. Blocks until the disk has synced.
    ///
    /// # Errors
    /// As for [`DataDir::format`], or if a write fails. The directory then has one of both formats.
    ///
    /// # Panics
    /// If this build does not read the format.
    pub fn set_format(&self, format_version: u32) -> Result<(), DataDirError> {
        assert!((OLDEST_FORMAT..=NEWEST_FORMAT).contains(&format_version));
        let identity = self.identity()?;
        if identity.format_version == format_version {
            // An earlier call may have failed between its rename and this sync.
            return sync(&self.path).map_err(failed("sync", &self.path));
        }
        self.write_identity(&Identity { format_version, ..identity })
    }

    fn identity(&self) -> Result<Identity, DataDirError> {
        let file = self.path.join(IDENTITY);
        Identity::read(&file)?.ok_or_else(|| failed("read", &file)(io::ErrorKind::NotFound.into()))
    }

    fn write_identity(&self, identity: &Identity) -> Result<(), DataDirError> {
        self.write_file(IDENTITY, &toml::to_string(identity).expect("an identity always encodes"))
    }

    /// Returns the cipher of the logs and the tables, or `None` if they are not encrypted.
    pub fn cipher(&self) -> Option<&Cipher> {
        self.cipher.as_ref()
    }

    /// Returns true if a directory has an owner.
    ///
    /// # Errors
    /// [`DataDirError::Io`] if the directory can't be read.
    pub fn is_claimed(path: &Path) -> Result<bool, DataDirError> {
        path.join(IDENTITY).try_exists().map_err(failed("read", path))
    }

    /// Checks that a directory without an owner holds no files of other programs. `own` are the
    /// files that the caller writes before [`DataDir::claim`]. Hidden files are ignored.
    ///
    /// # Errors
    /// [`DataDirError::Foreign`] (not retryable), or [`DataDirError::Io`].
    pub fn check_unused(path: &Path, own: &[&str]) -> Result<(), DataDirError> {
        let entries = match fs::read_dir(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries.map_err(failed("list", path))?,
        };
        for entry in entries {
            let name = entry.map_err(failed("list", path))?.file_name();
            let mut known = own.iter().chain(&[IDENTITY, LOCK, "lost+found"]).map(Path::new);
            let is_known = name.as_encoded_bytes().starts_with(b".")
                || known.any(|known| name == known || name == unfinished(known));
            // The owner is looked up last, because another process may be creating the database.
            if !is_known && !Self::is_claimed(path)? {
                return Err(DataDirError::Foreign {
                    path: path.to_owned(),
                    found: format!("other files, such as {name:?}"),
                    expected: "a new database".to_owned(),
                });
            }
        }
        Ok(())
    }

    /// Locks an existing directory, whose files are only read. Returns its owner, too.
    ///
    /// # Errors
    /// - [`DataDirError::Io`] if it is no data directory, or can't be read.
    /// - [`DataDirError::InUse`] if another process has locked it. Retryable.
    /// - [`DataDirError::Foreign`] or [`DataDirError::Damaged`] if this build can't read it. Not
    ///   retryable.
    /// - [`DataDirError::WrongKey`] or [`DataDirError::NotEncrypted`] if the keys do not match. Not
    ///   retryable.
    pub fn existing(path: &Path, keys: &[EncryptionKey]) -> Result<(Self, Owner), DataDirError> {
        let mut dir = Self::lock(path, false)?;
        let found = dir.identity()?;
        let owner = found.owner();
        dir.cipher = found.check(path, owner, keys)?.as_ref().map(Cipher::new);
        Ok((dir, owner))
    }

    fn lock(path: &Path, creates: bool) -> Result<Self, DataDirError> {
        let lock_path = path.join(LOCK);
        let lock = OpenOptions::new()
            .create(creates)
            .truncate(false)
            .write(true)
            .open(&lock_path)
            .map_err(failed("open", &lock_path))?;
        match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self { path: path.to_owned(), lock, cipher: None }),
            Err(rustix::io::Errno::WOULDBLOCK) => {
                Err(DataDirError::InUse { path: path.to_owned() })
            }
            Err(errno) => Err(failed("lock", &lock_path)(errno.into())),
        }
    }

    /// Creates or replaces a small file in the directory. After a crash, it has the old content or
    /// the new one.
    ///
    /// # Errors
    /// [`DataDirError::Io`] if a file operation failed.
    pub fn write_file(&self, name: &str, text: &str) -> Result<(), DataDirError> {
        let path = self.path.join(name);
        let unfinished = unfinished(&path);
        fs::write(&unfinished, text).map_err(failed("write", &unfinished))?;
        sync(&unfinished).map_err(failed("sync", &unfinished))?;
        fs::rename(&unfinished, &path).map_err(failed("rename", &unfinished))?;
        sync(&self.path).map_err(failed("sync", &self.path))
    }

    /// Returns the directory of a shard's log.
    pub fn log_dir(&self, shard: u16) -> PathBuf {
        self.shard_dir(shard).join("log")
    }

    /// Returns the path of the file with a shard's tables.
    pub fn tables_path(&self, shard: u16) -> PathBuf {
        self.shard_dir(shard).join("tables")
    }

    fn shard_dir(&self, shard: u16) -> PathBuf {
        self.path.join(format!("shard-{shard:03}"))
    }
}

/// Returns the name under which a file is written.
fn unfinished(path: &Path) -> PathBuf {
    path.with_extension("tmp")
}

impl Identity {
    /// Returns what a file holds, or `None` if it does not exist.
    fn read(path: &Path) -> Result<Option<Self>, DataDirError> {
        let text = match fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(failed("read", path)(error)),
        };
        let damaged = |error: toml::de::Error| DataDirError::Damaged {
            path: path.to_owned(),
            reason: error.to_string(),
        };
        toml::from_str(&text).map(Some).map_err(damaged)
    }

    fn of(Owner { cluster_id, node, shards }: Owner) -> Self {
        Self { format_version: FIRST_FORMAT, cluster_id, node, shards, data_key: None }
    }

    fn owner(&self) -> Owner {
        Owner { cluster_id: self.cluster_id, node: self.node, shards: self.shards }
    }

    /// Checks that a directory has an owner and a known format. Returns the key of its data.
    fn check(
        &self,
        dir: &Path,
        owner: Owner,
        keys: &[EncryptionKey],
    ) -> Result<Option<EncryptionKey>, DataDirError> {
        let path = dir.to_owned();
        if !(OLDEST_FORMAT..=NEWEST_FORMAT).contains(&self.format_version) {
            let advice = match self.format_version {
                2 => " (`palisade backup extract` turns such a cluster into a backup)",
                0 => " (a migration was interrupted: open it as an embedded database)",
                1..OLDEST_FORMAT => " (no release has written it)",
                _ => " (a later program has raised it: run that one)",
            };
            let found = format!("format {}{advice}", self.format_version);
            let expected = format!("formats {OLDEST_FORMAT} to {NEWEST_FORMAT}");
            return Err(DataDirError::Foreign { path, found, expected });
        }
        if self.owner() != owner {
            let (found, expected) = (self.describe(), Self::of(owner).describe());
            return Err(DataDirError::Foreign { path, found, expected });
        }
        match &self.data_key {
            None if keys.is_empty() => Ok(None),
            None => Err(DataDirError::NotEncrypted { path }),
            Some(wrapped) => {
                let data_key = keys.iter().find_map(|key| Cipher::new(key).unwrap(wrapped));
                data_key.map(Some).ok_or(DataDirError::WrongKey { path, given: keys.len() })
            }
        }
    }

    fn describe(&self) -> String {
        format!("node {} of cluster {} with {} shards", self.node, self.cluster_id, self.shards)
    }
}

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DataDirError {
    let path = path.to_owned();
    move |source| DataDirError::Io { action, path, source }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWNER: Owner = Owner { cluster_id: 1, node: 0, shards: 1 };

    #[test]
    fn directory_is_free_once_dropped_although_child_has_lock_file_open() {
        let path = tempfile::tempdir().unwrap();
        let open = || DataDir::open(path.path(), OWNER, &[]);
        let first = open().unwrap();
        assert!(matches!(open().unwrap_err(), DataDirError::InUse { .. }));
        let of_child = first.lock.try_clone().unwrap();
        drop(first);
        open().unwrap();
        drop(of_child);
    }

    #[test]
    fn directory_keeps_its_format_until_another_is_set() {
        let path = tempfile::tempdir().unwrap();
        let identity = path.path().join(IDENTITY);
        for (version, is_read) in
            [(6, false), (7, true), (8, true), (9, true), (10, true), (11, false)]
        {
            let text = format!("format_version = {version}\ncluster_id = 1\nnode = 0\nshards = 1");
            fs::write(&identity, text).unwrap();
            let found = || Identity::read(&identity).unwrap().unwrap().format_version;
            let dir = DataDir::open(path.path(), OWNER, &[]);
            assert_eq!((dir.is_ok(), found()), (is_read, version));
            dir.iter().for_each(|dir| dir.set_format(NEWEST_FORMAT).unwrap());
            assert_eq!(found(), if is_read { NEWEST_FORMAT } else { version });
        }
    }

    #[test]
    fn directory_that_has_lost_its_identity_gets_no_other() {
        let path = tempfile::tempdir().unwrap();
        let open = || DataDir::open(path.path(), OWNER, &[]);
        fs::create_dir_all(open().unwrap().log_dir(0)).unwrap();
        fs::remove_file(path.path().join(IDENTITY)).unwrap();
        assert!(matches!(open(), Err(DataDirError::Damaged { .. })));
        assert!(!DataDir::is_claimed(path.path()).unwrap());
    }

    #[test]
    fn first_key_replaces_the_one_that_encrypts_a_directory() {
        let [old, new] = [1, 2].map(|byte| EncryptionKey::from_bytes([byte; 32]));
        let (path, plain) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let open = |keys: &[&EncryptionKey]| {
            DataDir::open(path.path(), OWNER, &keys.iter().copied().cloned().collect::<Vec<_>>())
        };
        let written = open(&[&old]).unwrap().cipher().unwrap().wrap(&old).unwrap();
        assert!(matches!(open(&[]), Err(DataDirError::WrongKey { given: 0, .. })));
        assert!(matches!(open(&[&new]), Err(DataDirError::WrongKey { given: 1, .. })));
        open(&[&old]).unwrap().set_format(NEWEST_FORMAT).unwrap();
        assert_eq!(open(&[&new, &old]).unwrap().format().unwrap(), NEWEST_FORMAT);
        assert!(matches!(open(&[&old]), Err(DataDirError::WrongKey { .. })));
        let read = open(&[&new]).unwrap().cipher().unwrap().unwrap(&written);
        assert_eq!(read, Some(old), "the key of the data has changed");
        assert!(DataDir::open(plain.path(), OWNER, &[]).unwrap().cipher().is_none());
        let refused = DataDir::open(plain.path(), OWNER, &[new]);
        assert!(matches!(refused, Err(DataDirError::NotEncrypted { .. })));
    }
}
