//! Spreads the work of writing SSTables over turns, so that it keeps up and no turn takes long.
//!
//! Work is counted in bytes that are copied. It becomes due as the log grows, and as time passes.
//!
//! The work would delay the effects of its turn. So while the log grows, a flush prefers turns
//! without inputs. One follows a turn that appends, and runs while the disk syncs.

use std::{collections::VecDeque, mem};

use palisade_base::Planted;
use palisade_storage::{Disk, JobState, MAX_PENDING_TABLES, Task};
use palisade_wire::RangeId;

use crate::{
    ShardConfig, TestFault, replicas::Replicas, throttle::Throttle, turn::Turn, work::TICK_US,
};

/// A turn does this much work. If more is due, it does a part, up to half a millisecond of it.
const FEW_BYTES: u64 = 64 * 1024;
const MAX_BYTES: u64 = 256 * 1024;
const DUE_PART: u64 = 8;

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

/// Time after which more rows are written to SSTables if nothing else makes a turn due, in
/// microseconds. The second is while much of that work is due, unless commits wait for it.
const WRITE_US: u64 = TICK_US / 20;
const MUCH_WRITE_US: u64 = TICK_US / 100;

/// The work that is due for the flush and the merges in progress.
#[derive(Debug)]
pub(super) struct SsTableWrites {
    /// The end of the last turn, on the monotonic clock, and the bytes of the log until then.
    turn: (u64, u64),
    /// The work that is due for the checkpoint in progress.
    flush: DueWork,
    /// The work that is due for the first merge.
    merge: DueWork,
    /// The replicas with a merge in progress, the oldest first.
    merging: VecDeque<RangeId>,
    /// See [`ShardConfig::overlaps_syncs`].
    overlaps_syncs: bool,
    /// Until when a further sync is expected, on the monotonic clock.
    expects_sync_until_us: u64,
    planted: Planted<TestFault>,
}

impl SsTableWrites {
    pub(super) fn new(config: &ShardConfig) -> Self {
        Self {
            turn: (0, 0),
            flush: DueWork(0),
            merge: DueWork(0),
            merging: VecDeque::new(),
            overlaps_syncs: config.overlaps_syncs,
            expects_sync_until_us: 0,
            planted: config.planted,
        }
    }

    pub(super) fn queue_merge(&mut self, range: RangeId) {
        if !self.merging.contains(&range) {
            self.merging.push_back(range);
        }
    }

    /// Writes rows of the checkpoint and of the merge in progress to SSTables.
    pub(super) fn advance(
        &mut self,
        replicas: &mut Replicas,
        throttle: &Throttle,
        has_inputs: bool,
        turn: &mut Turn<'_>,
    ) {
        // The entry that installs a chunk stands for all of its rows.
        let log_bytes = throttle.log().bytes + turn.metrics.installed_bytes;
        let (elapsed_us, grown_bytes) = self.next_turn(turn.now.monotonic_us, log_bytes);
        // Reads wait meanwhile, so this is no more than necessary.
        let tick_bytes = throttle.reserve().checkpoint_turn_bytes();
        let by_time = tick_bytes * elapsed_us.min(TICK_US) / TICK_US;
        let replica = replicas.taking_checkpoint();
        let is_flushing = replica.is_some_and(|replica| replica.engine().jobs().flush.is_running());
        // What the disk can't take is not made up for.
        if is_flushing && turn.disk.keeps_up(MAX_PENDING_TABLES) {
            let is_urgent =
                throttle.lacks_log(replicas) || throttle.stalls_writes(replicas, turn.disk);
            let speed = if is_urgent { URGENT_SPEED } else { 1 };
            self.flush.0 += speed * by_time + FLUSH_FACTOR * grown_bytes;
            if self.overlaps_syncs && grown_bytes > 0 {
                self.expects_sync_until_us = turn.now.monotonic_us + TICK_US;
            }
            let prefers_later = has_inputs && turn.now.monotonic_us < self.expects_sync_until_us;
            if is_urgent || !prefers_later || self.flush.0 >= tick_bytes {
                self.advance_flush(replicas, throttle, turn);
            }
        } else {
            self.flush = DueWork(0);
        }
        if self.has_merge(replicas) && turn.disk.keeps_up(MAX_PENDING_TABLES) {
            let due_bytes = self.merge.0 + by_time + MERGE_FACTOR * grown_bytes;
            self.merge = DueWork(due_bytes.min(MAX_MERGE_BYTES));
            self.advance_merge(replicas, turn);
        } else {
            self.merge = DueWork(0);
        }
    }

