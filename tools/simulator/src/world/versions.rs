//! The versions of a node after each turn, and the write that raises its directory.

use palisade_wire::{ClusterVersion, NodeId};

use super::{Event, World};
use crate::invariants::{CommitForms, Versions, named};

impl World {
    /// Checks the versions of a shard whose turn has begun, and raises the directory if it wants.
    pub(super) fn follow_versions(&mut self, node: usize, slot: usize) {
        let place = &self.nodes[node].shards[slot];
        let (Some(shard), Some(effects)) = (place.shard(), &place.turn) else { return };
        if self.violation.is_none() && !self.lies.are_told() {
            let directory_of = |NodeId(node)| {
                let node = self.nodes.get(usize::from(node)).filter(|node| !node.lost)?;
                Some(node.installation.directory)
            };
            let versions = &mut self.invariants.versions;
            let checked = versions.check((place.at.node, shard), &effects.appends, directory_of);
            let forms = named(CommitForms::NAME, self.invariants.forms.check_turn(shard, effects));
            self.violation = named(Versions::NAME, checked).and(forms).err();
        }
        let mut installation = self.nodes[node].installation;
        if let Some(to) = installation.take_from(shard) {
            // Some writes take longer than an election or a restart.
            let takes_us = self.random.disk.u64(1..100) << self.random.disk.u32(4..16);
            let life = self.nodes[node].life;
            self.schedule(self.now_us + takes_us, Event::Raised { node, life, to });
        }
        self.nodes[node].installation = installation;
    }

    /// Ends the write of a directory's version. It is lost if the node has crashed meanwhile.
    pub(super) fn directory_raised(&mut self, node: usize, life: u32, to: ClusterVersion) {
        if self.is_for_now(node, life, || Event::Raised { node, life, to }) {
            self.record.line(self.now_us, || format!("n{node} raises its directory to {to}"));
            self.nodes[node].installation.raised(to);
        }
    }
}
