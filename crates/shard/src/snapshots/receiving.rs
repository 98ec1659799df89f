//! A snapshot that is being received. Its rows or its tables are written to the file on arrival.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use bytes::{Bytes, BytesMut};
use palisade_replication::SnapshotPart;
use palisade_storage::LiveData;
use palisade_wire::{RangeId, Reader, WireError};

use crate::{
    checkpoint::{Checkpoint, Received, SnapshotInProgress, Transfer},
    config::ReplicaConfig,
    snapshot_items::{Item, Items, SharedItem, TABLE, live_item},
    snapshot_state::{StateBuilder, StateReader},
    stored_tables::{NamedTables, StoredTables},
    tables::{
        Cursor, NoSlot, RangeTables, Scrub, Slot, TableFormat, TableRecord, TableSlots, TableWrite,
        TableWriter,
    },
};

/// The state of a transfer at its receiver.
#[derive(Debug)]
pub(super) struct Receiving {
    pub(super) transfer: Transfer,
    /// Part 0, the protocol's own.
    pub(super) head: SnapshotPart,
    pub(super) next_part: u32,
    /// Parts that have overtaken the next one or wait for the disk, by their numbers.
    pub(super) early: BTreeMap<u32, SnapshotPart>,
    /// When the last part arrived, on the monotonic clock.
    pub(super) last_us: u64,
    range: RangeId,
    format: TableFormat,
    builder: StateBuilder,
    /// The items that are neither rows nor about tables.
    items: VecDeque<SharedItem>,
    /// The rows, while they are few.
    few_rows: Option<BytesMut>,
    rows: TableWriter,
    /// The rows that have arrived as such.
    live: LiveData,
    /// The tables that have arrived and are not named yet, by their slots at the sender.
    tables: BTreeMap<u32, (TableRecord, Slot)>,
    /// `None` unless an item has named tables or a history.
    named: Option<NamedTables>,
}

impl Receiving {
    pub(super) fn new(
        transfer: Transfer,
        head: SnapshotPart,
        range: RangeId,
        config: &ReplicaConfig,
        now_us: u64,
    ) -> Self {
        Self {
            transfer,
            head,
            next_part: 0,
            early: BTreeMap::new(),
            last_us: now_us,
            range,
            format: config.tables,
            builder: StateBuilder::new(range),
            items: VecDeque::new(),
            few_rows: Some(BytesMut::new()),
            rows: TableWriter::new(config.tables),
            live: LiveData::default(),
            tables: BTreeMap::new(),
            named: None,
        }
    }

    /// Returns true if a part has a table, or rows that may go to tables.
    pub(super) fn needs_tables(&self, part: &SnapshotPart) -> bool {
        let few = self.few_rows.as_ref().map(BytesMut::len);
        let is_many = |before| (before + part.payload.len()) as u64 > self.format.inline_bytes;
        part.part > 0 && (part.payload.first() == Some(&TABLE) || few.is_none_or(is_many))
    }

    /// Takes in the content of a part. The inner result is an error if the file of the tables is
    /// full.
    pub(super) fn add(
        &mut self,
        payload: Bytes,
        slots: &mut TableSlots,
        writes: &mut Vec<TableWrite>,
    ) -> Result<Result<(), NoSlot>, WireError> {
        self.builder.count(&payload);
        for item in Items::new(payload) {
            let (item, encoded) = item?;
            let added = match item {
                Item::Row { .. } => self.add_row(item, &encoded, slots, writes)?,
                Item::Table(table) => self.add_table(table, slots, writes)?,
                item => Ok(self.add_other(item, encoded)?),
            };
            if added.is_err() {
                return Ok(added);
            }
        }
        Ok(Ok(()))
    }

    /// Adds a row. The first ones go to no table, unless more follow.
    fn add_row(
        &mut self,
        item: Item,
        encoded: &Bytes,
        slots: &mut TableSlots,
        writes: &mut Vec<TableWrite>,
    ) -> Result<Result<(), NoSlot>, WireError> {
        let Item::Row { key, row } = &item else { unreachable!("this is a row") };
        self.builder.check_row(key, row.as_ref().map(|(ts, _)| *ts))?;
        self.live.add(key, row.as_ref().map(|(_, value)| value));
        if let Some(few) = &mut self.few_rows
            && (few.len() + encoded.len()) as u64 <= self.format.inline_bytes
        {
            few.extend_from_slice(encoded);
            return Ok(Ok(()));
        }
        let few = self.few_rows.take().map(BytesMut::freeze).unwrap_or_default();
        let earlier = Items::new(few).map(|item| item.expect("they were decoded before").0);
        Ok(earlier.chain([item]).try_for_each(|item| {
            let Item::Row { key, row } = item else { unreachable!("these are rows") };
            let row = row.as_ref().map(|(ts, value)| (*ts, value));
            self.rows.push(&key, row, slots, writes).map(drop)
        }))
    }

