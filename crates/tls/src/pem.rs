//! Reads certificates and private keys in the PEM format.

use std::{
    fmt,
    fs::File,
    io::Read,
    path::{self, Path, PathBuf},
};

use rustls::pki_types::{
    CertificateDer, PrivateKeyDer,
    pem::{self, PemObject},
};
use thiserror::Error;

/// Limit on the length of a file, in bytes. A system's list of authorities has about 250 KiB.
const MAX_FILE_BYTES: u64 = 4 << 20;

/// Describes every syntax error. The parser's own message may quote a key.
const DAMAGED: &str = "has a PEM section that is incomplete or damaged";

/// A source of certificates or of a private key, in the PEM format.
#[derive(Clone, PartialEq, Eq)]
pub struct Pem(Source);

#[derive(Clone, PartialEq, Eq)]
enum Source {
    File(PathBuf),
    Bytes(Vec<u8>),
}

/// Certificates or a key can't be used. The message names the source and the cause. Not retryable:
/// the source must change.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct LoadError(String);

impl Pem {
    /// Names a file of at most 4 MiB. A relative path is resolved by this call.
    pub fn file(path: impl AsRef<Path>) -> Self {
        let path = path.as_ref();
        Self(Source::File(path::absolute(path).unwrap_or_else(|_| path.to_owned())))
    }

    /// Takes the text itself.
    pub fn bytes(text: impl Into<Vec<u8>>) -> Self {
        Self(Source::Bytes(text.into()))
    }

    /// Returns the contents. `role` names them in errors, such as "key".
    pub(crate) fn read(&self, role: &'static str) -> Result<PemText, LoadError> {
        let (text, path) = match &self.0 {
            Source::Bytes(bytes) => (normalize(bytes), None),
            Source::File(path) => (normalize(&read_file(path, role)?), Some(path.clone())),
        };
        let is_replaceable = path.as_deref().is_some_and(Path::is_file);
        Ok(PemText { role, path, is_replaceable, text })
    }
}

impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Source::File(path) if !is_pem_text(path) => write!(f, "Pem({path:?})"),
            _ => f.write_str("Pem(..)"),
        }
    }
}

/// The contents of a [`Pem`] at one time.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct PemText {
    role: &'static str,
    path: Option<PathBuf>,
    /// False for a pipe, which can be read only once.
    is_replaceable: bool,
    text: String,
}

impl PemText {
    /// Returns the current contents of the same source.
    pub(crate) fn read_again(&self) -> Result<Self, LoadError> {
        match &self.path {
            Some(path) if self.is_replaceable => Pem::file(path).read(self.role),
            _ => Ok(self.clone()),
        }
    }

    /// Returns the certificates in their order: at least one.
    pub(crate) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, LoadError> {
        let all = CertificateDer::pem_slice_iter(self.text.as_bytes());
        match all.collect::<Result<Vec<_>, _>>() {
            Ok(all) if all.is_empty() => Err(self.lacks("certificate")),
            result => result.map_err(|_| self.error(DAMAGED)),
        }
    }

    /// Returns the first private key, which may be in PKCS#8, PKCS#1 or SEC1.
    pub(crate) fn private_key(&self) -> Result<PrivateKeyDer<'static>, LoadError> {
        if ["BEGIN ENCRYPTED PRIVATE KEY", "4,ENCRYPTED"].iter().any(|it| self.text.contains(it)) {
            return Err(self.error("is encrypted: remove its passphrase with `openssl pkey`"));
        }
        PrivateKeyDer::from_pem_slice(self.text.as_bytes()).map_err(|error| match error {
            pem::Error::NoItemsFound => self.lacks("private key"),
            _ => self.error(DAMAGED),
        })
    }

    fn lacks(&self, wanted: &str) -> LoadError {
        let known = [
            ("OPENSSH PRIVATE KEY-", "it holds a key for SSH"),
            ("PRIVATE KEY-", "it holds a private key"),
            ("CERTIFICATE REQUEST-", "it holds a certificate request"),
            ("BEGIN CERTIFICATE-", "it holds a certificate"),
            ("palisade-", "it holds a Palisade key or token"),
        ];
        let found = known.into_iter().find(|(mark, _)| self.text.contains(mark));
        let hint = found.map_or("expected PEM text, with a line -----BEGIN", |(_, hint)| hint);
        self.error(format!("has no usable {wanted}: {hint}"))
    }

    /// Returns the error whose sentence has this source as its subject.
    pub(crate) fn error(&self, predicate: impl fmt::Display) -> LoadError {
        LoadError(format!("{self} {predicate}"))
    }
}

/// Names the source, and omits the contents.
impl fmt::Display for PemText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.path {
            Some(path) => write!(f, "the {} file {path:?}", self.role),
            None => write!(f, "the {} text", self.role),
        }
    }
}

impl fmt::Debug for PemText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Returns true if a path is the contents of a file, given by mistake. It must not be shown.
fn is_pem_text(path: &Path) -> bool {
    path.to_string_lossy().contains("-----BEGIN")
}

fn read_file(path: &Path, role: &str) -> Result<Vec<u8>, LoadError> {
    if is_pem_text(path) {
        return Err(LoadError(format!("the {role} file needs a path, and was given PEM text")));
    }
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|error| LoadError(format!("cannot read the {role} file {path:?}: {error}")))?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(LoadError(format!("the {role} file {path:?} is longer than 4 MiB")));
    }
    Ok(bytes)
}

/// Removes what editors add. PEM is ASCII, so dropping all other bytes and zeros removes byte order
/// marks and decodes UTF-16.
fn normalize(bytes: &[u8]) -> String {
    let ascii = bytes.iter().filter(|byte| matches!(byte, 1..0x80)).map(|byte| char::from(*byte));
    // Files may have been joined without a line break between them.
    let text = ascii.collect::<String>().replace("----------BEGIN ", "-----\n-----BEGIN ");
    text.split(['\r', '\n']).flat_map(|line| [line.trim(), "\n"]).collect()
}
