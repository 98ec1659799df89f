//! Injects faults into a cluster at random times.

use palisade_wire::{Mode, NodeId};

use crate::{
    World,
    cold_rows::ColdRows,
    compactor::Compactor,
    copies::Restorer,
    data_limits::DataLimits,
    feed_owner::FeedOwner,
    node::Node,
    operator::Operator,
    parameters::{FaultKind, Parameters, stream},
    resizer::Resizer,
    splitter::Splitter,
    upgrade::Administrator,
    user_admins::UserAdmins,
};

/// Longest interval between two checks for faults that end.
const CHECK_US: u64 = 100_000;

/// The faults of a run: which, when, and which of them last.
#[derive(Debug)]
pub(crate) struct Faults {
    random: fastrand::Rng,
    kinds: Vec<FaultKind>,
    interval_us: u64,
    length_us: u64,
    next_us: u64,
    operator_interval_us: u64,
    next_change_us: u64,
    /// When the current network fault ends.
    mend_us: u64,
    /// Nodes whose clocks report a larger error bound, and until when.
    unsure: Vec<(usize, u64)>,
    pub(crate) data_limits: DataLimits,
    operator: Operator,
    administrator: Administrator,
    compactor: Compactor,
    restorer: Restorer,
    splitter: Splitter,
    resizer: Resizer,
    pub(crate) cold_rows: ColdRows,
    pub(crate) user_admins: UserAdmins,
    pub(crate) feed_owner: FeedOwner,
}

