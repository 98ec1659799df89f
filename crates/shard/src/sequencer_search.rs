//! The search for the replica that sequences the writes of another range.

use palisade_wire::PeerAddress;

/// How many shards were asked for the sequencer of a range. All messages for the range share the
/// counts, so a transaction continues the search where the last one ended it.
#[derive(Debug, Default)]
pub(crate) struct SequencerSearch {
    replicas: usize,
    nodes: usize,
}

impl SequencerSearch {
    /// Returns the next of the range's live replicas in turn, or `None` if there are none.
    pub(crate) fn next_replica(&mut self, live: &[PeerAddress]) -> Option<PeerAddress> {
        next_of(live, &mut self.replicas)
    }

    /// The same for the shards of all live nodes.
    pub(crate) fn next_node(&mut self, live: &[PeerAddress]) -> Option<PeerAddress> {
        next_of(live, &mut self.nodes)
    }
}

fn next_of(candidates: &[PeerAddress], asked: &mut usize) -> Option<PeerAddress> {
    *asked = asked.wrapping_add(1);
    Some(candidates[asked.checked_rem(candidates.len())?])
}
