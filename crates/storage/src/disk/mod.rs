//! What the engines of a shard share: the slots of the SSTable file, the block cache, and the reads
//! and writes that are pending.

mod block_cache;
mod file;
mod overflow_reads;
mod part;
mod slot;

pub use file::{ShardTables, TableProgress, TableRead, TableReadId, TableWrite, Ticket};
pub(crate) use part::Part;
pub(crate) use slot::{Overflow, Slot};

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;

use block_cache::BlockCache;
use overflow_reads::OverflowReads;

/// SSTables of a flush that are being written, at most. The rest waits, so that a slow disk does
/// not fill the memory.
pub const MAX_PENDING_TABLES: u64 = 16;

/// The block cache takes up to this part of the memory for rows, and at most this many bytes.
const BLOCK_CACHE_PART: u64 = 16;
const MAX_BLOCK_CACHE_BYTES: u64 = 256 << 20;

/// A file that shrinks keeps this part of the slots in use free, and at least this many. So
/// compaction can begin on a disk that is full by then.
const SPARE_PART: u32 = 12;
pub(crate) const SPARE_SLOTS: u32 = 8;

/// Returns how many slots of a full file are left to the compaction of a range with `range_slots`.
pub(crate) fn compaction_slots(range_slots: u64) -> u64 {
    const PART: u64 = 16;
    (range_slots / PART).max(SPARE_SLOTS.into())
}

/// A flush drops a history unless this many slots are free, beyond those for its bytes.
pub(crate) const HISTORY_SPARE_SLOTS: u32 = SPARE_SLOTS + 1;

/// Slots for the rows and the segments of a calm shard's flush, at most.
const CALM_FLUSH_SLOTS: u32 = 7;

/// With a history, this part of the slots in use stays free too. That is an eighth of the file, and
/// a full file with less has its histories shortened.
const HISTORY_SPARE_PART: u32 = 7;

/// Whether the file has room for some SSTables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SlotRoom {
    /// It has.
    Ready,
    /// It will have, once it has grown.
    Growing,
    /// It can't have at present.
    Full,
}

/// The SSTable file of a shard, as its engines see it. It does no I/O: its owner passes
/// [`Disk::take_writes`] and [`Disk::take_reads`] to a [`ShardTables`].
#[derive(Debug, Default)]
pub struct Disk {
    /// Free slots below `end`.
    free: BTreeSet<u32>,
    /// The first slot that was never used since the start.
    end: u32,
    /// Slots that were dropped, until they are free.
    returned: Arc<Mutex<Vec<u32>>>,
    /// Memory that the indexes of all SSTables take.
    index_bytes: Arc<AtomicU64>,
    blocks: Arc<BlockCache>,
    /// Slots whose SSTables no record names any more, once so many of the shard's writes to the log
    /// are durable.
    obsolete: VecDeque<(u64, Vec<Arc<Slot>>)>,
    /// Slots that the disk has damaged. They are not used again until the next start.
    damaged: BTreeMap<u32, Arc<Slot>>,
    /// The SSTables that several engines may list, by their slots. They are `Any`, because `sst`
    /// imports this module.
    shared: BTreeMap<u32, Weak<dyn Any + Send + Sync>>,
    /// SSTables written since the start.
    writes: u64,
    file: TableProgress,
    demand: Demand,
    /// True if some engine keeps a history.
    has_history: bool,
    /// True if something waits until all writes are durable.
    wants_sync: bool,
    /// Slots of closed engines, until the removal of their records is in the log.
    closed: Vec<Arc<Slot>>,
    queued_writes: Vec<TableWrite>,
    queued_reads: Vec<TableRead>,
    overflow_reads: OverflowReads,
    /// The most slots beyond its first that an SSTable has needed since the start.
    overflow_slots: u32,
    /// Number of reads that were taken from the queue, and have not ended.
    reads_in_flight: usize,
    counters: StorageCounters,
}

/// The slots that the engines ask of the file.
#[derive(Debug, Default)]
struct Demand {
    /// Slots that the file should have, by the requests of this turn.
    needed: u32,
    /// The same by the last request, also of an earlier turn.
    last_needed: u32,
    /// The most slots that were requested at once, since [`Disk::take_demand`].
    peak: u32,
    /// See [`Disk::keep_free`].
    kept_free: u32,
    /// Slots that the file should keep, if this turn has given up the others.
    shrinks_to: Option<u32>,
}

