//! Writes what has changed since the last flush, and a slice of all rows, to SSTables.

use std::{mem, sync::Arc};

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::plan::ChangedRows;
use crate::{
    disk::Disk,
    format::row_bytes,
    manifest::{Cursor, Manifest, RangeTombstones, Run},
    memtable::{ChangedKeys, Generation, LiveData, Memtable, PageEnd, ReadError, WrittenChanges},
    read::{Fetched, FetchedRows, Wanted},
    sst::{KeyBits, NoSlot, SsTableWriter, TableFormat},
};

/// Sorting a key, or reading its row, takes about as long as copying this many bytes.
pub(crate) const KEY_BYTES: usize = 256;

/// Dropping a key of a finished flush takes about as long as copying this many bytes.
const DROPPED_KEY_BYTES: usize = 64;

/// Keys of the slice that are looked at in one step, at most.
const MAX_STEP_KEYS: usize = 4096;

/// The rows that compaction rewrites in one flush.
#[derive(Clone, Debug)]
pub(crate) struct Slice {
    /// Where the last flush has ended.
    pub(crate) from: Cursor,
    /// About how many bytes of rows it takes. The slice ends at the last key.
    pub(crate) bytes: u64,
    /// The rows before it that compaction has written in this round, if all were counted.
    pub(crate) counted: Option<LiveData>,
}

/// The rows of a flush that are being written to SSTables.
#[derive(Debug)]
pub(crate) struct Flush {
    at_ts: Timestamp,
    /// The generation of the last changes.
    generation: Generation,
    changed: ChangedKeys,
    changed_to: ChangedRows,
    /// What the changed rows take in filters.
    changed_bits: KeyBits,
    slice: Slice,
    /// The next key of the slice.
    next_key: Bytes,
    /// The rows from there on that were read from SSTables.
    rows: FetchedRows,
    /// True if it can't continue before more of them are read.
    lacks_rows: bool,
    stage: Stage,
    writer: SsTableWriter,
}

#[derive(Clone, Debug)]
enum Stage {
    /// Sorts the keys that have changed.
    Sort,
    /// Writes the changed rows below the slice.
    Below,
    /// Writes all rows of the slice.
    Slice,
    /// Writes the changed rows above the slice, which has ended here.
    Above(Cursor),
    /// All rows are written. The slice has ended here.
    Done(Cursor),
    /// The SSTables are complete.
    Finished,
}

/// What a flush has written.
#[derive(Debug)]
pub(crate) struct Flushed {
    pub(crate) written: WrittenChanges,
    /// The SSTables, and the new position of compaction.
    pub(crate) run: Run,
    /// The changes whose rows belong in the record, if they are in no SSTable.
    pub(crate) changed: Option<ChangedKeys>,
    /// The rows that compaction has written in this round, if all were counted.
    pub(crate) counted: Option<LiveData>,
    /// True if the round has ended.
    pub(crate) has_ended_round: bool,
}

/// Why a flush can't go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// The file is full. The flush must be abandoned.
    NoSlot,
    /// The next rows are not in memory.
    Wants(Wanted),
}

impl From<NoSlot> for Stop {
    fn from(NoSlot: NoSlot) -> Self {
        Self::NoSlot
    }
}

/// How far a flush has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// What this step has cost, in bytes that are copied.
    pub(crate) bytes: usize,
    pub(crate) is_done: bool,
}

impl Flush {
    /// Starts to write the state as of `at_ts`: a slice of all rows, and those of `changed` rows
    /// that go to SSTables.
    pub(crate) fn new(
        at_ts: Timestamp,
        changed: ChangedKeys,
        changed_to: ChangedRows,
        mut slice: Slice,
        format: TableFormat,
    ) -> Self {
        let (generation, next_key) = (changed.generation(), slice.from.key.clone());
        if next_key.is_empty() {
            slice.counted = Some(LiveData::default());
        }
        Self {
            at_ts,
            generation,
            changed,
            changed_to,
            changed_bits: KeyBits::Changed,
            slice,
            next_key,
            rows: FetchedRows::default(),
            lacks_rows: false,
            stage: Stage::Sort,
            writer: SsTableWriter::new(format),
        }
    }

