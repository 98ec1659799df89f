//! Reads whole SSTables, for an [`Import`](crate::Import) elsewhere.

use std::{collections::BTreeMap, sync::Arc};

use bytes::{Bytes, BytesMut};

use crate::{
    disk::{Disk, TableReadId, Ticket},
    format::{SharedItem, TABLE},
    sst::{Damaged, SsTable, UNREADABLE},
};

/// The SSTables of a record that are left to read. Their slots stay in use meanwhile.
#[derive(Debug)]
pub struct Export {
    ticket: Ticket,
    /// By their slots.
    left: BTreeMap<u32, Arc<SsTable>>,
    reading: BTreeMap<u32, Arc<SsTable>>,
}

impl Export {
    pub(crate) fn new<'a>(ticket: Ticket, tables: impl Iterator<Item = &'a Arc<SsTable>>) -> Self {
        let left = tables.map(|table| (table.slot.number(), table.clone())).collect();
        Self { ticket, left, reading: BTreeMap::new() }
    }

    /// Begins to read the next SSTable. Returns false if none is left.
    pub fn read_next(&mut self, disk: &mut Disk) -> bool {
        let Some((slot, table)) = self.left.pop_first() else { return false };
        disk.read(self.ticket, [table.whole_part(slot)], false);
        self.reading.insert(slot, table);
        true
    }

    /// Returns the number of SSTables that are being read.
    pub fn pending_reads(&self) -> usize {
        self.reading.len()
    }

    /// Returns true if this export has requested a read.
    pub fn has_requested(&self, id: TableReadId) -> bool {
        id.ticket == self.ticket
    }

    /// Returns the item with an SSTable that was read. `read` is `None` if the disk can't read it.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if the disk can't read it, or if a checksum is wrong. The import checks the
    /// rows.
    ///
    /// # Panics
    ///
    /// If this export has not requested the read.
    pub fn complete_read(
        &mut self,
        id: TableReadId,
        read: Option<Bytes>,
    ) -> Result<Bytes, Damaged> {
        let table = self.reading.remove(&id.table).expect("each table is read once");
        let content = read.ok_or(table.damaged(UNREADABLE))?;
        table.verify_checksums(&content)?;
        let mut name = BytesMut::new();
        table.encode(&mut name);
        Ok(SharedItem::new(TABLE, &name, vec![content]).joined())
    }
}
