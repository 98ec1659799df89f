//! Reads files with secrets: that of the cluster, and encryption keys.

use std::{
    error::Error,
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    str::FromStr,
};

use thiserror::Error;

/// Why a file with secrets cannot be used. Not retryable: the file must change.
#[derive(Debug, Error)]
pub enum SecretError {
    /// The file cannot be read.
    #[error("cannot read the secret file {path}: {source}", path = path.display())]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// The kernel's error.
        source: io::Error,
    },
    /// A line is not a secret.
    #[error("{path}, line {line}: {source}", path = path.display())]
    Invalid {
        /// Path of the file.
        path: PathBuf,
        /// The number of the line, from 1.
        line: usize,
        /// What is expected.
        source: Box<dyn Error + Send + Sync>,
    },
    /// The file holds no secret.
    #[error("the secret file {path} is empty", path = path.display())]
    Empty {
        /// Path of the file.
        path: PathBuf,
    },
}

/// Returns the secrets of a file, one on each line that is neither empty nor a comment. The
/// file is UTF-8, or UTF-16 with a byte order mark.
///
/// # Errors
///
/// [`SecretError`].
pub fn read_secrets<S>(path: &Path) -> Result<Vec<S>, SecretError>
where
    S: FromStr<Err: Error + Send + Sync + 'static>,
{
    let unreadable = |source| SecretError::Unreadable { path: path.to_owned(), source };
    let bytes = fs::read(path).map_err(unreadable)?;
    // Invalid bytes become a character that no secret has.
    let (text, ..) = encoding_rs::UTF_8.decode(&bytes);
    if is_open_to_others(path) {
        tracing::warn!("other users may read {}: set its mode to 600", path.display());
    }
    // Files that were joined have a byte order mark each.
    let lines = (1..).zip(text.lines().map(|line| line.trim_start_matches('\u{feff}').trim()));
    let secrets: Vec<_> = lines
        .filter(|(_, text)| !text.is_empty() && !text.starts_with('#'))
        .map(|(line, text)| {
            let invalid = |source| SecretError::Invalid { path: path.to_owned(), line, source };
            text.parse().map_err(|error: S::Err| invalid(error.into()))
        })
        .collect::<Result<_, _>>()?;
    if secrets.is_empty() {
        return Err(SecretError::Empty { path: path.to_owned() });
    }
    Ok(secrets)
}

/// Returns true if a file's mode is too wide for a secret. A path that is no file is not.
pub fn is_open_to_others(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| found.is_file() && is_too_wide(found.uid(), found.mode()))
}

/// Root may let a group read its file. Kubernetes passes a secret to a pod that way.
fn is_too_wide(owner: u32, mode: u32) -> bool {
    let forbidden = if owner == 0 { 0o037 } else { 0o077 };
    mode & forbidden != 0
}

#[cfg(test)]
mod tests {
    use palisade_wire::ClusterSecret;

    use super::*;

    #[test]
    fn secrets_are_read_in_order_and_errors_name_the_line() {
        let read_secrets = read_secrets::<ClusterSecret>;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("secret");
        let secrets = [1, 2].map(|byte| ClusterSecret::from_bytes([byte; 32]));
        let [one, two] = secrets.each_ref().map(ClusterSecret::expose);
        fs::write(&path, format!("# new\n{one}\n\n  {two} \n")).unwrap();
        assert_eq!(read_secrets(&path).unwrap(), secrets);
        fs::write(&path, format!("{one}\nsecret\n")).unwrap();
        assert!(matches!(read_secrets(&path), Err(SecretError::Invalid { line: 2, .. })));
        fs::write(&path, "# none\n").unwrap();
        assert!(matches!(read_secrets(&path), Err(SecretError::Empty { .. })));
        fs::remove_file(&path).unwrap();
        assert!(matches!(read_secrets(&path), Err(SecretError::Unreadable { .. })));
    }

    #[test]
    fn only_root_may_let_a_group_read_a_secret() {
        let modes = [0o600, 0o440, 0o660, 0o644];
        assert_eq!(modes.map(|mode| is_too_wide(0, mode)), [false, false, true, true]);
        assert_eq!(modes.map(|mode| is_too_wide(1_000, mode)), [false, true, true, true]);
    }

    #[test]
    fn secrets_are_read_as_windows_saves_them() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let secrets = [1, 2].map(|byte| ClusterSecret::from_bytes([byte; 32]));
        let text = secrets.each_ref().map(|it| format!("\u{feff}{}\r\n", it.expose())).concat();
        let utf_16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.into_bytes(), utf_16] {
            fs::write(&file, bytes).unwrap();
            assert_eq!(read_secrets::<ClusterSecret>(file.path()).unwrap(), secrets);
        }
    }
}