/// What the engines of a shard have done since its start.
#[derive(Clone, Copy, Debug, Default)]
pub struct StorageCounters {
    /// Bytes of changed or imported rows that have gone to SSTables.
    pub flushed_bytes: u64,
    /// Bytes of all SSTables that were written.
    pub written_bytes: u64,
    /// Parts of SSTables that were read.
    pub reads: u64,
    /// SSTables that were compared with their checksums.
    pub scrubbed_tables: u64,
    /// How often a history has lost versions before their time.
    pub shortened_histories: u64,
    /// How often a replica has dropped versions that it had: for lack of room, because of damage,
    /// or for a snapshot without those of its hold.
    pub abandoned_histories: u64,
    /// Steps that requested compactions and relocations have taken. Other work does not count.
    pub compaction_steps: u64,
}

/// The progress of the SSTable file in the kind of work that the shard waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AwaitedProgress {
    /// Number of durable writes.
    Writes(u64),
    /// Number of slots in the file.
    Slots(u32),
    /// Number of reads that have ended.
    Reads(u64),
}

impl Disk {
    /// Creates the disk of a shard with `memory_bytes` for rows. It has no slots until
    /// [`Disk::set_file`].
    pub fn new(memory_bytes: u64) -> Self {
        let cache_bytes = (memory_bytes / BLOCK_CACHE_PART).min(MAX_BLOCK_CACHE_BYTES);
        Self { blocks: Arc::new(BlockCache::new(cache_bytes)), ..Self::default() }
    }

    /// Returns the memory of the block cache, in bytes.
    pub fn cache_bytes(&self) -> u64 {
        self.blocks.bytes()
    }

    /// Returns how many reads have found their block in the cache.
    pub fn cache_hits(&self) -> u64 {
        self.blocks.hits()
    }

    /// Returns what the engines have done.
    pub fn counters(&self) -> StorageCounters {
        self.counters
    }

    pub(crate) fn count(&mut self) -> &mut StorageCounters {
        &mut self.counters
    }

    /// Queues the write of an SSTable into its slots.
    pub(crate) fn write(&mut self, slots: &Slot, mut content: Bytes) {
        self.counters.written_bytes += content.len() as u64;
        for slot in slots.numbers() {
            let table = content.split_to(content.len().min(slots.piece_bytes() as usize));
            self.writes += 1;
            self.queued_writes.push(TableWrite { slot, table });
        }
        assert!(content.is_empty(), "an SSTable exceeds its slots");
    }

    /// Returns the queued writes, which must be carried out in order.
    pub fn take_writes(&mut self) -> Vec<TableWrite> {
        std::mem::take(&mut self.queued_writes)
    }

    /// Queues the reads of some parts.
    pub(crate) fn read(
        &mut self,
        ticket: Ticket,
        parts: impl IntoIterator<Item = Part>,
        is_urgent: bool,
    ) {
        for part in parts {
            let Part { table, slot, offset, bytes, .. } = part;
            if part.overflows() {
                self.overflow_reads.push(ticket, part, is_urgent);
                self.overflow_reads.begin(&mut self.queued_reads);
            } else {
                let id = TableReadId { ticket, table, piece: None };
                self.queued_reads.push(TableRead { id, slot, offset, bytes, is_urgent });
            }
        }
    }

    /// Returns true if reads or writes are queued.
    #[inline]
    pub fn has_queued(&self) -> bool {
        !self.queued_reads.is_empty() || !self.queued_writes.is_empty()
    }

    /// Returns the queued reads. Call [`Disk::end_read`] once for each.
    pub fn take_reads(&mut self) -> Vec<TableRead> {
        self.reads_in_flight += self.queued_reads.len();
        std::mem::take(&mut self.queued_reads)
    }

    /// Takes in a read that has ended, also if its engine is closed. Returns the read to pass to
    /// the engine, or `None` until the other slots of a large row are read.
    #[must_use]
    pub fn end_read(
        &mut self,
        id: TableReadId,
        content: Option<Bytes>,
    ) -> Option<(TableReadId, Option<Bytes>)> {
        self.reads_in_flight -= 1;
        self.counters.reads += 1;
        let whole = self.overflow_reads.end(id, content);
        self.overflow_reads.begin(&mut self.queued_reads);
        whole
    }

    /// Returns the number of reads that are queued or in flight.
    pub(crate) fn pending_reads(&self) -> usize {
        self.queued_reads.len() + self.reads_in_flight
    }