    /// Returns the microseconds after which the next rows can be written to SSTables, or `None` if
    /// none can.
    pub(super) fn next_us(
        &self,
        replicas: &Replicas,
        begins_sync: bool,
        is_write_stall: impl Fn() -> bool,
    ) -> Option<u64> {
        let flush =
            replicas.taking_checkpoint().filter(|it| it.engine().jobs().flush == JobState::Ready);
        if flush.is_some() && self.flush.is_much() && begins_sync && self.overlaps_syncs {
            return Some(0);
        }
        let merge = self.merging.front().and_then(|range| replicas.get(*range));
        let due = [
            flush.map(|_| self.flush),
            merge.filter(|it| it.engine().jobs().merge == JobState::Ready).map(|_| self.merge),
        ];
        let much_us = || if is_write_stall() { 0 } else { MUCH_WRITE_US };
        let due_us = |due: DueWork| if due.is_much() { much_us() } else { WRITE_US };
        due.into_iter().flatten().map(due_us).min()
    }

    /// Returns the microseconds since the last call, and the bytes by which the log has grown.
    fn next_turn(&mut self, now_us: u64, log_bytes: u64) -> (u64, u64) {
        let (since_us, before_bytes) = mem::replace(&mut self.turn, (now_us, log_bytes));
        (now_us.saturating_sub(since_us), log_bytes - before_bytes)
    }

    fn advance_flush(&mut self, replicas: &mut Replicas, throttle: &Throttle, turn: &mut Turn<'_>) {
        let due = self.flush;
        let max_bytes = if throttle.lacks_log(replicas) { due.0 } else { due.turn_bytes() };
        // Half of the turn is for other work.
        let mut max_bytes = max_bytes.min(turn.work.left_bytes() / 2);
        if self.planted.is(TestFault::EndlessFlush) {
            max_bytes = u32::MAX.into();
        }
        let replica = replicas.get_mut(replicas.last_checkpoint()).expect("it is flushing");
        let bytes = replica.advance_flush(max_bytes as usize, turn);
        self.flush.done(bytes);
        count_work(bytes, turn);
    }

    /// Forgets the merges that have ended. Returns true if one is left.
    fn has_merge(&mut self, replicas: &Replicas) -> bool {
        self.merging.retain(|range| {
            replicas.get(*range).is_some_and(|replica| replica.engine().jobs().merge.is_running())
        });
        !self.merging.is_empty()
    }

    fn advance_merge(&mut self, replicas: &mut Replicas, turn: &mut Turn<'_>) {
        let max_bytes = self.merge.turn_bytes().min(turn.work.left_bytes() / 4);
        let range = self.merging[0];
        let replica = replicas.get_mut(range).expect("it is merging");
        let bytes = replica.advance_merge(max_bytes as usize, turn);
        self.merge.done(bytes);
        count_work(bytes, turn);
    }
}

fn count_work(bytes: usize, turn: &mut Turn<'_>) {
    turn.work.keys(0, bytes);
    turn.effects.has_storage_work |= bytes > 0;
}

/// Begins the merges that have waited for the file. A checkpoint in progress counts on the free
/// slots, so they wait for its end too.
pub(super) fn begin_waiting_merges(replicas: &mut Replicas, disk: &mut Disk) {
    if replicas.taking_checkpoint().is_some_and(|it| it.engine().jobs().flush.is_running()) {
        return;
    }
    replicas.for_each_touched(|replica| {
        if !replica.is_taking_checkpoint() {
            replica.engine_mut().start(Task::WaitingMerge, disk);
        }
    });
}

/// Work that is due, in bytes.
#[derive(Clone, Copy, Debug)]
struct DueWork(u64);

impl DueWork {
    /// Returns how much of it a turn does.
    fn turn_bytes(self) -> u64 {
        self.0.min((self.0 / DUE_PART).clamp(FEW_BYTES, MAX_BYTES))
    }

    /// Returns true if it takes more than one turn.
    fn is_much(self) -> bool {
        self.0 >= FEW_BYTES
    }

    /// Takes in work that was done.
    fn done(&mut self, bytes: usize) {
        self.0 = self.0.saturating_sub(bytes as u64);
    }
}
