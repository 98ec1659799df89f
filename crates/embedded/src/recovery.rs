//! Recovers the shards of a database from their logs.

use std::{mem, path::Path, sync::Arc, thread};

use palisade_client::{ClientState, fresh_session};
use palisade_clock::{Timestamp, read_wall_us};
use palisade_map::{NodeAddress, RangeMap, Topology};
use palisade_replication::{Planted, raft};
use palisade_router::{FIRST_WINDOW, Router, RouterConfig};
use palisade_shard::{
    COMPARE_ENTRIES, IDLE_US, LOG_RESERVE_BYTES, MEMORY_RETENTION_US, Replayed, Runtime,
    SNAPSHOT_PART_BYTES, ShardConfig, TURN_WORK, TableFormat, Thresholds,
};
use palisade_wal::{DataDir, Owner, Record};
use palisade_wire::{ClusterVersion, NodeId, PeerAddress, ShardId};

use crate::{
    ceiling::Ceiling,
    clock::Clock,
    clock_offset::ClockOffset,
    error::OpenError,
    local_shard::{LocalRuntime, LocalShard},
    log::{EmbeddedLog, StorageOptions},
    machine::EmbeddedMachine,
    messages::Neighbours,
    retention::{self, Retention, RetentionOptions},
    routes::Routes,
    sharding::{self, ShardOptions, Sharding},
    shards::{Served, Shards},
    split_keys,
};

/// Cluster id of all embedded databases. Clusters do not use it, so a node's directory is not
/// opened as an embedded database.
pub(crate) const CLUSTER_ID: u64 = u64::from_be_bytes(*b"embedded");

const CHECKPOINT_BYTES: u64 = 8 << 20;

/// Opens a database: recovers all shards from their logs, and runs each until it serves.
pub(crate) fn recover(
    directory: Option<&Path>,
    storage: &StorageOptions,
    retention: RetentionOptions,
    options: ShardOptions,
    client: &Arc<ClientState>,
) -> Result<Arc<Shards>, OpenError> {
    let served = Served::default();
    let recovered = recover_machines(directory, storage, retention, options, client, &served)?;
    let Recovered { routes, clock, neighbours, machines } = recovered;
    Ok(Shards::share((routes, clock), machines, &neighbours, &served))
}

/// The shards of a database, before they serve.
pub(crate) struct Recovered {
    routes: Routes,
    clock: Clock,
    neighbours: Neighbours,
    pub(crate) machines: Vec<EmbeddedMachine>,
}

pub(crate) fn recover_machines(
    directory: Option<&Path>,
    storage: &StorageOptions,
    retention: RetentionOptions,
    options: ShardOptions,
    client: &Arc<ClientState>,
    served: &Served,
) -> Result<Recovered, OpenError> {
    let given = Sharding::new(options.count, &storage.split_keys)?;
    let mut retention = Retention::new(storage, retention);
    let (mut lock, sharding) = match directory {
        Some(path) => {
            DataDir::check_unused(path, &[split_keys::FILE, sharding::FILE, retention::FILE])?;
            let lock = DataDir::create(path)?;
            let sharding = given.record(path, &lock)?;
            retention.load(path, &lock)?;
            (Some(lock), sharding)
        }
        None => (None, given),
    };
    let limited = directory.map(|path| retention.with_data_limit(storage, path));
    let storage = limited.as_ref().unwrap_or(storage);
    let shards = sharding.shards();
    let owner = Owner { cluster_id: CLUSTER_ID, node: 0, shards };
    if let Some(lock) = &mut lock {
        lock.claim(owner, &storage.encryption_keys)?;
    }
    let lock = lock.map(Arc::new);
    let (node, newest) = (NodeId(owner.node), ClusterVersion::NEWEST);
    let ranges = sharding.first_map(node);
    let addresses = (0..shards).map(|shard| PeerAddress { node, shard: ShardId(shard) });
    let offset = directory.map(ClockOffset::read).transpose()?.unwrap_or_default();
    let mut clock = Clock::starting_at(offset.time_at(read_wall_us()));
    let mut runtimes = Vec::new();
    for at in addresses.clone() {
        let directory = lock.clone().map(|lock| (lock, owner));
        let config = config(at, owner, storage, &retention, options.thresholds);
        let runtime =
            recover_shard(config, ranges.clone(), directory, storage, clock, served.clone())?;
        runtimes.push(runtime);
    }
    if let Some(lock) = &lock {
        retention.record(lock)?;
        lock.begin_monitoring(&[split_keys::FILE, sharding::FILE])?;
        if sharding.begins_automatic() {
            lock.set_format(newest.info().data_format)?;
        }
    }
    // All shards use the same clock, so a snapshot includes what was acknowledged before, in each.
    runtimes.iter().for_each(|runtime| clock.move_beyond(runtime.shard().logged_ts()));
    let (neighbours, mut machines) = (Neighbours::new(shards), Vec::new());
    let start = |lock| Ceiling::start(lock, &mut clock, offset, neighbours.clone());
    let ceiling = lock.clone().map(start).transpose().map_err(OpenError::Thread)?.map(Arc::new);
    // An idle shard must still report its load.
    let quiet_tick_us = options.thresholds.report_us / 2;
    // Shard 0 replays range 0 first, so the others begin with the latest map.
    let routes = Routes::new(ranges.clone());
    for (at, runtime) in addresses.zip(runtimes) {
        let router = router(&ranges, owner, clock)?;
        let place = (at, routes.clone());
        let (neighbours, client) = (neighbours.clone(), client.clone());
        let time = (clock, ceiling.clone());
        let shard =
            LocalShard::new(place, neighbours, router, runtime, time, client, quiet_tick_us);
        let mut machine = EmbeddedMachine::new(shard);
        machine.start_up().map_err(OpenError::Client)?;
        machines.push(machine);
    }
    // Only a database that has opened is closed to older programs. On a full disk it serves at its
    // present version, so that rows can be deleted, and the next open raises it.
    if lock.is_none_or(|lock| lock.set_format(newest.info().data_format).is_ok()) {
        machines.iter_mut().for_each(|machine| machine.use_version(newest));
    }
    Ok(Recovered { routes, clock, neighbours, machines })
}