    /// Marks a slot as used that a record names. Returns `None` if another record names it too.
    pub(crate) fn claim(&mut self, number: u32) -> Option<Slot> {
        if number >= self.end {
            self.free.extend(self.end..number);
            self.end = number + 1;
        } else if !self.free.remove(&number) {
            return None;
        }
        Some(self.slot(number))
    }

    /// [Claims](Disk::claim) the slots of one SSTable.
    pub(crate) fn claim_all(
        &mut self,
        numbers: impl Iterator<Item = u32>,
        slot_bytes: u32,
    ) -> Option<Slot> {
        let slots: Vec<_> = numbers.map(|number| self.claim(number)).collect::<Option<_>>()?;
        self.expect_table(slots.len());
        Some(Slot::join(slots, slot_bytes))
    }

    /// [Takes](Disk::take) the slots for an SSTable of `bytes` bytes.
    pub(crate) fn take_all(&mut self, bytes: u64, slot_bytes: u32) -> Option<Slot> {
        let count = bytes.div_ceil(slot_bytes.into()).max(1) as usize;
        self.expect_table(count);
        Some(Slot::join((0..count).map(|_| self.take()).collect::<Option<_>>()?, slot_bytes))
    }

    /// Records that an SSTable needs this many slots.
    pub(crate) fn expect_table(&mut self, slots: usize) {
        self.overflow_slots = self.overflow_slots.max(slots as u32 - 1);
    }

    /// Returns how many more slots must stay free, so that compaction can rewrite a large row.
    pub(crate) fn overflow_slots(&self) -> u32 {
        self.overflow_slots
    }

    /// Remembers the content of a slot, without keeping it alive.
    pub(crate) fn share<T: Any + Send + Sync>(&mut self, slot: &Slot, content: &Arc<T>) {
        self.shared.insert(slot.number, Arc::<T>::downgrade(content));
    }

    /// Returns the [shared](Disk::share) content of a slot, if it is still in use.
    pub(crate) fn shared<T: Any + Send + Sync>(&self, slot: u32) -> Option<Arc<T>> {
        self.shared.get(&slot)?.upgrade()?.downcast().ok()
    }

    /// Returns a slot that has another owner already: a planted fault.
    pub(crate) fn claim_again(&self, number: u32) -> Slot {
        self.slot(number)
    }

    fn slot(&self, number: u32) -> Slot {
        let (returned, index_bytes) = (self.returned.clone(), self.index_bytes.clone());
        Slot { number, returned, index_bytes, blocks: self.blocks.clone(), overflow: None }
    }

    /// Returns the memory that the indexes of all SSTables take, in bytes.
    pub fn index_bytes(&self) -> u64 {
        self.index_bytes.load(Ordering::Relaxed)
    }

    /// Takes in what the file has done.
    pub fn set_file(&mut self, file: TableProgress) {
        assert!(file.durable_writes <= self.writes, "more tables are durable than were written");
        self.file = file;
    }

    /// Returns the number of slots that the file should have, by the requests since the last call.
    pub fn take_needed(&mut self) -> u32 {
        let least = if self.demand.kept_free > 0 { self.committed_slots() } else { 0 };
        std::mem::take(&mut self.demand.needed).max(least)
    }

    /// Keeps `slots` slots allocated for later flushes, until the next call. The file grows for
    /// them and does not shrink below them, and merges leave them free.
    pub fn keep_free(&mut self, slots: u32) {
        self.demand.kept_free = slots;
    }

    /// Returns how many slots are in use or [kept free](Disk::keep_free).
    pub(crate) fn committed_slots(&self) -> u32 {
        self.used().saturating_add(self.demand.kept_free)
    }

    /// Returns how many slots a flush leaves free, if the SSTables of its rows take `range_slots`.
    pub fn spare_slots(&self, range_slots: u64) -> u64 {
        compaction_slots(range_slots) + u64::from(self.overflow_slots)
    }

    /// Returns the most slots that were requested at once, since the last call.
    pub fn take_demand(&mut self) -> u32 {
        std::mem::take(&mut self.demand.peak)
    }

    /// Takes in whether some engine keeps a history, which needs a larger reserve of free slots.
    pub fn set_has_history(&mut self, has_history: bool) {
        self.has_history = has_history;
    }

    /// Returns true if less of the file's limit is free than a history needs.
    pub fn lacks_room_for_history(&self) -> bool {
        self.used() > self.max_slots() / (HISTORY_SPARE_PART + 1) * HISTORY_SPARE_PART
    }

