//! Raises the cluster version, if the control plane's range is led here: see `upgrade`.

use palisade_clock::Now;
use palisade_control::{ControlCommand, RangeMap};
use palisade_wire::{
    ClusterVersion, NodeId, NodeVersions, Outcome, PeerAddress, RangeId, Rejection,
};

use super::Shard;
use crate::{TestFault, turn::Served};

impl Shard {
    /// Returns the versions of this shard.
    pub fn versions(&self) -> NodeVersions {
        self.upgrade.own()
    }

    /// Returns the version to which the driver should raise the data directory.
    pub fn wanted_directory(&self) -> ClusterVersion {
        self.upgrade.wanted()
    }

    /// Takes in the versions of the node: its data directory durably refuses programs below
    /// `directory`, and one of its shards uses `cluster`. Call it before each turn.
    pub fn set_node_versions(&mut self, directory: ClusterVersion, cluster: ClusterVersion) {
        self.upgrade.directory_raised(directory);
        self.upgrade.learn(cluster);
    }

    /// Begins a finalization for an administrator.
    pub(super) fn finalize(&mut self) -> Result<Served, Rejection> {
        let control = self.replicas.get(&RangeId::CONTROL).ok_or(Rejection::NotHere)?;
        if !control.group.orders_writes() {
            return Err(Rejection::NotServing { hint: control.group.leader() });
        }
        let is_ready = |node| {
            let is_live = self.peers.is_heard(PeerAddress { node, ..self.config.at });
            is_live && self.upgrade.has_same_program(node)
        };
        if !self.whole_map().is_some_and(|map| self.other_nodes(map).all(is_ready)) {
            return Err(Rejection::NotNow);
        }
        self.upgrade.want(ClusterVersion::NEWEST);
        Ok(Served::Done(Outcome::ControlDone))
    }

    /// Follows the version in the control plane's range, and proposes the next one when it is due.
    pub(super) fn advance_finalization(&mut self, now: Now) {
        let Some(control) = self.replicas.get(&RangeId::CONTROL) else { return };
        let Some(state) = control.control_state() else { return };
        self.upgrade.learn(state.version);
        let Some(map) = self.whole_map().filter(|_| control.group.orders_writes()) else { return };
        let waits = !self.config.planted.is(TestFault::FinalizeEarly);
        let others = self.other_nodes(map).filter(|_| waits);
        let Some(version) = self.upgrade.next_version(others) else { return };
        // An entry that is refused now is proposed again.
        self.with_replica(RangeId::CONTROL, now, |replica, turn| {
            let payload = ControlCommand::Finalize(version).to_bytes();
            let _ = replica.group.propose(payload, turn.context());
        });
    }

    /// Returns true if this shard must not learn from a peer that its node was added. No
    /// finalization waits for a node that is added later, so that node raises its directory first.
    pub(super) fn joins_too_early(&self, peer: NodeVersions) -> bool {
        let waits = !self.admission.is_admitted() && !self.config.planted.is(TestFault::JoinEarly);
        waits && peer.directory > self.upgrade.own().directory
    }

    /// Returns the range map after all entries in the log of the control plane's range. `None`
    /// while one is not applied, because it may add a node.
    fn whole_map(&self) -> Option<&RangeMap> {
        let control = self.replicas.get(&RangeId::CONTROL)?;
        let is_applied = control.last_applied() == control.group.last_index();
        control.control_state().filter(|_| is_applied).map(|state| &state.map)
    }

    fn other_nodes<'a>(&self, map: &'a RangeMap) -> impl Iterator<Item = NodeId> + use<'a> {
        let me = self.config.at.node;
        let present = map.nodes().iter().filter(|known| !known.is_removed);
        present.map(|known| known.node).filter(move |node| *node != me)
    }
}
