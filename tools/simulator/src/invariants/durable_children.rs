//! A child enters the range map only once all its pending children are durable. Its parents are
//! dropped then.
//!
//! No false alarm: a pending child writes no entry after its seal, and range 0 waits for the
//! durable seals of all nodes.

use std::collections::BTreeMap;

use palisade_map::RangeMap;
use palisade_shard::ReplicaView;
use palisade_wire::{NodeId, PeerAddress, RangeId};

use super::observation::is_local;

#[derive(Debug, Default)]
pub(crate) struct DurableChildren {
    /// The last index of each pending child whose log was not durable after its last turn.
    unsynced: BTreeMap<(PeerAddress, RangeId), u64>,
}

impl DurableChildren {
    pub(crate) const NAME: &'static str = "pending children are durable before they succeed";

    /// Checks a replica of a child against the map of its shard.
    pub(crate) fn check(
        &mut self,
        at: PeerAddress,
        view: &ReplicaView<'_>,
        map: &RangeMap,
    ) -> Result<(), String> {
        let (range, durable_index) = (view.range(), view.durable_index());
        if let Some(index) = self.unsynced.remove(&(at, range))
            && durable_index < index
            && map.get(range).is_some()
        {
            return Err(format!(
                "{range} has begun, and {at} has synced {durable_index} of {index}"
            ));
        }
        if is_local(view.term(), true) && durable_index < view.last_index() {
            self.unsynced.insert((at, range), view.last_index());
        }
        Ok(())
    }

    /// Forgets the pending children of a node that has crashed.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.unsynced.retain(|(at, _), _| at.node != node);
    }
}
