//! The data directory of a node, or of an embedded database.

use std::{
    collections::BTreeMap,
    fs::{self, File, TryLockError},
    io::ErrorKind,
    path::{Path, PathBuf},
};

use serde::Deserialize;

use crate::{
    Contents, LegacyError,
    log::LogOwner,
    replica::{Replica, replay},
};

const FORMAT: u32 = 2;

/// The cluster id of all embedded databases, and the range that holds their rows.
const EMBEDDED_CLUSTER: u64 = u64::from_be_bytes(*b"embedded");
const EMBEDDED_RANGE: u32 = 1;

/// A directory of format 2.
#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) path: PathBuf,
    pub(crate) identity: Identity,
}

/// The content of `identity.toml`, apart from the format.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(crate) struct Identity {
    pub(crate) cluster_id: u64,
    pub(crate) node: u16,
    pub(crate) shards: u16,
}

/// The field that the identity has in every format.
#[derive(Deserialize)]
struct Format {
    format_version: u32,
}

/// Returns true if a directory holds an embedded database of format 2. Returns false if its
/// identity can't be read.
///
/// # Examples
///
/// See [`read_embedded`].
pub fn is_embedded(path: &Path) -> bool {
    Directory::open(path).is_ok_and(|dir| dir.identity.cluster_id == EMBEDDED_CLUSTER)
}

/// Returns the rows of an embedded database. The caller must hold the lock of the directory.
///
/// # Errors
///
/// - [`LegacyError::Damaged`] or [`LegacyError::OtherFormat`]. Not retryable.
/// - [`LegacyError::Io`]. Retryable once the cause is fixed.
///
/// # Examples
///
/// ```
/// let path = std::path::Path::new("data");
/// if palisade_legacy::is_embedded(path) {
///     println!("{} rows", palisade_legacy::read_embedded(path)?.rows.len());
/// }
/// # Ok::<(), palisade_legacy::LegacyError>(())
/// ```
pub fn read_embedded(path: &Path) -> Result<Contents, LegacyError> {
    let directory = Directory::open(path)?;
    let log = directory.log_dir(0);
    // The first start was interrupted before it created the log.
    if !log.try_exists().map_err(LegacyError::io(&log))? {
        return Ok(Contents::default());
    }
    // A single replica commits all of its entries when it restarts.
    let replica = directory.replicas(0)?.remove(&EMBEDDED_RANGE).unwrap_or_default();
    Contents::of(&replica).map_err(LegacyError::undecodable(&log, EMBEDDED_RANGE))
}

impl Directory {
    pub(crate) fn open(path: &Path) -> Result<Self, LegacyError> {
        let file = path.join("identity.toml");
        let text = fs::read_to_string(&file).map_err(LegacyError::io(&file))?;
        let damaged = |error: toml::de::Error| LegacyError::damaged(&file, error.message());
        let path = path.to_owned();
        match toml::from_str::<Format>(&text).map_err(damaged)?.format_version {
            FORMAT => Ok(Self { path, identity: toml::from_str(&text).map_err(damaged)? }),
            format => Err(LegacyError::OtherFormat { path, format }),
        }
    }

    /// Keeps nodes from using the directory while the returned file is open. Returns `None` for a
    /// copy without the file: a running node has one.
    pub(crate) fn lock(&self) -> Result<Option<File>, LegacyError> {
        let path = self.path.join("LOCK");
        let file = match File::open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            file => file.map_err(LegacyError::io(&path))?,
        };
        match file.try_lock_shared() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Err(LegacyError::InUse { path: self.path.clone() }),
            Err(TryLockError::Error(error)) => Err(LegacyError::io(&path)(error)),
        }
    }

    pub(crate) fn log_dir(&self, shard: u16) -> PathBuf {
        self.path.join(format!("shard-{shard:03}")).join("log")
    }

    /// Reads the log of a shard, and returns its replicas by range.
    pub(crate) fn replicas(&self, shard: u16) -> Result<BTreeMap<u32, Replica>, LegacyError> {
        let Identity { cluster_id, node, .. } = self.identity;
        replay(&self.log_dir(shard), LogOwner { cluster_id, node, shard })
    }
}
