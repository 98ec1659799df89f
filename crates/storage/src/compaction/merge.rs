//! Merges the changed rows of neighbouring runs, so that a read looks at few runs.
//!
//! The problem: compaction goes round once in as many flushes as the range has slices. Each
//! flush adds a run with changed rows, so a range of 8 GiB would have 128 of them.
//!
//! ```text
//! run 7   cc cc [slice] cc cc cc cc           [slice]
//! run 8   cc cc cc cc [slice] cc cc    ──▶          [slice]
//! run 9   cc cc cc cc cc cc [slice]        mmmmmmmmmmmmmmmm[slice]
//! ```
//!
//! The slices stay where they are: no two of them overlap. Merged runs are merged again in the same
//! way, so the levels grow with the logarithm of the size.
//!
//! Invariants:
//! - The merged SSTables join the last of the runs. Compaction reaches each of their rows at the
//!   same position as before, because the rows that it has passed are left out.
//! - The rows of deleted keys stay: an earlier run may have these keys.
//! - A merge changes no record. The next flush names its SSTables.

use std::{collections::VecDeque, ops::Range, sync::Arc, vec};

use bytes::Bytes;
use palisade_base::Planted;

use super::flush::KEY_BYTES;
use crate::{
    disk::{Disk, Part, Slot, SlotRoom},
    fault::StorageFault,
    manifest::{Cursor, Manifest, Run},
    read::{Fetch, LatestRow, LatestRows, Step, Wanted},
    sst::{Damaged, KeyBits, NoSlot, SsTableList, SsTableWriter, TableFormat},
};

/// A merge reads at most this part of a range's SSTables. It needs as many free slots, and
/// compaction soon replaces runs that are so large.
const MERGED_PART: u64 = 6;

/// Bytes that are read of each run at once, about.
const FETCH_BYTES: u64 = 64 * 1024;

/// Fetches whose rows may wait to be written.
const FETCHES_AHEAD: usize = 2;

/// A merge of some runs of a range.
#[derive(Debug)]
pub(crate) struct Merge {
    /// The SSTables that are replaced, and the range tombstones of their runs.
    inputs: Arc<Manifest>,
    /// The position of the last run.
    written: Cursor,
    /// The first keys of the SSTables that stay in that run. No new SSTable may span one.
    staying: VecDeque<Bytes>,
    /// Where the next fetch begins. `None` during a fetch, and after the last one.
    next_key: Option<Bytes>,
    fetch: Option<Fetch>,
    rows: VecDeque<vec::IntoIter<LatestRow>>,
    writer: SsTableWriter,
    written_bytes: u64,
    /// The new SSTables, once all are being written.
    merged: Option<Run>,
    planted: Planted<StorageFault>,
}

/// Why no merge begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoMerge {
    /// None is due, or the file can't have room for one.
    NotDue,
    /// The file has too few slots for now.
    FileGrows,
}

impl Merge {
    /// Begins a merge if one is due and the file has room. The SSTables must be durable.
    ///
    /// # Errors
    ///
    /// [`NoMerge`].
    pub(crate) fn begin(
        tables: &Manifest,
        format: TableFormat,
        disk: &mut Disk,
        planted: Planted<StorageFault>,
    ) -> Result<Self, NoMerge> {
        let sizes: Vec<_> =
            (0..tables.runs().len()).map(|at| tables.changes_bytes_of(at)).collect();
        let runs = choose_runs(&sizes, format.merged_runs, tables.bytes() / MERGED_PART);
        let runs = runs.ok_or(NoMerge::NotDue)?;
        let (first, last) = (&tables.runs()[runs.start], &tables.runs()[runs.end - 1]);
        let keeps_obsolete = planted.is(StorageFault::MergeKeepsObsolete);
        let cursor = if keeps_obsolete { &first.written } else { tables.cursor() };
        let mut inputs = Manifest::at(cursor.clone());
        for (at, run) in runs.clone().zip(&tables.runs()[runs.clone()]) {
            let changes = SsTableList::new(tables.changes_of(at).cloned().collect());
            inputs.push(Run { tables: changes, ..run.clone() });
        }
        let needed = u32::try_from(inputs.slots()).expect("slots have 32-bit numbers") + 2;
        // A quarter of the slots in use is left to flushes.
        if disk.committed_slots() + disk.used() / 4 + needed > disk.max_slots() {
            return Err(NoMerge::NotDue);
        }
        if disk.room_for(needed) != SlotRoom::Ready {
            return Err(NoMerge::FileGrows);
        }
        let mut writer = SsTableWriter::new(format);
        writer.key_bits = KeyBits::Changed;
        writer.reserve(needed, disk);
        let mut changes = tables.changes_of(runs.end - 1).peekable();
        let staying = last
            .tables
            .iter()
            .filter(|table| changes.next_if(|it| Arc::ptr_eq(it, table)).is_none());
        Ok(Self {
            inputs: Arc::new(inputs),
            written: last.written.clone(),
            staying: staying.map(|table| table.first_key.clone()).collect(),
            next_key: Some(Bytes::new()),
            fetch: None,
            rows: VecDeque::new(),
            writer,
            written_bytes: 0,
            merged: None,
            planted,
        })
    }

