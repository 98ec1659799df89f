//! Reads the files of credentials, and recognizes one that was given in the place of another.

use std::{error::Error, fmt::Display, fs, path::Path, str::FromStr};

use palisade_server::{SecretError, is_open_to_others, read_secrets};
use palisade_wire::{AccessKey, ClusterSecret, Token};

use crate::{Failure, output::print_error};

/// A longer file is not searched for its kind.
const MAX_SEARCHED_BYTES: u64 = 1 << 20;

/// The contents of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Key,
    Token,
    Certificate,
    PrivateKey,
    Secret,
}

impl Kind {
    /// Returns the kind that begins with this line.
    fn of_line(line: &str) -> Option<Self> {
        let line = line.trim_start_matches('\u{feff}').trim();
        match line.strip_prefix("-----BEGIN ") {
            Some("CERTIFICATE-----") => Some(Self::Certificate),
            Some(label) => label.ends_with("PRIVATE KEY-----").then_some(Self::PrivateKey),
            None => match line.rsplit_once('-')?.0 {
                "palisade-client-key" | "palisade-admin-key" => Some(Self::Key),
                "palisade-token" => Some(Self::Token),
                "palisade-secret" => Some(Self::Secret),
                _ => None,
            },
        }
    }

    /// Returns the kinds in a file. Returns none for a pipe, which can be read only once.
    pub(crate) fn all_in(path: &Path) -> Vec<Self> {
        let is_searched = |it: fs::Metadata| it.is_file() && it.len() <= MAX_SEARCHED_BYTES;
        if !fs::metadata(path).is_ok_and(is_searched) {
            return Vec::new();
        }
        let bytes = fs::read(path).unwrap_or_default();
        encoding_rs::UTF_8.decode(&bytes).0.lines().filter_map(Self::of_line).collect()
    }

    fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Token => "token",
            Self::Certificate => "certificate",
            Self::PrivateKey => "private key",
            Self::Secret => "secret",
        }
    }

    fn proper_use(self) -> &'static str {
        match self {
            Self::Key => "a client or admin key, which is for --key-file",
            Self::Token => "the token of a user, which is for --token-file",
            Self::Certificate => "a certificate, which is for --ca-file or --cert-file",
            Self::PrivateKey => "the private key of a certificate, which is for --cert-key-file",
            Self::Secret => {
                "the secret of a cluster: derive a key from it with `palisade key derive`"
            }
        }
    }

    fn unusable(self, path: &Path, cause: impl Display) -> Failure {
        Failure::Usage(format!("cannot use the {} file {}: {cause}", self.name(), path.display()))
    }

    /// Fails if a file holds only other kinds. Warns if other users may read a secret in it.
    pub(crate) fn check(self, path: &Path) -> Result<(), Failure> {
        // Any other error would repeat the secret as the name of a file.
        if is_secret_text(&path.to_string_lossy()) {
            let name = self.name();
            return Err(Failure::Usage(format!(
                "a secret was given in the place of the {name} file: give the path of its file"
            )));
        }
        let found = Self::all_in(path);
        if let Some(other) = found.first().filter(|_| !found.contains(&self)) {
            return Err(self.unusable(path, format_args!("it holds {}", other.proper_use())));
        }
        if self != Self::Certificate && is_open_to_others(path) {
            let path = path.display();
            print_error(format_args!("warning: other users may read {path}: set its mode to 600"));
        }
        Ok(())
    }

    /// Returns the only key or token in a file.
    pub(crate) fn read<S>(self, path: &Path) -> Result<S, Failure>
    where
        S: FromStr<Err: Error + Send + Sync + 'static>,
    {
        self.check(path)?;
        let cause = match read_secrets(path).map(<[S; 1]>::try_from) {
            Ok(Ok([only])) => return Ok(only),
            Ok(Err(_)) => format!("it holds several {}s; keep one", self.name()),
            Err(SecretError::Unreadable { source, .. }) => source.to_string(),
            Err(SecretError::Invalid { line, source, .. }) => format!("line {line}: {source}"),
            Err(SecretError::Empty { .. }) => "it is empty".to_owned(),
        };
        Err(self.unusable(path, cause))
    }
}

fn is_secret_text(text: &str) -> bool {
    text.parse::<Token>().is_ok()
        || text.parse::<AccessKey>().is_ok()
        || text.parse::<ClusterSecret>().is_ok()
        || text.contains("PRIVATE KEY-----")
}
