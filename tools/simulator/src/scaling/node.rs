//! A node with one shard, whose turns and syncs take the time of the model of its CPU.

use std::{collections::BTreeMap, mem};

use palisade_clock::{Interval, Now};
use palisade_map::{NodeAddress, Shape};
use palisade_replication::{Append, raft::DEFAULT_MESSAGE_BYTES};
use palisade_shard::{
    COMPARE_ENTRIES, IDLE_US, Inbox, Input, LOG_AHEAD_BYTES, LOG_RESERVE_BYTES,
    MEMORY_RETENTION_US, PeerBody, PeerMessage, Replayed, Runtime, SNAPSHOT_PART_BYTES, Shard,
    ShardConfig, ShardEffects, SnapshotMessage, TURN_WORK, TableFormat, Thresholds,
};
use palisade_wal::MemoryLogDamage;
use palisade_wire::{MAX_SNAPSHOT_AGE_US, NodeId, PeerAddress, ShardId};

use super::{
    cpu::{Activity, Cpu, CpuUse, Work},
    events::{CONNECTION, Event, Events, Packet},
};
use crate::{
    simulated_log::{CrashedLog, LogSettings, SimulatedLog, Sync},
    simulated_tables::{CrashedTables, SimulatedTables},
};

/// How long the disk takes for a sync, in microseconds.
const SYNC_US: u64 = 250;

/// The error bound of the clocks, in microseconds.
const CLOCK_BOUND_US: u64 = 100;

/// The wall clock at the beginning of a run, in microseconds since the Unix epoch.
pub(super) const EPOCH_US: u64 = 1_700_000_000_000_000;

/// An eighth of production's size, so that the logs of a hundred nodes fit the memory.
const SEGMENT_BYTES: u64 = 4 << 20;

pub(super) struct Node {
    id: NodeId,
    runtime: Runtime<SimulatedLog, SimulatedTables>,
    inbox: Inbox,
    cpu: Cpu,
    /// What the next turn has to do beside its own work.
    arrived: Work,
    /// The sockets on which more than heartbeats has arrived. `None` is that of the client.
    readable: Vec<Option<NodeId>>,
    /// The time of the next turn. The events of other times are outdated.
    turn_us: u64,
    /// The sync in flight, with the time at which it began.
    sync: Option<(Sync, u64)>,
    unsynced_bytes: u64,
}

impl Node {
    pub(super) fn new(id: NodeId, shape: &Shape, random: &mut fastrand::Rng) -> Self {
        let settings = LogSettings {
            owner: id.0.into(),
            segment_bytes: SEGMENT_BYTES,
            limit_bytes: 8 << 30,
            ahead_bytes: LOG_AHEAD_BYTES,
            trust_damage: false,
            cut_early: false,
        };
        let log = SimulatedLog::recover(settings, CrashedLog::blank(), |_| {});
        let tables = SimulatedTables::recover(CrashedTables::default(), false, random.fork());
        let mut runtime = Runtime::from_replayed::<MemoryLogDamage>(
            config(id, shape, random.u64(..)),
            shape.range_map(),
            Replayed::default(),
            (log.expect("a blank log has no damage"), tables),
            now(0),
        )
        .expect("a new shard starts");
        runtime.shard_mut().set_node_versions(shape.first_version, shape.first_version);
        Self {
            id,
            runtime,
            inbox: Inbox::coalescing(),
            cpu: Cpu::new(random),
            arrived: Work::default(),
            readable: Vec::new(),
            turn_us: u64::MAX,
            sync: None,
            unsynced_bytes: 0,
        }
    }

    pub(super) fn shard(&self) -> &Shard {
        self.runtime.shard()
    }

    pub(super) fn cpu_use(&self) -> CpuUse {
        self.cpu.used()
    }

    pub(super) fn limit_cpu(&mut self, share: f64) {
        self.cpu.limit(share);
    }

    pub(super) fn tick(&mut self, events: &mut Events) {
        self.arrived.ticks = 1;
        self.inbox.push(Input::Tick);
        self.wake(Activity::Heartbeats, events);
    }

