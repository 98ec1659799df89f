//! Puts the files of a repair in place. The files alone determine the next step, so an interrupted
//! repair continues like one that was not.
//!
//! ```text
//! step      identity.toml   shard-NNN   repair-unfinished/
//! stage     as it was       damaged     identity.toml, shard-NNN, originals/report.txt
//! begin     MOVING          damaged     the same
//! complete  MOVING          new         identity.toml, originals/shard-NNN     for each shard
//!           as it was       new         gone; the originals are in before-repair-N/
//! ```
//! The manifest moves like a shard.

use std::{
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
};

use palisade_wal::{
    DataDir,
    files::{IDENTITY, MANIFEST, exists, is_shard_name, list, remove_directory, rename, sync},
};

use crate::error::SalvageError;

const ORIGINALS: &str = "originals";
const REPORT: &str = "report.txt";

/// The identity while files are moved. It is no TOML, so each release refuses it and quotes it.
const MOVING: &str = "A repair was interrupted: run `palisade storage repair` again.\n";

/// The places of a repair.
pub(crate) struct Swap<'a> {
    directory: &'a Path,
    staged: PathBuf,
    originals: PathBuf,
}

/// Completes a repair that was interrupted while it moved files. Returns the directory with the
/// original files and `report.txt`, or `None` if there is no such repair.
///
/// # Errors
///
/// [`SalvageError::DataDir`] if the directory is in use, or the error of a file operation.
pub fn resume_repair(directory: &Path) -> Result<Option<PathBuf>, SalvageError> {
    let is_moving = || fs::read(directory.join(IDENTITY)).is_ok_and(|it| it == MOVING.as_bytes());
    if !is_moving() {
        return Ok(None);
    }
    let _lock = DataDir::create(directory)?;
    // Another process may have completed it before the lock was taken.
    is_moving().then(|| Swap::new(directory).complete()).transpose()
}

impl<'a> Swap<'a> {
    pub(crate) fn new(directory: &'a Path) -> Self {
        let staged = directory.join("repair-unfinished");
        Self { directory, originals: staged.join(ORIGINALS), staged }
    }

    /// Creates a data directory with the same identity, whose shards `write` adds.
    pub(crate) fn stage(
        &self,
        report: &str,
        write: impl FnOnce(&Path) -> Result<(), SalvageError>,
    ) -> Result<(), SalvageError> {
        if !data_in(&self.originals)?.is_empty() {
            let why = format!("{} has original files: move them away", self.originals.display());
            return Err(SalvageError::Refused(why));
        }
        remove_directory(&self.staged)?;
        let stage = || {
            let lock = DataDir::create(&self.staged)?;
            fs::create_dir(&self.originals).map_err(SalvageError::io("create", &self.originals))?;
            let identity = self.staged.join(IDENTITY);
            fs::copy(self.directory.join(IDENTITY), &identity)
                .map_err(SalvageError::io("write", &identity))?;
            lock.write_file(&format!("{ORIGINALS}/{REPORT}"), &format!("{report}\n"))?;
            lock.reset_manifest(self.directory)?;
            drop(lock);
            write(&self.staged)?;
            sync(&identity)?;
            Ok(sync(&self.staged)?)
        };
        // The space is returned, because the disk may be full. The next try repeats this.
        stage().inspect_err(|_| drop(remove_directory(&self.staged)))
    }

    /// Keeps every program from opening the directory, until the swap is complete.
    pub(crate) fn begin(&self, lock: &DataDir) -> Result<(), SalvageError> {
        Ok(lock.write_file(IDENTITY, MOVING)?)
    }

    /// Moves the files that are not in place yet. Returns the directory of the originals.
    pub(crate) fn complete(&self) -> Result<PathBuf, SalvageError> {
        for name in data_in(&self.staged)? {
            let place = self.directory.join(&name);
            if exists(&place)? {
                rename(&place, &self.originals.join(&name))?;
            }
            rename(&self.staged.join(&name), &place)?;
        }
        let kept = |number: u32| self.directory.join(format!("before-repair-{number}"));
        let mut number = (1..).find(|number| !kept(*number).exists()).expect("there are few");
        if exists(&self.originals)? {
            rename(&self.originals, &kept(number))?;
        } else {
            number -= 1;
        }
        rename(&self.staged.join(IDENTITY), &self.directory.join(IDENTITY))?;
        remove_directory(&self.staged)?;
        Ok(kept(number))
    }
}

/// Returns the names of the shards and of the manifest in a directory.
fn data_in(directory: &Path) -> Result<Vec<OsString>, SalvageError> {
    let mut names = list(directory)?;
    names.retain(|name| name == MANIFEST || is_shard_name(name));
    Ok(names)
}
