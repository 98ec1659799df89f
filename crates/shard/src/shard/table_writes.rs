//! Decides how many rows a turn writes to tables, and when the file shrinks.

use palisade_clock::Now;
use palisade_storage::MAX_PENDING_TABLES;

use super::{Shard, lent};
use crate::{TICK_US, TestFault, table_work::DueWork};

/// The work of a checkpoint that becomes due for each byte that the log grows by, in bytes that are
/// copied. A row that changes is written about three times, and small rows cost more than their
/// bytes. So a checkpoint usually ends before the next one is due.
const FLUSH_FACTOR: u64 = 10;

/// The same for a merge, which writes a row once for each level.
const MERGE_FACTOR: u64 = 5;

/// Factor of the work that becomes due as time passes, while commits wait for a checkpoint.
const URGENT_SPEED: u64 = 8;

/// Work that may be due for a merge, in bytes. It waits for reads, and can't make up for more.
const MAX_MERGE_BYTES: u64 = 4 << 20;

/// Time after which more rows are written to tables if nothing else makes a turn due, in
/// microseconds. The second is while much of that work is due, unless commits wait for it.
const WRITE_US: u64 = TICK_US / 20;
const MUCH_WRITE_US: u64 = TICK_US / 100;

/// The file shrinks once no table was written for this part of the idle time.
const SHRINK_PART: u64 = 4;

impl Shard {
    /// Writes rows of the checkpoint and of the merge in progress to tables.
    pub(super) fn write_tables(&mut self, now: Now) {
        let (elapsed_us, grown_bytes) = self.table_work.next_turn(now.monotonic_us, self.log.bytes);
        // Reads wait meanwhile, so this is no more than necessary.
        let by_time = self.log_reserve.checkpoint_turn_bytes() * elapsed_us.min(TICK_US) / TICK_US;
        let replica = self.replicas.get(&self.last_checkpoint);
        let is_flushing = replica.is_some_and(|replica| replica.engine().is_flushing());
        // What the disk can't take is not made up for.
        if is_flushing && self.disk.keeps_up(MAX_PENDING_TABLES) {
            let is_urgent = self.lacks_log() || self.delays_writes();
            let speed = if is_urgent { URGENT_SPEED } else { 1 };
            self.table_work.flush.0 += speed * by_time + FLUSH_FACTOR * grown_bytes;
            self.advance_flush(now);
        } else {
            self.table_work.flush = DueWork(0);
        }
        if self.has_merge() && self.disk.keeps_up(MAX_PENDING_TABLES) {
            let due_bytes = self.table_work.merge.0 + by_time + MERGE_FACTOR * grown_bytes;
            self.table_work.merge = DueWork(due_bytes.min(MAX_MERGE_BYTES));
            self.advance_merge(now);
        } else {
            self.table_work.merge = DueWork(0);
        }
    }

    /// Returns true if commits wait for a checkpoint, or if entries of peers are dropped for it.
    fn delays_writes(&self) -> bool {
        !self.pacing.is_empty() || self.lags_behind_leaders()
    }

    fn advance_flush(&mut self, now: Now) {
        let due = self.table_work.flush;
        let max_bytes = if self.lacks_log() { due.0 } else { due.turn_bytes() };
        // Half of the turn is for other work.
        let mut max_bytes = max_bytes.min(self.work.left_bytes() / 2);
        if self.config.planted.is(TestFault::EndlessFlush) {
            max_bytes = u32::MAX.into();
        }
        let replica = self.replicas.get_mut(&self.last_checkpoint).expect("it is flushing");
        let bytes = replica.advance_flush(max_bytes as usize, &mut lent!(self, now));
        self.table_work.flush.done(bytes);
        self.count_table_work(bytes);
    }

    /// Forgets the merges that have ended. Returns true if one is left.
    fn has_merge(&mut self) -> bool {
        let (merging, replicas) = (&mut self.table_work.merging, &self.replicas);
        merging.retain(|range| {
            replicas.get(range).is_some_and(|replica| replica.engine().is_merging())
        });
        !merging.is_empty()
    }

    fn advance_merge(&mut self, now: Now) {
        let max_bytes = self.table_work.merge.turn_bytes().min(self.work.left_bytes() / 4);
        let range = self.table_work.merging[0];
        let replica = self.replicas.get_mut(&range).expect("it is merging");
        let bytes = replica.advance_merge(max_bytes as usize, &mut lent!(self, now));
        self.table_work.merge.done(bytes);
        self.count_table_work(bytes);
    }

    fn count_table_work(&mut self, bytes: usize) {
        self.work.keys(0, bytes);
        self.effects.has_storage_work |= bytes > 0;
    }

    /// Returns the microseconds after which the next rows can be written to tables, or `None` if
    /// none can.
    pub(super) fn table_writes_due_us(&self) -> Option<u64> {
        let work = &self.table_work;
        let flush = self.replicas.get(&self.last_checkpoint).filter(|it| it.engine().can_flush());
        let merge = work.merging.front().and_then(|range| self.replicas.get(range));
        let due = [
            flush.map(|_| work.flush),
            merge.filter(|it| it.engine().can_merge()).map(|_| work.merge),
        ];
        let much_us = if self.delays_writes() { 0 } else { MUCH_WRITE_US };
        let due_us = |due: DueWork| if due.is_much() { much_us } else { WRITE_US };
        due.into_iter().flatten().map(due_us).min()
    }

    /// Begins the merges that have waited for the file. A checkpoint in progress counts on the free
    /// slots, so they wait for its end too.
    pub(super) fn begin_waiting_merges(&mut self) {
        if self.replicas.get(&self.last_checkpoint).is_some_and(|it| it.engine().is_flushing()) {
            return;
        }
        for range in &self.touched {
            let replica = self.replicas.get_mut(range).expect("only replicas are touched");
            if !replica.is_taking_checkpoint() {
                replica.engine_mut().begin_waiting_merge(&mut self.disk);
            }
        }
    }

    /// Gives up the free slots at the end of the file, once no table was written for a while.
    pub(super) fn shrink_tables(&mut self, now: Now) {
        let (write, now_us) = (self.disk.last_write(), now.monotonic_us);
        let (last_write, since_us) = self.table_work.last_write;
        if write == last_write && now_us - since_us < self.config.idle_us / SHRINK_PART {
            return;
        }
        self.table_work.last_write = (write, now_us);
        let needs_slots = |range| self.replicas[range].needs_slots();
        if write == last_write && !self.touched.iter().any(needs_slots) {
            // A history has the file grow ahead of it.
            let ahead = if self.config.history_us > 0 { self.disk.used() / 4 } else { 0 };
            self.disk.release_surplus(ahead);
        }
    }

    /// Returns once how many slots the file of the tables should keep, if it has too many.
    pub(crate) fn kept_table_slots(&mut self) -> Option<u32> {
        self.disk.take_shrink()
    }
}
