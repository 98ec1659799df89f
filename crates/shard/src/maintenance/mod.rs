//! Background work: decides whose checkpoint, flush, merge, eviction or scrub runs next.

pub(crate) mod checkpoints;
mod entry_copies;
mod eviction;
mod file_growth;
mod histories;
mod scrub;
pub(crate) mod space;
mod sstable_writes;

use palisade_clock::Now;
use palisade_storage::{Disk, FetchedRows};
use palisade_wire::RangeId;

use crate::{
    config::ShardConfig, protections::Protections, replicas::Replicas,
    room::thresholds::MemoryLimits, throttle::Throttle, turn::Turn, work::TICK_US,
};
use entry_copies::EntryCopies;
use eviction::Eviction;
use file_growth::FileGrowth;
use histories::Histories;
use scrub::Scrub;
use space::DiskSpace;
use sstable_writes::{SsTableWrites, begin_waiting_merges};

/// The schedules of a shard's background work.
#[derive(Debug)]
pub(crate) struct Maintenance {
    writes: SsTableWrites,
    eviction: Eviction,
    scrub: Scrub,
    growth: FileGrowth,
    space: DiskSpace,
    histories: Histories,
    copies: EntryCopies,
}

impl Maintenance {
    /// Creates the schedules of a shard that has recovered `ranges` replicas.
    pub(crate) fn new(
        config: &ShardConfig,
        memory: MemoryLimits,
        ranges: usize,
        random: &mut fastrand::Rng,
        now: Now,
    ) -> Self {
        Self {
            writes: SsTableWrites::new(config),
            eviction: Eviction::new(memory),
            scrub: Scrub::new(config.scrub_us, ranges, random, now),
            growth: FileGrowth::default(),
            space: DiskSpace::new(config),
            histories: Histories::new(config),
            copies: EntryCopies::default(),
        }
    }

    /// Begins the work that is due at a tick.
    pub(crate) fn tick(
        &mut self,
        replicas: &mut Replicas,
        throttle: &Throttle,
        protections: &Protections,
        durable_appends: u64,
        random: &mut fastrand::Rng,
        turn: &mut Turn<'_>,
    ) {
        self.scrub.advance(replicas, turn.disk, random, turn.now);
        begin_waiting_merges(replicas, turn.disk);
        self.histories.release(replicas, throttle, protections, durable_appends, turn);
        self.growth.retry(turn.budget.growth, turn.disk, turn.now);
    }

    /// Writes this turn's share of the flush and of the merge in progress.
    pub(crate) fn write_sstables(
        &mut self,
        replicas: &mut Replicas,
        throttle: &Throttle,
        has_inputs: bool,
        turn: &mut Turn<'_>,
    ) {
        self.writes.advance(replicas, throttle, has_inputs, turn);
    }

    /// Queues the merge of a range, unless it is queued already.
    pub(crate) fn queue_merge(&mut self, range: RangeId) {
        self.writes.queue_merge(range);
    }

    /// Returns the microseconds until more work can be done, or `None` if none is in progress.
    pub(crate) fn next_us(
        &self,
        replicas: &Replicas,
        disk: &Disk,
        throttle: &Throttle,
        begins_sync: bool,
    ) -> Option<u64> {
        let is_write_stall = || throttle.stalls_writes(replicas, disk);
        let writes_us = self.writes.next_us(replicas, begins_sync, is_write_stall);
        writes_us.or(self.space.is_working().then_some(TICK_US))
    }

    pub(crate) fn copies_mut(&mut self) -> &mut EntryCopies {
        &mut self.copies
    }

    pub(crate) fn space(&self) -> &DiskSpace {
        &self.space
    }

    pub(crate) fn space_mut(&mut self) -> &mut DiskSpace {
        &mut self.space
    }

    /// Evicts rows at the end of a turn, if they exceed their limit.
    pub(crate) fn evict(&mut self, replicas: &mut Replicas, disk: &Disk) {
        self.eviction.end_turn(replicas, disk);
    }

    /// Keeps rows that were read without a turn, and evicts others for them.
    pub(crate) fn keep(
        &mut self,
        range: RangeId,
        rows: &FetchedRows,
        replicas: &mut Replicas,
        disk: &Disk,
    ) {
        self.eviction.keep(range, rows, replicas, disk);
    }

    /// Returns the memory that was free for more rows after the last eviction.
    pub(crate) fn memory_left_bytes(&self) -> u64 {
        self.eviction.left_bytes()
    }

    /// Returns true if the last eviction left the rows far above their limit.
    pub(crate) fn exceeds_memory(&self) -> bool {
        self.eviction.is_exceeded()
    }
}
