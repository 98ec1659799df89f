//! Without faults every plan ends, and leaves no retired replica, no pending child and no slot
//! behind.
//!
//! No false alarm: this must hold only at some time before the cluster's deadline to heal.

use palisade_map::RangeMap;
use palisade_shard::Shard;
use palisade_wire::PeerAddress;

#[derive(Debug)]
pub(crate) struct Leftovers;

impl Leftovers {
    pub(crate) const NAME: &'static str = "plans end and leave nothing behind";

    /// Checks a shard against the latest range map.
    pub(crate) fn check(at: PeerAddress, shard: &Shard, map: &RangeMap) -> Result<(), String> {
        if let Some(plan) = map.layout().plans().first() {
            return Err(format!("{plan:?} does not end"));
        }
        if let Some(descriptor) = map.ranges().iter().find(|it| it.is_switching) {
            return Err(format!("{} does not resume", descriptor.range));
        }
        for view in shard.views() {
            let range = view.range();
            let descriptor =
                map.get(range).ok_or_else(|| format!("{at} keeps the retired {range}"))?;
            if view.is_pending_child() && descriptor.members.contains(&at) {
                return Err(format!("{range} is still a pending child at {at}"));
            }
        }
        let leaked = shard.unlisted_slot();
        leaked.map_or(Ok(()), |slot| Err(format!("{at} holds slot {slot}, which no range lists")))
    }
}
