//! What a replica needs of the log, and which part of that a checkpoint moves to tables.
//!
//! The log keeps room for all changed rows, because the file of the tables may be full when they
//! are due. But only the part that stays in the log after a checkpoint can make a shard full.

use palisade_storage::Disk;

use super::Replica;
use crate::throttle::usage::{GROUP_OVERHEAD_BYTES, LogShare};

impl Replica {
    /// Returns at most how many bytes of log it takes to rewrite the state, including what the
    /// commits add that were admitted and are not applied yet.
    pub(crate) fn state_bytes(&self) -> u64 {
        let bytes = self.engine().record_bytes() + self.other_record_bytes();
        let bytes = with_headers(bytes) + GROUP_OVERHEAD_BYTES;
        // A checkpoint in progress holds what was deleted since it began.
        if self.snapshots.is_taking_checkpoint() {
            return bytes.max(self.schedule.planned_bytes());
        }
        bytes
    }

    /// Returns how large the engine's record may be if the whole state may take `state_bytes`.
    pub(super) fn max_engine_record_bytes(&self, state_bytes: u64) -> Option<u64> {
        let bytes = state_bytes.checked_sub(GROUP_OVERHEAD_BYTES)?;
        without_headers(bytes).checked_sub(self.other_record_bytes())
    }

    /// Returns the bytes of the state beside the engine, and of the commits that were admitted.
    fn other_record_bytes(&self) -> u64 {
        let held_bytes = self.transactions.waiting_bytes()
            + self.coordinator.locked_bytes
            + self.loads.commits.bytes();
        self.applied.state.bytes() + self.unapplied_bytes + held_bytes as u64
    }

    /// Returns how the state divides, with the disk as it is.
    pub(crate) fn log_share(&self, disk: &Disk) -> LogShare {
        let (engine, state) = (self.engine(), &self.applied.state);
        let releasable_bytes = engine.releasable_bytes(disk);
        let (map_bytes, outcome_bytes) = match state.distributed() {
            Some(distributed) => (0, state.bytes() - distributed.prepared.bytes()),
            None => (state.bytes(), 0),
        };
        let lasting_bytes = engine.record_bytes() - releasable_bytes - engine.flushing_bytes();
        LogShare {
            lasting_bytes: with_headers(lasting_bytes + map_bytes) + GROUP_OVERHEAD_BYTES,
            releasable_bytes: with_headers(releasable_bytes),
            outcome_bytes: with_headers(outcome_bytes),
        }
    }

    /// Returns at most how many bytes stay in the log even if the disk has room: the manifest,
    /// outcomes, the range map, and a few rows.
    pub(crate) fn resident_bytes(&self) -> u64 {
        let (engine, state) = (self.engine(), &self.applied.state);
        // The record of a snapshot must fit before it replaces the state.
        let received = self.snapshots.checkpoint.as_ref().and_then(|it| it.received.as_ref());
        let received_bytes = received.map_or(0, |it| it.built.data.manifest_bytes(engine.config()));
        let manifest_bytes = engine.manifest_bytes().max(received_bytes);
        let rows_bytes = engine.unflushed_bytes().min(self.config.tables.inline_bytes);
        let other_bytes = state.bytes() - state.distributed().map_or(0, |it| it.prepared.bytes());
        with_headers(manifest_bytes + rows_bytes + other_bytes) + GROUP_OVERHEAD_BYTES
    }
}

/// Returns the most bytes that take no more than `bytes` [with headers](with_headers).
fn without_headers(bytes: u64) -> u64 {
    bytes - bytes.div_ceil(17)
}

/// Adds a sixteenth for the headers of records and for what segments leave unused.
fn with_headers(bytes: u64) -> u64 {
    bytes + bytes.div_ceil(16)
}
