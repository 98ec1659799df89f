//! The operator who requests compactions while the cluster serves.

use palisade_wire::{ClusterVersion, Operation};

use crate::{Parameters, World, parameters::stream};

/// Requests compactions of random shards in a third of the runs, also with unknown tickets.
#[derive(Debug)]
pub(crate) struct Compactor {
    random: fastrand::Rng,
    next_us: u64,
}

impl Compactor {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        let mut random = stream(parameters.seed, "compactor");
        let compacts = !parameters.faults.is_empty() && random.u8(0..3) == 0;
        Self { random, next_us: if compacts { 0 } else { u64::MAX } }
    }

    /// Sends the next request, if it is due.
    pub(crate) fn act(&mut self, world: &mut World) {
        if world.now_us < self.next_us {
            return;
        }
        self.next_us = world.now_us + self.random.u64(1..1_000_000);
        let shards: Vec<_> = world.shards().map(|(at, _)| at).collect();
        let Some(to) = self.random.choice(shards) else { return };
        // An old program closes the connection.
        if world.nodes[usize::from(to.node.0)].installation.program > ClusterVersion::OLDEST {
            world.send(to, Operation::Compact { ticket: self.random.u64(0..2) * 3 });
        }
    }
}
