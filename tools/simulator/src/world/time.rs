//! The clocks of nodes in a cluster that keeps its own time.

use palisade_clock::{BoundSource, Interval};
use palisade_replication::Planted;
use palisade_shard::{ClockReport, Shard};
use palisade_timekeeping::{
    Audience, MAX_DRIFT_PPM, Reading, Standing, TimeConfig, TimeEffects, TimeInput, TimeKind,
};
use palisade_wire::{ClusterVersion, NodeId};

use super::{Event, World};
use crate::{node::Slot, time::machine::through_codec};

/// Least time between two reports of a node's standing, as in production.
const STANDING_US: u64 = 20_000;

impl World {
    /// Returns the present reading of a node's clock.
    pub fn reading(&self, node: usize) -> Reading {
        self.nodes[node].time.read(self.now_us)
    }

    /// Returns how often the clocks of all nodes have written their records.
    pub fn clock_writes(&self) -> u64 {
        self.nodes.iter().map(|node| node.time.writes).sum()
    }

    /// Steps a node's wall clock to be wrong by this much.
    pub fn set_wall_error(&mut self, node: usize, error_us: i64) {
        self.nodes[node].time.wall_error_us = error_us;
    }

    /// Sets the drift of a node's oscillator. Beyond the limit, readings are not checked any more.
    pub fn set_drift(&mut self, node: usize, drift_ppm: i64) {
        self.nodes[node].time.set_drift(drift_ppm, self.now_us);
        self.has_broken_oscillator |= drift_ppm.unsigned_abs() > MAX_DRIFT_PPM;
    }

    /// Stops a node's oscillator for a moment without its notice, as a live migration does.
    pub fn lose_time(&mut self, node: usize, lost_us: u64) {
        self.set_drift(node, -1_000_000);
        self.run_for(lost_us);
        self.set_drift(node, 0);
    }

    /// Gives a node another drift and wall clock. A cluster that began on UTC needs a right one.
    pub(crate) fn disturb_time(&mut self, node: usize) {
        if self.parameters.keeps_time {
            self.nodes[node].time.draw_drift(self.now_us, &mut self.random.clock);
            if self.parameters.first_version > ClusterVersion::OLDEST {
                self.nodes[node].time.draw_wall_error(&mut self.random.clock);
            }
        }
    }

    fn utc(&self, node: usize) -> Interval {
        self.nodes[node].clock.now(self.now_us).wall
    }

    pub(super) fn start_clock(&mut self, node: usize) {
        let (parameters, now) = (&self.parameters, (self.now_us, self.utc(node)));
        if !parameters.keeps_time {
            return;
        }
        let at = &mut self.nodes[node];
        let config = TimeConfig {
            node: at.id,
            nonce: self.random.clock.u64(..),
            wanted: TimeKind::Cluster,
            began_on_utc: parameters.first_version == ClusterVersion::OLDEST
                && at.id.0 < parameters.first_nodes(),
            max_offset_us: parameters.max_offset_us,
            round_trip_us: parameters.round_trip_us,
            planted: Planted::default(),
        };
        let logged_ts = at.shards.iter().filter_map(Slot::shard).map(Shard::logged_ts).max();
        at.time.start(config, logged_ts.unwrap_or_default(), now);
        self.input_time(0, node, TimeInput::Tick);
    }

    /// Checks the clock before a turn, and passes its ceiling and its state to the shard.
    pub(super) fn pass_time(&mut self, node: usize, slot: usize) {
        let (now, at) = ((self.now_us, self.utc(node)), &mut self.nodes[node]);
        let runtime = at.shards[slot].runtime.as_mut();
        let Some(runtime) = runtime.filter(|_| at.time.is_running()) else { return };
        let Reading { ceiling_ts, state, time, era } = at.time.read(self.now_us);
        let source = if time.is_some() { BoundSource::Cluster } else { BoundSource::Config };
        let shard = runtime.shard_mut();
        shard.set_ceiling(ceiling_ts, era.id());
        shard.set_clock(ClockReport { source, state, wall_us: Some(now.1.reading_us()) });
        let is_member = shard.is_admitted() && !at.lost && !self.invariants.fenced.contains(&at.id);
        if is_member
            && !self.has_broken_oscillator
            && let Err(violation) = at.time.check(node, &mut self.invariants.clocks, now)
        {
            self.violation.get_or_insert(violation);
        }
    }

    /// Passes the needs and the standing of a shard to the clock, after a turn.
    pub(super) fn follow_time(&mut self, node: usize, slot: usize) {
        let at = &self.nodes[node];
        let Some(shard) = at.shards[slot].shard().filter(|_| at.time.is_running()) else { return };
        let wanted_ts = Some(shard.wanted_ts()).filter(|ts| at.time.view.needs_ceiling_for(*ts));
        if slot == 0 && self.now_us >= at.standing_due_us {
            let standing = Standing {
                at: at.time.oscillator(self.now_us),
                is_admitted: shard.is_admitted(),
                versions: shard.versions(),
                voters: shard.control_voters(),
                lease: shard.control_lease(at.now(self.now_us)),
            };
            self.nodes[node].standing_due_us = self.now_us + STANDING_US;
            self.input_time(20, node, TimeInput::Standing(standing));
        }
        if let Some(ts) = wanted_ts {
            self.input_time(20, node, TimeInput::Wanted(ts));
        }
    }

    fn input_time(&mut self, delay_us: u64, node: usize, input: TimeInput) {
        let (life, input) = (self.nodes[node].life, Box::new(input));
        self.schedule(self.now_us + delay_us, Event::Time { node, life, input });
    }

    pub(super) fn step_clock(&mut self, node: usize, life: u32, input: TimeInput) {
        let again = || Event::Time { node, life, input: Box::new(input.clone()) };
        if !self.is_for_now(node, life, again) {
            return;
        }
        let sender = if let TimeInput::Message(from, _) = input { Some(from) } else { None };
        let (utc, at) = (self.utc(node), &mut self.nodes[node]);
        if sender.zip(at.shards[0].shard()).is_some_and(|(from, shard)| shard.is_removed(from)) {
            return;
        }
        let (is_tick, ceiling_ts) = (matches!(input, TimeInput::Tick), at.time.view.ceiling_ts());
        let TimeEffects { answer, question, write } = at.time.step(input, self.now_us, utc);
        let (from, is_disk_slow) = (at.id, self.now_us < at.slow_disk_until_us);
        if at.time.view.ceiling_ts() > ceiling_ts {
            (0..at.shards.len()).for_each(|slot| self.turn_soon(node, slot));
        }
        if is_tick {
            self.input_time(self.nodes[node].time.next_tick_us(), node, TimeInput::Tick);
        }
        if write.is_some() {
            let takes_us = self.sync_us(is_disk_slow);
            self.input_time(takes_us, node, TimeInput::Written);
        }
        let mut delays_us = Vec::new();
        for (audience, message) in sender.map(Audience::Node).zip(answer).iter().chain(&question) {
            let all = (0..self.parameters.nodes).map(NodeId);
            for to in all.filter(|to| *to != from && audience.includes(*to)) {
                let programs = [node, to.0.into()].map(|it| self.nodes[it].installation.program);
                let message = through_codec(&message.restricted_to(programs[0].min(programs[1])));
                self.network.deliveries(from, to, &mut delays_us);
                for delay_us in delays_us.drain(..) {
                    self.input_time(delay_us, to.0.into(), TimeInput::Message(from, message));
                }
            }
        }
    }
}
