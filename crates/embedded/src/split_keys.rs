//! The keys between the first ranges of a database, and the file that records them.
//!
//! The file is written before the directory has an owner, and never changed after that. It has a
//! line for each key, in hexadecimal digits. A database without split keys has no such file.

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use palisade_wal::{DataDir, DataDirError};
use palisade_wire::MAX_KEY_BYTES;
use thiserror::Error;

/// The file in the directory of the database.
pub(crate) const FILE: &str = "split-keys";

/// Limit on the shards of a database. Each has a log and two threads.
pub(crate) const MAX_SHARDS: usize = 64;

/// Why a database can't be split at the keys of its [`StorageOptions`](crate::StorageOptions).
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum SplitKeysError {
    /// The keys can't be used. Not retryable.
    #[error(
        "split keys must ascend, and have 1 to {MAX_KEY_BYTES} bytes each: there can be up to {} of \
         them",
        MAX_SHARDS - 1
    )]
    Invalid,
    /// The database was created with other keys. Not retryable.
    #[error(
        "the database was created with other split keys: use none, or those that {path} lists if \
         it exists",
        path = path.display()
    )]
    Changed {
        /// The file with the keys.
        path: PathBuf,
    },
    /// The file with the keys can't be parsed. Not retryable.
    #[error("{path} is damaged: it must list split keys in hexadecimal digits", path = path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
    },
    /// The file with the keys can't be read or written. Retryable once the cause is fixed.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
}

/// Checks the keys of the options.
pub(crate) fn check(keys: &[Bytes]) -> Result<(), SplitKeysError> {
    let is_key = |key: &Bytes| (1..=MAX_KEY_BYTES).contains(&key.len());
    let are_valid = keys.len() < MAX_SHARDS
        && keys.iter().all(is_key)
        && keys.is_sorted_by(|one, next| one < next);
    if are_valid { Ok(()) } else { Err(SplitKeysError::Invalid) }
}

/// Returns the keys of a database. A new one records `keys` durably. Unless `keys` is empty, an
/// existing one must have the same. `lock` is that of the directory.
pub(crate) fn record(
    keys: &[Bytes],
    directory: &Path,
    lock: &DataDir,
) -> Result<Vec<Bytes>, SplitKeysError> {
    let path = directory.join(FILE);
    if !keys.is_empty() && !DataDir::is_claimed(directory)? {
        let lines: String = keys.iter().map(|key| format!("{key:x}\n")).collect();
        lock.write_file(FILE, &lines)?;
    }
    let found = read(&path)?.unwrap_or_default();
    if keys.is_empty() || found == keys { Ok(found) } else { Err(SplitKeysError::Changed { path }) }
}

pub(crate) fn read(path: &Path) -> Result<Option<Vec<Bytes>>, SplitKeysError> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(source) => {
            let path = path.to_owned();
            return Err(DataDirError::Io { action: "read", path, source }.into());
        }
    };
    let keys: Option<Vec<_>> = text.lines().map(parse).collect();
    let keys = keys.filter(|keys| !keys.is_empty() && check(keys).is_ok());
    keys.map(Some).ok_or_else(|| SplitKeysError::Damaged { path: path.to_owned() })
}

fn parse(line: &str) -> Option<Bytes> {
    let digits = line.as_bytes().chunks(2);
    let byte = |digits: &[u8]| u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
    digits.map(|digits| byte(digits).filter(|_| digits.len() == 2)).collect()
}

#[cfg(test)]
mod tests {
    use palisade_wal::Owner;

    use super::*;

    fn keys(keys: &[&'static [u8]]) -> Vec<Bytes> {
        keys.iter().map(|key| Bytes::from_static(key)).collect()
    }

    #[test]
    fn split_keys_are_recorded_once() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let (first, other) = (keys(&[b"\0\x0f", b"m", b"\xff"]), keys(&[b"m"]));
        let mut lock = DataDir::create(path).unwrap();
        // After a crash before the directory has an owner, other keys replace the first ones.
        record(&other, path, &lock).unwrap();
        record(&first, path, &lock).unwrap();
        DataDir::check_unused(path, &[FILE]).unwrap();
        lock.claim(Owner { cluster_id: 1, node: 0, shards: 4 }, &[]).unwrap();
        for given in [&first[..], &[]] {
            assert_eq!(record(given, path, &lock).unwrap(), first);
        }
        assert!(matches!(record(&other, path, &lock), Err(SplitKeysError::Changed { .. })));
        for damage in ["", "zz\n", "6d6\n", "6e\n6d\n"] {
            fs::write(path.join("split-keys"), damage).unwrap();
            let found = record(&[], path, &lock);
            assert!(matches!(found, Err(SplitKeysError::Damaged { .. })), "{found:?}");
        }
    }

    #[test]
    fn invalid_split_keys_are_refused() {
        check(&keys(&[b"a", b"b"])).unwrap();
        for invalid in [&[&b"b"[..], b"a"][..], &[b"a", b"a"], &[b""]] {
            assert!(matches!(check(&keys(invalid)), Err(SplitKeysError::Invalid)));
        }
        assert!(check(&[vec![1; MAX_KEY_BYTES + 1].into()]).is_err());
    }
}
