//! A node: its shards with their disks, its clocks, and its current faults.

use palisade_clock::Now;
use palisade_map::{Bootstrap, NodeAddress};
use palisade_shard::{Inbox, Input, Replayed, Runtime, Shard, ShardConfig, ShardEffects};
use palisade_wal::{MemoryLogDamage, Record};
use palisade_wire::{NodeId, PeerAddress, ShardId};

use crate::{
    Violation,
    clock::Clock,
    installation::Installation,
    invariants::{StoredTables, named},
    parameters::{Parameters, stream},
    simulated_log::{CrashedLog, LogSettings, SimulatedLog, Sync},
    simulated_tables::{CrashedTables, SimulatedTables},
    time::machine::ClockMachine,
};

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) clock: Clock,
    /// Runs only in a cluster that keeps its own time.
    pub(crate) time: ClockMachine,
    pub(crate) standing_due_us: u64,
    pub(crate) installation: Installation,
    pub(crate) shards: Vec<Slot>,
    /// Number of crashes so far. Events for an earlier life are dropped.
    pub(crate) life: u32,
    pub(crate) running: bool,
    /// The node handles no events before this time.
    pub(crate) paused_until_us: u64,
    /// While the node drains: how long it stays down afterwards.
    pub(crate) draining_us: Option<u64>,
    pub(crate) slow_disk_until_us: u64,
    pub(crate) full_disk_until_us: u64,
    /// The next sync fails.
    pub(crate) failing_disk: bool,
    /// A bit of its log was flipped.
    pub(crate) damaged: bool,
    /// One of its tables was damaged.
    pub(crate) has_damaged_table: bool,
    /// One of its histories lost versions before a crash, for a known reason.
    had_shortened_history: bool,
    had_abandoned_history: bool,
    /// Its configuration names nodes that join later.
    pub(crate) names_all: bool,
    /// Its log is damaged or was lost, so the node cannot take part any more.
    pub(crate) lost: bool,
    /// Its directory was replaced by an older copy.
    pub(crate) is_copy: bool,
    /// Each of its peers has durably seen a later state than that copy.
    pub(crate) is_surpassed: bool,
}

/// A shard of a node: the running shard and its log, and its pending inputs and effects.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) at: PeerAddress,
    /// `None` while the node is down.
    pub(crate) runtime: Option<Runtime<SimulatedLog, SimulatedTables>>,
    log_settings: LogSettings,
    /// What the last crash left of the log.
    pub(crate) crashed: CrashedLog,
    /// What it left of the tables.
    pub(crate) crashed_tables: CrashedTables,
    /// The sync in flight.
    pub(crate) syncing: Option<Sync>,
    /// When that sync began.
    pub(crate) syncing_since_us: u64,
    /// Inputs that have arrived, and those that are passed to turns.
    pub(crate) arrived: Vec<Input>,
    pub(crate) inbox: Inbox,
    pub(crate) turn_is_due: bool,
    /// A turn whose thread was stopped between the readings of its two clocks.
    pub(crate) stopped: Option<StoppedTurn>,
    /// The effects of the turn in progress: they are carried out when it ends.
    pub(crate) turn: Option<ShardEffects>,
    /// True while a script holds back syncs.
    pub(crate) syncs_held: bool,
    /// The shard runs no turn before this time, although its node does.
    pub(crate) hung_until_us: u64,
    /// True once this start has closed the connections of clients, because it is refused.
    pub(crate) has_closed_clients: bool,
}

/// A turn that has taken its inputs and read one of its clocks, and is then stopped.
#[derive(Debug)]
pub(crate) struct StoppedTurn {
    pub(crate) inputs: Vec<Input>,
    /// The readings of both clocks when the turn began.
    pub(crate) began: Now,
}

