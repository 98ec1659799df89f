//! Decides which replicas write parts of their checkpoints in a turn.

use std::ops::Bound;

use palisade_clock::Now;
use palisade_storage::TableProgress;
use palisade_wal::Retained;
use palisade_wire::RangeId;

use super::{Shard, lent};
use crate::{replay::SHARD_RECORD, replica::Urgency};

impl Shard {
    /// Takes in what the file of the tables has done.
    pub fn set_table_progress(&mut self, file: TableProgress) {
        self.disk.set_file(file);
    }

    /// Returns true once after a checkpoint has begun to wait until its tables are durable.
    pub fn wants_table_sync(&mut self) -> bool {
        self.disk.take_sync()
    }

    /// Returns how many slots the file of the tables should have, by the requests of this turn.
    pub fn needed_table_slots(&mut self) -> u32 {
        self.disk.take_needed()
    }

    /// Makes the groups that need the beginning of the log rewrite their state, so that it can be
    /// released.
    ///
    /// Entries that are not applied can't be released. While a group has some at the beginning of
    /// the log, rewriting would be in vain.
    pub fn compact(&mut self, retained: &[Retained]) {
        let first = retained.iter().map(|retained| retained.from).min();
        let pinning = retained.iter().filter(|retained| Some(retained.from) == first);
        let stuck = pinning.clone().filter(|retained| retained.unapplied == first);
        self.stuck = stuck.map(|retained| RangeId(retained.group)).collect();
        if !self.stuck.is_empty() {
            return;
        }
        for range in pinning.map(|retained| RangeId(retained.group)) {
            if let Some(replica) = self.replicas.get_mut(&range) {
                replica.compact(self.durable_appends);
                self.active.insert(range);
            } else if range == SHARD_RECORD {
                self.admission.rewrite();
            }
        }
    }

    /// Returns true if commits are slowed, or soon will be, because checkpoints release too little
    /// log.
    pub(super) fn lacks_log(&self) -> bool {
        let (room, reserve) = (self.log.room, self.log_reserve);
        room.is_slow(reserve) || room.growth_allowance_bytes(self.state, reserve).is_some()
    }

    /// Returns why a replica writes a part of a checkpoint, or `None` if it must not. While the log
    /// has little room, a checkpoint that was not requested waits, unless its rows go to tables.
    pub(super) fn checkpoint_urgency(&self, range: RangeId) -> Option<Urgency> {
        let (replica, room) = (&self.replicas[&range], self.log.room);
        let must_wait = || {
            room.is_slow(self.log_reserve) && replica.log_share(&self.disk).releasable_bytes == 0
                || room.must_rewrite_first(replica.checkpoint_left_bytes(), self.state)
        };
        replica.checkpoint_urgency().filter(|urgency| *urgency < Urgency::HasGrown || !must_wait())
    }

    /// Writes parts of checkpoints, up to a limit. The limit is for all ticks of a turn together,
    /// so a late turn writes no more than others.
    ///
    /// One checkpoint is completed before the next begins: a crash makes the ones in progress
    /// worthless, and the room of the log counts on the loss of one. Those that were requested, to
    /// release the log, come first.
    pub(super) fn advance_checkpoints(&mut self, now: Now) {
        if !self.pacing.is_empty() {
            let turn = lent!(self, now);
            for range in &self.touched {
                let replica = self.replicas.get_mut(range).expect("only replicas are touched");
                replica.request_for_kept_changes(&turn);
            }
        }
        let after = (Bound::Excluded(self.last_checkpoint), Bound::Unbounded);
        let in_turn = self.touched.range(after).chain(&self.touched).take(self.touched.len());
        let mut due: Vec<_> =
            in_turn.filter_map(|range| Some((self.checkpoint_urgency(*range)?, *range))).collect();
        due.sort_by_key(|(urgency, _)| *urgency);
        let (room, protected_ts) = (self.log.room, self.protections.oldest_ts(now));
        let mut turn = lent!(self, now);
        let limit_bytes = self.log_reserve.checkpoint_turn_bytes();
        let mut written_bytes = 0;
        for (_, range) in due {
            let replica = self.replicas.get_mut(&range).expect("only replicas are touched");
            if replica.engine().is_flushing() {
                self.last_checkpoint = range;
                return;
            }
            // A checkpoint frees more log than it takes, but only later. It must not fill the log.
            let room = room.without(written_bytes);
            if !room.accepts_checkpoint(replica.checkpoint_left_bytes(), self.log_reserve) {
                continue;
            }
            self.last_checkpoint = range;
            while written_bytes < limit_bytes {
                let part_bytes = replica.advance_checkpoint(protected_ts, &mut turn);
                turn.work.keys(0, part_bytes as usize);
                turn.effects.has_storage_work |= part_bytes > 0;
                written_bytes += part_bytes;
                if part_bytes == 0 || !replica.is_taking_checkpoint() {
                    break;
                }
            }
            if written_bytes >= limit_bytes || replica.is_taking_checkpoint() {
                return;
            }
        }
    }
}
