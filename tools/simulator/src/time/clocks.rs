//! The clocks of all nodes, and the network between them, in virtual time.

use std::collections::{BTreeMap, BTreeSet};

use palisade_clock::{Interval, Timestamp};
use palisade_replication::Planted;
use palisade_timekeeping::{
    Audience, Standing, TimeConfig, TimeEffects, TimeFault, TimeInput, TimeKind, TimeMessage,
};
use palisade_wire::{ClusterVersion, ControlLease, NodeId, NodeVersions};

use super::machine::ClockMachine;
use crate::{Violation, clock::timestamp, invariants::ClockOrder, parameters::stream};

/// Time between two turns of the shards.
const TURN_US: u64 = 30_000;

/// The least time after which an era begins without several nodes, from version 21 on.
const CONFIRMATION_US: u64 = 5_000_000;

/// The bound of the nodes' sources of UTC.
const UTC_BOUND_US: u64 = 3_000;

#[derive(Debug, Default)]
pub(super) struct Node {
    pub(super) machine: ClockMachine,
    pub(super) wanted: TimeKind,
    /// The thread of the clock takes no input before this time. The shards read on.
    pub(super) paused_until_us: u64,
    /// No write becomes durable before this time.
    pub(super) disk_hangs_until_us: u64,
    /// True while its shards hand out timestamps.
    pub(super) is_busy: bool,
    /// True until its directory has version 21.
    is_old: bool,
    life: u32,
    utc_error_us: i64,
    /// The least delay of the messages that it sends.
    delay_us: u64,
}

/// An input for a node: for one of its lives, or for any.
type Event = (usize, Option<u32>, TimeInput);

#[derive(Debug)]
pub(super) struct Clocks {
    pub(super) now_us: u64,
    pub(super) nodes: Vec<Node>,
    pub(super) config: TimeConfig,
    /// True if nodes may be configured for UTC. Their wall clocks are right then.
    pub(super) uses_utc: bool,
    /// The directed links that lose all messages.
    pub(super) cuts: BTreeSet<(usize, usize)>,
    /// Of 1,000 messages, this many are lost, and as many arrive late or twice.
    pub(super) mishaps: u32,
    pub(super) lease: ControlLease,
    pub(super) leader: Option<usize>,
    pub(super) readings: u64,
    /// True once an oscillator has broken its limit. Readings are not checked any more.
    pub(super) has_broken_oscillator: bool,
    /// True if the cluster began at version 20, where any two nodes hold a ceiling.
    began_old: bool,
    /// When a leader last had the time, or was elected.
    kept_us: u64,
    turn_due_us: u64,
    events: BTreeMap<(u64, u64), Box<Event>>,
    scheduled: u64,
    order: ClockOrder,
    random: fastrand::Rng,
}

impl Clocks {
    pub(super) fn draw(seed: u64, planted: Planted<TimeFault>) -> Self {
        let mut random = stream(seed, "clocks");
        let count = [1, 2, 3, 3, 3, 3, 4, 5, 5, 7][random.usize(0..10)];
        let voters = count.min([1, 3, 3, 3, 5][random.usize(0..5)]);
        let began_old = random.u8(0..3) == 0;
        // A low limit brings the horizon within a run.
        let max_offset_us = [4_000, 15_000, 500_000][random.usize(0..3)];
        let (uses_utc, delay_us) = (random.u8(0..4) == 0, max_offset_us >> random.u32(3..12));
        let config = TimeConfig {
            node: NodeId(0),
            nonce: 0,
            wanted: TimeKind::Cluster,
            began_on_utc: uses_utc && random.bool(),
            max_offset_us,
            round_trip_us: 4 * delay_us,
            planted,
        };
        let node = |_| {
            let utc_error_us = random.i64(-1..=1) * UTC_BOUND_US.cast_signed();
            let (delay_us, is_busy) = (random.u64(0..=delay_us), random.bool());
            let mut node =
                Node { delay_us, is_busy, is_old: began_old, utc_error_us, ..Node::default() };
            node.machine.draw_drift(0, &mut random);
            if !uses_utc {
                node.machine.draw_wall_error(&mut random);
            }
            node
        };
        let [members, voters] = [count, voters].map(|count| (0..count).map(NodeId).collect());
        Self {
            now_us: 0,
            nodes: (0..count).map(node).collect(),
            config,
            uses_utc,
            cuts: BTreeSet::new(),
            mishaps: [0, 10, 200][random.usize(0..3)],
            lease: ControlLease { term: 0, members, voters },
            leader: None,
            readings: 0,
            has_broken_oscillator: false,
            began_old,
            kept_us: 0,
            turn_due_us: 0,
            events: BTreeMap::new(),
            scheduled: 0,
            order: ClockOrder::default(),
            random,
        }
    }

