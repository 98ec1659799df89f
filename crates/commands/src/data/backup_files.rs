//! The backups that a command reads.
//!
//! A restore verifies all files before it writes, and compares them afterwards. A pipe can be read
//! only once, so its content is copied to a temporary file without a name.

use std::{
    env,
    fs::File,
    io::{self, IsTerminal},
    os::{fd::AsRawFd, unix::fs::FileTypeExt},
    path::{Path, PathBuf},
};

use palisade_backup::{BackupError, FeedFileError, Summary};
use palisade_client::{ClientError, Rejection};
use serde_json::{Value, json};

use crate::{
    Failure, failed,
    file_argument::{self, input_name, is_stream},
};

#[derive(Debug, Default)]
pub(crate) struct BackupFiles {
    paths: Vec<PathBuf>,
    /// The copies of pipes and of stored objects, each with the name that the user knows.
    copies: Vec<(File, String)>,
}

impl BackupFiles {
    /// Reads the pipes among the arguments to their ends.
    pub(crate) fn open(arguments: &[PathBuf]) -> Result<Self, Failure> {
        if arguments.iter().filter(|path| is_stream(path)).count() > 1 {
            return Err(Failure::Usage("standard input holds only one backup".to_owned()));
        }
        let mut files = Self::default();
        for path in arguments {
            if is_stream(path) || path.metadata().is_ok_and(|found| found.file_type().is_fifo()) {
                let copy = copy(path)?;
                files.paths.push(path_of(&copy));
                files.copies.push((copy, input_name(path)));
            } else {
                files.paths.push(path.clone());
            }
        }
        Ok(files)
    }

    /// Takes a backup that is followed by feed files, and also returns the paths of those.
    pub(super) fn of_copies(copies: Vec<(File, String)>) -> (Self, Vec<PathBuf>) {
        let mut paths = Vec::from_iter(copies.iter().map(|(copy, _)| path_of(copy)));
        let feed_files = paths.split_off(1);
        (Self { paths, copies }, feed_files)
    }

    pub(crate) fn paths(&self) -> &[PathBuf] {
        &self.paths
    }

    /// Returns a failure that names a pipe instead of its copy.
    pub(crate) fn explain(&self, mut error: BackupError) -> Failure {
        if let BackupError::Io { path, .. }
        | BackupError::Damaged { path, .. }
        | BackupError::WrongOrder { path }
        | BackupError::WrongKey { path }
        | BackupError::NotEncrypted { path } = &mut error
        {
            self.rename(path);
        }
        failed(error)
    }

    /// Like [`BackupFiles::explain`], also for the files of a feed.
    pub(super) fn explain_feed(&self, mut error: FeedFileError) -> Failure {
        match error {
            FeedFileError::Backup(error) => return self.explain(error),
            FeedFileError::Damaged { ref mut path, .. }
            | FeedFileError::Gap { ref mut path, .. }
            | FeedFileError::OtherDatabase { ref mut path } => self.rename(path),
            _ => {}
        }
        failed(error)
    }

    /// Replaces the path of a copy by the name that the user knows.
    fn rename(&self, path: &mut PathBuf) {
        if let Some((_, name)) = self.copies.iter().find(|(copy, _)| path_of(copy) == *path) {
            *path = name.into();
        }
    }
}

fn copy(path: &Path) -> Result<File, Failure> {
    let (mut input, name) = (file_argument::open(path)?, input_name(path));
    if input.is_terminal() {
        return Err(Failure::Usage(format!("{name} is a terminal: pipe a backup into it")));
    }
    let copy = tempfile::tempfile().and_then(|mut to| io::copy(&mut input, &mut to).map(|_| to));
    copy.map_err(|error| {
        failed(format!("cannot copy {name} to {} (TMPDIR): {error}", env::temp_dir().display()))
    })
}

pub(super) fn path_of(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// Describes an error, and names the `rights` that the command needs if they are its cause.
pub(super) fn explain(error: BackupError, files: &BackupFiles, rights: &str) -> Failure {
    match error {
        BackupError::Client(ClientError::Rejected(Rejection::NotPermitted)) => {
            failed(format!("{rights}: {error}"))
        }
        other => files.explain(other),
    }
}

pub(super) fn to_json(Summary { at_ts, rows, changes }: Summary) -> Value {
    json!({ "at_ts": at_ts.to_string(), "rows": rows, "changes": changes })
}
