//! The cluster version as a shard knows it, and the shard's part in raising it.
//!
//! ```text
//! request ── the leader of range 0 ── its heartbeats ── all directories ── entry in ── heartbeats
//!            raises its directory     raise the others  are raised         range 0     spread it
//! ```
//!
//! Invariants:
//! - An entry raises the cluster version only after the directory of every node in the range map
//!   refuses older programs. So an older program never finds a record that it would skip.
//! - A node that is added later takes part only after its directory was raised.
//! - A shard uses a version only after its own directory was raised to it.
//! - Only a request of an administrator raises the first directory. Any later leader completes the
//!   finalization, because the raised directories record the request.
//!
//! The driver raises the directory, and shares both versions among the shards of its node.

use std::collections::BTreeMap;

use palisade_wal::NEWEST_FORMAT;
use palisade_wire::{ClusterVersion, NodeId, NodeVersions, VERSIONS};

const _: () = assert!(VERSIONS[VERSIONS.len() - 1].data_format == NEWEST_FORMAT);

/// The versions of a shard and of its peers.
#[derive(Debug)]
pub(crate) struct Upgrade {
    own: NodeVersions,
    /// The version to which the driver should raise the directory.
    wanted: ClusterVersion,
    /// The versions in the last heartbeat of each peer.
    peers: BTreeMap<NodeId, NodeVersions>,
}

impl Upgrade {
    /// Begins with the version that the shard's log has recorded.
    pub(crate) fn new(recorded: ClusterVersion) -> Self {
        let program = ClusterVersion::NEWEST;
        let own = NodeVersions { program, directory: recorded, cluster: recorded };
        Self { own, wanted: recorded, peers: BTreeMap::new() }
    }

    pub(crate) fn own(&self) -> NodeVersions {
        self.own
    }

    pub(crate) fn wanted(&self) -> ClusterVersion {
        self.wanted
    }

    /// Records that the directory durably refuses programs below a version.
    pub(crate) fn directory_raised(&mut self, to: ClusterVersion) {
        self.own.directory = self.own.directory.max(to);
        self.wanted = self.wanted.max(to);
    }

    /// Uses a version that range 0 has committed, as far as the directory allows. The version must
    /// be passed again after the directory was raised.
    pub(crate) fn learn(&mut self, committed: ClusterVersion) {
        self.want(committed);
        self.own.cluster = self.own.cluster.max(committed.min(self.own.directory));
    }

    /// Requests that the directory is raised.
    pub(crate) fn want(&mut self, version: ClusterVersion) {
        self.wanted = self.wanted.max(version.min(self.own.program));
    }

    /// Takes in the versions in a peer's heartbeat.
    pub(crate) fn receive(&mut self, from: NodeId, versions: NodeVersions) {
        self.peers.insert(from, versions);
        self.want(versions.directory);
        self.learn(versions.cluster);
    }

    /// Returns true if a peer runs a program of the same version as this one.
    pub(crate) fn has_same_program(&self, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|known| known.program == self.own.program)
    }

    /// Returns the version to propose once this node and all `others` have raised their
    /// directories. `None` until then, and if it is in use.
    pub(crate) fn next_version(
        &self,
        others: impl Iterator<Item = NodeId>,
    ) -> Option<ClusterVersion> {
        if self.own.directory == self.own.cluster {
            return None;
        }
        let of = |node| self.peers.get(&node).unwrap_or(&NodeVersions::OLDEST).directory;
        let oldest = others.map(of).fold(self.own.directory, ClusterVersion::min);
        (oldest > self.own.cluster).then_some(oldest)
    }
}