    /// Returns the least time in which estimates end without a timekeeper.
    pub(super) fn horizon_us(&self) -> u64 {
        let widened_us = self.config.max_offset_us * 1_000;
        if self.is_finalized() { widened_us.min(CONFIRMATION_US) } else { widened_us }
    }

    /// Returns true if the cluster has version 21.
    pub(super) fn is_finalized(&self) -> bool {
        self.nodes.iter().all(|node| !node.is_old)
    }

    /// Raises the directory of a node to version 21, as the finalization does.
    pub(super) fn raise_directory(&mut self, node: usize) {
        self.nodes[node].is_old = false;
        self.send_standing(node);
    }

    fn utc(&self, node: usize) -> Interval {
        let true_us = timestamp(self.now_us).physical_us();
        Interval::around(true_us.saturating_add_signed(self.nodes[node].utc_error_us), UTC_BOUND_US)
    }

    /// Returns the time by which a node serves now, if it does.
    pub(super) fn time_of(&self, node: usize) -> Option<Interval> {
        let machine = &self.nodes[node].machine;
        let time = machine.read(self.now_us).time.unwrap_or_else(|| self.utc(node));
        (time != Interval::UNKNOWN && !machine.is_suspended(self.now_us)).then_some(time)
    }

    /// Starts a node, unless it runs.
    pub(super) fn start(&mut self, node: usize) {
        let (now, nonce) = ((self.now_us, self.utc(node)), self.random.u64(..));
        let Node { machine, wanted, .. } = &mut self.nodes[node];
        if !machine.is_running() {
            let config =
                TimeConfig { node: NodeId(node as u16), nonce, wanted: *wanted, ..self.config };
            machine.start(config, Timestamp::ZERO, now);
            self.send_standing(node);
            self.schedule_own(0, node, TimeInput::Tick);
        }
    }

    /// Stops a node, by a crash or as planned.
    pub(super) fn stop(&mut self, node: usize) {
        let (utc, at) = (self.utc(node), &mut self.nodes[node]);
        if self.random.bool() {
            at.machine.close(self.now_us, utc);
        }
        at.machine.crash(self.now_us, &mut self.random);
        (at.life, at.paused_until_us) = (at.life + 1, 0);
        self.leader.take_if(|leader| *leader == node);
    }

    /// Gives the lease of a new term to a running voter, if there is one.
    pub(super) fn elect(&mut self) {
        let voters = 0..self.lease.voters.len();
        let running: Vec<_> =
            voters.filter(|node| self.nodes[*node].machine.is_running()).collect();
        self.lease.term += 1;
        (self.leader, self.kept_us) = (self.random.choice(running), self.now_us);
    }

    pub(super) fn run_for(&mut self, duration_us: u64) -> Result<(), Violation> {
        let until_us = self.now_us + duration_us;
        while self.now_us < until_us {
            let next_us = until_us.min(self.turn_due_us);
            while let Some(first) = self.events.first_entry().filter(|it| it.key().0 <= next_us) {
                self.now_us = first.key().0;
                let event = *first.remove();
                self.handle(event)?;
            }
            self.now_us = next_us;
            if next_us == self.turn_due_us {
                self.turn_due_us += TURN_US;
                (0..self.nodes.len()).try_for_each(|node| self.turn(node))?;
            }
        }
        Ok(())
    }

    /// Does what the shards of a node do with its clock.
    fn turn(&mut self, node: usize) -> Result<(), Violation> {
        if self.leader == Some(node) && !self.nodes[node].machine.is_suspended(self.now_us) {
            self.send_standing(node);
        }
        let wanted_ts = self.time_of(node).map(|time| Timestamp::from_physical_us(time.latest_us));
        let Node { machine, is_busy, .. } = &self.nodes[node];
        if let Some(ts) = wanted_ts.filter(|ts| *is_busy && machine.view.needs_ceiling_for(*ts)) {
            self.schedule_own(0, node, TimeInput::Wanted(ts));
        }
        self.check(node)
    }

