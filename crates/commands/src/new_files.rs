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

    /// Returns a file that only its owner may read.
    pub(crate) fn private(path: PathBuf, text: String) -> Self {
        Self { path, text, permissions: 0o600 }
    }

    /// Returns a private file with one key.
    pub(crate) fn with_key(path: PathBuf, key: &str) -> Self {
        Self::private(path, format!("{key}\n"))
    }

    pub(crate) fn exists(&self) -> bool {
        self.path.symlink_metadata().is_ok()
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

/// Fails with a sentence of advice if one of the files exists.
pub(crate) fn refuse_existing(files: &[NewFile], advice: &str) -> Result<(), Failure> {
    let Some(file) = files.iter().find(|file| file.exists()) else { return Ok(()) };
    let path = file.path.display();
    Err(failed(format!("{path} exists, and a cluster may need it: nothing was changed. {advice}")))
}

/// Creates a directory and its parents, unless they exist.
pub(crate) fn create_dir(dir: &Path) -> Result<(), Failure> {
    fs::create_dir_all(dir)
        .map_err(|error| failed(format!("cannot create {}: {error}", dir.display())))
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
