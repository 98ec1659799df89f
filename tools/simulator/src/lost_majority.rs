//! A cluster loses any nodes for good amid other faults, and is recovered.
//!
//! ```text
//! faults ── loss ── attempts, with crashes ── clients work ── old nodes return ── healed cluster
//! ```
//!
//! If no range may lose a write, the clients' histories are checked across the recovery. Otherwise
//! they are checked from the recovery on.

use std::collections::BTreeSet;

use palisade_control::{
    Inventory, Loss, RECOVERY_PAUSE_US, RangePlan, Recovery, RecoveryCall, RecoveryError,
    RecoveryPlan, RecoveryRequest,
};
use palisade_map::{REPLICAS, RangeDescriptor};
use palisade_replication::Planted;
use palisade_shard::TestFault;
use palisade_wire::{ClusterVersion, NodeId, Operation, Outcome, PeerAddress, RangeId, Span};

use crate::{
    FaultKind, Parameters, Trace, Violation, World,
    faults::Faults,
    invariants::named,
    panics::catch_panic,
    parameters::stream,
    run::{await_policy, heal},
};

const SECOND_US: u64 = 1_000_000;

/// Attempts that may be interrupted, and all attempts.
const INTERRUPTED_ATTEMPTS: usize = 4;
const MAX_ATTEMPTS: usize = 40;

/// Rounds after which an attempt is given up.
const MAX_ROUNDS: usize = 100;

const ENDS: &str = "a recovery ends";
const FENCE: &str = "lost nodes stay fenced";
const REPLICAS_RETURN: &str = "recovered ranges regain their replicas";

/// What a run with a recovery has covered.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecoverySummary {
    /// True if committed entries were lost.
    pub has_lost_entries: bool,
    /// True if a range with keys had no surviving replica.
    pub has_empty_range: bool,
    /// True if a range was moving or changing its mode.
    pub was_changing: bool,
    /// True if a split or merge was in progress.
    pub had_plan: bool,
    /// True if the histories were checked across the recovery.
    pub has_one_history: bool,
    /// Number of attempts that were interrupted.
    pub interruptions: usize,
}

/// Runs a cluster with faults, destroys some of its nodes, and recovers it.
///
/// # Errors
/// The first violation. The same seed fails again.
pub fn simulate_recovery(
    seed: u64,
    planted: Planted<TestFault>,
) -> Result<RecoverySummary, Violation> {
    let mut random = stream(seed, "recovery");
    let mut parameters = Parameters { planted, ..Parameters::draw_plain(seed).with_users() };
    parameters.faults.retain(|kind| ![FaultKind::Wipe, FaultKind::BitFlip].contains(kind));
    parameters.restores_copy = false;
    parameters.nodes = parameters.nodes.clamp(3, 5);
    (parameters.joins, parameters.begins_alone) = (random.bool(), false);
    parameters.first_version = ClusterVersion::NEWEST;
    parameters.fault_us = random.u64(4..9) * SECOND_US;
    parameters.operator_interval_us /= 8;
    parameters.rebuild_after_us = random.u64(1..4) * SECOND_US;
    // An empty range has no history of the time before.
    parameters.history_us = 0;
    let mut run = Run::new(World::new(parameters, Trace::Off), random);
    catch_panic(|| run.run()).map(|()| run.summary)
}

impl World {
    /// Destroys nodes for good, and recovers the cluster. If writes may be lost, the clients stop.
    ///
    /// # Errors
    /// The first violation, or why the recovery has not ended.
    pub fn recover(self, lost: &[u16]) -> Result<Self, Violation> {
        let random = stream(self.parameters.seed, "recovery");
        let mut run = Run::new(self, random);
        lost.iter().for_each(|node| run.destroy(NodeId(*node)));
        run.wait(SECOND_US)?;
        named(ENDS, run.attempt(false)?.map_or(Ok(()), Err)).map(|()| run.world)
    }
}