    /// Returns how many slots the file keeps while little is written: those in use, and a reserve.
    pub fn least_slots(&self) -> u32 {
        let used = self.committed_slots() + self.overflow_slots;
        match self.has_history {
            true => used + HISTORY_SPARE_SLOTS + CALM_FLUSH_SLOTS.max(used / HISTORY_SPARE_PART),
            false => used + SPARE_SLOTS.max(used / SPARE_PART),
        }
    }

    /// Returns true if the file has more free slots than the reserve of [`Disk::least_slots`].
    pub(crate) fn has_surplus(&self) -> bool {
        self.least_slots() < self.file.slots
    }

    /// Returns how many slots the file has.
    pub fn file_slots(&self) -> u32 {
        self.file.slots
    }

    /// Gives up the free slots at the end of the file, down to `kept_slots`. No flush may be in
    /// progress: it counts on them.
    pub fn truncate(&mut self, kept_slots: u32) {
        self.take_returned();
        while self.free.last().is_some_and(|last| last + 1 == self.end) {
            self.free.pop_last();
            self.end -= 1;
        }
        let kept = self.end.max(kept_slots);
        if kept < self.file.slots {
            (self.file.slots, self.demand.shrinks_to, self.demand.last_needed) =
                (kept, Some(kept), 0);
        }
    }

    /// Returns once how many slots the file should keep, after others were given up.
    pub fn take_shrink(&mut self) -> Option<u32> {
        self.demand.shrinks_to.take()
    }

    /// Returns whether `slots` more SSTables can be written. If not, requests that the file grows.
    pub(crate) fn room_for(&mut self, slots: u32) -> SlotRoom {
        self.take_returned();
        let free = u32::try_from(self.free.len()).expect("slots have 32-bit numbers");
        let needed = self.end.saturating_add(slots.saturating_sub(free));
        self.demand.peak = self.demand.peak.max(slots);
        (self.demand.needed, self.demand.last_needed) = (self.demand.needed.max(needed), needed);
        if needed <= self.file.slots {
            SlotRoom::Ready
        } else if needed <= self.file.max_slots {
            SlotRoom::Growing
        } else {
            SlotRoom::Full
        }
    }

    /// Makes the file grow until `slots` more SSTables can be written.
    pub fn request_slots(&mut self, slots: u32) {
        self.room_for(slots);
    }

    /// Returns true if the last request for room waits until the file has grown.
    pub fn is_growing(&self) -> bool {
        self.file.slots < self.demand.last_needed && self.demand.last_needed <= self.file.max_slots
    }

    /// Returns how far the file is with its pending writes, or else with its growth, or else with
    /// its reads. `None` if it has nothing to do.
    pub fn awaited_progress(&self) -> Option<AwaitedProgress> {
        let TableProgress { durable_writes, slots, .. } = self.file;
        if durable_writes < self.writes {
            return Some(AwaitedProgress::Writes(durable_writes));
        }
        let reads =
            (self.reads_in_flight > 0).then_some(AwaitedProgress::Reads(self.counters.reads));
        self.is_growing().then_some(AwaitedProgress::Slots(slots)).or(reads)
    }

    /// Returns how many SSTables can be written at once.
    pub(crate) fn available(&mut self) -> u32 {
        self.take_returned();
        let is_whole = self.end <= self.file.slots;
        let free =
            if is_whole { self.free.len() } else { self.free.range(..self.file.slots).count() };
        let free = u32::try_from(free).expect("slots have 32-bit numbers");
        free + self.file.slots.saturating_sub(self.end)
    }

    /// Takes the free slot with the lowest number, or `None` if the file has none.
    pub(crate) fn take(&mut self) -> Option<Slot> {
        self.take_returned();
        // A file that was lost may have fewer slots than the log names.
        let number = match self.free.pop_first() {
            Some(number) if number < self.file.slots => number,
            Some(number) => {
                self.free.insert(number);
                return None;
            }
            None if self.end < self.file.slots => {
                self.end += 1;
                self.end - 1
            }
            None => return None,
        };
        Some(self.slot(number))
    }

    fn take_returned(&mut self) {
        self.free.extend(self.returned.lock().drain(..));
    }

    /// Returns the number of the last write.
    pub fn last_write(&self) -> u64 {
        self.writes
    }

