//! Spreads the work of writing tables over turns, so that it keeps up and no turn takes long.
//!
//! Work is counted in bytes that are copied. It becomes due as the log grows, and as time passes.

use std::{collections::VecDeque, mem};

use palisade_storage::AwaitedProgress;
use palisade_wire::RangeId;

/// A turn does this much work. If more is due, it does a part, up to half a millisecond of it.
const FEW_BYTES: u64 = 64 * 1024;
const MAX_BYTES: u64 = 256 * 1024;
const DUE_PART: u64 = 8;

/// The state of a shard's work for tables.
#[derive(Debug, Default)]
pub(crate) struct TableWork {
    /// The end of the last turn, on the monotonic clock, and the bytes of the log until then.
    turn: (u64, u64),
    /// The work that is due for the checkpoint in progress.
    pub(crate) flush: DueWork,
    /// The work that is due for the first merge.
    pub(crate) merge: DueWork,
    /// The replicas with a merge in progress, the oldest first.
    pub(crate) merging: VecDeque<RangeId>,
    /// The last write of a table, and when it was first seen, on the monotonic clock.
    pub(crate) last_write: (u64, u64),
    /// While entries of peers are dropped and the file is awaited: its progress, and when that was
    /// first seen, on the monotonic clock.
    pub(crate) stall: Option<(AwaitedProgress, u64)>,
}

/// Work that is due, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DueWork(pub(crate) u64);

impl TableWork {
    /// Returns the microseconds since the last call, and the bytes by which the log has grown.
    pub(crate) fn next_turn(&mut self, now_us: u64, log_bytes: u64) -> (u64, u64) {
        let (since_us, before_bytes) = mem::replace(&mut self.turn, (now_us, log_bytes));
        (now_us.saturating_sub(since_us), log_bytes - before_bytes)
    }
}

impl DueWork {
    /// Returns how much of it a turn does.
    pub(crate) fn turn_bytes(self) -> u64 {
        self.0.min((self.0 / DUE_PART).clamp(FEW_BYTES, MAX_BYTES))
    }

    /// Returns true if it takes more than one turn.
    pub(crate) fn is_much(self) -> bool {
        self.0 >= FEW_BYTES
    }

    /// Takes in work that was done.
    pub(crate) fn done(&mut self, bytes: usize) {
        self.0 = self.0.saturating_sub(bytes as u64);
    }
}
