//! Decides when a replica's state is written to its log as a checkpoint.

use palisade_replication::Append;
use palisade_storage::{Engine, FlushReason};

/// Why a part of a checkpoint is to be written, most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// The checkpoint is in progress.
    InProgress,
    /// The beginning of the log is kept for the group.
    Requested,
    /// The group's log has grown enough.
    HasGrown,
}

/// Factor by which more entries are kept in memory while a follower needs those after a snapshot.
const SNAPSHOT_KEEP_FACTOR: usize = 8;

/// The growth of a replica's log since its last checkpoint.
///
/// A checkpoint is due once the log has grown by a configured size and by the size of the last
/// checkpoint, so at most half of what is written is checkpoints.
#[derive(Debug)]
pub(crate) struct CheckpointSchedule {
    /// Least growth in bytes after which a checkpoint is due.
    every_bytes: u64,
    /// Bytes written since the last checkpoint.
    log_bytes: u64,
    /// Size of the last checkpoint in bytes, or of the part that is written.
    checkpoint_bytes: u64,
    /// Size of the state when the last checkpoint began.
    planned_bytes: u64,
    /// Size of the rows that were installed since then, and that its record may take in.
    late_bytes: u64,
    /// True if the last part was written in this turn.
    is_complete: bool,
    /// The shard's number of the last write of the turn that completed the last checkpoint.
    completed_by: u64,
}

impl CheckpointSchedule {
    /// Creates a schedule for a log of `log_bytes` bytes after a checkpoint of `checkpoint_bytes`.
    pub(crate) fn new(every_bytes: u64, log_bytes: u64, checkpoint_bytes: u64) -> Self {
        Self {
            every_bytes,
            log_bytes,
            checkpoint_bytes,
            planned_bytes: 0,
            late_bytes: 0,
            is_complete: false,
            completed_by: 0,
        }
    }

    /// Returns true if the log has grown enough for a flush, and by the last checkpoint's size.
    pub(super) fn has_grown(&self, engine: &Engine) -> bool {
        engine.is_flush_due(FlushReason::LogGrowth { bytes: self.log_bytes })
            && self.log_bytes >= self.checkpoint_bytes
    }

    /// Returns by how many bytes the log has grown since the last checkpoint began.
    pub(super) fn grown_bytes(&self) -> u64 {
        self.log_bytes
    }

    /// Records that a checkpoint of `planned_bytes` begins.
    pub(super) fn begin(&mut self, planned_bytes: u64) {
        (self.log_bytes, self.checkpoint_bytes, self.late_bytes) = (0, 0, 0);
        self.planned_bytes = planned_bytes;
    }

    /// Corrects the planned size, once the rows are in tables.
    pub(super) fn plan(&mut self, planned_bytes: u64) {
        self.planned_bytes = planned_bytes;
    }

    /// Adds to the planned size.
    pub(super) fn plan_more(&mut self, bytes: u64) {
        self.planned_bytes += bytes;
    }

    /// Adds rows that were installed after the checkpoint began.
    pub(super) fn plan_late(&mut self, bytes: u64) {
        self.late_bytes += bytes;
    }

    /// Records that a part of the checkpoint was written.
    pub(super) fn wrote_part(&mut self, bytes: usize, is_last: bool) {
        self.checkpoint_bytes += bytes as u64;
        self.is_complete |= is_last;
    }

    /// Records the writes of a turn, which are the shard's writes from `written + 1` on. Parts of
    /// snapshots do not count as growth. Returns the number of the last write if it completed a
    /// checkpoint.
    pub(super) fn wrote(&mut self, appends: &[Append], written: u64) -> Option<u64> {
        self.log_bytes += appends.iter().map(bytes_of).sum::<u64>();
        std::mem::take(&mut self.is_complete).then(|| {
            self.completed_by = written + appends.len() as u64;
            self.completed_by
        })
    }

    /// Returns true if the last complete checkpoint is among the shard's first `durable` writes.
    pub(super) fn is_durable(&self, durable: u64) -> bool {
        !self.is_complete && self.completed_by <= durable
    }

    /// Returns the size of the state when the last checkpoint began, with the late rows.
    pub(super) fn planned_bytes(&self) -> u64 {
        self.planned_bytes + self.late_bytes
    }

    /// Returns the bytes of the checkpoint that is being taken, as far as it is written.
    pub(super) fn written_bytes(&self) -> u64 {
        self.checkpoint_bytes
    }

    /// Returns the bytes of entries to keep in memory after a checkpoint of a state whose snapshot
    /// takes `snapshot_bytes`. A follower that lacks only these catches up from entries, which is
    /// faster than a snapshot. A follower that receives a snapshot needs all entries after it.
    /// Without them it needs another snapshot.
    pub(super) fn keep_bytes(&self, snapshot_bytes: u64, has_snapshot_receiver: bool) -> usize {
        let half_bytes = self.every_bytes.max(snapshot_bytes) / 2;
        let half_bytes = usize::try_from(half_bytes).unwrap_or(usize::MAX);
        if has_snapshot_receiver {
            half_bytes.saturating_mul(SNAPSHOT_KEEP_FACTOR)
        } else {
            half_bytes
        }
    }
}

/// Returns about how many bytes a write takes in the log, or 0 for a snapshot part.
fn bytes_of(append: &Append) -> u64 {
    match append {
        Append::Entry(_) | Append::State { .. } => append.bytes(),
        Append::EntryCopy(_) | Append::Snapshot { .. } | Append::Removal => 0,
    }
}