    /// Returns true if the first `writes` writes are durable. If not, requests a sync.
    pub fn is_durable(&mut self, writes: u64) -> bool {
        let is_durable = self.file.durable_writes >= writes;
        self.wants_sync |= !is_durable;
        is_durable
    }

    /// Returns true unless more than `max_pending` writes are not durable. Requests a sync at half
    /// of that, so that writes go on during the sync.
    pub fn keeps_up(&mut self, max_pending: u64) -> bool {
        let pending = self.writes - self.file.durable_writes;
        self.wants_sync |= pending > max_pending / 2;
        pending <= max_pending
    }

    /// Returns true once after something has begun to wait for a sync.
    pub fn take_sync(&mut self) -> bool {
        std::mem::take(&mut self.wants_sync)
    }

    /// Keeps a slot from being used again: the disk has damaged its content.
    pub(crate) fn retire(&mut self, slot: &Arc<Slot>) {
        self.damaged.extend(slot.numbers().map(|number| (number, slot.clone())));
    }

    /// Drops slots once the shard's first `appends` writes to the log are durable.
    pub(crate) fn free_after(&mut self, appends: u64, slots: Vec<Arc<Slot>>) {
        if !slots.is_empty() {
            self.obsolete.push_back((appends, slots));
        }
    }

    /// Keeps the slots of a closed engine until [`Disk::free_closed_after`].
    pub(crate) fn close(&mut self, slots: Vec<Arc<Slot>>) {
        self.closed.extend(slots);
    }

    /// Frees the slots of closed engines once the first `appends` writes to the log are durable.
    /// These must remove their records.
    pub fn free_closed_after(&mut self, appends: u64) {
        if !self.closed.is_empty() {
            let slots = std::mem::take(&mut self.closed);
            self.free_after(appends, slots);
        }
    }

    /// Takes in that the shard's first `appends` writes to the log are durable.
    pub fn log_durable(&mut self, appends: u64) {
        while self.obsolete.pop_front_if(|(after, _)| *after <= appends).is_some() {}
    }

    /// Returns true if some slots become free with a sync of the log.
    pub fn awaits_log(&self) -> bool {
        !self.obsolete.is_empty()
    }

    /// Returns how many slots the file can have at present.
    pub fn max_slots(&self) -> u32 {
        self.file.max_slots
    }

    /// Returns true if neither its limit nor a full disk keeps the file from growing.
    pub fn can_grow(&self) -> bool {
        self.file.slots < self.file.max_slots
    }

    /// Returns the slots that are neither free nor damaged.
    pub fn held_slots(&self) -> impl Iterator<Item = u32> {
        let is_free = |slot: &u32| self.free.contains(slot) || self.returned.lock().contains(slot);
        (0..self.end).filter(move |slot| !is_free(slot) && !self.damaged.contains_key(slot))
    }

    /// Returns how many slots of the file are free.
    pub fn free_slots(&self) -> u32 {
        self.file.slots.saturating_sub(self.used())
    }

    /// Returns how many slots hold SSTables, obsolete ones included.
    pub fn used(&self) -> u32 {
        let free = self.free.len() + self.returned.lock().len();
        self.end - u32::try_from(free).expect("slots have 32-bit numbers")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(slots: u32) -> TableProgress {
        TableProgress { slots, max_slots: 7, ..TableProgress::default() }
    }

    #[test]
    fn slot_is_free_once_dropped() {
        let mut disk = Disk::default();
        let claimed = disk.claim(2).unwrap();
        assert!(disk.claim(2).is_none(), "two records name one slot");
        assert!(disk.take().is_none(), "the file is missing");
        disk.set_file(file(4));
        assert!(disk.take().is_some_and(|slot| slot.number() == 0));
        let taken: Vec<_> = std::iter::from_fn(|| disk.take()).collect();
        assert_eq!(taken.iter().map(Slot::number).collect::<Vec<_>>(), [0, 1, 3]);
        assert_eq!((disk.used(), disk.available()), (4, 0));
        drop(claimed);
        assert_eq!((disk.used(), disk.available()), (3, 1));
        assert_eq!(disk.room_for(1), SlotRoom::Ready);
        assert_eq!(disk.room_for(4), SlotRoom::Growing);
        assert_eq!(disk.room_for(2), SlotRoom::Growing);
        assert_eq!((disk.take_needed(), disk.take_needed()), (7, 0));
        assert_eq!(disk.room_for(5), SlotRoom::Full);
    }
}
