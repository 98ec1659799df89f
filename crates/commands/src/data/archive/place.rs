//! A flat store of objects. Each call blocks.

use std::{
    fmt,
    fs::{self, File},
    io::{self, Read, Write},
    path::{self, Path, PathBuf},
    time::Duration,
};

use super::s3::{S3, S3Options};
use crate::{Failure, failed, usage};

const PARTIAL_PREFIX: &str = ".partial-";

/// A partial file that has not grown for so long was left by a killed process.
const MAX_PARTIAL_AGE: Duration = Duration::from_hours(1);

pub(crate) struct Place {
    name: String,
    store: Store,
}

enum Store {
    Directory(PathBuf),
    S3(Box<S3>),
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl Place {
    /// Returns true for a directory or a URL, and false for the name of a file.
    pub(crate) fn is_named_by(argument: &Path) -> bool {
        argument.is_dir() || !argument.exists() && argument.to_string_lossy().contains("://")
    }

    pub(crate) fn new(argument: &Path, options: S3Options) -> Result<Self, Failure> {
        let name = argument.to_string_lossy().into_owned();
        match name.split_once("://") {
            Some(("s3", path)) => Ok(Self {
                store: Store::S3(Box::new(S3::from_env(path, options).map_err(usage)?)),
                name,
            }),
            Some(_) => Err(usage("a place is a directory, or s3://BUCKET/PREFIX")),
            None => {
                let dir = path::absolute(argument).map_err(usage)?;
                Ok(Self { name: dir.display().to_string(), store: Store::Directory(dir) })
            }
        }
    }

    /// Creates a directory, or removes its abandoned files.
    pub(super) fn prepare(&self) -> Result<(), Failure> {
        let Store::Directory(dir) = &self.store else { return Ok(()) };
        let created = fs::create_dir_all(dir).and_then(|()| File::open(dir.join(".."))?.sync_all());
        created.map_err(self.cannot("create", ""))?;
        for (name, _) in self.list(PARTIAL_PREFIX)? {
            let changed_at = dir.join(&name).metadata().and_then(|it| it.modified());
            if changed_at.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > MAX_PARTIAL_AGE)) {
                self.delete(&name)?;
            }
        }
        Ok(())
    }

    /// Returns the names that begin with a prefix, each with its size.
    pub(super) fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>, Failure> {
        match &self.store {
            Store::Directory(dir) => list_files(dir, prefix),
            Store::S3(s3) => s3.list(prefix),
        }
        .map_err(self.cannot("list", ""))
    }

    pub(super) fn put(&self, name: &str, content: impl Read, bytes: u64) -> Result<(), Failure> {
        match &self.store {
            Store::Directory(dir) => write_file(dir, name, content),
            Store::S3(s3) => s3.put(name, content, bytes),
        }
        .map_err(self.cannot("write", name))
    }

    pub(super) fn get(&self, name: &str, bytes: u64, to: &mut impl Write) -> Result<(), Failure> {
        match &self.store {
            Store::Directory(dir) => {
                File::open(dir.join(name)).and_then(|mut file| io::copy(&mut file, to).map(drop))
            }
            Store::S3(s3) => s3.get(name, bytes, to),
        }
        .map_err(self.cannot("copy", name))
    }

    pub(super) fn delete(&self, name: &str) -> Result<(), Failure> {
        match &self.store {
            Store::Directory(dir) => fs::remove_file(dir.join(name)),
            Store::S3(s3) => s3.delete(name),
        }
        .map_err(self.cannot("delete", name))
    }

    fn cannot(&self, action: &str, name: &str) -> impl Fn(io::Error) -> Failure {
        move |error| {
            failed(format!("cannot {action} {}/{name}: {error}", self.name.trim_end_matches('/')))
        }
    }
}

fn list_files(dir: &Path, prefix: &str) -> io::Result<Vec<(String, u64)>> {
    let mut files = Vec::new();
    for entry in dir.read_dir()? {
        let entry = entry?;
        if let Some(name) = entry.file_name().to_str().filter(|it| it.starts_with(prefix)) {
            match entry.metadata() {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                found => files.push((name.to_owned(), found?.len())),
            }
        }
    }
    Ok(files)
}

fn write_file(dir: &Path, name: &str, mut content: impl Read) -> io::Result<()> {
    let mut file = tempfile::NamedTempFile::with_prefix_in(PARTIAL_PREFIX, dir)?;
    io::copy(&mut content, file.as_file_mut())?;
    file.as_file().sync_all()?;
    file.persist(dir.join(name))?;
    File::open(dir)?.sync_all()
}
