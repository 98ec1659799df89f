//! A child continues at or above the timestamps of all its parents' seals. Reads and
//! promises of the parents reach up to those.
//!
//! No false alarm: a later leader may replace a seal, so only plans that succeed are judged.

use std::collections::BTreeMap;

use palisade_replication::EntryKind;
use palisade_shard::Shard;
use palisade_wire::{PeerAddress, RangeId};

use super::observation::is_local;

#[derive(Debug, Default)]
pub(crate) struct SealOrder {
    /// The pending children whose seal is below that of a parent on their shard, with that parent.
    too_low: BTreeMap<(PeerAddress, RangeId), RangeId>,
}

impl SealOrder {
    pub(crate) const NAME: &'static str = "children continue above all seals";

    pub(crate) fn check(&mut self, at: PeerAddress, shard: &Shard) -> Result<(), String> {
        let map = shard.range_map();
        let is_pending_child =
            |range: &_| shard.view(*range).is_some_and(|it| is_local(it.term(), true));
        for plan in map.layout().plans() {
            for range in plan.children.iter().map(|it| it.range).filter(is_pending_child) {
                let Some(own) = seal_bits(shard, range) else { continue };
                let parents = plan.parents.iter().map(|it| it.range);
                let higher = parents.filter(|it| seal_bits(shard, *it) > Some(own));
                self.too_low.extend(higher.map(|parent| ((at, range), parent)));
            }
        }
        match self.too_low.iter().find(|((_, range), _)| map.get(*range).is_some()) {
            Some(((at, range), higher)) => Err(format!("{range} at {at} begins below {higher}")),
            None => Ok(()),
        }
    }
}

/// Returns the bits of the timestamp of the seal with which a replica's log ends.
fn seal_bits(shard: &Shard, range: RangeId) -> Option<u64> {
    let view = shard.view(range)?;
    let seal = view.entry(view.last_index()).filter(|entry| entry.kind == EntryKind::Seal)?;
    Some(u64::from_le_bytes(*seal.payload.first_chunk()?))
}
