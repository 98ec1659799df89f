//! The file of a shard's tables on a simulated disk. Tables become durable some turns after they
//! were written. A crash loses or tears those that are not. A faulty disk flips a bit, can't read a
//! slot, loses a write, or writes to another slot.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
};

use bytes::Bytes;
use palisade_shard::{ShardTables, TableProgress, TableRead, TableReadId, TableWrite};
use palisade_wal::{FileSize, WalError};

/// Time after which a turn looks again for what was read, in microseconds.
const READ_US: u64 = 100;

/// Slots by which the file grows.
const GROWTH_SLOTS: u32 = 4;

/// What a crash leaves of the tables.
#[derive(Clone, Debug, Default)]
pub(crate) struct CrashedTables {
    slots: BTreeMap<u32, Bytes>,
    file_slots: u32,
    /// Slots that the disk can't read until they are written again.
    unreadable: BTreeSet<u32>,
}

#[derive(Debug)]
pub(crate) struct SimulatedTables {
    /// The content of the slots, as far as it is durable.
    durable: CrashedTables,
    /// Writes in progress, oldest first.
    pending: VecDeque<TableWrite>,
    /// Reads in progress.
    reads: Vec<TableRead>,
    durable_writes: u64,
    /// Bytes of all writes since the start.
    pub(crate) written_bytes: u64,
    /// True if the next write is reported as durable, and its slot stays as it is.
    loses_write: bool,
    /// The slot that gets the lost write.
    wrong_slot: Option<u32>,
    needed_slots: u32,
    /// The data limit. The file keeps the slots that it has beyond it.
    pub(crate) limit_slots: u32,
    is_full: bool,
    /// While this is true, no write ends.
    pub(crate) holds_writes: bool,
    /// True if reads take long.
    is_slow: bool,
    random: fastrand::Rng,
}

impl CrashedTables {
    /// Flips a random bit of a slot, or makes the slot unreadable.
    fn damage(&mut self, slot: u32, random: &mut fastrand::Rng) {
        if random.u8(0..4) == 0 {
            self.unreadable.insert(slot);
            return;
        }
        let mut bytes = self.slots[&slot].to_vec();
        if let Some(byte) = random.choice(&mut bytes) {
            *byte ^= 1 << random.u8(0..8);
        }
        self.slots.insert(slot, bytes.into());
    }
}

impl SimulatedTables {
    /// Opens what a crash left of a file.
    pub(crate) fn recover(crashed: CrashedTables, is_slow: bool, random: fastrand::Rng) -> Self {
        Self {
            needed_slots: crashed.file_slots,
            durable: crashed,
            pending: VecDeque::new(),
            reads: Vec::new(),
            durable_writes: 0,
            written_bytes: 0,
            loses_write: false,
            wrong_slot: None,
            limit_slots: u32::MAX,
            is_full: false,
            holds_writes: false,
            is_slow,
            random,
        }
    }

    /// Makes the disk lose the next write, or write it over a random table.
    pub(crate) fn lose_write(&mut self, is_misdirected: bool) {
        let other = self.random.choice(self.durable.slots.keys().copied());
        (self.loses_write, self.wrong_slot) = (true, other.filter(|_| is_misdirected));
    }

    /// Damages a random table on the disk, or the next one. Returns false if there is none.
    pub(crate) fn damage_one(&mut self, random: &mut fastrand::Rng) -> bool {
        let slot = random.choice(self.durable.slots.keys().copied());
        match (slot, self.random.u8(0..6)) {
            (None, _) => {}
            (_, kind @ 0..2) => self.lose_write(kind == 0),
            (Some(slot), _) => self.durable.damage(slot, random),
        }
        slot.is_some()
    }

    /// Damages all tables on the disk. Returns false if there is none.
    pub(crate) fn damage_all(&mut self, random: &mut fastrand::Rng) -> bool {
        let slots: Vec<_> = self.durable.slots.keys().copied().collect();
        slots.iter().for_each(|slot| self.durable.damage(*slot, random));
        !slots.is_empty()
    }

