//! Rebuilds the state of a range from a record that names tables: its own checkpoint, or the
//! snapshot of another replica. Rows in tables stay there until they are needed.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_replication::RecoveredSnapshot;
use palisade_storage::LiveData;
use palisade_wire::{RangeId, Reader, WireError};

use crate::{
    ShardError,
    config::DamagedTable,
    history::{History, HistoryBuilder},
    snapshot_items::{Item, Items},
    snapshot_state::{Built, StateBuilder},
    tables::{
        Cursor, DeletedSpans, RangeTables, Run, Slot, Table, TableList, TableRecord, TableSlots,
    },
};

/// The tables of a range.
#[derive(Debug, Default)]
pub(crate) struct StoredTables {
    pub(crate) state: RangeTables,
    pub(crate) history: History,
}

/// Collects the tables that a record names, item by item.
#[derive(Debug, Default)]
pub(crate) struct NamedTables {
    /// By their slots in the record. The state and the bases of its history share some.
    tables: BTreeMap<u32, Arc<Table>>,
    live: LiveData,
    state: RangeTables,
    history: HistoryBuilder,
}

/// Rebuilds a state from its checkpoint, of which only part 0 is left. Marks the slots of the
/// tables that it names as used.
///
/// # Errors
///
/// [`ShardError`] if the checkpoint can't be decoded, or if another one names the same slots.
pub(crate) fn restore(
    range: RangeId,
    snapshot: &mut RecoveredSnapshot,
    slots: &mut TableSlots,
) -> Result<(Built, StoredTables), ShardError> {
    let (mut builder, mut named) = (StateBuilder::new(range), NamedTables::default());
    let mut claim = |&TableRecord { slot, .. }: &TableRecord| {
        let what = "two checkpoints name it";
        slots.claim(slot).ok_or(ShardError::from(DamagedTable { range, slot, what }))
    };
    // Part 0 belongs to the protocol.
    for part in snapshot.parts.drain(1..) {
        builder.count(&part);
        for item in Items::new(part) {
            if let Some(item) = named.add(item?.0, &mut builder, &mut claim)? {
                builder.add(item)?;
            }
        }
    }
    let tables = named.finish(&mut builder)?;
    Ok((builder.finish()?, tables))
}

impl NamedTables {
    /// Takes the next item if it is about tables, and returns it otherwise. `claim` returns the
    /// slot that holds a table.
    ///
    /// # Errors
    ///
    /// That of `claim`, or [`WireError`] if this build did not write the item.
    pub(crate) fn add<E: From<WireError>>(
        &mut self,
        item: Item,
        builder: &mut StateBuilder,
        claim: &mut impl FnMut(&TableRecord) -> Result<Slot, E>,
    ) -> Result<Option<Item>, E> {
        match item {
            Item::Live(live) => self.live = live,
            Item::Cursor(cursor) => {
                if self.history.last_base().is_none() {
                    builder.set_in_tables(self.live);
                }
                *self.target() = RangeTables::at(Cursor::decode(&mut Reader::new(cursor))?);
            }
            Item::Tables(run) => {
                let (written, mut reader) = with_position(run)?;
                let mut tables = Vec::new();
                while reader.remaining() > 0 {
                    tables.push(self.table(&mut reader, claim)?);
                }
                self.push(written, DeletedSpans::default(), TableList::new(tables));
            }
            Item::DeletedSpans(run) => {
                let (written, mut reader) = with_position(run)?;
                self.push(written, DeletedSpans::decode(&mut reader)?, TableList::default());
            }
            Item::SharedRun(run) => {
                let (written, _) = with_position(run)?;
                let shared =
                    self.history.previous_base().and_then(|base| base.written_at(&written));
                let shared = shared.ok_or(WireError::Invalid("a base shares a missing run"))?;
                self.push(written, DeletedSpans::default(), shared.clone());
            }
            Item::Base { at_ts, first_segment } => self.history.add_base(at_ts, first_segment),
            Item::Segments(segments) => {
                let mut reader = Reader::new(segments);
                while reader.remaining() > 0 {
                    let number = reader.u64()?;
                    let period = [reader.u64()?, reader.u64()?].map(Timestamp::from_bits);
                    let table = self.table(&mut reader, claim)?;
                    self.history.add_segment(number, period, table);
                }
            }
            Item::OpenSegment(number) => self.history.begin_open_segment(number),
            Item::Write(write) => self.history.add_write(&write),
            item => return Ok(Some(item)),
        }
        Ok(None)
    }

    /// Returns about how many rows the tables of the state have.
    pub(crate) fn live(&self) -> LiveData {
        self.live
    }

    /// Returns the tables that the next items belong to. Those of the state come first.
    fn target(&mut self) -> &mut RangeTables {
        self.history.last_base().unwrap_or(&mut self.state)
    }

    fn push(&mut self, written: Cursor, deleted_spans: DeletedSpans, tables: TableList) {
        self.target().push(Run { written, deleted_spans, tables });
    }

    fn table<E: From<WireError>>(
        &mut self,
        reader: &mut Reader,
        claim: &mut impl FnMut(&TableRecord) -> Result<Slot, E>,
    ) -> Result<Arc<Table>, E> {
        let record = TableRecord::decode(reader)?;
        if let Some(known) = self.tables.get(&record.slot) {
            return Ok(known.clone());
        }
        let (number, slot) = (record.slot, claim(&record)?);
        let table = Arc::new(record.into_table(slot));
        self.tables.insert(number, table.clone());
        Ok(table)
    }

    /// Returns the tables. Call it after all items were added.
    ///
    /// # Errors
    ///
    /// [`WireError`] if they are out of order.
    pub(crate) fn finish(self, builder: &mut StateBuilder) -> Result<StoredTables, WireError> {
        if !self.state.is_ordered() {
            return Err(WireError::Invalid("the tables of a range are out of order"));
        }
        builder.observe(self.history.check()?);
        Ok(StoredTables { state: self.state, history: History::from_builder(self.history) })
    }
}

/// Decodes the position of compaction with which an item begins.
fn with_position(item: Bytes) -> Result<(Cursor, Reader), WireError> {
    let mut reader = Reader::new(item);
    let position = Cursor::decode(&mut reader)?;
    if position.round >= palisade_wire::MAX_COUNT {
        return Err(WireError::Invalid("a round of compaction is too high"));
    }
    Ok((position, reader))
}
