//! Writes the ranges of a stopped shard to new tables and checkpoints.

use palisade_base::Planted;
use palisade_replication::{Append, log_of_single_member};
use palisade_storage::{
    BulkRows, BulkWriter, Disk, RowReader, TableFormat, TableProgress, TableRow, TableWrite,
};

use super::range::StoppedRange;
use crate::{
    SNAPSHOT_PART_BYTES,
    recorded_bounds::{bounds_prefix, prefix_states},
    snapshot::StateReader,
};

const HAS_SLOTS: &str = "the file grows as needed";

/// Writes the ranges of one shard, each with a single replica, for an empty log and file of tables.
#[derive(Debug)]
pub struct Rewriter {
    format: TableFormat,
    disk: Disk,
    /// The tables of the ranges so far, whose slots must stay in use.
    written: Vec<BulkRows>,
}

impl Rewriter {
    /// Creates a writer of tables in this format.
    pub fn new(format: TableFormat) -> Self {
        let mut disk = Disk::default();
        disk.set_file(TableProgress { durable_writes: 0, slots: u32::MAX, max_slots: u32::MAX });
        Self { format, disk, written: Vec::new() }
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
        let mut writer = BulkWriter::new(self.format);
        for (key, ts, value) in rows {
            writer.push(&key, Some((ts, &value)), &mut self.disk).expect(HAS_SLOTS);
            self.disk.take_writes().into_iter().try_for_each(&mut write)?;
        }
        let written = writer.finish(&mut self.disk).expect(HAS_SLOTS);
        self.disk.take_writes().into_iter().try_for_each(&mut write)?;
        let mut reader = StateReader::new(&range.applied, SNAPSHOT_PART_BYTES, Planted::default());
        reader.add_record(written.to_items(), RowReader::default());
        self.written.push(written);
        let mut parts = Vec::new();
        loop {
            let (part, is_last) = reader.next_part(&range.applied.engine).expect("it reads no row");
            parts.push(part);
            if is_last {
                let it = &range.descriptor;
                // A plan counts the entries after that seal.
                let seal_index = it.origin.as_ref().map_or(0, |origin| origin.index);
                let mut log =
                    log_of_single_member((it.mode, it.epoch), seal_index, it.members[0], parts);
                if range.is_child {
                    prefix_states(&bounds_prefix(&it.bounds()), &mut log);
                }
                return Ok(log);
            }
        }
    }
}
