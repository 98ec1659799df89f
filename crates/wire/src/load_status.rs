//! The sizes and the load of a shard's replicas, as its status reports them.

use serde::{Deserialize, Serialize};

use crate::RangeId;

/// The size of a replica, and its load in the last few seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadStatus {
    /// The id of the range.
    pub range: RangeId,
    /// About how many bytes its rows take without compression. Overwritten and deleted rows may
    /// count until they are compacted.
    pub data_bytes: u64,
    /// The requests of clients that it has accepted.
    pub requests_per_s: u64,
    /// Its units of work. A get takes about 10.
    pub work_per_s: u64,
    /// The key that has half of its requests or more, if the replica is among the busiest.
    pub hot_key: Option<Vec<u8>>,
}

/// A range that takes most of a loaded shard's work, and whose commits write ever higher keys. No
/// split can spread those.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AscendingKeys {
    /// The id of the range.
    pub range: RangeId,
    /// One of the latest keys.
    pub key: Vec<u8>,
}
