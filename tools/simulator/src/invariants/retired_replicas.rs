//! A retired replica never returns without its term. As an empty voter, it could help an old leader
//! to a majority.
//!
//! No false alarm: if a crash undoes the removal, the replica returns with its durable entries,
//! whose terms are above 0.

use std::collections::BTreeSet;

use palisade_wire::{Mode, NodeId, PeerAddress, RangeId};

use super::observation::Observation;

#[derive(Debug, Default)]
pub(crate) struct RetiredReplicas {
    /// Raft replicas that had durable entries when they retired.
    retired: BTreeSet<(PeerAddress, RangeId)>,
}

impl RetiredReplicas {
    pub(crate) const NAME: &'static str = "a retired replica does not return empty";

    /// Records the last observation of a replica that has retired.
    pub(crate) fn note(&mut self, last: &Observation) {
        if last.mode == Mode::Raft && last.durable_index > 0 {
            self.retired.insert((last.at, last.range));
        }
    }

    /// Forgets the replicas of a node that has lost its logs.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.retired.retain(|(at, _)| at.node != node);
    }

    pub(crate) fn check(&self, seen: &Observation) -> Result<(), String> {
        if seen.term == 0 && self.retired.contains(&(seen.at, seen.range)) {
            return Err(format!("{} is back at {} in term 0", seen.range, seen.at));
        }
        Ok(())
    }
}
