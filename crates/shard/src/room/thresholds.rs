//! The thresholds of the log and of the memory, and the relations between them.
//!
//! Those of the log are multiples of its reserve: `log_room` has the picture. Those of the memory
//! are parts of its limit: `write_stall` has the table.

use super::usage::StateSize;

/// Reserve of a node's log in bytes. All other limits are fractions or multiples of it.
pub const LOG_RESERVE_BYTES: u64 = 16 * 1024 * 1024;

/// Limit on the inputs of one turn, in bytes. The last input may exceed it, by at most one frame of
/// the largest size.
pub(crate) const TURN_INPUT_BYTES: u64 = 1024 * 1024;

/// Changed rows may take this part of the memory for rows, and entries twice as much. The allocator
/// can't reuse much of the memory of the rows that they evict, so the process grows by as much.
const PINNED_PART: u64 = 8;

/// They may always take this many times `checkpoint_bytes`: the memory of two checkpoints.
const PINNED_CHECKPOINTS: u64 = 6;

/// Changed rows and entries together may take this many times the limit of changed rows.
const PINNED_LIMITS: u64 = 3;

/// The memory for rows holds at least this many times `checkpoint_bytes`.
pub(crate) const CHECKPOINTS_IN_MEMORY: u64 = PINNED_LIMITS * PINNED_CHECKPOINTS;

// As the room of the log shrinks, commits are slowed, then rejected. Followers still accept the
// entries of admitted commits then, and a failover remains possible after that.
const _: () = {
    let log = LogReserve(LOG_RESERVE_BYTES);
    assert!(log.slow_bytes() > log.0 && log.0 > log.peer_bytes());
    assert!(log.peer_bytes() > log.failover_bytes());
    // Only checkpoints free log, so they stop last, with room for the parts of a turn.
    assert!(log.full_disk_bytes() > log.checkpoint_bytes());
    assert!(log.checkpoint_bytes() > log.checkpoint_turn_bytes());
    // Checkpoints outrun the slowest commits.
    assert!(log.checkpoint_turn_bytes() > log.least_allowance_bytes());
    // Small inputs take twice their size in the log.
    assert!(log.turn_bytes() > 2 * TURN_INPUT_BYTES + log.checkpoint_turn_bytes());
};

// As the memory fills, loading stops before eviction begins, and eviction hurries before reads stop
// keeping rows. The example has the largest checkpoints that fit its memory.
const _: () = {
    let memory = MemoryLimits::new(1 << 30, (1 << 30) / CHECKPOINTS_IN_MEMORY);
    assert!(memory.fill_bytes() < memory.limit_bytes());
    assert!(memory.limit_bytes() < memory.hurry_bytes());
    assert!(memory.hurry_bytes() < memory.exceeded_bytes());
    // A flush begins before changed rows reach their limit.
    assert!(memory.flush_bytes() < memory.pinned_bytes());
    // Eviction can reach the limit, however many rows and entries are pinned.
    assert!(PINNED_LIMITS * memory.pinned_bytes() <= memory.limit_bytes());
};

/// The limits that follow from the reserve of a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogReserve(pub(crate) u64);

impl LogReserve {
    /// Limit on the log that one turn appends, in bytes. In a node, it covers the inputs, of which
    /// small ones take about twice their size with their headers, one last input of two megabytes,
    /// one part of a checkpoint, and the protocols' own records.
    pub(crate) const fn turn_bytes(self) -> u64 {
        self.0 / 16 * 7
    }

    /// Checkpoint bytes after which a turn writes no more checkpoint parts.
    pub(crate) const fn checkpoint_turn_bytes(self) -> u64 {
        self.0 / 32
    }

    /// Returns how much of a log the state may take, counted up to four times.
    pub(crate) const fn usable_bytes(self, limit_bytes: u64) -> u64 {
        limit_bytes.saturating_sub(self.0 + self.turn_bytes())
    }

    /// Returns the limit of a log with these [usable bytes](Self::usable_bytes).
    pub(crate) const fn limit_bytes(self, usable_bytes: u64) -> u64 {
        usable_bytes + self.0 + self.turn_bytes()
    }

    /// Returns how much must be left of a log so that checkpoints can rewrite a state.
    pub(crate) const fn rewrite_bytes(self, state: StateSize) -> u64 {
        state.total_bytes + self.turn_bytes() + 2 * self.checkpoint_bytes()
    }

    /// Bytes that commits may write in a tick as long as they are accepted at all.
    pub(super) const fn least_allowance_bytes(self) -> u64 {
        self.0.div_ceil(4096)
    }

    /// Below this much room, commits are slowed.
    pub(super) const fn slow_bytes(self) -> u64 {
        4 * self.0
    }

    /// Below this much room, entries and snapshot parts from peers are dropped, like lost messages.
    pub(crate) const fn peer_bytes(self) -> u64 {
        self.0 / 4 * 3
    }

    /// Below this much free log, checkpoints wait if they take more than half of what is free: the
    /// lowest limit, because only they free log.
    pub(super) const fn checkpoint_bytes(self) -> u64 {
        self.0 / 4
    }

    /// Below this much room, even the entries that a failover needs are dropped.
    pub(crate) const fn failover_bytes(self) -> u64 {
        self.0 / 4
    }

    /// Below this much free log, a full disk accepts neither deletes of keys nor a failover.
    pub(super) const fn full_disk_bytes(self) -> u64 {
        self.0 / 2
    }
}

/// The limits that follow from a shard's memory for rows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemoryLimits {
    limit_bytes: u64,
    pinned_bytes: u64,
}

impl MemoryLimits {
    pub(crate) const fn new(limit_bytes: u64, checkpoint_bytes: u64) -> Self {
        let least_bytes = checkpoint_bytes.saturating_mul(PINNED_CHECKPOINTS);
        let part_bytes = limit_bytes / PINNED_PART;
        let pinned_bytes = if part_bytes > least_bytes { part_bytes } else { least_bytes };
        Self { limit_bytes, pinned_bytes }
    }

    /// Rows are fetched ahead of reads up to this much memory, so that they evict no others.
    pub(crate) const fn fill_bytes(self) -> u64 {
        self.limit_bytes - self.limit_bytes / 8
    }

    /// Above this much memory, rows are evicted.
    pub(crate) const fn limit_bytes(self) -> u64 {
        self.limit_bytes
    }

    /// Above this much memory, a turn evicts more rows than it can write.
    pub(crate) const fn hurry_bytes(self) -> u64 {
        self.limit_bytes.saturating_add(self.limit_bytes / 32)
    }

    /// Above this much memory, rows that were read from SSTables are not kept.
    pub(crate) const fn exceeded_bytes(self) -> u64 {
        self.limit_bytes.saturating_add(self.limit_bytes / 4)
    }

    /// Above this much memory in changed rows, a flush begins and commits are slowed.
    pub(crate) const fn flush_bytes(self) -> u64 {
        self.pinned_bytes / 2
    }

    /// The limit of changed rows. Entries may take twice as much.
    pub(crate) const fn pinned_bytes(self) -> u64 {
        self.pinned_bytes
    }

    /// Returns the limits by which writes stall. With little memory, changed rows and entries may
    /// take more than all of it.
    pub(crate) fn for_write_stall(self) -> Self {
        let limit_bytes = self.limit_bytes.max(self.pinned_bytes.saturating_mul(PINNED_LIMITS));
        Self { limit_bytes, ..self }
    }
}
