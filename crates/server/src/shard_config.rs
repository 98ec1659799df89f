//! Derives the configuration of a shard from that of its node.

use palisade_map::Shape;
use palisade_shard::{
    COMPARE_ENTRIES, IDLE_US, LOG_RESERVE_BYTES, MEMORY_RETENTION_US, SNAPSHOT_PART_BYTES,
    ShardConfig, TURN_WORK, TableFormat,
};
use palisade_wire::{PeerAddress, ShardId};

use crate::Config;

impl Config {
    /// Returns the configuration of a shard of this node, in a cluster of this shape.
    pub fn shard_config(
        &self,
        shard: ShardId,
        shape: &Shape,
        is_encrypted: bool,
        random_seed: u64,
    ) -> ShardConfig {
        ShardConfig {
            at: PeerAddress { node: self.node, shard },
            cluster_id: self.cluster_id,
            nodes: self.client_addresses_with(shape.bootstrap.shards),
            shape: Some(shape.clone()),
            max_offset_us: self.clock.max_offset_us,
            round_trip_us: u64::from(self.peer_round_trip_ms) * 1_000,
            max_snapshot_age_us: self.max_snapshot_age_us(shape),
            memory_retention_us: MEMORY_RETENTION_US,
            history_us: self.history_us(shape),
            history_limit_bytes: self.history_limit_bytes(shape),
            rebuild_after_us: self.rebuild_after_us(),
            thresholds: self.thresholds(),
            random_seed,
            checkpoint_bytes: self.log.checkpoint_bytes,
            log_reserve_bytes: LOG_RESERVE_BYTES,
            snapshot_part_bytes: SNAPSHOT_PART_BYTES,
            tables: TableFormat::new(self.log.compression, is_encrypted),
            is_encrypted,
            max_message_bytes: palisade_replication::raft::DEFAULT_MESSAGE_BYTES,
            memory_bytes: self.shard_memory_bytes(),
            compare_entries: COMPARE_ENTRIES,
            scrub_us: self.scrub_us(),
            idle_us: IDLE_US,
            turn_work: TURN_WORK,
            overlaps_syncs: true,
            planted: self.planted(),
        }
    }
}