struct Run {
    world: World,
    random: fastrand::Rng,
    lost: Vec<NodeId>,
    /// The ranges that may lose writes, by the plans so far.
    lossy: BTreeSet<RangeId>,
    /// The keys that lose all rows, by the same plans.
    emptied: Vec<Span>,
    /// True once an attempt has halted all replicas. Nothing more may be lost from then on.
    has_halted: bool,
    summary: RecoverySummary,
}

impl Run {
    fn new(world: World, random: fastrand::Rng) -> Self {
        let (lost, lossy, emptied, summary) = Default::default();
        Self { world, random, lost, lossy, emptied, summary, has_halted: false }
    }

    fn run(&mut self) -> Result<(), Violation> {
        let mut faults = Faults::new(&self.world.parameters);
        let first_shards = self.world.parameters.first_nodes() * self.world.parameters.shards;
        self.world.wait_for(20 * SECOND_US, |world| {
            world.shards().filter(|(_, it)| it.is_admitted()).count() >= first_shards.into()
        });
        self.wait(SECOND_US)?;
        faults.inject(&mut self.world);
        self.lose_nodes()?;
        faults.make_sure(&mut self.world, u64::MAX);
        let mut attempts = 0..MAX_ATTEMPTS;
        while let Some(obstacle) = self.attempt(attempts.start < INTERRUPTED_ATTEMPTS)? {
            named(ENDS, attempts.next().map(drop).ok_or(obstacle))?;
            self.wait(SECOND_US / 2)?;
        }
        self.summary.has_one_history = self.lossy.is_empty();
        if !self.lossy.is_empty() {
            self.wait(self.world.parameters.timeout_us + 20 * SECOND_US)?;
            let World { clients, parameters, ranges, .. } = &mut self.world;
            clients.begin_new_histories(parameters, ranges);
            self.world.with_clients(|_, _, _| Ok(()));
        }
        self.wait(2 * SECOND_US)?;
        self.return_old_nodes()?;
        self.add_spare_node();
        heal(&mut self.world, &mut faults)?;
        await_policy(&mut self.world)?;
        self.check_replicas()?;
        if self.world.parameters.splits && self.lossy.is_empty() {
            faults.cold_rows.check(&mut self.world)?;
        }
        self.world.verdict()
    }

    fn wait(&mut self, duration_us: u64) -> Result<(), Violation> {
        self.world.run_for(duration_us);
        self.world.violation.take().map_or(Ok(()), Err)
    }

    fn survivors(&self) -> Vec<usize> {
        (0..self.world.nodes.len()).filter(|node| !self.world.nodes[*node].lost).collect()
    }

    /// Destroys some of the first nodes. They may have gone on without the survivors before.
    fn lose_nodes(&mut self) -> Result<(), Violation> {
        let mut nodes: Vec<_> = (0..self.world.parameters.first_nodes()).collect();
        self.random.shuffle(&mut nodes);
        nodes.truncate(self.random.usize(1..nodes.len()).max(self.random.usize(1..nodes.len())));
        if self.random.u8(0..3) == 0 {
            self.world.isolate(&nodes);
            let apart_us = self.random.u64(..2 * SECOND_US);
            self.wait(apart_us)?;
        }
        self.summary.was_changing =
            !self.world.latest_ranges().ranges().iter().all(RangeDescriptor::is_in_place);
        self.summary.had_plan = !self.world.latest_ranges().layout().plans().is_empty();
        nodes.into_iter().for_each(|node| self.destroy(NodeId(node)));
        self.world.network.calm();
        for node in self.survivors() {
            let at = &mut self.world.nodes[node];
            (at.slow_disk_until_us, at.full_disk_until_us, at.failing_disk) = (0, 0, false);
            self.world.start(node);
        }
        self.wait(SECOND_US)
    }

    fn destroy(&mut self, node: NodeId) {
        self.world.crash(usize::from(node.0));
        let at = &mut self.world.nodes[usize::from(node.0)];
        // Another life cancels its pending start.
        (at.lost, at.life) = (true, at.life + 1);
        self.world.invariants.fence(node);
        self.lost.push(node);
        if self.lost.len() > 1 {
            self.world.invariants.clocks.forget_ceilings();
        }
    }

