//! The versions and epochs of ranges and nodes.

use std::ops::Range;

/// The version and the epoch of every range and node in the cluster's first map.
pub(crate) const FIRST_EPOCH: u64 = 1;

/// The versions that a range or a node can have. The last is far above the number of changes that a
/// cluster can make, and low enough that sums of versions do not overflow.
pub(crate) const VERSIONS: Range<u64> = FIRST_EPOCH..1 << 40;
