//! The names in a data directory, and the operations by which a migration or a repair replaces its
//! files.

use std::{
    ffi::{OsStr, OsString},
    fs,
    io::{self, ErrorKind},
    path::Path,
};

use crate::{
    data_dir_error::{DataDirError, failed},
    directory,
};
pub use crate::{identity::IDENTITY, manifest::MANIFEST};

/// The file that a process locks.
pub const LOCK: &str = "LOCK";

const SHARD_PREFIX: &str = "shard-";

/// Returns the name of a shard's directory.
pub fn shard_name(shard: u16) -> String {
    format!("{SHARD_PREFIX}{shard:03}")
}

/// Returns true if a name begins like that of a shard's directory.
pub fn is_shard_name(name: &OsStr) -> bool {
    name.as_encoded_bytes().starts_with(SHARD_PREFIX.as_bytes())
}

/// Returns true if a path exists, also as a link without a target.
///
/// # Errors
/// [`DataDirError::Io`] if that can't be determined.
pub fn exists(path: &Path) -> Result<bool, DataDirError> {
    unless_missing(path.symlink_metadata().map(|_| true)).map_err(failed("find", path))
}

/// Returns the names in a directory. A missing directory has none.
///
/// # Errors
/// [`DataDirError::Io`] if it can't be listed.
pub fn list(path: &Path) -> Result<Vec<OsString>, DataDirError> {
    let names = path.read_dir().and_then(|all| all.map(|entry| Ok(entry?.file_name())).collect());
    unless_missing(names).map_err(failed("list", path))
}

/// Makes a file durable, or the names in a directory.
///
/// # Errors
/// [`DataDirError::Io`], also if it is missing.
pub fn sync(path: &Path) -> Result<(), DataDirError> {
    directory::sync(path).map_err(failed("sync", path))
}

/// Moves a file or a directory durably.
///
/// # Errors
/// [`DataDirError::Io`]. It may have been moved.
pub fn rename(from: &Path, to: &Path) -> Result<(), DataDirError> {
    fs::rename(from, to).map_err(failed("rename", from))?;
    [to, from].into_iter().filter_map(Path::parent).try_for_each(sync)
}

/// Removes a directory with its content, if it exists.
///
/// # Errors
/// [`DataDirError::Io`]. A part of the content may have been removed.
pub fn remove_directory(path: &Path) -> Result<(), DataDirError> {
    unless_missing(fs::remove_dir_all(path)).map_err(failed("remove", path))
}

fn unless_missing<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(T::default()),
        result => result,
    }
}
