//! The administrator who upgrades a cluster while it serves.

use palisade_wire::{ClusterVersion, Operation, RangeId};

use crate::{Parameters, World, node::Node, parameters::stream};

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
