//! Creates files with configurations and keys. An existing file is never replaced.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use crate::{Failure, failed};

/// A file to create.
pub(crate) struct NewFile {
    pub(crate) path: PathBuf,
    text: String,
    permissions: u32,
}

impl NewFile {
    /// Returns a file that all users may read.
    pub(crate) fn public(path: PathBuf, text: String) -> Self {
        Self { path, text, permissions: 0o644 }
    }

    /// Returns a file with one key, which only its owner may read.
    pub(crate) fn with_key(path: PathBuf, key: &str) -> Self {
        Self { path, text: format!("{key}\n"), permissions: 0o600 }
    }

    /// Writes and syncs the file. Adds its path to `created` as soon as it exists.
    fn create<'a>(&'a self, created: &mut Vec<&'a Path>) -> io::Result<()> {
        let Self { path, text, permissions } = self;
        let mut file =
            File::options().write(true).create_new(true).mode(*permissions).open(path)?;
        created.push(path);
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        match File::open(path.with_file_name(".")) {
            // A directory may take files from users who can't read it.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
            directory => directory?.sync_all(),
        }
    }
}

/// Creates all files durably, or none. Their directories must exist.
pub(crate) fn create_all(files: &[NewFile]) -> Result<(), Failure> {
    let mut created = Vec::new();
    for file in files {
        if let Err(error) = file.create(&mut created) {
            // The next try names a file that remains.
            created.into_iter().for_each(|path| drop(fs::remove_file(path)));
            return Err(failed(format!("cannot create {}: {error}", file.path.display())));
        }
    }
    Ok(())
}