    /// Runs the command once. Returns why it has not completed, or `None`.
    fn attempt(&mut self, may_interrupt: bool) -> Result<Option<String>, Violation> {
        let all = self.world.shards().map(|(at, _)| (at, RecoveryRequest::Inventory)).collect();
        let inventories = self.ask(all)?;
        let plan = match RecoveryPlan::new(&self.lost, self.world.parameters.shards, &inventories) {
            Ok(Some(plan)) => plan,
            Ok(None) => return Ok(None),
            Err(error) => return Ok(Some(self.follow_advice(error))),
        };
        self.note_losses(&plan);
        if !self.lossy.is_empty() {
            self.world.clients.stop(self.world.now_us)?;
        }
        let mut recovery = Recovery::new(plan);
        for _ in 0..MAX_ROUNDS {
            let mut requests = recovery.requests();
            if may_interrupt && self.random.u8(0..6) == 0 {
                requests.retain(|_| self.random.u8(0..4) > 0);
                return self.interrupt(requests).map(|()| Some("interrupted".to_owned()));
            }
            let inventories = self.ask(requests)?;
            match recovery.advance(&inventories) {
                Ok(true) => return Ok(None),
                Ok(false) => self.wait(RECOVERY_PAUSE_US)?,
                Err(error) => return Ok(Some(error.to_string())),
            }
            if recovery.has_halted() && !std::mem::replace(&mut self.has_halted, true) {
                for range in &self.lossy {
                    self.world.clients.forget_commits();
                    let has_lost = self.world.invariants.forget_lost_entries(*range);
                    self.summary.has_lost_entries |= has_lost;
                }
            }
        }
        Ok(Some(format!("no progress: {:?}", recovery.requests())))
    }

    /// Records what a plan may lose. After the first halt, a plan may only give the keys without a
    /// copy to other ranges: the survivors forget their map when they restart.
    fn note_losses(&mut self, plan: &RecoveryPlan) {
        for RangePlan { descriptor, loss, .. } in plan.ranges() {
            let is_empty = *loss == Loss::Everything && descriptor.range != RangeId::CONTROL;
            if !self.has_halted && *loss > Loss::Nothing {
                self.summary.has_empty_range |= is_empty;
                self.emptied.extend(is_empty.then(|| descriptor.bounds()));
                self.lossy.insert(descriptor.range);
            } else if is_empty && self.emptied.iter().any(|it| it.holds(&descriptor.start)) {
                self.world.invariants.forget_lost_entries(descriptor.range);
            }
        }
    }

    /// Waits for a new node that is not admitted, and then names it as lost, as the error advises.
    fn follow_advice(&mut self, error: RecoveryError) -> String {
        let has_started = |world: &World, node| {
            world.shards().all(|(at, shard)| at.node != node || shard.is_admitted())
        };
        if let RecoveryError::NotAdmitted(node) = error
            && node.0 >= self.world.parameters.first_nodes()
            && !self.world.wait_for(5 * SECOND_US, |world| has_started(world, node))
        {
            self.destroy(node);
        }
        error.to_string()
    }

    /// Sends the last requests of an attempt, and restarts some survivors soon after.
    fn interrupt(
        &mut self,
        requests: Vec<(PeerAddress, RecoveryRequest)>,
    ) -> Result<(), Violation> {
        self.summary.interruptions += 1;
        for (to, request) in requests {
            self.world.send(to, RecoveryCall::new(&request).operation());
        }
        for node in self.survivors() {
            let after_us = self.random.u64(..100) << self.random.u32(2..10);
            self.wait(after_us)?;
            if self.random.bool() {
                self.world.crash(node);
                self.world.start(node);
            }
        }
        Ok(())
    }