    pub(super) fn receive(&mut self, packet: Packet, events: &mut Events) {
        let (socket, has_payload) = match packet {
            Packet::Requests(requests) => {
                self.arrived.requests += requests.len() as u64;
                for request in requests {
                    self.inbox.push(Input::Request { connection: CONNECTION, request });
                }
                (None, true)
            }
            Packet::Messages(from, messages) => {
                let has_payload = !messages.iter().all(is_heartbeat);
                self.arrived.received_heartbeats += u64::from(!has_payload);
                for message in messages {
                    self.arrived.copied_bytes += snapshot_bytes(&message);
                    self.inbox.push(Input::Peer { from: shard_of(from), message });
                }
                (Some(from), has_payload)
            }
        };
        if has_payload && !self.readable.contains(&socket) {
            self.readable.push(socket);
        }
        self.wake(if has_payload { Activity::Messages } else { Activity::Heartbeats }, events);
    }

    pub(super) fn end_sync(&mut self, events: &mut Events) {
        let (sync, began_us) = self.sync.take().expect("a sync is in flight");
        let now_us = events.now_us();
        let bytes = mem::take(&mut self.unsynced_bytes);
        self.runtime.shard_mut().record_sync(bytes, now_us - began_us, now_us);
        self.inbox.push(self.runtime.synced(&sync));
        self.wake(Activity::Syncs, events);
    }

    /// Wakes the thread if it sleeps, and schedules a turn if an input needs one.
    fn wake(&mut self, cause: Activity, events: &mut Events) {
        let now_us = events.now_us();
        if self.cpu.free_us(now_us) == now_us {
            self.cpu.run(&Work { woken_for: Some(cause), ..Work::default() }, now_us);
        }
        if self.inbox.needs_turn() {
            self.schedule_turn(now_us, events);
        }
    }

    fn schedule_turn(&mut self, from_us: u64, events: &mut Events) {
        let turn_us = self.cpu.free_us(from_us);
        if turn_us < self.turn_us {
            self.turn_us = turn_us;
            events.schedule(turn_us, Event::Turn(self.id));
        }
    }

    /// Runs a turn, unless its event is outdated. Its effects leave when its work ends.
    pub(super) fn turn(&mut self, events: &mut Events) {
        let now_us = events.now_us();
        if now_us != self.turn_us {
            return;
        }
        self.turn_us = u64::MAX;
        if self.shard().awaits_cpu_times(now_us) {
            self.runtime.shard_mut().record_cpu_times(self.cpu.times(), now_us);
        }
        let mut work = mem::take(&mut self.arrived);
        work.receives = self.readable.drain(..).count() as u64;
        let (commands, stored_bytes) =
            (self.shard().applied_commands(), self.runtime.tables().written_bytes);
        let mut effects = self.runtime.turn(&mut self.inbox, now(now_us));
        work.commands = self.shard().applied_commands() - commands;
        work.stored_bytes = self.runtime.tables().written_bytes - stored_bytes;
        self.write(&mut effects, &mut work);
        let wake_after_us = effects.wake_after_us;
        let end_us = self.send(effects, work, events);
        self.runtime.maintain(now_us).transpose().expect("the disk has room");
        self.begin_sync(events);
        if self.inbox.needs_turn() {
            self.schedule_turn(end_us, events);
        } else if let Some(us) = wake_after_us {
            self.schedule_turn(now_us + us, events);
        }
    }

    fn write(&mut self, effects: &mut ShardEffects, work: &mut Work) {
        for (_, append) in &effects.appends {
            self.unsynced_bytes += append.bytes();
            if let Append::Entry(_) = append {
                work.entries += 1;
                work.entry_bytes += append.bytes();
            } else {
                work.stored_bytes += append.bytes();
            }
        }
        self.runtime.write(mem::take(&mut effects.appends)).expect("the log has room");
    }