impl Node {
    pub(crate) fn new(id: NodeId, parameters: &Parameters, random: &mut fastrand::Rng) -> Self {
        let slot = |shard| {
            let at = PeerAddress { node: id, shard: ShardId(shard) };
            let log_settings = LogSettings {
                owner: u64::from(id.0) << 16 | u64::from(shard),
                segment_bytes: parameters.segment_bytes,
                limit_bytes: parameters.log_limit_bytes,
                ahead_bytes: parameters.log_reserve_bytes / 16 * 23,
                trust_damage: parameters.trust_damage,
                cut_early: parameters.cut_early,
            };
            Slot {
                at,
                runtime: None,
                log_settings,
                crashed: CrashedLog::blank(),
                crashed_tables: CrashedTables::default(),
                syncing: None,
                syncing_since_us: 0,
                arrived: Vec::new(),
                inbox: Inbox::default(),
                turn_is_due: false,
                stopped: None,
                turn: None,
                syncs_held: false,
                hung_until_us: 0,
                has_closed_clients: false,
            }
        };
        Self {
            id,
            clock: Clock::new(parameters, random),
            time: ClockMachine::default(),
            standing_due_us: 0,
            installation: Installation::new(parameters.first_version),
            shards: (0..parameters.shards_of(id)).map(slot).collect(),
            life: 0,
            running: false,
            paused_until_us: 0,
            draining_us: None,
            slow_disk_until_us: 0,
            full_disk_until_us: 0,
            failing_disk: false,
            damaged: false,
            has_damaged_table: false,
            had_shortened_history: false,
            had_abandoned_history: false,
            names_all: false,
            lost: false,
            is_copy: false,
            is_surpassed: false,
        }
    }

    pub(crate) fn now(&self, now_us: u64) -> Now {
        let now = self.clock.now(now_us);
        let kept = self.time.is_running().then(|| self.time.read(now_us).time).flatten();
        Now { wall: kept.unwrap_or(now.wall), ..now }
    }

    /// Returns true if a history has ever reported that it lost versions within the retention.
    pub(crate) fn has_shortened_history(&self) -> bool {
        let mut shards = self.shards.iter().filter_map(Slot::shard);
        let is_shortened = |shard: &Shard| shard.shortened_histories() > 0;
        self.had_shortened_history || shards.any(is_shortened)
    }

    /// Returns true if a shard has ever dropped a history that it had.
    pub(crate) fn has_abandoned_history(&self) -> bool {
        let mut shards = self.shards.iter().filter_map(Slot::shard);
        self.had_abandoned_history || shards.any(|shard| shard.abandoned_histories() > 0)
    }

    /// Crashes the node. What remains of the unsynced part of its logs is random.
    pub(crate) fn crash(&mut self, random: &mut fastrand::Rng) {
        self.had_shortened_history = self.has_shortened_history();
        self.had_abandoned_history = self.has_abandoned_history();
        self.life += 1;
        self.running = false;
        self.paused_until_us = 0;
        self.draining_us = None;
        self.failing_disk = false;
        for slot in &mut self.shards {
            let mut runtime = slot.runtime.take().expect("a node that runs has all its shards");
            slot.crashed = runtime.log().crash(random);
            slot.crashed_tables = runtime.tables_mut().crash(random);
            slot.syncing = None;
            slot.arrived.clear();
            slot.inbox = Inbox::default();
            slot.turn_is_due = false;
            slot.stopped = None;
            slot.turn = None;
            slot.has_closed_clients = false;
        }
    }

    /// Starts the node from what remains of its logs. Fails if a log is damaged or cannot be
    /// replayed, or if a shard refuses to start.
    pub(crate) fn start(
        &mut self,
        parameters: &Parameters,
        shape: &Bootstrap,
        now_us: u64,
    ) -> Result<(), String> {
        let now = self.now(now_us);
        let mut runtimes = Vec::new();
        for slot in &self.shards {
            let config = shard_config(slot.at, parameters, shape, self.life, self.names_all);
            let recovered = Runtime::recover(
                config,
                parameters.recorded(shape.clone()).range_map(),
                || now,
                |replayed| {
                    let visit = |record: Record<'_>| replayed.visit(record);
                    let log =
                        SimulatedLog::recover(slot.log_settings, slot.crashed.clone(), visit)?;
                    let name = format!("tables of {} {}", slot.at, self.life);
                    let random = stream(parameters.seed, &name);
                    Ok::<_, MemoryLogDamage>((
                        log,
                        SimulatedTables::recover(
                            slot.crashed_tables.clone(),
                            parameters.slow_tables,
                            random,
                        ),
                    ))
                },
            );
            runtimes.push(recovered.map_err(|error| error.to_string())?);
        }
        for (slot, runtime) in self.shards.iter_mut().zip(runtimes) {
            slot.runtime = Some(runtime);
        }
        self.installation.start();
        self.running = true;
        Ok(())
    }

