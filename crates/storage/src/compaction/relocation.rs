//! Copies SSTables from the end of the file to free slots, so that the file can be truncated.
//!
//! ```text
//! before   [a][ ][ ][b][ ][ ][ ][c][ ][d]
//! after    [a][d][c][b]
//! ```
//!
//! Invariants:
//! - A copy is read or listed only once it is durable.
//! - The slot of an original is free only once a durable record lists the copy instead.
//! - Copies leave the reserve of free slots to flushes.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use crate::{
    disk::{Disk, MAX_PENDING_TABLES, Part, Slot},
    sst::{Copies, Damaged, SsTable, UNREADABLE},
};

/// SSTables that are moved between two records, at most.
const MAX_MOVED_TABLES: usize = 256;

/// The move of some SSTables of an engine.
#[derive(Debug)]
pub(crate) struct Relocation {
    /// The SSTables that are left to copy, with their new slots. The next one is last.
    left: Vec<(Arc<SsTable>, Slot)>,
    is_reading: bool,
    copies: Copies,
    /// The disk's first this many writes include all copies.
    table_writes: u64,
}

impl Relocation {
    /// Takes free slots below `kept_slots` for the SSTables beyond them. Returns `None` if there is
    /// no such pair. The SSTables must be durable.
    pub(crate) fn begin<'a>(
        tables: impl Iterator<Item = &'a Arc<SsTable>>,
        kept_slots: u32,
        disk: &mut Disk,
    ) -> Option<Self> {
        let numbered = tables.map(|table| (table.slot.highest_number(), table));
        let mut beyond: BTreeMap<_, _> = numbered.filter(|(slot, _)| *slot >= kept_slots).collect();
        let mut copies = Copies::default();
        beyond.retain(|_, table| !copies.add_shared(table, kept_slots));
        let with_slot = |table: &Arc<SsTable>| {
            let (bytes, slot_bytes) = (table.extent.bytes(), table.slot.piece_bytes());
            let slot = if disk.has_surplus() { disk.take_all(bytes, slot_bytes) } else { None };
            Some((table.clone(), slot.filter(|slot| slot.highest_number() < kept_slots)?))
        };
        let left: Vec<_> =
            beyond.into_values().rev().take(MAX_MOVED_TABLES).map_while(with_slot).collect();
        Some(Self { left, is_reading: false, copies, table_writes: 0 }).filter(|it| it.tables() > 0)
    }

    /// Returns the number of SSTables that are left to copy. All copies that are ready count as
    /// one, because they cost one record.
    pub(crate) fn tables(&self) -> usize {
        self.left.len() + usize::from(!self.copies.is_empty())
    }

    /// Returns the next SSTable to read, unless one is being read, or the disk lags.
    pub(crate) fn next_part(&mut self, disk: &mut Disk) -> Option<Part> {
        let is_ready = !self.is_reading && disk.keeps_up(MAX_PENDING_TABLES / 2);
        let (table, _) = self.left.last().filter(|_| is_ready)?;
        self.is_reading = true;
        Some(table.whole_part(0))
    }

    /// Writes the SSTable that was read. `read` is `None` if the disk can't read it.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if it can't be read, or if a checksum is wrong.
    pub(crate) fn read(&mut self, read: Option<Bytes>, disk: &mut Disk) -> Result<(), Damaged> {
        let (table, slot) = self.left.pop().expect("it is being read");
        let content = read.ok_or(table.damaged(UNREADABLE))?;
        table.verify_checksums(&content)?;
        disk.write(&slot, content);
        disk.count().compaction_steps += 1;
        (self.is_reading, self.table_writes) = (false, disk.last_write());
        self.copies.add(&table, slot);
        Ok(())
    }

    /// Returns true once all copies are durable. Requests a sync for that.
    pub(crate) fn is_durable(&self, disk: &mut Disk) -> bool {
        self.left.is_empty() && disk.is_durable(self.table_writes)
    }

    pub(crate) fn into_copies(self) -> Copies {
        assert!(self.left.is_empty(), "copies are listed only once all are written");
        self.copies
    }
}
