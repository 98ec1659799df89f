//! Shared by the tests and benchmarks of a single shard.

pub(crate) mod alone;
pub(crate) mod bounded_log;
pub(crate) mod memory_tables;

use palisade_clock::Now;
use palisade_map::{Bootstrap, Shape};
use palisade_replication::Planted;
use palisade_shard::{
    COMPARE_ENTRIES, IDLE_US, LOG_RESERVE_BYTES, Recovered, SNAPSHOT_PART_BYTES, Shard,
    ShardConfig, TURN_WORK, TableFormat, Thresholds,
};
use palisade_wire::{Mode, NodeId, PeerAddress, ShardId};

/// Returns the shape of a cluster of one shard, with all of its ranges in one mode.
pub(crate) fn bootstrap(mode: Mode) -> Bootstrap {
    Bootstrap { nodes: vec![NodeId(0)], shards: 1, ranges_per_mode: 1, only: Some(mode) }
}

/// Returns the configuration of the only shard of a cluster.
pub(crate) fn config(bootstrap: &Bootstrap) -> ShardConfig {
    ShardConfig {
        at: PeerAddress { node: NodeId(0), shard: ShardId(0) },
        cluster_id: 1,
        nodes: Vec::new(),
        shape: Some(Shape::new(bootstrap.clone())),
        max_offset_us: 1_000,
        round_trip_us: 0,
        max_snapshot_age_us: palisade_wire::MAX_SNAPSHOT_AGE_US,
        memory_retention_us: palisade_shard::MEMORY_RETENTION_US,
        history_us: 0,
        history_limit_bytes: u64::MAX,
        rebuild_after_us: u64::MAX,
        thresholds: Thresholds::default(),
        random_seed: 1,
        checkpoint_bytes: 1 << 20,
        log_reserve_bytes: LOG_RESERVE_BYTES,
        snapshot_part_bytes: SNAPSHOT_PART_BYTES,
        tables: TableFormat::default(),
        is_encrypted: false,
        max_message_bytes: 1 << 20,
        memory_bytes: u64::MAX,
        compare_entries: COMPARE_ENTRIES,
        scrub_us: u64::MAX,
        idle_us: IDLE_US,
        turn_work: TURN_WORK,
        overlaps_syncs: true,
        planted: Planted::default(),
    }
}

/// Creates a cluster of one new shard, with all of its ranges in one mode.
pub(crate) fn shard_alone(mode: Mode, checkpoint_bytes: u64, now: Now) -> Shard {
    let bootstrap = bootstrap(mode);
    let config = ShardConfig { checkpoint_bytes, ..config(&bootstrap) };
    let (ranges, recovered) = (bootstrap.range_map(), Recovered::default());
    Shard::new(config, ranges, recovered, now).expect("nothing to recover")
}
