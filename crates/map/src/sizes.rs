//! Which nodes have a shard number. See `docs/design/sizes.md`.

use palisade_wire::{NodeId, PeerAddress};

use crate::{InvalidChange, NodeAddress, NodeDescriptor, NodeSize, RangeMap, Topology};

impl RangeMap {
    /// Returns the number of shards of the founders, or `None` while all nodes have that number.
    pub fn founder_shards(&self) -> Option<u16> {
        self.nodes().iter().find_map(NodeDescriptor::size).map(|size| size.founder_shards)
    }

    /// Returns the number of a node's shards, or `None` while all nodes have the same.
    pub fn shards_of(&self, node: NodeId) -> Option<u16> {
        let size = self.node(node).and_then(NodeDescriptor::size);
        size.map(|size| size.shards).or_else(|| self.founder_shards())
    }

    /// Returns true if the nodes differ in size, and this one is too small to have the shard.
    pub fn lacks_shard(&self, at: PeerAddress) -> bool {
        at.shard.0 > 0 && self.shards_of(at.node).is_some_and(|count| count <= at.shard.0)
    }

    /// Fails if a node lacks one of these shards.
    pub(crate) fn check_shards(
        &self,
        mut shards: impl Iterator<Item = PeerAddress>,
    ) -> Result<(), InvalidChange> {
        if shards.any(|at| self.lacks_shard(at)) { Err(InvalidChange::NoSuchShard) } else { Ok(()) }
    }

    /// Returns the size to record for a node that is added, or added again.
    pub(crate) fn size_for(
        &self,
        node: NodeId,
        requested: Option<NodeSize>,
    ) -> Result<Option<NodeSize>, InvalidChange> {
        let differs = |size: &NodeSize| size.shards != size.founder_shards;
        let Some(known) = self.node(node).map(NodeDescriptor::size) else {
            let usual = |shards| NodeSize { shards, founder_shards: shards };
            return Ok(requested.filter(differs).or(self.founder_shards().map(usual)));
        };
        match requested {
            None => Ok(known),
            Some(_) if requested.filter(differs) == known.filter(differs) => Ok(known),
            // With the founders' number, the node may have been admitted by other registrars.
            Some(size) if differs(&size) && !self.ranges().iter().any(|it| it.is_on(node)) => {
                Ok(requested)
            }
            Some(_) => Err(InvalidChange::FixedSize),
        }
    }
}

impl Topology {
    /// Returns the number of shards with which the cluster was created.
    pub fn founder_shards(&self) -> u16 {
        let of_member = || self.members().next().map(NodeAddress::shards);
        self.ranges.founder_shards().or_else(of_member).unwrap_or(1)
    }
}
