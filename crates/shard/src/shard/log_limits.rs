//! What the replicas need of the log, and what may still be written to it.

use palisade_clock::Now;
use palisade_wal::Retained;
use palisade_wire::RangeId;

use super::Shard;
use crate::{
    config::LogCounters,
    log_room::{Growth, LogReserve, LogRoom, LogSpace, Rewrite, StateSize},
    log_share::LogShare,
    replay::SHARD_RECORD,
    replica::Urgency,
};

/// Time between two tries to grow a file of tables that the disk had no room for, in microseconds.
const FILE_RETRY_US: u64 = 1_000_000;

impl Shard {
    /// Sets the log's counters. `room` decides which writes are accepted.
    pub fn set_log_counters(&mut self, log: LogCounters) {
        self.log = log;
        let last = self.replicas.get(&self.last_checkpoint);
        if last.is_some_and(|replica| replica.is_taking_checkpoint()) {
            self.log.room = log.room.during_checkpoint();
        }
        self.growth = self.find_growth();
        if self.growth == Growth::Later {
            self.pacing.hold_values();
        }
    }

    fn find_growth(&self) -> Growth {
        let room = self.log.room;
        if room.has_room_for(self.state) {
            return Growth::Accepted;
        }
        if !room.has_room_for(self.lasting_state()) && !self.history_fills_log() {
            return Growth::Refused;
        }
        // Outcomes would never go away while commits wait for that.
        let shares = self.log_shares();
        let rest = shares.map(|(range, share)| {
            self.replicas[&range].counted_bytes.saturating_sub(share.outcome_bytes)
        });
        if room.has_room_for(StateSize::of(rest)) { Growth::Accepted } else { Growth::Later }
    }

    fn log_shares(&self) -> impl Iterator<Item = (RangeId, LogShare)> {
        self.replicas.iter().map(|(range, replica)| (*range, replica.log_share(&self.disk)))
    }

    /// Returns the state that no checkpoint moves to tables.
    pub(super) fn lasting_state(&self) -> StateSize {
        StateSize::of(self.log_shares().map(|(_, share)| share.lasting_bytes))
    }

    /// Returns the state that stays in the log even if the file of the tables has room.
    pub(crate) fn resident_state(&self) -> StateSize {
        StateSize::of(self.replicas.values().map(|replica| replica.resident_bytes()))
    }

    /// Returns the range whose checkpoint moves most of the state to tables, if commits would soon
    /// stop without it.
    fn range_to_flush(&self) -> Option<RangeId> {
        if !self.lacks_log() {
            return None;
        }
        let shares = self.log_shares().map(|(range, share)| (share.releasable_bytes, range));
        let is_useful = |(bytes, range): &(u64, RangeId)| {
            *bytes > 0 && self.replicas[range].can_take_checkpoint()
        };
        let shares: Vec<_> = shares.filter(is_useful).collect();
        let all_bytes = shares.iter().map(|(bytes, _)| bytes).sum();
        let gains = self.log.room.gains_by_flush(all_bytes, self.state, self.log_reserve);
        shares.into_iter().max().filter(|_| gains).map(|(_, range)| range)
    }

    /// Returns true if the beginning of the log must be released before a range's checkpoint.
    fn must_rewrite_before(&self, range: RangeId) -> bool {
        self.log.room.must_rewrite_first(self.replicas[&range].checkpoint_left_bytes(), self.state)
    }

    /// Requests a checkpoint if changed rows take the room of the log, however few they are for
    /// the schedule of their range.
    pub(super) fn release_changes(&mut self) {
        let Some(range) = self.range_to_flush() else { return };
        let last = self.replicas.get(&self.last_checkpoint);
        let is_busy = last.is_some_and(|it| it.checkpoint_urgency() == Some(Urgency::InProgress));
        if !is_busy && !self.must_rewrite_before(range) {
            self.replicas
                .get_mut(&range)
                .expect("it was just found")
                .engine_mut()
                .request_smaller_record();
            self.active.insert(range);
        }
    }

    /// Returns true if the groups that pin the beginning of a log with little room should take
    /// checkpoints, although the log is not long.
    pub(crate) fn needs_release(&self, space: LogSpace, room: LogRoom) -> bool {
        let moved_bytes = self.log_shares().map(|(_, share)| share.releasable_bytes).sum();
        let bytes = self.state.total_bytes.saturating_sub(moved_bytes);
        room.gains_by_release(space, bytes, self.log_reserve)
            || self.range_to_flush().is_some_and(|range| self.must_rewrite_before(range))
    }

    /// Tries to grow the file of the tables while values are refused. No checkpoint would find out
    /// that the disk has room again.
    pub(super) fn retry_full_file(&mut self, now: Now) {
        let is_needed = self.growth == Growth::Refused && !self.disk.can_grow();
        if is_needed && now.monotonic_us >= self.file_retry_us {
            self.file_retry_us = now.monotonic_us + FILE_RETRY_US;
            self.disk.request_slots(self.disk.free_slots().saturating_add(1));
        }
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
