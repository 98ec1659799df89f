//! Locks a data directory and checks its owner. A directory belongs to one node of one cluster, and
//! is used by one process at a time.

use std::{
    fs::{self, File, OpenOptions},
    io,
    path::{self, Path, PathBuf},
};

use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::directory::{create_durably, sync};

const FORMAT_VERSION: u32 = 7;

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
}

/// A locked data directory. The lock is released when this value is dropped or the process ends.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    lock: File,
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
    /// The file that names the owner can't be parsed. Not retryable.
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
    /// # Errors
    /// - [`DataDirError::InUse`] if another process has locked it. Retryable.
    /// - [`DataDirError::Foreign`] or [`DataDirError::Damaged`] if the identity does not match or
    ///   can't be parsed. Not retryable.
    /// - [`DataDirError::Io`] if a file operation failed.
    pub fn open(path: &Path, owner: Owner) -> Result<Self, DataDirError> {
        let dir = Self::create(path)?;
        dir.claim(owner)?;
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

    /// Checks that the directory belongs to `owner`. A new directory gets this owner.
    ///
    /// # Errors
    /// [`DataDirError::Foreign`], [`DataDirError::Damaged`] and [`DataDirError::Io`], as for
    /// [`DataDir::open`].
    pub fn claim(&self, owner: Owner) -> Result<(), DataDirError> {
        let Owner { cluster_id, node, shards } = owner;
        let expected = Identity { format_version: FORMAT_VERSION, cluster_id, node, shards };
        match Identity::read(&self.path.join(IDENTITY))? {
            Some(found) if found != expected => {
                Err(Identity::differs(&self.path, &found, &expected))
            }
            Some(_) => Ok(()),
            None => {
                let text = toml::to_string(&expected).expect("an identity always encodes");
                self.write_file(IDENTITY, &text)
            }
        }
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
    pub fn existing(path: &Path) -> Result<(Self, Owner), DataDirError> {
        let dir = Self::lock(path, false)?;
        let file = path.join(IDENTITY);
        let found = Identity::read(&file)?
            .ok_or_else(|| failed("read", &file)(io::Error::from(io::ErrorKind::NotFound)))?;
        let Identity { cluster_id, node, shards, .. } = found;
        let expected = Identity { format_version: FORMAT_VERSION, ..found };
        if found != expected {
            return Err(Identity::differs(path, &found, &expected));
        }
        Ok((dir, Owner { cluster_id, node, shards }))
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
            Ok(()) => Ok(Self { path: path.to_owned(), lock }),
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

    fn differs(dir: &Path, found: &Self, expected: &Self) -> DataDirError {
        let (found, expected) = (found.describe(), expected.describe());
        DataDirError::Foreign { path: dir.to_owned(), found, expected }
    }

    fn describe(&self) -> String {
        format!(
            "node {} of cluster {} with {} shards (format {})",
            self.node, self.cluster_id, self.shards, self.format_version
        )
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
        let open = || DataDir::open(path.path(), OWNER);
        let first = open().unwrap();
        assert!(matches!(open().unwrap_err(), DataDirError::InUse { .. }));
        let of_child = first.lock.try_clone().unwrap();
        drop(first);
        open().unwrap();
        drop(of_child);
    }
}
