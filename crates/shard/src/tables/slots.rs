//! The slots of the table file: which are free, and which become free once the log is durable.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{
    block_cache::BlockCache,
    file::{TableProgress, TableWrite},
};

/// A file that shrinks keeps this many free slots, and this part of those in use.
const SPARE_SLOTS: u32 = 16;
const SPARE_PART: u32 = 16;

/// A place for one table in the file. It is free again once all its users have dropped it: the
/// checkpoints that name the table, and reads of it.
#[derive(Debug)]
pub(crate) struct Slot {
    number: u32,
    returned: Arc<Mutex<Vec<u32>>>,
    index_bytes: Arc<AtomicU64>,
    pub(super) blocks: Arc<BlockCache>,
}

impl Slot {
    pub(crate) fn number(&self) -> u32 {
        self.number
    }

    /// Returns the counter of the memory that the indexes of all tables take.
    pub(super) fn index_bytes(&self) -> Arc<AtomicU64> {
        self.index_bytes.clone()
    }

    /// Frees the slot while it is in use: a planted fault.
    pub(crate) fn free_early(&self) {
        self.returned.lock().push(self.number);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.returned.lock().push(self.number);
    }
}

/// Whether the file has room for some tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SlotRoom {
    /// It has.
    Ready,
    /// It will have, once it has grown.
    Growing,
    /// It can't have at present.
    Full,
}

/// The slots of a shard's table file.
#[derive(Debug, Default)]
pub(crate) struct TableSlots {
    /// Free slots below `end`.
    free: BTreeSet<u32>,
    /// The first slot that was never used since the start.
    end: u32,
    /// Slots that were dropped, until they are free.
    returned: Arc<Mutex<Vec<u32>>>,
    /// Memory that the indexes of all tables take.
    index_bytes: Arc<AtomicU64>,
    blocks: Arc<BlockCache>,
    /// Slots whose tables no record names any more, once so many of the shard's writes to the log
    /// are durable.
    obsolete: VecDeque<(u64, Vec<Arc<Slot>>)>,
    /// Slots that the disk has damaged. They are not used again until the next start.
    damaged: BTreeMap<u32, Arc<Slot>>,
    /// Tables written since the start, and their bytes.
    writes: u64,
    written_bytes: u64,
    file: TableProgress,
    /// Slots that the file should have, by the requests of this turn.
    needed: u32,
    /// The same by the last request, also of an earlier turn.
    last_needed: u32,
    /// Slots that the file should keep, if this turn has given up the others.
    shrinks_to: Option<u32>,
    /// True if something waits until all writes are durable.
    wants_sync: bool,
}

/// The progress of the table file in the kind of work that the shard waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AwaitedProgress {
    /// Number of durable writes.
    Writes(u64),
    /// Number of slots in the file.
    Slots(u32),
    /// The shard's count of table reads.
    Reads(u64),
}

impl TableSlots {
    /// Creates the slots of a file whose tables share a cache.
    pub(crate) fn new(blocks: BlockCache) -> Self {
        Self { blocks: Arc::new(blocks), ..Self::default() }
    }

