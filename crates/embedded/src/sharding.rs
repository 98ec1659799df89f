//! The shards and the first ranges of a database, which are fixed when it is created.
//!
//! A database that was given several shards records their number in a file, before the directory
//! has an owner. Its ranges change by themselves. A database without that file has a shard for each
//! part between its split keys, and begins with automatic changes off.

use std::{fs, io::ErrorKind, path::Path};

use bytes::Bytes;
use palisade_control::Thresholds;
use palisade_map::{Bootstrap, RangeMap, Shape, range_map_of_one_node};
use palisade_wal::{DataDir, DataDirError};
use palisade_wire::{Mode, NodeId};

use crate::{
    error::OpenError,
    split_keys::{self, MAX_SHARDS, SplitKeysError},
};

/// The file in the directory of the database.
pub(crate) const FILE: &str = "shards";

/// More ranges hardly even out the load further, and more commits would cross their bounds.
const RANGES_PER_SHARD: usize = 4;

/// The options about shards that the frozen [`StorageOptions`](crate::StorageOptions) lacks.
#[derive(Clone, Copy, Debug)]
pub struct ShardOptions {
    /// The number of shards: up to 64, and above that of the split keys. `None` for those of an
    /// existing database, or else one for each part between the split keys.
    pub count: Option<u16>,
    /// When ranges change by themselves.
    pub thresholds: Thresholds,
}

impl Default for ShardOptions {
    fn default() -> Self {
        let thresholds = Thresholds { ranges_per_shard: RANGES_PER_SHARD, ..Thresholds::default() };
        Self { count: None, thresholds }
    }
}

/// How a database was divided when it was created.
#[derive(Debug)]
pub(crate) struct Sharding {
    /// The number of shards, if it was given.
    count: Option<u16>,
    split_keys: Vec<Bytes>,
}

impl Sharding {
    /// Checks the options of a program.
    pub(crate) fn new(count: Option<u16>, split_keys: &[Bytes]) -> Result<Self, OpenError> {
        split_keys::check(split_keys)?;
        let least = split_keys.len() + 1;
        match count {
            Some(given) if !(least..=MAX_SHARDS).contains(&given.into()) => {
                Err(OpenError::InvalidShards { given, least })
            }
            _ => Ok(Self { count, split_keys: split_keys.to_vec() }),
        }
    }

    /// Fails if a directory has data format 2, and its migration would not give it these shards.
    /// That format has one, and a migration adds one for each split key.
    pub(crate) fn check_migration(&self, directory: &Path) -> Result<(), OpenError> {
        let given = self.shards();
        if usize::from(given) > self.split_keys.len() + 1 && palisade_legacy::is_embedded(directory)
        {
            return Err(OpenError::ShardsChanged { given, recorded: 1 });
        }
        Ok(())
    }

    /// Reads the files of a directory.
    pub(crate) fn read(directory: &Path) -> Result<Self, SplitKeysError> {
        let split_keys = split_keys::read(&directory.join(split_keys::FILE))?.unwrap_or_default();
        Ok(Self { count: read_count(directory)?, split_keys })
    }

    /// Returns the sharding of a directory. A new one records these options durably. An existing
    /// one must agree with those that are given.
    pub(crate) fn record(&self, directory: &Path, lock: &DataDir) -> Result<Self, OpenError> {
        lock.check_constant(split_keys::FILE)?;
        lock.check_constant(FILE)?;
        let split_keys = split_keys::record(&self.split_keys, directory, lock)?;
        if self.begins_automatic() && DataDir::peek(directory)?.is_none() {
            lock.write_file(FILE, &format!("{}\n", self.shards()))?;
        }
        let found = Self { count: read_count(directory)?, split_keys };
        match self.count {
            Some(given) if given != found.shards() => {
                Err(OpenError::ShardsChanged { given, recorded: found.shards() })
            }
            _ => Ok(found),
        }
    }

    pub(crate) fn shards(&self) -> u16 {
        let parts = u16::try_from(self.split_keys.len() + 1).expect("there are few split keys");
        self.count.unwrap_or(parts)
    }

    /// Returns true if automatic changes are on in the first map. That needs data format 10.
    pub(crate) fn begins_automatic(&self) -> bool {
        self.count.is_some_and(|count| count > 1)
    }

    /// Returns the map to which the log of range 0 applies its changes.
    pub(crate) fn first_map(&self, node: NodeId) -> RangeMap {
        if !self.begins_automatic() {
            return range_map_of_one_node(node, &self.split_keys);
        }
        let (nodes, shards) = (vec![node], self.shards());
        let bootstrap = Bootstrap { nodes, shards, ranges_per_mode: 0, only: Some(Mode::Raft) };
        let split_keys = self.split_keys.iter().map(|key| key.to_vec()).collect();
        Shape { split_keys, ..Shape::new(bootstrap) }.range_map()
    }
}

fn read_count(directory: &Path) -> Result<Option<u16>, DataDirError> {
    let path = directory.join(FILE);
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(DataDirError::Io { action: "read", path, source }),
    };
    match String::from_utf8_lossy(&bytes).trim_end().parse::<u16>() {
        Ok(count) if (2..=MAX_SHARDS).contains(&count.into()) => Ok(Some(count)),
        _ => {
            let reason = "it must have one line, with the number of shards".to_owned();
            Err(DataDirError::Damaged { path, reason })
        }
    }
}