    /// Undoes a start, before the node has written anything.
    pub(crate) fn stop(&mut self) {
        self.running = false;
        self.shards.iter_mut().for_each(|slot| slot.runtime = None);
    }
}

impl Slot {
    /// Checks the tables that the shard has just started with.
    pub(crate) fn check_tables(&self) -> Result<(), Violation> {
        let replayed = self.replay(self.crashed.clone()).expect("the shard has started with it");
        let tables = self.runtime.as_ref().expect("the shard has started").tables();
        let checked = StoredTables::check(replayed, |slot, part| tables.content(slot, part));
        named(StoredTables::NAME, checked.map_err(|detail| format!("{}: {detail}", self.at)))
    }

    /// Returns the records of a log of this shard, or `None` if it is damaged.
    pub(crate) fn replay(&self, log: CrashedLog) -> Option<Replayed> {
        let mut replayed = Replayed::default();
        SimulatedLog::recover(self.log_settings, log, |record| replayed.visit(record)).ok()?;
        Some(replayed)
    }

    /// Returns the shard, or `None` while the node is down.
    pub(crate) fn shard(&self) -> Option<&Shard> {
        self.runtime.as_ref().map(Runtime::shard)
    }
}

/// Returns the `round_trip_us` that a node is configured with at one of its starts.
fn round_trip_us(at: PeerAddress, parameters: &Parameters, life: u32) -> u64 {
    let set_us = parameters.round_trip_us;
    if !parameters.has_uneven_timing {
        return set_us;
    }
    let name = format!("timing of {} {life}", at.node);
    stream(parameters.seed, &name).u64(set_us..=set_us + 200_000)
}

fn shard_config(
    at: PeerAddress,
    parameters: &Parameters,
    shape: &Bootstrap,
    life: u32,
    names_all: bool,
) -> ShardConfig {
    let address = |node| {
        let shards = if node == at.node.0 { parameters.shards_of(at.node) } else { shape.shards };
        NodeAddress { node: NodeId(node), client: vec![([127, 0, 0, 1], 1).into(); shards.into()] }
    };
    let is_known = |node: &u16| names_all || *node < parameters.first_nodes() || *node == at.node.0;
    let name = format!("shard {at} {life}");
    ShardConfig {
        at,
        cluster_id: 1,
        nodes: (0..parameters.nodes).filter(is_known).map(address).collect(),
        shape: Some(parameters.recorded(shape.clone())),
        // In runs with `clock_lie_us`, a clock that is wrong beyond its bound must be accepted.
        max_offset_us: parameters.max_offset_us + 2 * parameters.clock_lie_us,
        round_trip_us: round_trip_us(at, parameters, life),
        max_snapshot_age_us: palisade_wire::MAX_SNAPSHOT_AGE_US,
        memory_retention_us: parameters.memory_retention_us,
        history_us: parameters.history_us,
        history_limit_bytes: u64::MAX,
        rebuild_after_us: parameters.rebuild_after_us,
        thresholds: parameters.thresholds.unwrap_or_default(),
        random_seed: stream(parameters.seed, &name).u64(..),
        checkpoint_bytes: parameters.checkpoint_bytes,
        log_reserve_bytes: parameters.log_reserve_bytes,
        snapshot_part_bytes: parameters.snapshot_part_bytes,
        tables: parameters.tables,
        is_encrypted: false,
        max_message_bytes: parameters.max_message_bytes,
        memory_bytes: parameters.memory_bytes,
        compare_entries: parameters.compare_entries,
        scrub_us: parameters.scrub_us,
        idle_us: parameters.idle_us,
        turn_work: parameters.turn_work,
        overlaps_syncs: true,
        planted: parameters.planted,
    }
}