    /// Returns the cache of the blocks.
    pub(crate) fn blocks(&self) -> &BlockCache {
        &self.blocks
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

    fn slot(&self, number: u32) -> Slot {
        let (returned, index_bytes) = (self.returned.clone(), self.index_bytes.clone());
        Slot { number, returned, index_bytes, blocks: self.blocks.clone() }
    }

    /// Returns the memory that the indexes of all tables take, in bytes.
    pub(crate) fn index_bytes(&self) -> u64 {
        self.index_bytes.load(Ordering::Relaxed)
    }

    /// Takes in what the file has done.
    pub(crate) fn set_file(&mut self, file: TableProgress) {
        assert!(file.durable_writes <= self.writes, "more tables are durable than were written");
        self.file = file;
    }

    /// Returns the number of slots that the file should have, by the requests since the last call.
    pub(crate) fn take_needed(&mut self) -> u32 {
        std::mem::take(&mut self.needed)
    }

    /// Gives up the free slots at the end of the file, if they are many. Keeps `ahead` more than
    /// are needed. No checkpoint or snapshot may be in progress: it counts on them.
    pub(crate) fn release_surplus(&mut self, ahead: u32) {
        self.take_returned();
        while self.free.last().is_some_and(|last| last + 1 == self.end) {
            self.free.pop_last();
            self.end -= 1;
        }
        let kept = self.end.max(self.needed_when_idle() + ahead);
        if self.file.slots > kept + kept / SPARE_PART + SPARE_SLOTS {
            (self.file.slots, self.shrinks_to, self.last_needed) = (kept, Some(kept), 0);
        }
    }

    /// Returns how many slots the file keeps while nothing is written: those in use, and enough
    /// for compaction on a disk that is full by then.
    pub(crate) fn needed_when_idle(&self) -> u32 {
        self.used() + self.used() / SPARE_PART + SPARE_SLOTS
    }

    /// Returns once how many slots the file should keep, after others were given up.
    pub(crate) fn take_shrink(&mut self) -> Option<u32> {
        self.shrinks_to.take()
    }

    /// Returns whether `slots` more tables can be written. If not, requests that the file grows.
    pub(crate) fn room_for(&mut self, slots: u32) -> SlotRoom {
        self.take_returned();
        let free = u32::try_from(self.free.len()).expect("slots have 32-bit numbers");
        let needed = self.end.saturating_add(slots.saturating_sub(free));
        (self.needed, self.last_needed) = (self.needed.max(needed), needed);
        if needed <= self.file.slots {
            SlotRoom::Ready
        } else if needed <= self.file.max_slots {
            SlotRoom::Growing
        } else {
            SlotRoom::Full
        }
    }

    /// Returns true if the last request for room waits until the file has grown.
    pub(crate) fn is_growing(&self) -> bool {
        self.file.slots < self.last_needed && self.last_needed <= self.file.max_slots
    }

    /// Returns how far the file is with its pending writes, or else with its growth. `None` if it
    /// has neither to do.
    pub(crate) fn awaited_progress(&self) -> Option<AwaitedProgress> {
        let TableProgress { durable_writes, slots, .. } = self.file;
        if durable_writes < self.writes {
            return Some(AwaitedProgress::Writes(durable_writes));
        }
        self.is_growing().then_some(AwaitedProgress::Slots(slots))
    }

    /// Returns how many tables can be written at once.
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

    /// Returns the write of a table into a slot, and counts it.
    pub(crate) fn write(&mut self, slot: &Slot, table: Bytes) -> TableWrite {
        self.writes += 1;
        self.written_bytes += table.len() as u64;
        TableWrite { slot: slot.number, table }
    }

    /// Returns the number of the last write.
    pub(crate) fn last_write(&self) -> u64 {
        self.writes
    }

    /// Returns true if the first `writes` writes are durable. If not, requests a sync.
    pub(crate) fn is_durable(&mut self, writes: u64) -> bool {
        let is_durable = self.file.durable_writes >= writes;
        self.wants_sync |= !is_durable;
        is_durable
    }

    /// Returns true unless more than `max_pending` writes are not durable. Requests a sync at half
    /// of that, so that writes go on during the sync.
    pub(crate) fn keeps_up(&mut self, max_pending: u64) -> bool {
        let pending = self.writes - self.file.durable_writes;
        self.wants_sync |= pending > max_pending / 2;
        pending <= max_pending
    }

    /// Returns true once after something has begun to wait for a sync.
    pub(crate) fn take_sync(&mut self) -> bool {
        std::mem::take(&mut self.wants_sync)
    }

    /// Keeps a slot from being used again: the disk has damaged its content.
    pub(crate) fn retire(&mut self, slot: Arc<Slot>) {
        self.damaged.insert(slot.number, slot);
    }

    /// Drops slots once the shard's first `appends` writes to the log are durable.
    pub(crate) fn free_after(&mut self, appends: u64, slots: Vec<Arc<Slot>>) {
        if !slots.is_empty() {
            self.obsolete.push_back((appends, slots));
        }
    }

    /// Takes in that the shard's first `appends` writes to the log are durable.
    pub(crate) fn log_durable(&mut self, appends: u64) {
        while self.obsolete.pop_front_if(|(after, _)| *after <= appends).is_some() {}
    }

    /// Returns the bytes of all tables written since the start.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// Returns how many slots the file can have at present.
    pub(crate) fn max_slots(&self) -> u32 {
        self.file.max_slots
    }

    /// Returns true if neither its limit nor a full disk keeps the file from growing.
    pub(crate) fn can_grow(&self) -> bool {
        self.file.slots < self.file.max_slots
    }

    /// Returns how many slots of the file are free.
    pub(crate) fn free_slots(&self) -> u32 {
        self.file.slots.saturating_sub(self.used())
    }

    /// Returns how many slots hold tables, obsolete ones included.
    pub(crate) fn used(&self) -> u32 {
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
        let mut slots = TableSlots::default();
        let claimed = slots.claim(2).unwrap();
        assert!(slots.claim(2).is_none(), "two records name one slot");
        assert!(slots.take().is_none(), "the file is missing");
        slots.set_file(file(4));
        assert!(slots.take().is_some_and(|slot| slot.number() == 0));
        let taken: Vec<_> = std::iter::from_fn(|| slots.take()).collect();
        assert_eq!(taken.iter().map(Slot::number).collect::<Vec<_>>(), [0, 1, 3]);
        assert_eq!((slots.used(), slots.available()), (4, 0));
        drop(claimed);
        assert_eq!((slots.used(), slots.available()), (3, 1));
        assert_eq!(slots.room_for(1), SlotRoom::Ready);
        assert_eq!(slots.room_for(4), SlotRoom::Growing);
        assert_eq!(slots.room_for(2), SlotRoom::Growing);
        assert_eq!((slots.take_needed(), slots.take_needed()), (7, 0));
        assert_eq!(slots.room_for(5), SlotRoom::Full);
    }
}
