//! Requests the checkpoints that release the head of the log, and finds the room that they make.

use palisade_storage::{Disk, Request};
use palisade_wal::{Position, Retained};
use palisade_wire::RangeId;

use super::{Throttle, log_shares};
use crate::{
    replay::SHARD_RECORD,
    replica::{Replica, Urgency},
    replicas::Replicas,
    room::log_room::{LogRoom, LogSpace, Rewrite},
};

impl Throttle {
    /// Returns what can still be appended to a log that is kept for the groups in `retained`.
    /// The shard's own record takes `record_bytes`. Entries before `copied_before` can be copied.
    pub(crate) fn log_room(
        &self,
        space: LogSpace,
        retained: impl Iterator<Item = Retained>,
        replicas: &Replicas,
        record_bytes: u64,
        copied_before: Position,
        durable_appends: u64,
    ) -> LogRoom {
        let mut rewrites = Vec::new();
        for retained in retained {
            let range = RangeId(retained.group);
            if range == SHARD_RECORD {
                rewrites.push(Rewrite { from: retained.from, bytes: record_bytes });
            } else if let Some(replica) = replicas.get(range) {
                replica.rewrites(retained, durable_appends, &mut rewrites);
                rewrites.extend(retained.unapplied.map(|from| {
                    let bytes = replica.copy_bytes(&retained).filter(|_| from < copied_before);
                    Rewrite { from, bytes: bytes.unwrap_or(u64::MAX) }
                }));
            }
        }
        LogRoom::after_rewrites(space, replicas.state_size(), rewrites, self.reserve)
    }

    /// Requests checkpoints of the groups that pin the head of the log, unless one has unapplied
    /// entries there. Returns true if the shard's own record must be rewritten too.
    pub(crate) fn release_head(
        &mut self,
        retained: &[Retained],
        replicas: &mut Replicas,
        durable_appends: u64,
    ) -> bool {
        let first = retained.iter().map(|retained| retained.from).min();
        let pinning = retained.iter().filter(|retained| Some(retained.from) == first);
        let stuck = pinning.clone().filter(|retained| retained.unapplied == first);
        self.stuck = stuck.map(|retained| RangeId(retained.group)).collect();
        let mut ranges = pinning.map(|retained| RangeId(retained.group));
        self.pinning = ranges.clone().collect();
        if !self.stuck.is_empty() {
            return false;
        }
        for range in ranges.clone() {
            if let Some(replica) = replicas.activate(range) {
                replica.compact(durable_appends);
            }
        }
        ranges.any(|range| range == SHARD_RECORD)
    }

    /// Records that the head of the log need not be released.
    pub(crate) fn keep_head(&mut self) {
        self.pinning.clear();
    }

    /// Returns true if all groups that pin the head of the log can take a checkpoint.
    pub(crate) fn can_rewrite_head(&self, replicas: &Replicas) -> bool {
        self.pinning
            .iter()
            .filter_map(|range| replicas.get(*range))
            .all(Replica::can_take_checkpoint)
    }

    /// Returns true if a checkpoint would take the log that others need to release its head.
    /// `can_rewrite` is the result of [`Throttle::can_rewrite_head`].
    pub(crate) fn endangers_release(
        &self,
        (range, can_rewrite): (RangeId, bool),
        replicas: &Replicas,
        disk: &Disk,
    ) -> bool {
        if self.pinning.is_empty() {
            return false;
        }
        let (replica, room) = (&replicas[range], self.log.room);
        let can_release = can_rewrite && self.stuck.is_empty();
        if can_release && self.pinning.contains(&range) {
            return false;
        }
        let delays_rewrite =
            room.accepts_rewrites(self.reserve) && self.must_rewrite_before(range, replicas);
        // A stalled group needs entries, deletes or a snapshot. In a full file, the snapshot may
        // need the slots that this checkpoint frees.
        let kept_bytes =
            if disk.can_grow() { self.reserve.peer_bytes() } else { self.reserve.failover_bytes() };
        // Moving rows to SSTables may make room, and ends with the writes.
        let only_takes_room = replica.log_share(disk).releasable_bytes == 0;
        can_rewrite && delays_rewrite
            || !can_release
                && only_takes_room
                && room.lacks(replica.checkpoint_left_bytes() + kept_bytes)
    }

    /// Returns true if the groups that pin the beginning of a log with little room should take
    /// checkpoints, although the log is not long.
    pub(crate) fn needs_release(
        &self,
        space: LogSpace,
        room: LogRoom,
        replicas: &Replicas,
        disk: &Disk,
    ) -> bool {
        let moved_bytes = log_shares(replicas, disk).map(|(_, share)| share.releasable_bytes).sum();
        let bytes = replicas.state_size().total_bytes.saturating_sub(moved_bytes);
        room.gains_by_release(space, bytes, self.reserve)
            || self
                .range_to_flush(replicas, disk)
                .is_some_and(|range| self.must_rewrite_before(range, replicas))
    }

    /// Requests a checkpoint if changed rows take the room of the log, however few they are for
    /// the schedule of their range.
    pub(super) fn release_changes(&self, replicas: &mut Replicas, disk: &Disk) {
        let Some(range) = self.range_to_flush(replicas, disk) else { return };
        let last = replicas.taking_checkpoint();
        let is_busy = last.is_some_and(|it| it.checkpoint_urgency() == Some(Urgency::InProgress));
        if !is_busy && !self.must_rewrite_before(range, replicas) {
            let replica = replicas.activate(range).expect("it was just found");
            replica.engine_mut().request(Request::SmallerRecord);
        }
    }

    /// Returns the range whose checkpoint moves most of the state to SSTables, if commits would
    /// soon stop without it.
    fn range_to_flush(&self, replicas: &Replicas, disk: &Disk) -> Option<RangeId> {
        if !self.lacks_log(replicas) {
            return None;
        }
        let shares =
            log_shares(replicas, disk).map(|(range, share)| (share.releasable_bytes, range));
        let is_useful =
            |(bytes, range): &(u64, RangeId)| *bytes > 0 && replicas[*range].can_take_checkpoint();
        let shares: Vec<_> = shares.filter(is_useful).collect();
        let all_bytes = shares.iter().map(|(bytes, _)| bytes).sum();
        let gains = self.log.room.gains_by_flush(all_bytes, replicas.state_size(), self.reserve);
        shares.into_iter().max().filter(|_| gains).map(|(_, range)| range)
    }

    /// Returns true if the beginning of the log must be released before a range's checkpoint.
    fn must_rewrite_before(&self, range: RangeId, replicas: &Replicas) -> bool {
        self.log
            .room
            .must_rewrite_first(replicas[range].checkpoint_left_bytes(), replicas.state_size())
    }
}
