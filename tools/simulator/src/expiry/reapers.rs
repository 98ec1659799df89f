//! Drives a reaper on each node that leads range 0, as the server does.

use std::collections::BTreeMap;

use palisade_router::{CallId, REAPER_TIMEOUT, Reaper};

use super::{stage::Stage, writer::APPLICATION};
use crate::Parameters;

/// Interval at which a node checks whether it is to run the reaper.
const LOOK_US: u64 = 200_000;

/// The memory of a schedule that holds a few records, so that it is scanned again and again.
const TINY_SCHEDULE_BYTES: usize = 700;

#[derive(Debug)]
pub(crate) struct Reapers {
    running: BTreeMap<usize, Running>,
    has_tiny_schedules: bool,
    /// The last node always runs a reaper, so that two compete.
    has_rival: bool,
}

#[derive(Debug)]
struct Running {
    reaper: Reaper,
    /// The life of the node in which it has started.
    life: u32,
    /// The id that the reaper has given to each call of its client.
    calls: BTreeMap<CallId, CallId>,
}

impl Reapers {
    pub(crate) fn new(parameters: &Parameters, random: &mut fastrand::Rng) -> Self {
        assert!(parameters.clients > parameters.nodes.into(), "each node needs a client");
        let (has_tiny_schedules, has_rival) = (random.u8(0..4) == 0, random.u8(0..4) == 0);
        Self { running: BTreeMap::new(), has_tiny_schedules, has_rival }
    }

    pub(crate) fn act(&mut self, stage: &mut Stage<'_>) {
        self.running
            .retain(|node, it| stage.nodes[*node].running && stage.nodes[*node].life == it.life);
        for node in 0..stage.nodes.len() {
            if stage.nodes[node].paused_until_us > stage.now_us {
                continue;
            }
            if stage.now_us.is_multiple_of(LOOK_US) {
                self.start_or_stop(node, stage);
            }
            if let Some(running) = self.running.get_mut(&node) {
                running.act(node, stage);
            }
        }
    }

    fn start_or_stop(&mut self, node: usize, stage: &Stage<'_>) {
        let is_rival = self.has_rival && node + 1 == stage.nodes.len();
        let Some(shard) = stage.nodes[node].shards[0].shard() else { return };
        if !is_rival && (!shard.leads_control_plane() || shard.is_draining()) {
            self.running.remove(&node);
        } else if !self.running.contains_key(&node) {
            let mut reaper = match self.has_tiny_schedules {
                true => Reaper::with_schedule_bytes(TINY_SCHEDULE_BYTES),
                false => Reaper::default(),
            };
            reaper.plant(stage.parameters.reaper_fault);
            let life = stage.nodes[node].life;
            self.running.insert(node, Running { reaper, life, calls: BTreeMap::new() });
        }
    }
}

impl Running {
    fn act(&mut self, node: usize, stage: &mut Stage<'_>) {
        let now_us = stage.nodes[node].now(stage.now_us).monotonic_us;
        self.calls.retain(|started, own| {
            let Some(result) = stage.clients.take_direct(*started) else { return true };
            self.reaper.answered(*own, result, now_us);
            false
        });
        let timeout_us = u64::try_from(REAPER_TIMEOUT.as_micros()).expect("it is short");
        while let Some((own, call)) = self.reaper.next_call(now_us) {
            let started = stage.start(APPLICATION + 1 + node, call, timeout_us);
            self.calls.extend(started.map(|started| (started, own)));
        }
    }
}
