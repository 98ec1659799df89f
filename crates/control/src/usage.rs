//! The size and load of whole ranges, for `range list`, `status` and the web page.

use std::collections::BTreeMap;

use palisade_wire::{RangeId, ShardStatus};

/// What the replicas of a range report together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeUsage {
    /// The size of the largest replica, in bytes.
    pub data_bytes: u64,
    /// The requests of all replicas.
    pub requests_per_s: u64,
    /// The units of work of all replicas.
    pub work_per_s: u64,
    /// A key with half of a replica's requests or more.
    pub hot_key: Option<Vec<u8>>,
}

impl RangeUsage {
    /// Returns the usage of each range with keys that one of the shards reports.
    pub fn of<'a>(shards: impl IntoIterator<Item = &'a ShardStatus>) -> BTreeMap<RangeId, Self> {
        let mut ranges = BTreeMap::<_, Self>::new();
        for replica in shards.into_iter().flat_map(|shard| &shard.loads) {
            let usage = ranges.entry(replica.range).or_default();
            usage.data_bytes = usage.data_bytes.max(replica.data_bytes);
            usage.requests_per_s = usage.requests_per_s.saturating_add(replica.requests_per_s);
            usage.work_per_s = usage.work_per_s.saturating_add(replica.work_per_s);
            if replica.hot_key.is_some() {
                usage.hot_key.clone_from(&replica.hot_key);
            }
        }
        ranges
    }
}