    /// Checks all of a table, and writes it to a slot.
    fn add_table(
        &mut self,
        item: Bytes,
        slots: &mut TableSlots,
        writes: &mut Vec<TableWrite>,
    ) -> Result<Result<(), NoSlot>, WireError> {
        let mut reader = Reader::new(item);
        let (record, content) = (TableRecord::decode(&mut reader)?, reader.rest());
        if content.len() > self.format.table_bytes {
            return Err(WireError::Invalid("a table exceeds its slot"));
        }
        let Some(slot) = slots.take() else { return Ok(Err(NoSlot)) };
        let table = Arc::new(record.clone().into_table(slot));
        let newest_ts = Scrub::of_content(table.clone(), &content);
        self.builder.observe(newest_ts.map_err(|damaged| WireError::Invalid(damaged.what))?);
        writes.push(slots.write(&table.slot, content));
        let slot = Arc::into_inner(table).and_then(|table| Arc::into_inner(table.slot));
        self.tables.insert(record.slot, (record, slot.expect("the scrub has ended")));
        Ok(Ok(()))
    }

    fn add_other(&mut self, item: Item, encoded: Bytes) -> Result<(), WireError> {
        let mut claim = |named: &TableRecord| {
            let arrived = self.tables.remove(&named.slot).filter(|(record, _)| record == named);
            arrived.map(|(_, slot)| slot).ok_or(WireError::Invalid("a named table has not arrived"))
        };
        let was_named = self.named.is_some();
        let named = self.named.get_or_insert_default();
        if let Some(item) = named.add(item, &mut self.builder, &mut claim)? {
            self.named.take_if(|_| !was_named);
            self.items.push_back(encoded.into());
            self.builder.add(item)?;
        }
        Ok(())
    }

    /// Returns the checkpoint to write after the last part, or `None` if the file of the tables is
    /// full.
    pub(super) fn finish(
        mut self: Box<Self>,
        config: &ReplicaConfig,
        slots: &mut TableSlots,
        writes: &mut Vec<TableWrite>,
    ) -> Result<Option<Box<Checkpoint>>, WireError> {
        let mut tables = StoredTables::default();
        match (self.named.take(), self.few_rows.take().map(BytesMut::freeze)) {
            (Some(named), Some(rows)) if rows.is_empty() && self.range != RangeId::CONTROL => {
                self.live = named.live();
                tables = named.finish(&mut self.builder)?;
            }
            (Some(_), _) => return Err(WireError::Invalid("a snapshot has tables and rows")),
            (None, Some(rows)) => {
                for item in Items::new(rows.clone()) {
                    let Item::Row { key, row } = item?.0 else { unreachable!("these are rows") };
                    self.builder.add_row(&key, row);
                }
                self.items.extend((!rows.is_empty()).then(|| rows.into()));
            }
            (None, None) => {
                let written = Cursor::default().next_round();
                let Ok(run) = self.rows.finish(written, slots, writes) else { return Ok(None) };
                tables.state.add(run);
                self.builder.set_in_tables(self.live);
            }
        }
        if !tables.state.is_empty() {
            self.items.push_back(live_item(self.live).into());
            self.items.extend(tables.state.to_items(&RangeTables::default()));
        }
        self.items.extend(tables.history.to_all_items().into_iter().map(SharedItem::from));
        let built = self.builder.finish()?;
        if built.state.is_in_memory() != tables.state.is_empty() {
            return Err(WireError::Invalid("a snapshot lacks the position of its compaction"));
        }
        let reader = StateReader::of_items(self.items, config.part_bytes);
        let snapshot = SnapshotInProgress::new(&self.head, reader);
        let (transfer, parts) = (self.transfer, self.next_part);
        let received = Some(Received { transfer, parts, head: self.head, built, tables });
        let table_writes = slots.last_write();
        Ok(Some(Box::new(Checkpoint { table_writes, received, ..Checkpoint::of(snapshot) })))
    }
}
