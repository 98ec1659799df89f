//! A recovery from a lost majority may drop only the committed entries that no survivor holds.
//!
//! The other invariants then check that all further entries are kept.

use palisade_wire::{NodeId, RangeId};

use super::{
    Invariants, OneRangePerKey,
    observation::{Observation, agree},
};

impl Invariants {
    /// Stops to check a node that is lost: if it runs again, it continues a history of its own.
    pub(crate) fn fence(&mut self, node: NodeId) {
        self.after_loss(node);
        self.fenced.insert(node);
        self.policies.forget_trusted();
        // A range may continue if its children have begun only on lost nodes.
        self.owners = OneRangePerKey::default();
    }

    /// Forgets the committed entries of a range that no survivor holds. Returns true if there are
    /// any. A log of an earlier term than another counts as far as it is known to be committed.
    pub(crate) fn forget_lost_entries(&mut self, range: RangeId) -> bool {
        let committed = self.committed.entry(range).or_default();
        let survivors = self.seen.entry(range).or_default().values();
        let last_term = |seen: &Observation| seen.log.mark(seen.log.last()).map(|(term, _)| term);
        let latest = survivors.clone().filter_map(last_term).max();
        let held_index = |seen: &Observation| {
            let later = committed.range(seen.commit_index + 1..);
            let held = later.take_while(|(index, (mark, _))| {
                let is_held = seen.log.mark(**index).is_some_and(|held| agree(held, *mark));
                is_held && last_term(seen) == latest
            });
            held.last().map_or(seen.commit_index, |(index, _)| *index)
        };
        let kept_index = survivors.map(held_index).max().unwrap_or(0);
        self.state_machines.forget_after(range, kept_index);
        !committed.split_off(&(kept_index + 1)).is_empty()
    }
}
