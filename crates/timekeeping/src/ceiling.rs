//! The ceiling up to which a node may hand out timestamps.
//!
//! A ceiling counts once every cold start has a node with it on disk. Two nodes must have it,
//! because a start may lack any one. From cluster version 21 on, a majority of the voters of range
//! 0 must have it too, because a start may lack all other nodes.

use std::collections::BTreeMap;

use palisade_wire::NodeId;

/// The ceilings that the nodes have recorded.
#[derive(Debug, Default)]
pub(crate) struct Ceiling {
    recorded_us: BTreeMap<NodeId, u64>,
    /// A majority of each set must record a ceiling. Both are empty if any two nodes will do.
    voters: [Vec<NodeId>; 2],
    /// Never decreases.
    safe_us: u64,
}

impl Ceiling {
    /// Takes in that a node has a ceiling on its disk.
    pub(crate) fn recorded(&mut self, node: NodeId, ceiling_us: u64) {
        let known_us = self.recorded_us.entry(node).or_default();
        if ceiling_us > *known_us {
            *known_us = ceiling_us;
            self.count();
        }
    }

    /// Requires a majority of both sets for each higher ceiling.
    pub(crate) fn set_voters(&mut self, voters: [Vec<NodeId>; 2]) {
        if voters != self.voters {
            self.voters = voters;
            self.count();
        }
    }

    /// Lets a ceiling count that needs no second copy, or that a peer has counted.
    pub(crate) fn accept(&mut self, ceiling_us: u64) {
        self.safe_us = self.safe_us.max(ceiling_us);
    }

    pub(crate) fn safe_us(&self) -> u64 {
        self.safe_us
    }

    fn count(&mut self) {
        let mut ceiling_us = self.held_by(2, |_| true);
        for voters in self.voters.iter().filter(|voters| !voters.is_empty()) {
            let majority = voters.len() / 2 + 1;
            ceiling_us = ceiling_us.min(self.held_by(majority, |node| voters.contains(node)));
        }
        self.accept(ceiling_us);
    }

    /// Returns the highest ceiling that `copies` of the selected nodes have recorded.
    fn held_by(&self, copies: usize, is_selected: impl Fn(&NodeId) -> bool) -> u64 {
        let selected = self.recorded_us.iter().filter(|(node, _)| is_selected(node));
        let mut ceilings_us: Vec<_> = selected.map(|(_, ceiling_us)| *ceiling_us).collect();
        ceilings_us.sort_unstable();
        ceilings_us.into_iter().nth_back(copies - 1).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_counts(mut ceiling: Ceiling, steps: &[(u16, u64, u64)]) {
        for &(node, recorded_us, safe_us) in steps {
            ceiling.recorded(NodeId(node), recorded_us);
            assert_eq!(ceiling.safe_us(), safe_us);
        }
    }

    #[test]
    fn ceiling_counts_once_two_nodes_have_recorded_it() {
        let steps = [(0, 5, 0), (0, 9, 0), (1, 7, 7), (2, 12, 9), (1, 3, 9)];
        assert_counts(Ceiling::default(), &steps);
    }

    #[test]
    fn ceiling_counts_once_most_voters_have_recorded_it() {
        let mut ceiling = Ceiling::default();
        ceiling.set_voters([[0, 1, 2]; 2].map(|voters| voters.map(NodeId).into()));
        assert_counts(ceiling, &[(3, 9, 0), (4, 9, 0), (0, 8, 0), (2, 5, 5), (1, 12, 8)]);
    }

    #[test]
    fn ceiling_needs_the_old_and_the_new_voters_while_range_0_moves() {
        let mut ceiling = Ceiling::default();
        ceiling.set_voters([[0, 1, 2], [1, 2, 3]].map(|voters| voters.map(NodeId).into()));
        assert_counts(ceiling, &[(0, 9, 0), (1, 9, 0), (3, 7, 7)]);
    }
}