    /// Returns the parts to read next. There are none while a fetch is in progress, or while enough
    /// rows wait.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if an SSTable is. The merge must be abandoned.
    pub(crate) fn read_ahead(&mut self) -> Result<Vec<Part>, Damaged> {
        let Some(begin) = self.next_key.take_if(|_| self.rows.len() < FETCHES_AHEAD) else {
            return Ok(Vec::new());
        };
        let wanted = Wanted::Span { begin, end: None, backward: false, bytes: FETCH_BYTES };
        self.continue_fetch(Fetch::new(self.inputs.clone(), wanted, self.planted))
    }

    /// Takes in a part that was read, or `None` if the disk can't read it. Returns the parts to
    /// read next.
    ///
    /// # Errors
    ///
    /// As for [`Merge::read_ahead`].
    pub(crate) fn read(&mut self, table: u32, read: Option<Bytes>) -> Result<Vec<Part>, Damaged> {
        let has_all = self.fetch.as_mut().expect("it has requested the part").read(table, read)?;
        match self.fetch.take_if(|_| has_all) {
            Some(fetch) => self.continue_fetch(fetch),
            None => Ok(Vec::new()),
        }
    }

    fn continue_fetch(&mut self, mut fetch: Fetch) -> Result<Vec<Part>, Damaged> {
        match fetch.advance_with_deletes()? {
            Step::Read(parts) => {
                self.fetch = Some(fetch);
                Ok(parts)
            }
            Step::Done(LatestRows { end, rows, .. }) => {
                self.next_key = end;
                self.rows.push_back(rows.into_iter());
                self.read_ahead()
            }
        }
    }

    /// Returns true if [`Merge::write`] or [`Merge::read_ahead`] has something to do.
    pub(crate) fn can_advance(&self) -> bool {
        !self.is_done() && (!self.rows.is_empty() || self.fetch.is_none())
    }

    /// Writes the next rows. The step costs about as much as copying `max_bytes` bytes. Returns
    /// what it has cost.
    ///
    /// # Errors
    ///
    /// [`NoSlot`] if the file is full. The merge must be abandoned.
    pub(crate) fn write(&mut self, max_bytes: usize, disk: &mut Disk) -> Result<usize, NoSlot> {
        let mut bytes = 0;
        while bytes < max_bytes
            && let Some(rows) = self.rows.front_mut()
        {
            let Some((key, row)) = rows.next() else {
                self.rows.pop_front();
                continue;
            };
            if row.is_none() && self.planted.is(StorageFault::MergeDropsDeletes) {
                continue;
            }
            while self.staying.pop_front_if(|first_key| *first_key < key).is_some() {
                self.writer.end_table(disk)?;
            }
            let row = row.as_ref().map(|(ts, value)| (*ts, value));
            let row_bytes = self.writer.push(&key, row, disk)?;
            self.written_bytes += row_bytes as u64;
            bytes += row_bytes + KEY_BYTES;
        }
        let has_read_all = self.next_key.is_none() && self.fetch.is_none();
        if has_read_all && self.rows.is_empty() && !self.is_done() {
            self.merged = Some(Run::new(self.written.clone(), self.writer.finish(disk)?));
        }
        Ok(bytes)
    }

    /// Returns about how many bytes are left to write.
    pub(crate) fn left_bytes(&self) -> u64 {
        if self.is_done() { 0 } else { self.inputs.bytes().saturating_sub(self.written_bytes) }
    }

    /// Returns true once all SSTables are being written.
    pub(crate) fn is_done(&self) -> bool {
        self.merged.is_some()
    }

    /// Puts the SSTables of a merge that is done in the place of its inputs. Returns the slots that
    /// are obsolete now, or `None` if the inputs were given up meanwhile.
    pub(crate) fn install(self, tables: &mut Manifest) -> Option<Vec<Arc<Slot>>> {
        tables.replace(&self.inputs, self.merged.as_ref().expect("the merge is done"))
    }
}

/// Returns the indexes of the runs to merge: the latest `count` that have changed rows, are of
/// similar size, and take `max_bytes` at most. Small runs just before them are added. `sizes` are
/// the bytes of each run's changed rows.
fn choose_runs(sizes: &[u64], count: usize, max_bytes: u64) -> Option<Range<usize>> {
    let with_changes: Vec<_> = (0..sizes.len()).filter(|run| sizes[*run] > 0).collect();
    with_changes.windows(count).rev().find_map(|window| {
        let mut runs = window[0]..window[count - 1] + 1;
        let mut bytes: u64 = sizes[runs.clone()].iter().sum();
        let similar_bytes = 2 * bytes / count as u64;
        if bytes > max_bytes || window.iter().any(|run| sizes[*run] > similar_bytes) {
            return None;
        }
        for earlier in with_changes.iter().rev().filter(|run| **run < window[0]).take(count) {
            bytes += sizes[*earlier];
            if bytes > max_bytes || sizes[*earlier] > similar_bytes {
                break;
            }
            runs.start = *earlier;
        }
        Some(runs)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_of_similar_size_are_merged() {
        assert_eq!(choose_runs(&[0, 10, 10, 10], 4, 1_000), None);
        assert_eq!(choose_runs(&[0, 10, 10, 0, 10, 10], 4, 1_000), Some(1..6));
        assert_eq!(choose_runs(&[0, 40, 10, 10, 10], 4, 1_000), None, "one was merged before");
        assert_eq!(choose_runs(&[0, 40, 10, 10, 10, 10, 10], 4, 1_000), Some(2..7));
        let second_level = [0, 40, 40, 40, 40, 5];
        assert_eq!(choose_runs(&second_level, 4, 1_000), Some(1..6));
        assert_eq!(choose_runs(&second_level, 4, 100), None);
    }
}
