//! The ranges of a database that is not open.

use std::path::Path;

use palisade_map::RangeMap;
use palisade_wal::{DataDirError, Owner};
use palisade_wire::NodeId;

use crate::{
    recovery::CLUSTER_ID,
    sharding::{self, Sharding},
    split_keys::{self, SplitKeysError},
};

/// Returns the first ranges of the database in a directory, or `None` if its owner is a node.
///
/// # Errors
///
/// [`SplitKeysError`] if the files that record them can't be read, or do not match the owner.
pub fn stored_range_map(path: &Path, owner: Owner) -> Result<Option<RangeMap>, SplitKeysError> {
    if owner.cluster_id != CLUSTER_ID {
        return Ok(None);
    }
    let sharding = Sharding::read(path)?;
    if sharding.shards() != owner.shards {
        let (keys, count, shards) = (split_keys::FILE, sharding::FILE, owner.shards);
        let reason =
            format!("it has {shards} shards, so `{keys}` or `{count}` is missing or wrong");
        return Err(DataDirError::Damaged { path: path.to_owned(), reason }.into());
    }
    Ok(Some(sharding.first_map(NodeId(owner.node))))
}
