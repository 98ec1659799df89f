//! Creates directories that survive a power loss.

use std::{
    fs::{self, File},
    io,
    path::{self, Path},
};

/// Creates a directory and its missing ancestors, each durably before the next. Syncs the parent
/// even if the directory exists: the start that created it may have crashed before the sync.
pub(crate) fn create_durably(path: &Path) -> io::Result<()> {
    // The parent of a relative path may be the empty path.
    let path = path::absolute(path)?;
    let Some(parent) = path.parent() else { return Ok(()) };
    if !parent.exists() {
        create_durably(parent)?;
    }
    fs::create_dir_all(&path)?;
    sync(parent)
}

/// Makes a file durable, or the names in a directory.
pub(crate) fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
