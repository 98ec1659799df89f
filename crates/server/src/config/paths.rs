//! The meaning of the paths in a configuration file.
//!
//! A relative path starts at the file, and `~` is the home directory. In release 2,
//! both started at the working directory. A node whose files are there keeps using them.

use std::{
    env, fs, io,
    path::{self, Path, PathBuf},
};

use super::checks::Problem;

/// The directories at which paths may start.
#[derive(Debug)]
pub(super) struct Bases {
    pub(super) file: PathBuf,
    pub(super) working: PathBuf,
    pub(super) home: Option<PathBuf>,
}

impl Bases {
    /// Returns the bases for a configuration file.
    pub(super) fn of(file: &Path) -> io::Result<Self> {
        // A working directory that was deleted has no name, and holds no file.
        let (file, working) = (path::absolute(file)?, env::current_dir().unwrap_or_default());
        let is_stream = !file.is_file() || file == Path::new("/dev/stdin");
        let parent = file.parent().filter(|_| !is_stream).unwrap_or(&working).to_owned();
        Ok(Self { file: parent, working, home: env::home_dir() })
    }

    /// Returns the meaning of the path that is `typed` for a key.
    pub(super) fn resolve(&self, key: &str, typed: &Path) -> Result<PathBuf, Problem> {
        let refuse = |why| Err(Problem::new(key, format!("{key} {why}")));
        match (typed.strip_prefix("~"), typed.as_os_str().as_encoded_bytes().first()) {
            (Ok(rest), _) => match &self.home {
                Some(home) => Ok(home.join(rest)),
                None => refuse("begins with ~, and this user has no home directory"),
            },
            (_, None) => refuse("is empty"),
            (_, Some(b'~' | b'$')) => {
                refuse("begins with a name that only a shell expands: write the path, or ~/")
            }
            _ => Ok(self.file.join(typed).components().collect()),
        }
    }

    /// Returns the meaning of a path in release 2, if that is another file and exists.
    pub(super) fn old_meaning(&self, key: &str, typed: &Path) -> Option<PathBuf> {
        let old = self.working.join(typed);
        let new = self.resolve(key, typed).ok().and_then(|new| fs::canonicalize(new).ok());
        (Some(fs::canonicalize(&old).ok()?) != new).then_some(old)
    }
}
