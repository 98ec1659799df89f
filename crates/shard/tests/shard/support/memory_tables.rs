//! A file of tables in memory.

use std::{collections::BTreeMap, ops::Range};

use bytes::Bytes;
use palisade_shard::{ShardTables, TableProgress, TableRead, TableReadId, TableWrite};
use palisade_wal::{FileSize, WalError};

#[derive(Clone, Default)]
pub(crate) struct MemoryTables {
    slots: BTreeMap<u32, Bytes>,
    /// Number of slots that the file can have.
    pub(crate) limit_slots: u32,
    /// Number of slots that it has, unless it always has all.
    file_slots: Option<u32>,
    slot_bytes: u64,
    pub(crate) writes: u64,
    pub(crate) written_bytes: u64,
    /// Parts that were read.
    pub(crate) reads: u64,
    read: Vec<(TableReadId, Option<Bytes>)>,
    /// The number of writes when the disk stalled, until it continues.
    stalled_at: Option<u64>,
    /// True if reads end during a stall.
    pub(crate) stalls_only_writes: bool,
    /// True while no read ends.
    pub(crate) holds_reads: bool,
    /// The disk can't read the first block of this slot.
    pub(crate) unreadable: Option<u32>,
    /// True once a write or a sync has failed.
    pub(crate) has_failed: bool,
}

impl MemoryTables {
    pub(crate) fn new(limit_slots: u32) -> Self {
        Self { limit_slots, ..Self::default() }
    }

    /// Returns an empty file without a limit, which grows and shrinks as a real one does.
    pub(crate) fn growing(slot_bytes: u64) -> Self {
        Self { file_slots: Some(0), slot_bytes, ..Self::new(u32::MAX) }
    }

    fn file_slots(&self) -> u32 {
        self.file_slots.unwrap_or(self.limit_slots)
    }

    /// Lets other files take the rest of the disk, so that this one can't grow.
    pub(crate) fn fill_disk(&mut self) {
        self.limit_slots = self.file_slots();
    }

    /// Returns the file as a restart finds it.
    pub(crate) fn restarted(&self) -> Self {
        Self { writes: 0, written_bytes: 0, reads: 0, read: Vec::new(), ..self.clone() }
    }

    /// Makes the disk stall, or continue: no read and no write ends meanwhile.
    pub(crate) fn stall(&mut self, stalls: bool) {
        self.stalled_at = stalls.then_some(self.writes);
    }

    /// Returns a part of a slot.
    pub(crate) fn content(&self, slot: u32, part: Range<u32>) -> Bytes {
        self.slots[&slot].slice(part.start as usize..part.end as usize)
    }

    /// Flips a bit of the byte in the middle of each table.
    pub(crate) fn damage(&mut self) {
        for table in self.slots.values_mut() {
            let mut bytes = table.to_vec();
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            *table = bytes.into();
        }
    }

    /// Returns the slots whose tables begin with these bytes.
    pub(crate) fn beginning_with(&self, bytes: &[u8]) -> impl Iterator<Item = u32> {
        self.slots.iter().filter(move |(_, table)| table.starts_with(bytes)).map(|(slot, _)| *slot)
    }

    /// Returns how many slots were written, and not cut off.
    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }
}

impl ShardTables for MemoryTables {
    fn read(&mut self, TableRead { id, slot, offset, bytes, .. }: TableRead) {
        self.reads += 1;
        let is_readable = self.unreadable != Some(slot) || offset > 0;
        self.read.push((id, is_readable.then(|| self.content(slot, offset..offset + bytes))));
    }

    fn take_read(&mut self) -> Result<Option<(TableReadId, Option<Bytes>)>, WalError> {
        let is_stalled = self.stalled_at.is_some() && !self.stalls_only_writes;
        Ok(self.read.pop_if(|_| !is_stalled && !self.holds_reads))
    }

    fn read_due_us(&self) -> Option<u64> {
        (!self.read.is_empty()).then_some(0)
    }

    fn write(&mut self, TableWrite { slot, table }: TableWrite) {
        assert!(slot < self.file_slots(), "the file has no slot {slot}");
        self.writes += 1;
        self.written_bytes += table.len() as u64;
        self.slots.insert(slot, table);
    }

    fn sync(&mut self) {}

    fn progress(&mut self) -> Result<TableProgress, WalError> {
        if self.has_failed {
            let (path, source) = ("tables".into(), std::io::Error::from_raw_os_error(5));
            return Err(WalError::Io { action: "write", path, source });
        }
        let slots = self.file_slots();
        let durable_writes = self.stalled_at.unwrap_or(self.writes);
        Ok(TableProgress { durable_writes, slots, max_slots: self.limit_slots })
    }

    fn reserve(&mut self, needed: u32) {
        if let Some(slots) = self.file_slots.as_mut().filter(|slots| **slots < needed) {
            *slots = needed.max(*slots + (*slots / 8).max(8)).min(self.limit_slots);
        }
    }

    fn shrink(&mut self, slots: u32) {
        self.slots.split_off(&slots);
        self.file_slots = self.file_slots.and(Some(slots));
    }

    fn size(&self) -> FileSize {
        FileSize { bytes: u64::from(self.file_slots()) * self.slot_bytes, is_shrinking: false }
    }

    fn retry(&mut self) {}
}
