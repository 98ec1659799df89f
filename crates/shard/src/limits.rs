//! Fits the sizes of a shard to the limits of its log and its memory.

use palisade_control::RangeMap;
use palisade_wire::{PeerAddress, RangeId};

use crate::{
    config::ShardConfig,
    log_room::{LOG_RESERVE_BYTES, LogReserve, StateSize},
    log_share::GROUP_OVERHEAD_BYTES,
    state_machine::RANGE_BYTES,
};

/// Changed rows and entries may take the memory of this many times `checkpoint_bytes`: see
/// `backpressure`.
const CHECKPOINTS_IN_MEMORY: u64 = 18;

/// Little memory does not make checkpoints smaller than this, in bytes: about one table.
const LEAST_CHECKPOINT_BYTES: u64 = 1 << 20;

/// Small ranges take at most this part of the usable log, where they count three times.
const INLINE_PART: u64 = 5;

/// Returns a configuration whose checkpoints fit its memory, and whose small ranges together fit a
/// log of `log_limit_bytes` bytes.
pub(crate) fn fit_to_limits(
    mut config: ShardConfig,
    log_limit_bytes: u64,
    ranges: &RangeMap,
) -> ShardConfig {
    let most_bytes = (config.memory_bytes / CHECKPOINTS_IN_MEMORY).max(LEAST_CHECKPOINT_BYTES);
    config.checkpoint_bytes = config.checkpoint_bytes.min(most_bytes);
    // A range moves only between shards of the same number.
    let is_here = |member: &PeerAddress| member.shard == config.at.shard;
    let replicas = ranges.ranges().iter().filter(|range| range.members.iter().any(is_here)).count();
    let usable_bytes = LogReserve(config.log_reserve_bytes).usable_bytes(log_limit_bytes);
    let share_bytes = usable_bytes / INLINE_PART / replicas.max(1) as u64;
    // A history leaves as many writes in the log as there are rows.
    let copies = if config.history_us > 0 { 2 } else { 1 };
    let rows_bytes = share_bytes.saturating_sub(GROUP_OVERHEAD_BYTES) / copies;
    config.tables.inline_bytes = config.tables.inline_bytes.min(rows_bytes);
    config
}

/// Returns the least limit of a log with which the shard `at` takes values while its replicas of
/// `ranges` are empty, in bytes.
pub fn least_log_bytes(ranges: &RangeMap, at: PeerAddress) -> u64 {
    let map_bytes = ranges.ranges().len() as u64 * RANGE_BYTES;
    let replicas = ranges.ranges().iter().filter(|range| range.members.contains(&at));
    let state = StateSize::of(replicas.map(|replica| match replica.range {
        RangeId::CONTROL => GROUP_OVERHEAD_BYTES + map_bytes + map_bytes / 16,
        _ => GROUP_OVERHEAD_BYTES,
    }));
    state.grown_bytes() + LOG_RESERVE_BYTES + LogReserve(LOG_RESERVE_BYTES).turn_bytes() + 1
}
