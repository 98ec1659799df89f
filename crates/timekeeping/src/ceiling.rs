//! The ceiling up to which a node may hand out timestamps.
//!
//! A ceiling counts once two nodes have it on disk: a cold start may lack any one node.

use palisade_wire::NodeId;

/// The highest ceiling that two nodes have recorded.
#[derive(Debug, Default)]
pub(crate) struct Ceiling {
    /// The highest one that any node has recorded, and that node.
    highest: Option<(u64, NodeId)>,
    /// Never decreases.
    safe_us: u64,
}

impl Ceiling {
    /// Takes in that a node has a ceiling on its disk.
    pub(crate) fn recorded(&mut self, node: NodeId, ceiling_us: u64) {
        if let Some((highest_us, other)) = self.highest
            && other != node
        {
            self.accept(ceiling_us.min(highest_us));
        }
        self.highest = self.highest.max(Some((ceiling_us, node)));
    }

    /// Lets a ceiling count without a second copy.
    pub(crate) fn accept(&mut self, ceiling_us: u64) {
        self.safe_us = self.safe_us.max(ceiling_us);
    }

    pub(crate) fn safe_us(&self) -> u64 {
        self.safe_us
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ceiling_counts_once_two_nodes_have_recorded_it() {
        let mut ceiling = Ceiling::default();
        for (node, recorded_us, safe_us) in [(0, 5, 0), (0, 9, 0), (1, 7, 7), (2, 12, 9), (1, 3, 9)]
        {
            ceiling.recorded(NodeId(node), recorded_us);
            assert_eq!(ceiling.safe_us(), safe_us);
        }
    }
}
