//! At most one range sequences a key. Once a range has had a leader or head, no range with a lower
//! id and a common key commits another command, or holds a lease.
//!
//! No false alarm: children begin after every member of their parents has applied all
//! commands, and holds the seal. A sealed replica may still lead, but it has no lease.

use std::collections::BTreeMap;

use palisade_replication::EntryKind;
use palisade_shard::ReplicaView;
use palisade_wire::{PeerAddress, RangeId, Span};

#[derive(Debug, Default)]
pub(crate) struct OneRangePerKey {
    /// The bounds of the ranges that have had a leader or head.
    begun: BTreeMap<RangeId, Span>,
    /// For each of them that has lost keys, a range that took some.
    children: BTreeMap<RangeId, RangeId>,
    /// The highest commit index of each range.
    commit_indexes: BTreeMap<RangeId, u64>,
}

impl OneRangePerKey {
    pub(crate) const NAME: &'static str = "at most one range sequences a key";

    /// Records that a range has a leader or head.
    pub(crate) fn note(&mut self, range: RangeId, bounds: impl FnOnce() -> Span) {
        if range == RangeId::CONTROL || self.begun.contains_key(&range) {
            return;
        }
        let bounds = bounds();
        let overlaps = |other: &Span| other.within(&bounds.begin, bounds.end.as_deref()).is_some();
        for (other, _) in self.begun.iter().filter(|(_, other)| overlaps(other)) {
            self.children.entry(range.min(*other)).or_insert(range.max(*other));
        }
        self.begun.insert(range, bounds);
    }

    /// Checks the entries that a replica is the first to commit.
    pub(crate) fn check_commits(
        &mut self,
        at: PeerAddress,
        view: &ReplicaView<'_>,
    ) -> Result<(), String> {
        let known = self.commit_indexes.entry(view.range()).or_insert(view.commit_index());
        let mut entries = (*known + 1..=view.commit_index()).filter_map(|index| view.entry(index));
        *known = view.commit_index().max(*known);
        if entries.any(|entry| entry.kind == EntryKind::Command) {
            self.check(view.range(), at, "commits a command")?;
        }
        Ok(())
    }

    /// Checks a replica that does what only the range of its keys may do.
    pub(crate) fn check(&self, range: RangeId, at: PeerAddress, act: &str) -> Result<(), String> {
        match self.children.get(&range) {
            Some(child) => Err(format!("{range}: {at} {act} after {child} has begun")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::observation::*, *};

    #[test]
    fn range_that_acts_after_its_child_is_detected() {
        let mut invariant = OneRangePerKey::default();
        for (range, begin, end) in [(1, "a", "m"), (3, "f", "m"), (2, "m", "z")] {
            invariant.note(RangeId(range), || Span { begin: begin.into(), end: Some(end.into()) });
        }
        let at = observed(0, Log::new()).at;
        let may_act = [1, 2, 3].map(|range| invariant.check(RangeId(range), at, "acts").is_ok());
        assert_eq!(may_act, [false, true, true]);
    }
}
