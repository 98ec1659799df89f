//! Evicts rows that are in SSTables from the memtables, to keep their memory in bounds.

use palisade_storage::{Disk, FetchedRows};
use palisade_wire::RangeId;

use crate::{replicas::Replicas, room::thresholds::MemoryLimits};

/// Keys that are looked at together to find rows that can leave the memory.
const STEP_KEYS: usize = 128;

/// Keys that are looked at in a turn, at most. The second is while the rows exceed their limit by
/// more than a 32nd: it drops more keys than a turn can write.
const MAX_SEEN_KEYS: usize = 2048;
const MANY_SEEN_KEYS: usize = 16_384;

/// Dropping a key takes as long as looking at this many.
const DROP_KEYS: usize = 8;

/// Of the keys that a turn looks at, one of this many must be able to leave the memory. Otherwise
/// the next turn looks at fewer: most rows have changed since the last checkpoint.
const KEYS_PER_EVICTABLE: usize = 16;

/// The position and the pace of eviction.
#[derive(Debug)]
pub(super) struct Eviction {
    limits: MemoryLimits,
    /// The memory in use after the last eviction. `None` before the first.
    used_bytes: Option<u64>,
    /// The replica whose keys are looked at next.
    next: RangeId,
    /// Keys that the next turn looks at, at most.
    turn_keys: usize,
}

impl Eviction {
    pub(super) fn new(limits: MemoryLimits) -> Self {
        Self { limits, used_bytes: None, next: RangeId::CONTROL, turn_keys: 0 }
    }

    pub(super) fn left_bytes(&self) -> u64 {
        self.used_bytes.map_or(0, |bytes| self.limits.fill_bytes().saturating_sub(bytes))
    }

    pub(super) fn is_exceeded(&self) -> bool {
        self.used_bytes.is_some_and(|bytes| bytes > self.limits.exceeded_bytes())
    }

    pub(super) fn keep(
        &mut self,
        range: RangeId,
        rows: &FetchedRows,
        replicas: &mut Replicas,
        disk: &Disk,
    ) {
        if self.is_exceeded() || replicas.keep(range, rows) {
            self.evict(MANY_SEEN_KEYS, replicas, disk);
        }
    }

    /// Drops rows from memory at the end of a turn.
    pub(super) fn end_turn(&mut self, replicas: &mut Replicas, disk: &Disk) {
        let is_behind = replicas.memory_bytes(disk) > self.limits.hurry_bytes();
        let most_keys = if is_behind { MANY_SEEN_KEYS } else { MAX_SEEN_KEYS };
        let max_keys = self.turn_keys.clamp(STEP_KEYS, most_keys);
        let (looked_at, evictable) = self.evict(max_keys, replicas, disk);
        let is_useful = evictable * KEYS_PER_EVICTABLE >= looked_at;
        self.turn_keys = if is_useful { 2 * max_keys } else { max_keys / 2 };
    }

    /// Drops rows from memory that are in SSTables, while the rows take more than their limit.
    /// Looks at `max_keys` keys at most. Returns at how many it has looked, and how many of them
    /// could leave the memory now or in the next round.
    fn evict(&mut self, max_keys: usize, replicas: &mut Replicas, disk: &Disk) -> (usize, usize) {
        let limit_bytes = self.limits.limit_bytes();
        let (mut looked_at, mut dropped, mut spared) = (0, 0, 0);
        while replicas.memory_bytes(disk) > limit_bytes
            && looked_at + DROP_KEYS * dropped < max_keys
        {
            looked_at += STEP_KEYS;
            let Some((range, evicted)) = replicas.evict(self.next, STEP_KEYS) else {
                self.next = replicas.ranges().next().unwrap_or(self.next);
                continue;
            };
            dropped += evicted.keys;
            spared += evicted.spared_keys;
            self.next = range;
            if evicted.has_seen_all {
                self.next.0 += 1;
            }
        }
        self.used_bytes = Some(replicas.memory_bytes(disk));
        (looked_at, dropped + spared)
    }
}
