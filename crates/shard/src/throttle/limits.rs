//! Fits the sizes of a shard to the limits of its log and its memory, and finds the least limit
//! of the log with which the shard takes writes.

use palisade_map::RangeMap;
use palisade_wire::PeerAddress;

use crate::{
    config::ShardConfig,
    room::{
        thresholds::{CHECKPOINTS_IN_MEMORY, LogReserve},
        usage::{GROUP_OVERHEAD_BYTES, StateSize},
    },
};

/// Little memory does not make checkpoints smaller than this, in bytes: about one table.
const LEAST_CHECKPOINT_BYTES: u64 = 1 << 20;

/// Small ranges take at most this part of the usable log, where they count three times.
const INLINE_PART: u64 = 5;

/// Each range may keep at least this part of the log's reserve in the log: 32 KiB in production.
/// Each checkpoint that writes tables waits for a sync, so smaller ones would free too little.
const LEAST_INLINE_PART: u64 = 512;

/// A rewrite of the resident state takes at most this part of the usable log.
const RESIDENT_PART: u64 = 4;

/// Returns a configuration whose checkpoints fit its memory, and whose small ranges together fit a
/// log of `log_limit_bytes` bytes.
pub(crate) fn fit_to_limits(
    mut config: ShardConfig,
    log_limit_bytes: u64,
    ranges: &RangeMap,
) -> ShardConfig {
    let most_bytes = (config.memory_bytes / CHECKPOINTS_IN_MEMORY).max(LEAST_CHECKPOINT_BYTES);
    config.checkpoint_bytes = config.checkpoint_bytes.min(most_bytes);
    let usable_bytes = LogReserve(config.log_reserve_bytes).usable_bytes(log_limit_bytes);
    let share_bytes = usable_bytes / INLINE_PART / most_replicas(&config, ranges);
    // A history leaves as many writes in the log as there are rows.
    let copies = if config.history_us > 0 { 2 } else { 1 };
    let rows_bytes = share_bytes.saturating_sub(GROUP_OVERHEAD_BYTES) / copies;
    config.tables.inline_bytes = config.tables.inline_bytes.min(rows_bytes);
    config
}

/// Returns the least limit of a log in which each range of a shard has its share, in bytes.
pub(crate) fn log_bytes_for_ranges(config: &ShardConfig, ranges: &RangeMap) -> u64 {
    let reserve = LogReserve(config.log_reserve_bytes);
    let share_bytes = reserve.0 / LEAST_INLINE_PART;
    reserve.limit_bytes(INLINE_PART * share_bytes * most_replicas(config, ranges))
}

/// Returns the least limit of a log with room for commits beside its `resident` state, in bytes.
pub(crate) fn log_bytes_for_state(resident: StateSize, reserve: LogReserve) -> u64 {
    reserve.limit_bytes(RESIDENT_PART * resident.needed_bytes())
}

/// Returns how many replicas a shard can have, and at least 1.
fn most_replicas(config: &ShardConfig, ranges: &RangeMap) -> u64 {
    // A range moves only between shards of the same number.
    let is_here = |member: &PeerAddress| member.shard == config.at.shard;
    ranges.ranges().iter().filter(|range| range.members.iter().any(is_here)).count().max(1) as u64
}
