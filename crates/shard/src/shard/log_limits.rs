//! What the replicas need of the log, and what may still be written to it.

use palisade_wal::Retained;
use palisade_wire::RangeId;

use super::Shard;
use crate::{
    config::LogCounters,
    log_room::{Growth, LogReserve, LogRoom, LogSpace, Rewrite, StateSize},
    replay::SHARD_RECORD,
};

impl Shard {
    /// Sets the log's counters. `room` decides which writes are accepted.
    pub fn set_log_counters(&mut self, log: LogCounters) {
        self.log = log;
        let last = self.replicas.get(&self.last_checkpoint);
        if last.is_some_and(|replica| replica.is_taking_checkpoint()) {
            self.log.room = log.room.during_checkpoint();
        }
        self.growth = log.room.growth(self.state, || self.unapplied_bytes());
        if self.growth == Growth::Refused {
            // The largest replica may have become smaller since it was measured.
            self.measure_largest();
            self.growth = log.room.growth(self.state, || self.unapplied_bytes());
        }
    }

    fn unapplied_bytes(&self) -> u64 {
        self.replicas.values().map(|replica| replica.unapplied_bytes()).sum()
    }

    /// Returns at most how many bytes of log it takes to rewrite the state of all groups.
    pub fn state_bytes(&self) -> u64 {
        self.state.total_bytes
    }

    pub(crate) fn state_size(&self) -> StateSize {
        self.state
    }

    /// Finds the largest replica, which may have become smaller.
    pub(crate) fn measure_largest(&mut self) {
        let bytes = self.replicas.values().map(|replica| replica.counted_bytes);
        self.state.largest_bytes = bytes.max().unwrap_or_default();
    }

    /// Returns the limits that follow from the reserve of the log.
    pub(crate) fn log_reserve(&self) -> LogReserve {
        self.log_reserve
    }

    /// Returns what can still be appended to a log that is kept for the groups in `retained`.
    pub(crate) fn log_room(
        &self,
        space: LogSpace,
        retained: impl Iterator<Item = Retained>,
    ) -> LogRoom {
        let mut rewrites = Vec::new();
        for retained in retained {
            let range = RangeId(retained.group);
            if range == SHARD_RECORD {
                let bytes = self.admission.record_bytes();
                rewrites.push(Rewrite { from: retained.from, bytes });
            } else if let Some(replica) = self.replicas.get(&range) {
                replica.rewrites(retained, self.durable_appends, &mut rewrites);
            }
        }
        LogRoom::after_rewrites(space, self.state, rewrites, self.log_reserve)
    }

    /// Returns the index up to which a group has applied its entries. `u64::MAX` for groups that
    /// have no entries here.
    pub(crate) fn applied_index(&self, group: u32) -> u64 {
        self.replicas.get(&RangeId(group)).map_or(u64::MAX, |replica| replica.applied_index())
    }
}
