//! A file of lines that is rotated by size.

use std::{
    fmt::Display,
    fs::{self, File, Permissions},
    io::{self, Write},
    os::unix::fs::{FileExt, OpenOptionsExt, PermissionsExt},
    path::PathBuf,
};

const MODE: u32 = 0o600;

/// `PATH`, and its predecessors from `PATH.1` to `PATH.kept_files`. Each write opens the path, so
/// another program may move the file away.
#[derive(Debug)]
pub(super) struct RotatedFile {
    pub(super) path: PathBuf,
    pub(super) file_bytes: u64,
    pub(super) kept_files: u16,
}

impl RotatedFile {
    /// Returns the file `PATH.suffix`, with the same limits.
    pub(super) fn sibling(&self, suffix: impl Display) -> Self {
        Self { path: self.path.with_added_extension(suffix.to_string()), ..*self }
    }

    /// Creates the file if necessary, and makes it private. Follows a link, so that a rotation
    /// renames its target.
    pub(super) fn prepare(&mut self) -> io::Result<()> {
        if let Err(error) = self.open()?.set_permissions(Permissions::from_mode(MODE)) {
            // Some file systems have no modes, and a node must still start on them.
            tracing::warn!("other users may be able to read {:?}: {error}", self.path);
        }
        self.path = self.path.canonicalize()?;
        Ok(())
    }

    /// Appends whole lines durably. A file exceeds its limit by less than one call's lines.
    pub(super) fn append(&self, lines: &str) -> io::Result<()> {
        if lines.is_empty() {
            return Ok(());
        }
        let mut file = self.open()?;
        if file.metadata()?.len() >= self.file_bytes {
            self.rotate()?;
            file = self.open()?;
        }
        let (old_bytes, mut last) = (file.metadata()?.len(), *b"\n");
        file.read_at(&mut last, old_bytes.saturating_sub(1))?;
        if last != *b"\n" {
            // A crash has torn the last line, which must not spoil the next one.
            file.write_all(b"\n")?;
        }
        file.write_all(lines.as_bytes()).inspect_err(|_| drop(file.set_len(old_bytes)))?;
        file.sync_data()
    }

    fn open(&self) -> io::Result<File> {
        // A rotation must not rename a device or a directory.
        if fs::metadata(&self.path).is_ok_and(|found| !found.is_file()) {
            return Err(io::Error::other("it is neither a regular file nor /dev/stdout"));
        }
        File::options().read(true).append(true).create(true).mode(MODE).open(&self.path)
    }

    fn rotate(&self) -> io::Result<()> {
        for number in (1..self.kept_files).rev() {
            match fs::rename(self.sibling(number).path, self.sibling(number + 1).path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                renamed => renamed?,
            }
        }
        fs::rename(&self.path, self.sibling(1).path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_keeps_the_newest_files_private_and_their_lines_whole() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = RotatedFile { path: dir.path().join("a.log"), file_bytes: 4, kept_files: 2 };
        let read = |name| {
            let path = dir.path().join(name);
            assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, MODE);
            fs::read_to_string(path).unwrap()
        };
        fs::write(&file.path, "{").unwrap();
        file.prepare().unwrap();
        file.append("1\n").unwrap();
        assert_eq!(read("a.log"), "{\n1\n");
        (2..=8).for_each(|line| file.append(&format!("{line}\n")).unwrap());
        assert_eq!(["a.log.2", "a.log.1", "a.log"].map(read), ["4\n5\n", "6\n7\n", "8\n"]);
        assert_eq!(dir.path().read_dir().unwrap().count(), 3);
    }

    #[test]
    fn directory_in_the_place_of_the_file_is_not_rotated() {
        let dir = tempfile::tempdir().unwrap();
        // The size of a directory depends on the file system, and reaches this limit on all.
        let file = RotatedFile { path: dir.path().join("a.log"), file_bytes: 0, kept_files: 2 };
        fs::create_dir(&file.path).unwrap();
        assert!(file.append("1\n").unwrap_err().to_string().contains("regular file"));
        assert!(file.path.is_dir());
    }
}
