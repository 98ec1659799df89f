//! The directory of a local cluster. Node `N` has `dev-N.toml`, `dev-N.log` and `data-N` in it.

use std::{
    fs::{self, File, TryLockError},
    io::{self, Write},
    path::{self, Path, PathBuf},
};

use palisade_server::{Config, ConfigFile};
use palisade_wal::DataDir;
use palisade_wire::NodeId;
use tempfile::{NamedTempFile, TempDir};

use crate::{Failure, cluster::node_file::NodeFile, failed};

/// A directory that no other `palisade dev` uses.
#[derive(Debug)]
pub(super) struct DevDirectory {
    path: PathBuf,
    _lock: File,
    /// Removes a temporary directory when it is dropped.
    _temporary: Option<TempDir>,
}

impl DevDirectory {
    /// Locks a directory, which is created if it does not exist. `None` makes a temporary one.
    pub(super) fn open(path: Option<&Path>) -> Result<Self, Failure> {
        let (path, temporary) = match path {
            Some(path) => (path::absolute(path).map_err(failed)?, None),
            None => {
                let dir = TempDir::with_prefix("palisade-dev-").map_err(failed)?;
                (dir.path().to_owned(), Some(dir))
            }
        };
        let unusable = |error| failed(format!("cannot use {}: {error}", path.display()));
        let lock = fs::create_dir_all(&path).and_then(|()| File::open(&path)).map_err(unusable)?;
        // Not all file systems lock directories. The nodes lock their own data in any case.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Err(failed(format!("another process uses {}", path.display())));
        }
        Ok(Self { path, _lock: lock, _temporary: temporary })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the configuration of the first node, or `None` if the directory is empty.
    pub(super) fn cluster(&self) -> Result<Option<Config>, Failure> {
        let first = self.config_path(NodeId(0));
        if first.exists() {
            return Ok(Some(ConfigFile::read(&first).map_err(failed)?.config));
        }
        if DataDir::is_claimed(&self.path).map_err(failed)? {
            return Err(Failure::Usage(format!(
                "{} belongs to a node or an embedded database: choose an empty directory",
                self.path.display()
            )));
        }
        DataDir::check_unused(&self.path, &[])
            .map_err(|error| Failure::Usage(error.to_string()))?;
        Ok(None)
    }

    /// Replaces the config file of a node, and returns its path.
    pub(super) fn write(&self, file: &NodeFile) -> Result<PathBuf, Failure> {
        let text = file.to_text("Each start of `palisade dev` rewrites this file.")?;
        let path = self.config_path(file.node);
        let replace = || -> io::Result<()> {
            let mut new = NamedTempFile::new_in(&self.path)?;
            new.write_all(text.as_bytes())?;
            new.as_file().sync_all()?;
            Ok(new.into_temp_path().persist(&path)?)
        };
        replace().map_err(|error| failed(format!("cannot write {}: {error}", path.display())))?;
        Ok(path)
    }

    fn config_path(&self, node: NodeId) -> PathBuf {
        self.path.join(format!("dev-{}.toml", node.0))
    }
}