    fn send_standing(&mut self, node: usize) {
        let at = self.nodes[node].machine.oscillator(self.now_us);
        let lease = (self.leader == Some(node)).then(|| self.lease.clone());
        let [cluster, directory] = [!self.is_finalized(), self.nodes[node].is_old].map(|is_old| {
            if is_old { ClusterVersion::RECORDED_VERSIONS } else { ClusterVersion::NEWEST }
        });
        let versions = NodeVersions { program: ClusterVersion::NEWEST, directory, cluster };
        let voters = [(); 2].map(|()| self.lease.voters.clone());
        let standing = Standing { at, is_admitted: true, versions, voters, lease };
        self.schedule_own(20, node, TimeInput::Standing(standing));
    }

    fn check(&mut self, node: usize) -> Result<(), Violation> {
        if self.has_broken_oscillator || self.nodes[node].machine.is_suspended(self.now_us) {
            return Ok(());
        }
        // After the horizon, an era begins without two nodes or more.
        let may_lack_two = self.nodes.len() > self.lease.voters.len() / 2 + 2;
        let may_lack_ceiling = self.began_old && may_lack_two && self.leader.is_some();
        if may_lack_ceiling && self.now_us > self.kept_us + self.horizon_us() {
            self.order.forget_ceilings();
        }
        if self.time_of(node).is_some() {
            self.readings += 1;
            if self.leader == Some(node) {
                self.kept_us = self.now_us;
            }
        }
        let now = (self.now_us, self.utc(node));
        self.nodes[node].machine.check(node, &mut self.order, now)
    }

    fn handle(&mut self, (node, life, input): Event) -> Result<(), Violation> {
        let at = &self.nodes[node];
        if !at.machine.is_running() || life.is_some_and(|life| life != at.life) {
            return Ok(());
        }
        if self.now_us < at.paused_until_us {
            self.schedule(at.paused_until_us - self.now_us, (node, life, input));
            return Ok(());
        }
        self.check(node)?;
        let sender = if let TimeInput::Message(from, _) = input { Some(from) } else { None };
        let (is_tick, utc) = (matches!(input, TimeInput::Tick), self.utc(node));
        let TimeEffects { answer, question, write } =
            self.nodes[node].machine.step(input, self.now_us, utc);
        if is_tick {
            self.schedule_own(self.nodes[node].machine.next_tick_us(), node, TimeInput::Tick);
        }
        if write.is_some() {
            let hangs_us = self.nodes[node].disk_hangs_until_us.saturating_sub(self.now_us);
            let takes_us = hangs_us + self.random.u64(50..20_000);
            self.schedule_own(takes_us, node, TimeInput::Written);
        }
        for (audience, message) in sender.map(Audience::Node).zip(answer).iter().chain(&question) {
            let receives = |to: &usize| *to != node && audience.includes(NodeId(*to as u16));
            (0..self.nodes.len()).filter(receives).for_each(|to| self.send(node, to, message));
        }
        self.check(node)
    }

    fn send(&mut self, from: usize, to: usize, message: &TimeMessage) {
        if self.cuts.contains(&(from, to)) {
            return;
        }
        let event = || (to, None, TimeInput::Message(NodeId(from as u16), *message));
        if self.random.u32(0..1_000) >= self.mishaps {
            let least_us = self.nodes[from].delay_us;
            let delay_us = 1 + self.random.u64(least_us..=2 * least_us);
            self.schedule(delay_us, event());
        }
        if self.random.u32(0..1_000) < self.mishaps {
            let delay_us = self.random.u64(0..8_000_000) >> self.random.u32(0..12);
            self.schedule(delay_us, event());
        }
    }

    fn schedule_own(&mut self, delay_us: u64, node: usize, input: TimeInput) {
        self.schedule(delay_us, (node, Some(self.nodes[node].life), input));
    }

    fn schedule(&mut self, delay_us: u64, event: Event) {
        self.scheduled += 1;
        self.events.insert((self.now_us + delay_us, self.scheduled), Box::new(event));
    }
}