    /// Returns what a power loss leaves. Of a table that was being written, some of the beginning
    /// may be new.
    pub(crate) fn crash(&self, random: &mut fastrand::Rng) -> CrashedTables {
        let mut left = self.durable.clone();
        for TableWrite { slot, table } in &self.pending {
            let written = match random.u8(0..4) {
                0 => 0,
                1 => table.len(),
                _ => random.usize(0..=table.len()),
            };
            let before = left.slots.get(slot).cloned().unwrap_or_default();
            let rest = before.get(written..).unwrap_or_default();
            left.unreadable.remove(slot);
            left.slots.insert(*slot, [&table[..written], rest].concat().into());
        }
        left
    }

    /// Returns a part of a slot.
    pub(crate) fn content(&self, slot: u32, part: Range<u32>) -> Bytes {
        let table = self.durable.slots.get(&slot).cloned().unwrap_or_default();
        let mut read = table.get(part.start as usize..).unwrap_or_default().to_vec();
        // What a slot holds beyond its table is what was there before.
        read.resize(part.len(), 0);
        read.into()
    }

    /// Fills the disk, or makes room on it again. A full disk keeps the slots that the file has.
    pub(crate) fn set_disk_full(&mut self, is_full: bool) {
        self.is_full = is_full;
    }
}

impl ShardTables for SimulatedTables {
    fn read(&mut self, read: TableRead) {
        self.reads.push(read);
    }

    /// Reads end in any order.
    fn take_read(&mut self) -> Result<Option<(TableReadId, Option<Bytes>)>, WalError> {
        let is_held = |random: &mut fastrand::Rng| self.is_slow && random.u8(0..64) > 0;
        if self.reads.is_empty() || self.random.u8(0..4) == 0 || is_held(&mut self.random) {
            return Ok(None);
        }
        let at = self.random.usize(0..self.reads.len());
        let TableRead { id, slot, offset, bytes, .. } = self.reads.swap_remove(at);
        let is_readable = !self.durable.unreadable.contains(&slot);
        Ok(Some((id, is_readable.then(|| self.content(slot, offset..offset + bytes)))))
    }

    fn read_due_us(&self) -> Option<u64> {
        (!self.reads.is_empty()).then_some(READ_US)
    }

    fn write(&mut self, write: TableWrite) {
        assert!(write.slot < self.durable.file_slots, "the file has no slot {}", write.slot);
        self.written_bytes += write.table.len() as u64;
        self.pending.push_back(write);
    }

    fn sync(&mut self) {}

    fn progress(&mut self) -> Result<TableProgress, WalError> {
        while !self.holds_writes
            && self.random.u8(0..3) == 0
            && let Some(TableWrite { slot, table }) = self.pending.pop_front()
        {
            let is_lost = std::mem::take(&mut self.loses_write);
            if let Some(slot) = if is_lost { self.wrong_slot } else { Some(slot) } {
                self.durable.unreadable.remove(&slot);
                self.durable.slots.insert(slot, table);
            }
            self.durable_writes += 1;
        }
        let file_slots = &mut self.durable.file_slots;
        let max_slots = if self.is_full { *file_slots } else { self.limit_slots.max(*file_slots) };
        if *file_slots < self.needed_slots {
            *file_slots = self.needed_slots.saturating_add(GROWTH_SLOTS).min(max_slots);
        }
        let (slots, durable_writes) = (*file_slots, self.durable_writes);
        Ok(TableProgress { durable_writes, slots, max_slots })
    }

    fn reserve(&mut self, slots: u32) {
        self.needed_slots = slots;
    }

    fn shrink(&mut self, slots: u32) {
        // Tables of an abandoned checkpoint may be on their way to these slots.
        if self.pending.iter().any(|write| write.slot >= slots) {
            return;
        }
        self.durable.slots.split_off(&slots);
        self.durable.unreadable.split_off(&slots);
        self.durable.file_slots = slots;
        self.wrong_slot.take_if(|slot| *slot >= slots);
    }

    fn size(&self) -> FileSize {
        let bytes = self.durable.slots.values().map(|table| table.len() as u64).sum();
        FileSize { bytes, is_shrinking: false }
    }

    fn retry(&mut self) {}
}
