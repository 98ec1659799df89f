//! Creates directories and files that survive a power loss, and that only their owner may read.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, ErrorKind, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt},
    path::{self, Path, PathBuf},
};

use crate::file_system;

/// The permissions of the directories and the files of a new database.
const PRIVATE_DIRECTORY: u32 = 0o700;
const PRIVATE_FILE: u32 = 0o600;

/// Creates a private directory and its missing ancestors, each durably before the next. Syncs the
/// parent even if the directory exists: the start that created it may have crashed before the sync.
pub(crate) fn create_durably(path: &Path) -> io::Result<()> {
    // The parent of a relative path may be the empty path.
    create_with_mode(&path::absolute(path)?, PRIVATE_DIRECTORY)
}

fn create_with_mode(path: &Path, mode: u32) -> io::Result<()> {
    let Some(parent) = path.parent() else { return Ok(()) };
    if !parent.exists() {
        create_with_mode(parent, 0o777)?;
    }
    let is_new = !path.exists();
    DirBuilder::new().recursive(true).mode(mode).create(path)?;
    match sync(parent) {
        // A parent that can't be listed can't be synced by itself.
        Err(error) if error.kind() == ErrorKind::PermissionDenied && is_new => {
            Ok(rustix::fs::syncfs(File::open(path)?)?)
        }
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(()),
        synced => synced,
    }
}

/// Makes a file durable, or the names in a directory.
pub(crate) fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Returns the permissions for a file that is to be as readable as `model`, a file or a directory.
/// So a database keeps the permissions that it has. Without a model, the file is private.
pub(crate) fn mode_like(model: &Path) -> u32 {
    fs::metadata(model).map_or(PRIVATE_FILE, |model| model.mode() & 0o666 | PRIVATE_FILE)
}

/// Returns options that open a file for writing. A new one is as readable as its directory.
pub(crate) fn creating(path: &Path) -> OpenOptions {
    let mut options = File::options();
    options.write(true).create(true).mode(path.parent().map_or(PRIVATE_FILE, mode_like));
    options
}

/// Creates or replaces a small file. After a crash, it has the old content or the new one.
pub(crate) fn replace_file(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let unfinished = unfinished(path);
    let mut file = creating(&unfinished).mode(mode).truncate(true).open(&unfinished)?;
    file_system::overwrite_in_place(&file);
    // Frees space on a full disk. If this fails, the next write replaces the file.
    let remove = |_: &_| drop(fs::remove_file(&unfinished));
    file.write_all(content).and_then(|()| file.sync_all()).inspect_err(remove)?;
    fs::rename(&unfinished, path)?;
    path.parent().map_or(Ok(()), sync)
}

/// Returns the name under which a file is written.
pub(crate) fn unfinished(path: &Path) -> PathBuf {
    path.with_extension("tmp")
}
