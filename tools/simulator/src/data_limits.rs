//! The data limits of the nodes, which the rows of a run reach.

use crate::{FaultKind, Parameters, World, parameters::stream};

/// The limit of each node, in slots for each shard. Empty in a run without limits.
#[derive(Debug)]
pub(crate) struct DataLimits(Vec<u32>);

impl DataLimits {
    /// Gives limits to a quarter of the runs with full disks. In half of those, the nodes differ.
    pub(crate) fn draw(parameters: &Parameters) -> Self {
        let mut random = stream(parameters.seed, "data limits");
        if !parameters.faults.contains(&FaultKind::FullDisk) || random.u8(0..4) > 0 {
            return Self(Vec::new());
        }
        let (slots, doublings) = (random.u32(2..24), if random.bool() { 0 } else { 4 });
        Self((0..parameters.nodes).map(|_| slots << random.u32(0..=doublings)).collect())
    }

    /// Sets the limits at the nodes that run. A start ends a node's limit.
    pub(crate) fn apply(&self, world: &mut World) {
        for (node, slots) in self.0.iter().enumerate() {
            world.limit_data(node, *slots);
        }
    }

    /// Raises all limits for good, as an operator would.
    pub(crate) fn lift(&mut self, world: &mut World) {
        self.0.fill(u32::MAX);
        self.apply(world);
    }
}
