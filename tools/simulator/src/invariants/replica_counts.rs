//! In a cluster at rest, each range has the number of replicas that is set for its keys.
//!
//! The numbers are derived here a second time, without the rules of the control plane. No
//! node may be lost.

use palisade_map::{RangeDescriptor, RangeMap, ReplicaCount, ReplicaSettings};
use palisade_wire::RangeId;

pub(crate) struct ReplicaCounts;

impl ReplicaCounts {
    pub(crate) const NAME: &str = "ranges have the replicas that are set";

    pub(crate) fn check(map: &RangeMap) -> Result<(), String> {
        let Some(settings) = map.layout().replicas() else { return Ok(()) };
        let mut bounds = settings.spans().flat_map(|(it, _)| it.end.into_iter().chain([it.begin]));
        if let Some(key) = bounds.find(|key| map.find(key).start != *key) {
            return Err(format!("{} crosses the bound {key:?} of a span", map.find(&key).range));
        }
        let nodes = map.nodes().iter().filter(|known| !known.is_drained).count();
        let has_seven =
            map.ranges()[1..].iter().any(|known| setting_of(known, settings) == Some(7));
        for known in map.ranges() {
            let set = match known.range {
                RangeId::CONTROL if nodes >= 7 && has_seven => 7,
                RangeId::CONTROL if nodes >= 5 => 5,
                RangeId::CONTROL => 3,
                _ => match setting_of(known, settings) {
                    Some(set) => set,
                    None => continue,
                },
            };
            let most = set.min(nodes.max(3));
            // A learner may occupy the node for which a range would change its shard.
            let is_stranded =
                map.founder_shards().is_some() && !known.placement.learners.is_empty();
            // Three replicas of range 0 may survive the loss of a zone, where more would not.
            let has_zones = map.nodes().iter().any(|known| !known.zone.is_empty());
            let least = if known.range == RangeId::CONTROL && has_zones { 3 } else { most };
            let allowed = if nodes < 3 || is_stranded { 1 } else { least }..=most;
            let counts = [known.full_copies(), &known.members, &known.placement.replicas];
            if known.is_moving || !counts.iter().all(|it| allowed.contains(&it.len())) {
                return Err(format!("{allowed:?} replicas are due on {nodes} nodes: {known:?}"));
            }
        }
        Ok(())
    }
}

fn setting_of(known: &RangeDescriptor, settings: &ReplicaSettings) -> Option<usize> {
    let own = settings.spans().find(|(span, _)| span.holds(&known.start));
    own.map(|(_, count)| count).or(settings.cluster()).map(ReplicaCount::get)
}
