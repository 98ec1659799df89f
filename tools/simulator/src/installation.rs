//! The program of a node, and the version of its directory.
//!
//! An old program is this code behind connections of an older version. It can't start on a raised
//! directory, and nodes with a raised directory refuse it. `tests/released/upgrade.rs` runs the
//! released program itself.

use palisade_shard::{PeerMessage, Shard};
use palisade_wire::ClusterVersion;

/// The versions of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Installation {
    /// The version of the program that runs.
    pub(crate) program: ClusterVersion,
    /// The program of the next start, if the directory allows it.
    pub(crate) next_program: ClusterVersion,
    /// The version of the data directory. It outlasts crashes.
    pub(crate) directory: ClusterVersion,
    /// The newest version that a running shard uses.
    cluster: ClusterVersion,
    /// True while a write of the directory's version is in flight.
    is_raising: bool,
}

impl Installation {
    /// Returns the versions of a node without data, in a cluster that began at `version`.
    pub(crate) fn new(version: ClusterVersion) -> Self {
        let (program, next_program) = (version, version);
        Self { program, next_program, directory: version, cluster: version, is_raising: false }
    }

    /// Begins a process.
    pub(crate) fn start(&mut self) {
        self.program = self.next_program.max(self.directory);
        (self.cluster, self.is_raising) = (ClusterVersion::OLDEST, false);
    }

    /// Passes the versions to a shard, before its turn.
    pub(crate) fn pass_to(&self, shard: &mut Shard) {
        shard.set_node_versions(self.directory, self.cluster);
    }

    /// Takes in the versions of a shard after its turn. Returns a version if its write begins.
    pub(crate) fn take_from(&mut self, shard: &Shard) -> Option<ClusterVersion> {
        self.cluster = self.cluster.max(shard.versions().cluster);
        let begins = !self.is_raising && shard.wanted_directory() > self.directory;
        self.is_raising |= begins;
        begins.then(|| shard.wanted_directory())
    }

    /// Ends the write of the directory's version.
    pub(crate) fn raised(&mut self, to: ClusterVersion) {
        (self.directory, self.is_raising) = (to, false);
    }

    /// Restricts a message to what a connection to another node carries. Returns false if one of
    /// both refuses the other.
    pub(crate) fn connect(&self, other: &Self, message: &mut PeerMessage) -> bool {
        let version = self.program.min(other.program);
        message.restrict_to(version);
        message.versions.iter_mut().for_each(|versions| versions.program = self.program);
        version >= self.directory.max(other.directory)
    }
}