    /// Starts to write changed rows whose keys no other SSTable has, and an empty slice. They get
    /// the filters of compacted rows.
    pub(crate) fn appending(
        at_ts: Timestamp,
        changed: ChangedKeys,
        slice: Slice,
        format: TableFormat,
    ) -> Self {
        let flush = Self::new(at_ts, changed, ChangedRows::Tables, slice, format);
        Self { changed_bits: KeyBits::Compacted, ..flush }
    }

    /// Starts to write all rows as of `at_ts`, from the beginning of a round of compaction on. The
    /// changes are kept in case the flush is abandoned.
    pub(crate) fn of_all(
        at_ts: Timestamp,
        changed: ChangedKeys,
        from: Cursor,
        format: TableFormat,
    ) -> Self {
        let slice = Slice { from, bytes: u64::MAX, counted: None };
        let flush = Self::new(at_ts, changed, ChangedRows::Tables, slice, format);
        Self { stage: Stage::Slice, ..flush }
    }

    /// Returns about what it costs to write changed rows and a slice, in bytes that are copied.
    /// `row_bytes` is the mean size of a row.
    pub(crate) fn work_bytes(changed_bytes: u64, slice_bytes: u64, row_bytes: u64) -> u64 {
        // A changed key is sorted, and then read.
        let keys = (2 * changed_bytes + slice_bytes) / row_bytes.max(1);
        changed_bytes + slice_bytes + keys * KEY_BYTES as u64
    }

    /// Takes in rows that the flush has wanted.
    pub(crate) fn take_in(&mut self, rows: FetchedRows) {
        self.rows.append(rows);
        self.rows.drop_below(&self.next_key);
        self.lacks_rows = false;
    }

    /// Returns true if the last step has ended with [`Stop::Wants`], and no rows have come since.
    pub(crate) fn lacks_rows(&self) -> bool {
        self.lacks_rows
    }

    /// Returns the rows to read while those before them are written, if the slice needs them.
    pub(crate) fn rows_ahead(&self, tables: &Arc<Manifest>) -> Option<Wanted> {
        let [Fetched::Span { end: Some(end), rows, .. }] = self.rows.of(tables) else {
            return None;
        };
        let sizes = rows.iter().map(|(key, ts, value)| row_bytes(key, Some((*ts, value))) as u64);
        let is_needed = matches!(self.stage, Stage::Slice) && self.slice.bytes > sizes.sum();
        is_needed.then(|| Wanted::from(end.clone()))
    }