    fn ask(
        &mut self,
        requests: Vec<(PeerAddress, RecoveryRequest)>,
    ) -> Result<Vec<Inventory>, Violation> {
        let send = |(to, request): (_, RecoveryRequest)| {
            let call = RecoveryCall::new(&request);
            (to, self.world.send(to, call.operation()), call)
        };
        let calls: Vec<_> = requests.into_iter().map(send).collect();
        let mut inventories = Vec::new();
        for (to, mut connection, mut call) in calls {
            while let Some(outcome) = self.world.answer(connection, SECOND_US)
                && !matches!(outcome, Outcome::Rejected(_))
            {
                if let Some(inventory) = call.receive(&outcome).expect("it can be read") {
                    inventories.push(inventory);
                    break;
                }
                connection = self.world.send(to, call.operation());
            }
        }
        self.wait(0).map(|()| inventories)
    }

    /// Starts the lost nodes, and restarts the survivors. The lost nodes do not stop, as those of
    /// production would.
    fn return_old_nodes(&mut self) -> Result<(), Violation> {
        let known = self.world.shards().max_by_key(|(_, it)| it.range_map().version());
        let (from, map) = known.map(|(at, it)| (at, it.range_map().clone())).expect("one survives");
        let Some(Outcome::RangeMap(topology)) =
            self.world.ask(from, Operation::RangeMap, 20 * SECOND_US)
        else {
            return self.wait(0).and(named(ENDS, Err(format!("{from} does not answer"))));
        };
        self.world.with_clients(|clients, now_us, out| {
            clients.learn_recovery((from, &topology), &map, now_us, out)
        });
        let old: Vec<_> = self.lost.iter().map(|node| usize::from(node.0)).collect();
        // No fence protects a node that only the lost nodes have added.
        for spare in (0..self.world.parameters.nodes).filter(|it| map.node(NodeId(*it)).is_none()) {
            self.lost.iter().for_each(|lost| self.world.cut(lost.0, spare));
        }
        old.iter().for_each(|node| self.world.start(*node));
        for node in self.survivors() {
            self.wait(SECOND_US / 2)?;
            self.world.crash(node);
            self.world.start(node);
            let shards = self.world.nodes[node].shards.iter().filter_map(|slot| slot.shard());
            let is_member = map.node(self.world.nodes[node].id).is_some();
            for shard in shards.filter(|_| is_member) {
                let known = self.lost.iter().find(|lost| !shard.is_removed(**lost));
                named(FENCE, known.map_or(Ok(()), |it| Err(format!("n{node} accepts {it}"))))?;
            }
        }
        self.wait(3 * SECOND_US)?;
        old.iter().for_each(|node| self.world.crash(*node));
        Ok(())
    }

    /// Adds the node that has never joined, if there is one.
    fn add_spare_node(&mut self) {
        for node in self.survivors().into_iter().map(|node| NodeId(node as u16)) {
            if self.world.latest_ranges().node(node).is_none() {
                let change = self.world.addition_of(node);
                let leader = self.world.await_leader(RangeId::CONTROL);
                self.world.ask(leader, Operation::Control(change.to_bytes()), SECOND_US);
            }
        }
    }

    /// Checks that no range is on a lost node, and that each has three replicas if it can.
    fn check_replicas(&mut self) -> Result<(), Violation> {
        let lacking = |world: &World| {
            let map = world.latest_ranges();
            let usable = map.nodes().iter().filter(|known| !known.is_drained).count();
            let is_short = |range: &&RangeDescriptor| {
                let placement = &range.placement;
                let may_grow = usable >= REPLICAS && placement.learners.is_empty();
                may_grow && placement.replicas.len() < REPLICAS
                    || self.lost.iter().any(|node| range.is_on(*node))
            };
            map.ranges().iter().find(is_short).map(|range| format!("{range:?}"))
        };
        self.world.wait_for(60 * SECOND_US, |world| lacking(world).is_none());
        let checked = named(REPLICAS_RETURN, lacking(&self.world).map_or(Ok(()), Err));
        self.wait(0).and(checked)
    }
}
