//! Raises the cluster version, if the control plane's range is led here: see `upgrade`.

use palisade_control::ControlCommand;
use palisade_map::RangeMap;
use palisade_wire::{
    ClusterVersion, NodeId, NodeVersions, Outcome, PeerAddress, RangeId, Rejection,
};

use super::Cluster;
use crate::{TestFault, replicas::Replicas, turn::Served};

impl Cluster {
    /// Returns the versions of this shard.
    pub(crate) fn versions(&self) -> NodeVersions {
        self.upgrade.own()
    }

    /// Returns the version to which the driver should raise the data directory.
    pub(crate) fn wanted_directory(&self) -> ClusterVersion {
        self.upgrade.wanted()
    }

    /// Takes in the versions of the node: its data directory durably refuses programs below
    /// `directory`, and one of its shards uses `cluster`. Call it before each turn.
    pub(crate) fn set_node_versions(&mut self, directory: ClusterVersion, cluster: ClusterVersion) {
        self.upgrade.directory_raised(directory);
        self.upgrade.learn(cluster);
    }

    /// Begins a finalization for an administrator.
    pub(crate) fn finalize(&mut self, replicas: &Replicas) -> Result<Served, Rejection> {
        let control = replicas.get(RangeId::CONTROL).ok_or(Rejection::NotHere)?;
        if !control.group.orders_writes() {
            return Err(Rejection::NotServing { hint: control.group.leader() });
        }
        let is_ready = |node| {
            let is_live = self.peers.is_heard(PeerAddress { node, ..self.me });
            is_live && self.upgrade.has_same_program(node)
        };
        if !whole_map(replicas).is_some_and(|map| self.other_nodes(map).all(is_ready)) {
            return Err(Rejection::NotNow);
        }
        self.upgrade.want(ClusterVersion::NEWEST);
        Ok(Served::Done(Outcome::ControlDone))
    }

    /// Follows the version in the control plane's range. Returns the command that raises it, when
    /// that is due. A command that the group refuses is returned again.
    pub(crate) fn advance_finalization(&mut self, replicas: &Replicas) -> Option<ControlCommand> {
        let control = replicas.get(RangeId::CONTROL)?;
        self.upgrade.learn(control.control_state()?.version);
        let map = whole_map(replicas).filter(|_| control.group.orders_writes())?;
        let waits = !self.planted.is(TestFault::FinalizeEarly);
        let others = self.other_nodes(map).filter(|_| waits);
        self.upgrade.next_version(others).map(ControlCommand::Finalize)
    }

    /// Returns true if this shard must not learn from a peer that its node was added. No
    /// finalization waits for a node that is added later, so that node raises its directory first.
    pub(super) fn joins_too_early(&self, peer: NodeVersions) -> bool {
        let waits = !self.registration.is_admitted() && !self.planted.is(TestFault::JoinEarly);
        waits && peer.directory > self.upgrade.own().directory
    }

    fn other_nodes<'a>(&self, map: &'a RangeMap) -> impl Iterator<Item = NodeId> + use<'a> {
        let me = self.me.node;
        let present = map.nodes().iter().filter(|known| !known.is_removed);
        present.map(|known| known.node).filter(move |node| *node != me)
    }
}

/// Returns the range map after all entries in the log of the control plane's range. `None`
/// while one is not applied, because it may add a node.
fn whole_map(replicas: &Replicas) -> Option<&RangeMap> {
    let control = replicas.get(RangeId::CONTROL)?;
    let is_applied = control.last_applied() == control.group.last_index();
    control.control_state().filter(|_| is_applied).map(|state| &state.map)
}
