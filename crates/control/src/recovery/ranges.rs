//! Finds the ranges that continue after a recovery, from the inventories of the survivors.

use std::collections::BTreeMap;

use palisade_map::{RangeDescriptor, RangeMap, ReplicaTargets};
use palisade_wire::{NodeId, PeerAddress, RangeId, ShardId};

use super::{
    messages::{Inventory, ReplicaInventory},
    surviving_replicas::{Holding, SurvivingReplica, continuing_ranges},
};

/// A surviving replica with its address.
pub(super) type Holder<'a> = (PeerAddress, &'a ReplicaInventory);

/// The surviving replicas, by their ranges.
pub(super) struct Survivors<'a> {
    inventories: &'a [Inventory],
    holders: BTreeMap<RangeId, Vec<Holder<'a>>>,
}

impl<'a> Survivors<'a> {
    pub(super) fn new(inventories: &'a [Inventory]) -> Self {
        let mut holders = BTreeMap::<_, Vec<_>>::new();
        for inventory in inventories {
            for replica in &inventory.replicas {
                holders.entry(replica.range).or_default().push((inventory.at, replica));
            }
        }
        Self { inventories, holders }
    }

    /// Returns the replicas of a range.
    pub(super) fn holders(&self, range: RangeId) -> &[Holder<'a>] {
        self.holders.get(&range).map_or(&[], Vec::as_slice)
    }

    /// Returns the first surviving node that has a shard number.
    pub(super) fn node_with(&self, shard: ShardId) -> Option<NodeId> {
        self.inventories.iter().find(|it| it.at.shard == shard).map(|it| it.at.node)
    }

    /// Returns range 0 and the ranges that continue, in the order of their keys, as they were last
    /// known. New ranges get ids from `first_new` on. `map` is the latest surviving map.
    pub(super) fn ranges(&self, map: &RangeMap, first_new: RangeId) -> Vec<RangeDescriptor> {
        let known = |range| map.get(range).cloned().or_else(|| self.unmapped(range, map));
        let surviving_replicas = self.holders.iter().filter_map(|(&range, holders)| {
            let (holding, last_ts) =
                holders.iter().map(|(_, it)| (it.holding, it.last_ts)).max()?;
            Some(SurvivingReplica { range, bounds: known(range)?.bounds(), holding, last_ts })
        });
        let has_shard = |range: &RangeDescriptor| self.node_with(range.shard()).is_some();
        let (mut ranges, mut next_id) = (vec![map.ranges()[0].clone()], first_new);
        for (bounds, range) in continuing_ranges(surviving_replicas.collect(), map) {
            ranges.push(range.and_then(known).filter(has_shard).unwrap_or_else(|| {
                let lost = map.find(&bounds.begin);
                let shard = if has_shard(lost) { lost.shard() } else { ShardId(0) };
                let new = lost.stand_in_on(shard, next_id, &bounds);
                next_id.0 = next_id.0.saturating_add(1);
                new
            }));
        }
        ranges
    }

    /// Returns the latest descriptor of a range that the latest map lacks. A replica that has
    /// restarted knows only its bounds, so the range is placed where it has survived.
    fn unmapped(&self, range: RangeId, map: &RangeMap) -> Option<RangeDescriptor> {
        let of_maps = self.inventories.iter().filter_map(|inventory| inventory.map.get(range));
        let of_replicas = self.holders(range).iter().filter_map(|(_, it)| it.unmapped.as_ref());
        let mut known = of_maps.chain(of_replicas).max_by_key(|it| it.version)?.clone();
        let wanted = ReplicaTargets::new(map).setting(&known);
        for (at, _) in self.holders(range).iter().filter(|(_, it)| it.holding > Holding::Nothing) {
            if known.placement.replicas.len() < wanted && !known.placement.contains(*at) {
                known.placement.replicas.push(*at);
            }
        }
        Some(known)
    }
}
