//! Files without names in a directory. All calls here block.

use std::{fs::File, io, os::unix::fs::FileExt, path::PathBuf};

use palisade_sql_values::error::{Code, Error, Result};
use rustix::fs::{fstatvfs, statvfs};

use super::protection::Protection;

/// Spills leave this part of a file system free, so that they don't stop a log on it.
const RESERVED_PART: u64 = 32;
const MAX_RESERVED_BYTES: u64 = 1 << 30;

/// The size that is assumed for a file system that reports none.
const UNKNOWN_SIZE_BYTES: u64 = 64 << 30;

/// The place of spilled files.
#[derive(Clone, Debug)]
pub struct SpillDirectory {
    /// The files lie on the file system of this directory, and don't appear in it.
    pub path: PathBuf,
    /// True if each file gets a random key. Otherwise the blocks have checksums.
    pub is_encrypted: bool,
}

impl SpillDirectory {
    /// Returns the size of its file system.
    pub fn file_system_bytes(&self) -> u64 {
        match statvfs(&self.path) {
            Ok(found) if found.f_blocks > 0 => found.f_blocks.saturating_mul(found.f_frsize),
            _ => UNKNOWN_SIZE_BYTES,
        }
    }

    pub(super) fn create(&self) -> Result<UnnamedFile<'_>> {
        let failed = |error| self.error("create", &error);
        let protection = match self.is_encrypted {
            true => {
                Protection::with_random_key().map_err(|cause| failed(io::Error::other(cause)))?
            }
            false => Protection::Checksum,
        };
        // Without `O_TMPFILE`, this creates a hidden file, and removes it while it is empty.
        let file = tempfile::tempfile_in(&self.path).map_err(failed)?;
        Ok(UnnamedFile { directory: self, file, protection })
    }

    pub(super) fn error(&self, action: &str, cause: &io::Error) -> Error {
        let code = match cause.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Code::DiskFull,
            _ => Code::Io,
        };
        let path = self.path.display();
        Error::new(code, format!("could not {action} a temporary file in \"{path}\": {cause}"))
    }
}

/// An open file of sealed blocks.
pub(super) struct UnnamedFile<'a> {
    directory: &'a SpillDirectory,
    pub(super) file: File,
    protection: Protection,
}

impl UnnamedFile<'_> {
    pub(super) fn write(&mut self, offset: u64, mut block: Vec<u8>) -> Result<()> {
        self.protection.seal(offset, &mut block);
        self.check_room(block.len() as u64)
            .and_then(|()| self.file.write_all_at(&block, offset))
            .map_err(|error| self.directory.error("write", &error))
    }

    /// Returns a block in `buffer`, which has the length of the block and its trailer.
    pub(super) fn read(&self, offset: u64, mut buffer: Vec<u8>) -> Result<Vec<u8>> {
        let failed = |error| self.directory.error("read", &error);
        self.file.read_exact_at(&mut buffer, offset).map_err(failed)?;
        if !self.protection.unseal(offset, &mut buffer) {
            return Err(failed(io::Error::other(format!("the block at byte {offset} is damaged"))));
        }
        Ok(buffer)
    }

    fn check_room(&self, more_bytes: u64) -> io::Result<()> {
        let found = fstatvfs(&self.file)?;
        let size_bytes = found.f_blocks.saturating_mul(found.f_frsize);
        let free_bytes = found.f_bavail.saturating_mul(found.f_frsize);
        let reserved_bytes = (size_bytes / RESERVED_PART).min(MAX_RESERVED_BYTES);
        if size_bytes > 0 && free_bytes < reserved_bytes + more_bytes {
            let cause = format!(
                "the disk has {} MiB free, and temporary files leave {} MiB for other data",
                free_bytes >> 20,
                reserved_bytes >> 20
            );
            return Err(io::Error::new(io::ErrorKind::StorageFull, cause));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserve_of_the_disk_is_refused_as_a_full_disk() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = SpillDirectory { path: temporary.path().to_owned(), is_encrypted: false };
        let file = directory.create().unwrap();
        file.check_room(1).unwrap();
        let cause = file.check_room(directory.file_system_bytes()).unwrap_err();
        assert_eq!(directory.error("write", &cause).code.as_str(), "53100");
        let no_space = rustix::io::Errno::NOSPC.into();
        assert_eq!(directory.error("write", &no_space).code.as_str(), "53100");
    }
}
