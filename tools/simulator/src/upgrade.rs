//! Rolling upgrades: the programs of the nodes, their directories, and the administrator.
//!
//! An old program is this code behind connections of the oldest version. It can't start on a raised
//! directory, and nodes with a raised directory refuse it. `tests/released/upgrade.rs` runs the
//! released program itself.

use palisade_shard::{PeerMessage, Shard};
use palisade_wire::{ClusterVersion, Operation, RangeId};

use crate::{Parameters, World, node::Node, parameters::stream};

/// The versions of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Installation {
    /// The version of the program that runs.
    pub(crate) program: ClusterVersion,
    /// The program of the next start, if the directory allows it.
    next_program: ClusterVersion,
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
        version >= self.directory.max(other.directory)
    }
}

/// Replaces programs, puts them back, and finalizes, at random times and also too early.
#[derive(Debug)]
pub(crate) struct Administrator {
    random: fastrand::Rng,
    next_us: u64,
}

impl Administrator {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        let mut random = stream(parameters.seed, "administrator");
        let upgrades = parameters.first_version < ClusterVersion::NEWEST;
        let next_us = if upgrades { random.u64(0..=parameters.fault_us / 2) } else { u64::MAX };
        Self { random, next_us }
    }

    /// Takes the next step, if it is due.
    pub(crate) fn act(&mut self, world: &mut World) {
        if world.now_us < self.next_us {
            return;
        }
        self.next_us = world.now_us + self.random.u64(1..1_500_000);
        let any = self.random.usize(0..world.nodes.len());
        let old = world.nodes.iter().position(is_old);
        match (self.random.u8(0..8), old) {
            (0, _) => world.replace_program(any, world.parameters.first_version),
            (1..6, Some(node)) => world.replace_program(node, ClusterVersion::NEWEST),
            _ => {
                // An old program closes the connection.
                let is_new = |node: u16| !is_old(&world.nodes[usize::from(node)]);
                if let Some(to) = world.leader(RangeId::CONTROL).filter(|to| is_new(to.node.0)) {
                    world.send(to, Operation::Finalize);
                }
            }
        }
    }

    /// Replaces the old programs if a finalization has begun: the other nodes refuse them. Returns
    /// a shard that does not use the new version yet, if all nodes can.
    pub(crate) fn complete(world: &mut World) -> Option<String> {
        let is_raised = |node: &Node| node.installation.directory > world.parameters.first_version;
        let has_begun = world.nodes.iter().any(is_raised);
        for node in 0..world.nodes.len() {
            if has_begun && is_old(&world.nodes[node]) {
                world.replace_program(node, ClusterVersion::NEWEST);
            }
        }
        if !has_begun || world.nodes.iter().any(|node| node.lost) {
            return None;
        }
        let mut members = world.shards().filter(|(_, shard)| shard.is_admitted());
        let (at, shard) = members.find(|(_, it)| it.versions().cluster < ClusterVersion::NEWEST)?;
        Some(format!("{at} does not complete the finalization: {:?}", shard.versions()))
    }
}

fn is_old(node: &Node) -> bool {
    node.installation.program < ClusterVersion::NEWEST
}

impl World {
    /// Stops a node as planned, and starts it with the program of a version. If its directory
    /// refuses that by then, the node starts with the newer program.
    pub fn replace_program(&mut self, node: usize, version: ClusterVersion) {
        self.record.line(self.now_us, || format!("n{node} gets a program of version {version}"));
        self.nodes[node].installation.next_program = version;
        self.drain(node, 50_000);
    }

    /// Returns the version of a node's data directory.
    pub fn directory_version(&self, node: usize) -> ClusterVersion {
        self.nodes[node].installation.directory
    }
}
