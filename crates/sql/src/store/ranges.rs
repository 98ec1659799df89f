//! Asks the cluster where the keys of a database lie.

use std::collections::BTreeMap;

use palisade_client::Prefix;
use palisade_sql_plan::{catalog::keys::Keys, system::StoredRange};
use palisade_sql_values::error::Result;
use palisade_wire::{KeySpan, Role};

use super::{databases::Store, errors::of_client};

impl Store {
    /// Returns the ranges with keys of a database, in their order. It waits for no silent node.
    pub(crate) async fn ranges(&self, keys: Keys) -> Result<Vec<StoredRange>> {
        let (topology, nodes) = self.client.internal().cluster_status().await.map_err(of_client)?;
        let (begin, end) = Prefix(keys.prefix(&[])).into_bounds();
        let known = topology.ranges.overlapping(&begin, end.as_deref()).iter();
        let mut ranges = Vec::from_iter(known.map(|descriptor| StoredRange {
            id: descriptor.range,
            start: descriptor.start.clone(),
            mode: descriptor.mode,
            nodes: descriptor.members.iter().map(|member| member.node).collect(),
            leader: None,
            data_bytes: None,
            requests_per_s: None,
        }));
        let mut by_id = BTreeMap::from_iter(ranges.iter_mut().map(|range| (range.id, (range, 0))));
        for shard in nodes.iter().flat_map(|node| &node.shards) {
            for replica in &shard.ranges {
                // A leader that is cut off may not know of a later term.
                if let Some((range, term)) = by_id.get_mut(&replica.range)
                    && matches!(replica.role, Role::Leader | Role::Head | Role::Single)
                    && replica.term >= *term
                {
                    (range.leader, *term) = (Some(shard.at.node), replica.term);
                }
            }
            for load in &shard.loads {
                let Some((range, _)) = by_id.get_mut(&load.range) else { continue };
                range.data_bytes = range.data_bytes.max(Some(load.data_bytes));
                let of_others = range.requests_per_s.unwrap_or(0);
                range.requests_per_s = Some(of_others.saturating_add(load.requests_per_s));
            }
        }
        Ok(ranges)
    }
}
