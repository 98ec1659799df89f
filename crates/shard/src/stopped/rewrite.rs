//! Writes the ranges of a stopped shard to new tables and checkpoints.

use std::sync::Arc;

use bytes::BytesMut;
use palisade_replication::{Append, log_of_single_member};
use palisade_storage::{LiveData, TableRow};

use super::range::StoppedRange;
use crate::{
    SNAPSHOT_PART_BYTES, TableFormat, TableProgress, TableWrite,
    snapshot_items::{SharedItem, live_item, put_row, row_bytes},
    snapshot_state::StateReader,
    tables::{Cursor, RangeTables, TableSlots, TableWriter},
};

const HAS_SLOTS: &str = "the file grows as needed";

/// Writes the ranges of one shard, each with a single replica, for an empty log and file of tables.
#[derive(Debug)]
pub struct Rewriter {
    format: TableFormat,
    slots: TableSlots,
    /// The tables of the ranges so far, whose slots must stay in use.
    written: Vec<RangeTables>,
}

impl Rewriter {
    /// Creates a writer of tables in this format.
    pub fn new(format: TableFormat) -> Self {
        let mut slots = TableSlots::default();
        slots.set_file(TableProgress { durable_writes: 0, slots: u32::MAX, max_slots: u32::MAX });
        Self { format, slots, written: Vec::new() }
    }

    /// Passes the tables with the `rows` of a range to `write`. Returns the writes to the log,
    /// which name them.
    ///
    /// # Errors
    ///
    /// That of `write`.
    pub fn rewrite<E>(
        &mut self,
        range: &StoppedRange,
        rows: impl Iterator<Item = TableRow>,
        mut write: impl FnMut(TableWrite) -> Result<(), E>,
    ) -> Result<Vec<Append>, E> {
        let (mut rows, mut first, mut bytes) = (rows.peekable(), Vec::new(), 0);
        while let Some(row) = rows.next_if(|_| bytes <= self.format.inline_bytes) {
            bytes += row_bytes(&row.0, Some((row.1, &row.2))) as u64;
            first.push(row);
        }
        let mut items: Vec<SharedItem> = Vec::new();
        if bytes <= self.format.inline_bytes {
            for (key, ts, value) in first {
                let mut item = BytesMut::new();
                put_row(&mut item, &key, Some((ts, &value)));
                items.push(item.freeze().into());
            }
        } else {
            let (mut writer, mut writes) = (TableWriter::new(self.format), Vec::new());
            let (mut live, slots) = (LiveData::default(), &mut self.slots);
            for (key, ts, value) in first.into_iter().chain(rows) {
                live.keys += 1;
                live.bytes += (key.len() + value.len()) as u64;
                writer.push(&key, Some((ts, &value)), slots, &mut writes).expect(HAS_SLOTS);
                writes.drain(..).try_for_each(&mut write)?;
            }
            let run = writer.finish(Cursor::default().next_round(), slots, &mut writes);
            writes.drain(..).try_for_each(&mut write)?;
            let mut tables = RangeTables::default();
            tables.add(run.expect(HAS_SLOTS));
            items.push(live_item(live).into());
            items.extend(tables.to_items(&RangeTables::default()));
            self.written.push(tables);
        }
        let (state, mut parts) = (&range.applied.state, Vec::new());
        let mut reader = StateReader::new(state, 0, SNAPSHOT_PART_BYTES, false, false);
        reader.set_tables(items.into_iter(), None);
        loop {
            let (part, is_last) =
                reader.next_part(state, &Arc::default()).expect("it reads no row");
            parts.push(part);
            if is_last {
                let it = &range.descriptor;
                return Ok(log_of_single_member((it.mode, it.epoch), it.members[0], parts));
            }
        }
    }
}
