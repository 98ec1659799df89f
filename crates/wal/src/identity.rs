//! The identity file of a data directory: its owner, its format, and what else it must contain.

use std::{collections::BTreeMap, fs, io, path::Path};

use palisade_encryption::{Cipher, EncryptionKey};
use serde::{Deserialize, Serialize};

use crate::data_dir_error::{DataDirError, failed};

/// The newest format of a data directory that this build reads.
pub const NEWEST_FORMAT: u32 = 12;

/// The format of a directory until [`DataDir::set_format`] is called.
const FIRST_FORMAT: u32 = 9;

/// The oldest format that this build reads.
pub(crate) const OLDEST_FORMAT: u32 = 7;

/// The file that names the owner.
pub const IDENTITY: &str = "identity.toml";

/// The first format whose programs all keep the manifest.
pub(crate) const MANIFEST_FORMAT: u32 = 10;

/// The node that a data directory belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// Id of the cluster.
    pub cluster_id: u64,
    /// Id of the node in the cluster.
    pub node: u16,
    /// Number of shards of the node.
    pub shards: u16,
}

/// The content of `identity.toml`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) format_version: u32,
    pub(crate) cluster_id: u64,
    pub(crate) node: u16,
    pub(crate) shards: u16,
    /// The key of the logs and the tables, itself encrypted. `None` if they are not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) data_key: Option<String>,
    /// True once the directory has a manifest. Programs of format 9 ignore this and the next field.
    #[serde(default)]
    pub(crate) has_manifest: bool,
    /// The CRC-32 of each file that never changes, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) checksums: BTreeMap<String, u32>,
}

impl Identity {
    /// Returns what a file holds, or `None` if it does not exist.
    pub(crate) fn read(path: &Path) -> Result<Option<Self>, DataDirError> {
        let text = match fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(failed("read", path)(error)),
        };
        let damaged = |error: toml::de::Error| DataDirError::Damaged {
            path: path.to_owned(),
            reason: error.to_string(),
        };
        toml::from_str(&text).map(Some).map_err(damaged)
    }

    pub(crate) fn of(Owner { cluster_id, node, shards }: Owner) -> Self {
        Self { format_version: FIRST_FORMAT, cluster_id, node, shards, ..Self::default() }
    }

    pub(crate) fn owner(&self) -> Owner {
        Owner { cluster_id: self.cluster_id, node: self.node, shards: self.shards }
    }

    /// Checks that a directory has an owner and a known format. Returns the key of its data.
    pub(crate) fn check(
        &self,
        dir: &Path,
        owner: Owner,
        keys: &[EncryptionKey],
    ) -> Result<Option<EncryptionKey>, DataDirError> {
        let path = dir.to_owned();
        if !(OLDEST_FORMAT..=NEWEST_FORMAT).contains(&self.format_version) {
            let advice = match self.format_version {
                2 => " (`palisade backup extract` turns such a cluster into a backup)",
                0 => " (a migration was interrupted: open it as an embedded database)",
                1..OLDEST_FORMAT => " (no release has written it)",
                _ => " (a later program has raised it: run that one)",
            };
            let found = format!("format {}{advice}", self.format_version);
            let expected = format!("formats {OLDEST_FORMAT} to {NEWEST_FORMAT}");
            return Err(DataDirError::Foreign { path, found, expected });
        }
        if self.owner() != owner {
            let (found, expected) = (self.describe(), Self::of(owner).describe());
            return Err(DataDirError::Foreign { path, found, expected });
        }
        match &self.data_key {
            None if keys.is_empty() => Ok(None),
            None => Err(DataDirError::NotEncrypted { path }),
            Some(wrapped) => {
                let data_key = keys.iter().find_map(|key| Cipher::new(key).unwrap(wrapped));
                data_key.map(Some).ok_or(DataDirError::WrongKey { path, given: keys.len() })
            }
        }
    }

    fn describe(&self) -> String {
        format!("node {} of cluster {} with {} shards", self.node, self.cluster_id, self.shards)
    }
}
