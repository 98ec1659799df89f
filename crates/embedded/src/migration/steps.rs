//! The steps that replace the files of a directory. The files alone determine the next step, so an
//! interrupted migration continues like one that was not.
//!
//! ```text
//! step      identity.toml   shard-000   format-2-migration/
//!           format 2        old
//! Copy      format 0        old         new: identity.toml, shard-000, ...
//! SetAside  format 0                    new, old
//! MoveIn    format 0        new         new: identity.toml; old               once for each name
//! Publish   new             new         old
//! Clean     new             new
//! ```
//!
//! Until `Copy` ends, the old release may use the directory again, so an unfinished copy is
//! discarded. No release opens format 0: it would take the missing files for an empty database.

use std::{ffi::OsString, fs, io, path::Path};

use palisade_wal::{
    DataDir, DataDirError,
    files::{IDENTITY, LOCK, exists, list, remove_directory, rename, sync},
};

const WORK: &str = "format-2-migration";
const NEW: &str = "format-2-migration/new";
const OLD: &str = "format-2-migration/old";

/// The only shard of format 2.
const OLD_SHARD: &str = "shard-000";

/// The identity while files are moved. Later releases must recognize these bytes.
const MOVING: &str = "\
# A migration from data format 2 was interrupted. Opening the database completes it.
format_version = 0
cluster_id = 7308605957907703140
node = 0
shards = 1
";

/// A step of a migration.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Creates and verifies the new database, then keeps all releases from opening the directory.
    Copy,
    /// Moves the old log away.
    SetAside,
    /// Moves a file or directory of the new database into place.
    MoveIn(OsString),
    /// Moves the new identity into place.
    Publish,
    /// Removes the old log.
    Clean,
}

impl Step {
    /// Returns the next step, or `None` if the directory needs no migration.
    pub(super) fn next(directory: &Path) -> Result<Option<Self>, DataDirError> {
        if palisade_legacy::is_embedded(directory) {
            return Ok(Some(Self::Copy));
        } else if !directory.join(WORK).is_dir() {
            return Ok(None);
        }
        let [identity, old, new] = [IDENTITY, OLD, NEW].map(|name| directory.join(name));
        if fs::read(&identity).map_err(failed("read", &identity))? != MOVING.as_bytes() {
            // If the new identity is not in place, the present one is damaged: keep all files.
            return Ok((!exists(&new.join(IDENTITY))?).then_some(Self::Clean));
        } else if !exists(&old)? {
            return Ok(Some(Self::SetAside));
        }
        let unmoved = list(&new)?.into_iter().find(|name| name != IDENTITY && name != LOCK);
        Ok(Some(unmoved.map_or(Self::Publish, Self::MoveIn)))
    }

    /// Carries the step out. `lock` is that of the directory, and `copy` creates the new database.
    pub(super) fn run<E: From<DataDirError>>(
        self,
        directory: &Path,
        lock: &DataDir,
        copy: impl FnOnce(&Path) -> Result<(), E>,
    ) -> Result<(), E> {
        let [work, old, new] = [WORK, OLD, NEW].map(|name| directory.join(name));
        // The last step may be that of a process which ended before it could sync.
        sync_existing(&[&new, &work, directory])?;
        match self {
            Self::Copy if exists(&old)? => {
                let reason = "it may hold the only log, although the migration has not begun: \
                              move it back to shard-000, or remove it";
                return Err(DataDirError::Damaged { path: old, reason: reason.to_owned() }.into());
            }
            Self::Copy => {
                remove_directory(&work)?;
                // The space is returned, because the disk may be full. The next try repeats this.
                copy(&new).inspect_err(|_| drop(remove_directory(&work)))?;
                sync_existing(&[&new, &work, directory])?;
                lock.write_file(IDENTITY, MOVING).inspect_err(|_| {
                    if palisade_legacy::is_embedded(directory) {
                        drop(remove_directory(&work));
                    }
                })?;
            }
            Self::SetAside if exists(&directory.join(OLD_SHARD))? => {
                rename(&directory.join(OLD_SHARD), &old)?;
            }
            Self::SetAside => fs::create_dir(&old).map_err(failed("create", &old))?,
            Self::MoveIn(name) => rename(&new.join(&name), &directory.join(&name))?,
            Self::Publish => rename(&new.join(IDENTITY), &directory.join(IDENTITY))?,
            Self::Clean => remove_directory(&work)?,
        }
        Ok(())
    }
}

fn sync_existing(directories: &[&Path]) -> Result<(), DataDirError> {
    directories.iter().try_for_each(|path| if exists(path)? { sync(path) } else { Ok(()) })
}

fn failed(action: &'static str, path: &Path) -> impl Fn(io::Error) -> DataDirError {
    move |source| DataDirError::Io { action, path: path.to_owned(), source }
}