    /// Carries out the effects beside the writes. Returns when the work of the turn ends.
    fn send(&mut self, effects: ShardEffects, mut work: Work, events: &mut Events) -> u64 {
        let ShardEffects { sends, replies, installs, relays, .. } = effects;
        let mut packets = BTreeMap::<_, Vec<_>>::new();
        for (to, message) in sends {
            work.copied_bytes += snapshot_bytes(&message);
            packets.entry(to.node).or_default().push(message);
        }
        let heartbeats = packets.values().filter(|all| all.iter().all(is_heartbeat)).count();
        work.sent_heartbeats = heartbeats as u64;
        work.sends = (packets.len() - heartbeats) as u64 + u64::from(!replies.is_empty());
        let end_us = self.cpu.run(&work, events.now_us());
        for (to, messages) in packets {
            events.send(end_us, Event::Packet(to, Packet::Messages(self.id, messages)));
        }
        if !replies.is_empty() {
            let responses = replies.into_iter().map(|(_, response)| response).collect();
            events.send(end_us, Event::Replies(self.id, responses));
        }
        relays.into_iter().for_each(|it| self.inbox.push(Input::Relayed(Box::new(it))));
        installs.into_iter().for_each(|update| self.inbox.push(Input::Install(update)));
        end_us
    }

    fn begin_sync(&mut self, events: &mut Events) {
        if self.sync.is_none()
            && let Some(sync) = self.runtime.sync_plan()
        {
            let began_us = self.cpu.free_us(events.now_us());
            let end_us = self.cpu.run(&Work { syncs: 1, ..Work::default() }, began_us);
            self.sync = Some((sync, began_us));
            events.schedule(end_us + SYNC_US, Event::Synced(self.id));
        }
    }
}

pub(super) fn shard_of(node: NodeId) -> PeerAddress {
    PeerAddress { node, shard: ShardId(0) }
}

pub(super) fn addresses(shape: &Shape) -> Vec<NodeAddress> {
    let address = |&node| NodeAddress { node, client: vec![([127, 0, 0, 1], 1).into()] };
    shape.bootstrap.nodes.iter().map(address).collect()
}

fn now(now_us: u64) -> Now {
    Now { monotonic_us: now_us, wall: Interval::around(EPOCH_US + now_us, CLOCK_BOUND_US) }
}

fn is_heartbeat(message: &PeerMessage) -> bool {
    matches!(message.body, PeerBody::Hello(_))
}

fn snapshot_bytes(message: &PeerMessage) -> u64 {
    match &message.body {
        PeerBody::Snapshot { message: SnapshotMessage::Part { part, .. }, .. } => {
            part.payload.len() as u64
        }
        _ => 0,
    }
}

/// Returns the defaults of a node, except that it keeps no history: that would not fit the memory.
fn config(node: NodeId, shape: &Shape, random_seed: u64) -> ShardConfig {
    ShardConfig {
        at: shard_of(node),
        cluster_id: 1,
        nodes: addresses(shape),
        shape: Some(shape.clone()),
        max_offset_us: 500_000,
        round_trip_us: 0,
        max_snapshot_age_us: MAX_SNAPSHOT_AGE_US,
        memory_retention_us: MEMORY_RETENTION_US,
        history_us: 0,
        history_limit_bytes: u64::MAX,
        rebuild_after_us: 300_000_000,
        thresholds: Thresholds::default(),
        random_seed,
        checkpoint_bytes: 8 << 20,
        log_reserve_bytes: LOG_RESERVE_BYTES,
        snapshot_part_bytes: SNAPSHOT_PART_BYTES,
        tables: TableFormat::default(),
        is_encrypted: false,
        max_message_bytes: DEFAULT_MESSAGE_BYTES,
        memory_bytes: 1 << 30,
        compare_entries: COMPARE_ENTRIES,
        scrub_us: u64::MAX,
        idle_us: IDLE_US,
        turn_work: TURN_WORK,
        overlaps_syncs: true,
        planted: Default::default(),
    }
}