/// Returns the configuration of a shard.
fn config(
    at: PeerAddress,
    owner: Owner,
    storage: &StorageOptions,
    retention: &Retention,
    thresholds: Thresholds,
) -> ShardConfig {
    ShardConfig {
        at,
        cluster_id: CLUSTER_ID,
        nodes: nodes(owner),
        shape: None,
        max_offset_us: 1,
        round_trip_us: 0,
        max_snapshot_age_us: retention.max_snapshot_age_us(),
        memory_retention_us: MEMORY_RETENTION_US,
        history_us: retention.history_us(),
        history_limit_bytes: retention.history_limit_bytes(owner.shards),
        rebuild_after_us: u64::MAX,
        thresholds,
        random_seed: fastrand::u64(..),
        checkpoint_bytes: CHECKPOINT_BYTES,
        log_reserve_bytes: LOG_RESERVE_BYTES,
        snapshot_part_bytes: SNAPSHOT_PART_BYTES,
        tables: TableFormat::new(storage.compression, !storage.encryption_keys.is_empty()),
        is_encrypted: !storage.encryption_keys.is_empty(),
        max_message_bytes: raft::DEFAULT_MESSAGE_BYTES,
        // Without a directory, no row can leave the memory.
        memory_bytes: storage.memory_limit_bytes / u64::from(owner.shards),
        compare_entries: COMPARE_ENTRIES,
        // What is damaged could not be replaced.
        scrub_us: u64::MAX,
        idle_us: IDLE_US,
        turn_work: TURN_WORK,
        overlaps_syncs: false,
        planted: Planted::default(),
    }
}

/// Returns the addresses of the node. The client derives the number of shards from them, and does
/// not connect to any.
fn nodes(owner: Owner) -> Vec<NodeAddress> {
    let nowhere = ([127, 0, 0, 1], 0).into();
    vec![NodeAddress { node: NodeId(owner.node), client: vec![nowhere; owner.shards.into()] }]
}

/// Recovers a shard from its log in a directory, if there is one.
fn recover_shard(
    mut config: ShardConfig,
    ranges: RangeMap,
    directory: Option<(Arc<DataDir>, Owner)>,
    storage: &StorageOptions,
    clock: Clock,
    served: Served,
) -> Result<LocalRuntime, OpenError> {
    let Some((lock, owner)) = directory else {
        // No row can leave the memory.
        (config.memory_bytes, config.is_encrypted) = (u64::MAX, false);
        config.memory_retention_us = MEMORY_RETENTION_US.max(mem::take(&mut config.history_us));
        let in_memory = |_: &mut _| Ok((EmbeddedLog::in_memory(), None));
        return Ok(Runtime::recover(config, ranges, || clock.now(), in_memory)?);
    };
    let (shard, starter) = (config.at.shard.0, thread::current());
    // This thread runs the shards until they serve. Then a thread that has read a table does, which
    // replies sooner than if it woke another one.
    let wake = move || match served.get() {
        Some(shards) => drop(shards.all[usize::from(shard)].machine.run(|_| ())),
        None => starter.unpark(),
    };
    let open = |replayed: &mut Replayed| {
        let visit = |record: Record<'_>| replayed.visit(record);
        let opened = EmbeddedLog::in_directory(lock, owner, shard, storage, wake, visit);
        opened.map(|(log, tables)| (log, Some(tables)))
    };
    Ok(Runtime::recover(config, ranges, || clock.now(), open)?)
}

/// Returns the router for the calls that begin in one of the shards.
fn router(ranges: &RangeMap, owner: Owner, clock: Clock) -> Result<Router, OpenError> {
    let now = clock.now();
    let now_ts = Timestamp::from_physical_us(now.wall.reading_us());
    let (nodes, ranges) = (nodes(owner), ranges.clone());
    let topology = Topology { cluster_id: CLUSTER_ID, nodes, ranges, now_ts: Some(now_ts) };
    let mut router = Router::new(RouterConfig {
        topology,
        session: fresh_session().map_err(OpenError::Client)?,
        now_ts,
        now_us: now.monotonic_us,
        first_window: FIRST_WINDOW,
        random: fastrand::Rng::new(),
        fresh_session: Box::new(|| fresh_session().ok()),
    });
    router.report_version(ClusterVersion::NEWEST);
    Ok(router)
}
