//! Finds the node whose own clients, such as its listener for SQL, send most requests of a range.

use hashbrown::HashMap;
use palisade_wire::{NodeId, RangeId};

/// The share of the requests that a node must send. Above half, two equal nodes never alternate.
const MIN_PERCENT: u64 = 60;

/// The requests of one interval whose clients run in the process of a node.
#[derive(Debug, Default)]
pub(super) struct ClientNodes(HashMap<(RangeId, NodeId), u64>);

impl ClientNodes {
    pub(super) fn count(&mut self, range: RangeId, node: NodeId) {
        *self.0.entry((range, node)).or_default() += 1;
    }

    /// Returns the ranges that have such a node. `all_requests` include those of other clients.
    pub(super) fn into_main(
        self,
        all_requests: impl Fn(RangeId) -> u64,
    ) -> HashMap<RangeId, NodeId> {
        let is_main = |((range, _), requests): &((RangeId, NodeId), u64)| {
            100 * requests >= MIN_PERCENT * all_requests(*range)
        };
        self.0.into_iter().filter(is_main).map(|(pair, _)| pair).collect()
    }
}
