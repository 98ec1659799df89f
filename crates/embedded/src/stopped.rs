//! The ranges of a database that is not open.

use std::path::Path;

use palisade_control::{RangeMap, range_map_of_one_node};
use palisade_wal::Owner;
use palisade_wire::NodeId;

use crate::{
    recovery::CLUSTER_ID,
    split_keys::{self, SplitKeysError},
};

/// Returns the ranges of the database in a directory, or `None` if its owner is a node.
///
/// # Errors
///
/// [`SplitKeysError`] if the split keys can't be read, or do not match the number of shards.
pub fn stored_range_map(path: &Path, owner: Owner) -> Result<Option<RangeMap>, SplitKeysError> {
    if owner.cluster_id != CLUSTER_ID {
        return Ok(None);
    }
    let path = path.join(split_keys::FILE);
    let keys = split_keys::read(&path)?.unwrap_or_default();
    if keys.len() + 1 != usize::from(owner.shards) {
        return Err(SplitKeysError::Damaged { path });
    }
    Ok(Some(range_map_of_one_node(NodeId(owner.node), &keys)))
}
