//! What a shard has on disk, read without starting it.

use palisade_clock::Timestamp;
use palisade_storage::{Disk, StoredTable};
use palisade_wire::RangeId;

use crate::{
    Recovered, ShardError,
    snapshot::{record_bytes, restore},
    state::Built,
};

/// The data of a range on disk. The log has entries that it does not hold.
#[derive(Debug)]
pub struct StoredRange {
    /// The range.
    pub range: RangeId,
    /// Index of the last entry that its checkpoint covers.
    pub checkpoint_index: u64,
    /// Number of entries after it.
    pub entries: u64,
    /// Bytes of the checkpoint's record in the log.
    pub record_bytes: u64,
    /// Bytes of all keys and their newest values, as of the checkpoint, about.
    pub data_bytes: u64,
    /// Bytes of changed rows that are in the record, and in no table.
    pub changed_bytes: u64,
    /// Number of sorted runs that its tables form.
    pub runs: usize,
    /// Its tables, the oldest first.
    pub tables: Vec<StoredTable>,
    /// The tables that only its history has.
    pub history_tables: Vec<StoredTable>,
    /// The tables with chunks of large transactions.
    pub staged_tables: Vec<StoredTable>,
    /// The timestamp from which on the history has all versions. `None` if there is no history.
    pub history_ts: Option<Timestamp>,
    /// The timestamp of the checkpoint. Without a history, earlier ones can't be read.
    pub checkpoint_ts: Timestamp,
}

impl StoredRange {
    /// Returns all tables that the checkpoint names.
    pub fn all_tables(&self) -> impl Iterator<Item = &StoredTable> {
        self.tables.iter().chain(&self.history_tables).chain(&self.staged_tables)
    }
}

/// Returns the ranges of a shard, from what its log held.
///
/// # Errors
///
/// [`ShardError`] if this build can't read a checkpoint, or if two disagree about a slot.
pub fn stored_ranges(recovered: Recovered) -> Result<Vec<StoredRange>, ShardError> {
    let mut disk = Disk::default();
    let groups = recovered.groups.into_iter();
    let ranges = groups.map(|(range, mut group)| {
        let mut stored = StoredRange {
            range,
            checkpoint_index: 0,
            entries: group.entries.len() as u64,
            record_bytes: 0,
            data_bytes: 0,
            changed_bytes: 0,
            runs: 0,
            tables: Vec::new(),
            history_tables: Vec::new(),
            staged_tables: Vec::new(),
            history_ts: None,
            checkpoint_ts: Timestamp::ZERO,
        };
        if let Some(snapshot) = &mut group.snapshot {
            stored.record_bytes = record_bytes(snapshot);
            let Built { data, index, last_ts, .. } = restore(range, snapshot, &mut disk)?;
            (stored.checkpoint_index, stored.checkpoint_ts) = (index, last_ts);
            (stored.data_bytes, stored.changed_bytes) = (data.rows_bytes(), data.changed_bytes());
            (stored.runs, stored.tables) = (data.runs(), data.tables());
            (stored.history_ts, stored.history_tables) = (data.history_ts(), data.history_tables());
            stored.staged_tables = data.staged_tables();
        }
        Ok(stored)
    });
    ranges.collect()
}