    /// Writes the next rows. The step costs about as much as copying `max_bytes` bytes. `tables`
    /// are those that reads use at present.
    ///
    /// # Errors
    ///
    /// [`Stop`] if the file is full, or if the next rows are not in memory.
    pub(crate) fn advance(
        &mut self,
        memtable: &Memtable,
        tables: &Arc<Manifest>,
        max_bytes: usize,
        disk: &mut Disk,
    ) -> Result<Progress, Stop> {
        let (mut bytes, at_ts, writer) = (0, self.at_ts, &mut self.writer);
        let is_slice = matches!(self.stage, Stage::Slice);
        writer.key_bits = if is_slice { KeyBits::Compacted } else { self.changed_bits };
        let mut has_slot = true;
        let mut take = |key: &[u8], row: Option<(Timestamp, &Bytes)>| {
            let has_room = bytes < max_bytes;
            if has_room {
                match writer.push(key, row, disk) {
                    Ok(row_bytes) => bytes += row_bytes + KEY_BYTES,
                    Err(NoSlot) => has_slot = false,
                }
            }
            has_room && has_slot
        };
        let kept = "versions are kept for the flush";
        let next = match &self.stage {
            Stage::Sort => {
                let is_sorted = self.changed.sort(max_bytes.div_ceil(KEY_BYTES));
                bytes = max_bytes;
                match self.changed_to {
                    _ if !is_sorted => None,
                    ChangedRows::Tables => Some(Stage::Below),
                    ChangedRows::Divided | ChangedRows::Record => Some(Stage::Slice),
                }
            }
            Stage::Below => {
                let end = Some(&self.slice.from.key[..]);
                let is_done = memtable.read_changes(&mut self.changed, end, at_ts, take);
                is_done.expect(kept).then_some(Stage::Slice)
            }
            Stage::Slice if self.slice.bytes == 0 => {
                let end = Cursor { key: self.next_key.clone(), ..self.slice.from.clone() };
                if self.changed_to == ChangedRows::Tables {
                    self.changed.skip_to(&end.key);
                    Some(Stage::Above(end))
                } else {
                    Some(Stage::Done(end))
                }
            }
            Stage::Slice => {
                let Slice { bytes: left_bytes, counted, .. } = &mut self.slice;
                let is_in_record = self.changed_to == ChangedRows::Record;
                let in_log = is_in_record.then_some(&self.changed);
                let take = |key: &[u8], ts, value: &Bytes| {
                    // The file is full. Without these, the slice frees as much as it takes.
                    let is_in_log = in_log.is_some_and(|changed| changed.contains(key));
                    let is_taken = *left_bytes > 0 && (is_in_log || take(key, Some((ts, value))));
                    if is_taken {
                        let bytes = row_bytes(key, Some((ts, value))) as u64;
                        *left_bytes = left_bytes.saturating_sub(if is_in_log { 0 } else { bytes });
                        counted.iter_mut().for_each(|counted| counted.add(key, Some(value)));
                    }
                    is_taken
                };
                let page = self.rows.page_from(
                    &self.next_key,
                    memtable,
                    tables,
                    at_ts,
                    MAX_STEP_KEYS,
                    take,
                );
                if page == Err(ReadError::NotInMemory) {
                    self.lacks_rows = true;
                    return Err(Stop::Wants(Wanted::from(self.next_key.clone())));
                }
                let PageEnd { next, .. } = page.expect(kept);
                let is_last = next.is_none();
                self.next_key = next.unwrap_or_default();
                self.rows.drop_below(&self.next_key);
                is_last.then(|| Stage::Done(self.slice.from.next_round()))
            }
            Stage::Above(end) => {
                let is_done = memtable.read_changes(&mut self.changed, None, at_ts, take);
                is_done.expect(kept).then(|| Stage::Done(end.clone()))
            }
            Stage::Done(_) | Stage::Finished => None,
        };
        if !has_slot {
            return Err(Stop::NoSlot);
        }
        if let Some(next) = next {
            self.stage = next;
        }
        Ok(Progress { bytes, is_done: matches!(self.stage, Stage::Done(_)) })
    }

    /// Writes the last SSTable of a flush that is done.
    ///
    /// # Errors
    ///
    /// [`NoSlot`] if the file is full. The flush must be abandoned.
    pub(crate) fn finish(&mut self, disk: &mut Disk) -> Result<Flushed, NoSlot> {
        let Stage::Done(end) = &self.stage else { panic!("a flush ends before its last row") };
        let mut run = Run::new(end.clone(), self.writer.finish(disk)?);
        run.range_tombstones = RangeTombstones::new(self.changed.take_range_tombstones());
        self.stage = Stage::Finished;
        let has_ended_round = run.written.round > self.slice.from.round;
        if self.changed_to == ChangedRows::Divided {
            let end = (!has_ended_round).then_some(&run.written.key[..]);
            self.changed.remove_span(&self.slice.from.key, end);
        }
        let all_in_tables = self.changed_to == ChangedRows::Tables;
        let changed = (!all_in_tables).then(|| mem::take(&mut self.changed));
        let written = WrittenChanges {
            at_ts: self.at_ts,
            rows: if all_in_tables { self.generation } else { 0 },
            range_tombstones: self.generation,
        };
        let counted = self.slice.counted;
        Ok(Flushed { written, run, changed, counted, has_ended_round })
    }

    /// Returns true once the SSTables are complete.
    pub(crate) fn is_finished(&self) -> bool {
        matches!(self.stage, Stage::Finished)
    }

    /// Drops changes of a flush that is finished. Dropping all at once would take long. The step
    /// costs about as much as copying `max_bytes` bytes. Returns false once all are dropped.
    pub(crate) fn drop_changes(&mut self, max_bytes: usize) -> bool {
        self.changed.drop_keys(max_bytes.div_ceil(DROPPED_KEY_BYTES))
    }

    /// Abandons the flush, and returns the changes.
    pub(crate) fn abandon(self) -> ChangedKeys {
        self.changed
    }
}