impl Faults {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        let changes = parameters.faults.contains(&FaultKind::Operator);
        Self {
            random: stream(parameters.seed, "faults"),
            kinds: parameters.faults.clone(),
            interval_us: parameters.fault_interval_us,
            length_us: parameters.fault_length_us,
            next_us: 0,
            operator_interval_us: parameters.operator_interval_us,
            next_change_us: if changes { 0 } else { u64::MAX },
            mend_us: 0,
            unsure: Vec::new(),
            data_limits: DataLimits::draw(parameters),
            operator: Operator::new(parameters),
            administrator: Administrator::new(parameters),
            compactor: Compactor::new(parameters),
            restorer: Restorer::new(parameters),
            splitter: Splitter::new(parameters),
            resizer: Resizer::new(parameters),
            cold_rows: ColdRows::new(parameters),
            user_admins: UserAdmins::new(parameters),
            feed_owner: FeedOwner::new(parameters),
        }
    }

    /// Runs the world for `fault_us`, and injects faults meanwhile.
    pub(crate) fn inject(&mut self, world: &mut World) {
        let end_us = world.parameters.fault_us;
        (0..world.nodes.len()).for_each(|node| world.disturb_time(node));
        while world.now_us < end_us && world.violation.is_none() {
            if world.now_us >= self.next_us {
                self.next_us = world.now_us + self.random.u64(1..=2 * self.interval_us);
                if !self.kinds.is_empty() {
                    let kind = self.kinds[self.random.usize(0..self.kinds.len())];
                    self.inject_one(kind, world);
                }
            }
            if world.now_us >= self.mend_us {
                world.network.mend();
            }
            self.make_sure(world, world.now_us);
            self.data_limits.apply(world);
            if world.now_us >= self.next_change_us {
                self.next_change_us =
                    world.now_us + self.random.u64(1..=2 * self.operator_interval_us);
                self.operator.change_something(world, &mut self.random);
            }
            self.administrator.act(world);
            self.compactor.act(world);
            self.restorer.act(world, Self::may_lose);
            self.splitter.act(world);
            self.resizer.act(world);
            self.cold_rows.act(world);
            self.user_admins.act(world);
            self.feed_owner.act(world);
            world.look_whether_all_have_met();
            let next_us = self.next_us.min(self.next_change_us);
            world.run_until((world.now_us + CHECK_US).min(next_us).min(end_us));
        }
    }

    fn inject_one(&mut self, kind: FaultKind, world: &mut World) {
        let node = self.random.usize(0..world.nodes.len());
        let length_us = self.random.u64(1_000..=2 * self.length_us);
        world.record.line(world.now_us, || format!("fault: {kind:?} at n{node}, {length_us} us"));
        let until_us = world.now_us + length_us;
        match kind {
            FaultKind::Crash => {
                world.crash(node);
                if self.random.bool() {
                    world.nodes[node].clock.reboot(&mut world.random.clock);
                }
                world.start_in(node, length_us);
            }
            FaultKind::PlannedStop => world.drain(node, length_us),
            FaultKind::PowerLoss => {
                // Only a quarter of its share: other faults have no effect until nodes restart.
                if self.random.u8(0..4) == 0 {
                    for node in 0..world.nodes.len() {
                        world.crash(node);
                        world.disturb_time(node);
                        world.start_in(node, self.random.u64(1_000..=self.length_us));
                    }
                }
            }
            FaultKind::Pause => {
                world.nodes[node].paused_until_us = until_us;
                if world.parameters.suspends {
                    world.nodes[node].clock.suspend(world.now_us, length_us);
                }
            }
            FaultKind::Partition => {
                let (one, other) = self.halves(world);
                world.network.part(&one, &other);
                self.mend_us = until_us;
            }
            FaultKind::OneWay => {
                let other = self.random.usize(0..world.nodes.len());
                world.network.cut(world.nodes[node].id, world.nodes[other].id);
                self.mend_us = until_us;
            }
            FaultKind::Bridge => {
                let (mut one, mut other) = self.halves(world);
                let bridge = world.nodes[node].id;
                one.retain(|id| *id != bridge);
                other.retain(|id| *id != bridge);
                world.network.part(&one, &other);
                self.mend_us = until_us;
            }
            FaultKind::Silence => {
                // About as long as a promise lasts, so that leases and elections race closely.
                let others: Vec<_> = world.nodes.iter().map(|node| node.id).collect();
                let from = world.nodes[node].id;
                others.into_iter().for_each(|to| world.network.cut(from, to));
                self.mend_us = world.now_us + self.random.u64(150_000..450_000);
            }
            FaultKind::SlowLink => {
                let (node, by_us) = (node as u16, self.random.u64(1_000..40_000));
                match self.random.u16(0..2 * world.nodes.len() as u16) {
                    other if usize::from(other) < world.nodes.len() => {
                        world.slow_link(node, other, by_us);
                    }
                    _ => world.slow_network(node, by_us),
                }
                self.mend_us = until_us;
            }
            FaultKind::CutClients => {
                world.network.cut_clients(world.nodes[node].id, self.random.bool());
                self.mend_us = until_us;
            }
            FaultKind::SlowDisk => world.nodes[node].slow_disk_until_us = until_us,
            FaultKind::FullDisk => world.nodes[node].full_disk_until_us = until_us,
            FaultKind::FailedSync => world.nodes[node].failing_disk = true,
            FaultKind::ClockJump => {
                world.nodes[node].clock.jump(&mut world.random.clock);
                world.disturb_time(node);
            }
            FaultKind::UnsureClock => {
                let times = self.random.u64(2..12);
                world.nodes[node].clock.become_unsure(times, &mut world.random.clock);
                self.unsure.push((node, until_us));
            }
            FaultKind::BitFlip => self.damage(node, world),
            FaultKind::Wipe => self.wipe(node, world),
            // The operator has its own interval.
            FaultKind::Operator => {}
        }
    }

    /// Restores the normal error bound of clocks whose fault ends at `until_us` or earlier.
    pub(crate) fn make_sure(&mut self, world: &mut World, until_us: u64) {
        for (node, _) in self.unsure.extract_if(.., |(_, us)| *us <= until_us) {
            world.nodes[node].clock.become_unsure(1, &mut world.random.clock);
        }
    }

    fn halves(&mut self, world: &World) -> (Vec<NodeId>, Vec<NodeId>) {
        let ids = world.nodes.iter().map(|node| node.id);
        ids.partition(|_| self.random.bool())
    }

    /// Returns true if a node may be lost for good: at most one in a run, because Palisade does not
    /// promise to survive more, and none before all nodes have met. The node must not be the only
    /// member of a chain.
    fn may_lose(node: usize, world: &World) -> bool {
        let is_well =
            |node: &Node| node.running && !node.lost && !node.damaged && !node.has_damaged_table;
        let all_well = world.nodes.iter().all(is_well);
        let last_copies = world.latest_ranges().ranges().iter().any(|descriptor| {
            let mut copies = descriptor.full_copies().iter();
            descriptor.mode == Mode::Chain && copies.all(|copy| usize::from(copy.node.0) == node)
        });
        world.have_met() && world.nodes.len() >= 3 && all_well && !last_copies
    }

    fn damage(&mut self, node: usize, world: &mut World) {
        if !Self::may_lose(node, world) {
            return;
        }
        let slot = self.random.usize(0..world.nodes[node].shards.len());
        let place = &mut world.nodes[node].shards[slot];
        let random = &mut world.random.disk;
        if random.bool()
            && let Some(runtime) = &mut place.runtime
            && runtime.tables_mut().damage_one(random)
        {
            // The rows are replaced by those of another replica.
            world.nodes[node].has_damaged_table = true;
            return;
        }
        world.crash(node);
        let place = &mut world.nodes[node].shards[slot];
        world.nodes[node].damaged = place.crashed.flip_bit(&mut world.random.disk);
        world.start(node);
        if world.nodes[node].lost {
            world.invariants.after_loss(world.nodes[node].id);
        }
    }

    fn wipe(&mut self, node: usize, world: &mut World) {
        if !Self::may_lose(node, world) {
            return;
        }
        world.crash(node);
        world.wipe(node);
        world.start(node);
        if self.random.bool() {
            // The promises in the lost logs matter most while another node is down as well.
            let other = self.random.usize(0..world.nodes.len());
            if other != node {
                world.crash(other);
                world.start_in(other, self.random.u64(500_000..5_000_000));
            }
        }
    }
}
