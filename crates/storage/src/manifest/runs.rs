//! The SSTables of a range, as its record in the log names them.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use bytes::{Bytes, BytesMut};
use palisade_base::Planted;
use palisade_wire::{MAX_COUNT, Span};

use super::{cursor::Cursor, range_tombstones::RangeTombstones};
use crate::{
    disk::Slot,
    fault::StorageFault,
    format::{CURSOR, RANGE_TOMBSTONES, SHARED_RUN, SharedItem, TABLES, live_item},
    memtable::{KeyBounds, LiveData},
    sst::{CHUNK_TABLES, Copies, SsTable, SsTableList},
};

/// SSTables that one item of a record names, at most.
pub(crate) const MAX_ITEM_TABLES: usize = 128;

/// Shared runs may add this part to the SSTables of a manifest.
pub(crate) const SHARED_PART: usize = 16;

/// The SSTables that one flush wrote, or a merge in their place, in the order of their keys. No
/// two of them overlap.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    /// The position of compaction after that flush.
    pub(crate) written: Cursor,
    /// The spans whose rows in earlier runs do not count.
    pub(crate) range_tombstones: RangeTombstones,
    pub(crate) tables: SsTableList,
}

/// The SSTables that a flush has made obsolete.
#[derive(Debug, Default)]
pub(crate) struct Obsolete {
    pub(crate) slots: Vec<Arc<Slot>>,
    /// Bytes of those whose rows were deleted with their spans. If there are some, the bytes of all
    /// SSTables before.
    pub(crate) deleted_bytes: u64,
    pub(crate) all_bytes: u64,
}

/// All SSTables of a range.
#[derive(Clone, Debug, Default)]
pub(crate) struct Manifest {
    cursor: Cursor,
    /// The oldest first.
    runs: Vec<Run>,
    /// Bytes that naming them takes.
    record_bytes: u64,
}

impl Run {
    /// Returns a run without range tombstones, written when compaction was at `written`.
    pub(crate) fn new(written: Cursor, tables: SsTableList) -> Self {
        Self { written, range_tombstones: RangeTombstones::default(), tables }
    }

    /// Returns the range tombstones that reads must apply to earlier runs, if there are some.
    pub(crate) fn hiding(&self, planted: Planted<StorageFault>) -> Option<&RangeTombstones> {
        let is_ignored = planted.is(StorageFault::IgnoreDeletedSpans)
            || planted.is(StorageFault::ReadObsoleteRows);
        Some(&self.range_tombstones).filter(|spans| !spans.is_empty() && !is_ignored)
    }

    /// Returns about how many bytes of log it takes to name the SSTables and the range tombstones.
    fn record_bytes(&self) -> u64 {
        self.range_tombstones.record_bytes() + self.tables.name_bytes()
    }

    fn last_key(&self) -> Option<&[u8]> {
        self.tables.last().map(|table| &table.last_key[..])
    }

    /// Adds SSTables that overlap none of the others.
    fn add_tables(&mut self, added: &SsTableList) {
        let mut start = 0;
        while let Some(first) = added.get(start) {
            let at = self.tables.first_from(&first.first_key);
            let next = self.tables.get(at);
            let fits = |table: &SsTable| next.is_none_or(|next| table.last_key < next.first_key);
            let end = added.partition_point(start..added.len(), fits);
            assert!(start < end, "two tables of the run at {:?} overlap", self.written);
            self.tables.splice(at..at, added.range(start..end).cloned().collect());
            start = end;
        }
    }

    /// Returns the indexes of the SSTables whose keys compaction has all passed between two
    /// positions: some of those that begin below `from`, and some of the others.
    fn passed(&self, from: &Cursor, to: &Cursor) -> [Range<usize>; 2] {
        let len = self.tables.len();
        let middle = self.tables.partition_point(0..len, |table| table.first_key < from.key);
        // Compaction passes the SSTables of each part in their order.
        [0..middle, middle..len].map(|part| {
            let is_passed = |it: &SsTable| from.after_all(&it.first_key, &it.last_key) < *to;
            part.start..self.tables.partition_point(part, is_passed)
        })
    }

    fn is_ordered(&self) -> bool {
        self.tables.iter().is_sorted_by(|one, next| one.last_key < next.first_key)
            && self.tables.iter().all(|table| table.first_key <= table.last_key)
    }
}

impl Manifest {
    /// Creates the SSTables of a range whose compaction is at `cursor`.
    pub(crate) fn at(cursor: Cursor) -> Self {
        Self { cursor, ..Self::default() }
    }

    /// Returns the position of compaction.
    pub(crate) fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// Returns the SSTables of each flush, the oldest first.
    pub(crate) fn runs(&self) -> &[Run] {
        &self.runs
    }

    /// Returns the runs that may have the row of a key, the latest first: those that compaction has
    /// not passed there, up to one that has deleted the key before.
    pub(crate) fn runs_with(
        &self,
        key: &Bytes,
        planted: Planted<StorageFault>,
    ) -> impl Iterator<Item = &Run> {
        let mut is_deleted = false;
        self.current_runs(key, planted).take_while(move |run| {
            let deletes = run.hiding(planted).is_some_and(|spans| spans.hold(key, key));
            !std::mem::replace(&mut is_deleted, deletes)
        })
    }

    /// Returns the runs that compaction has not passed at a key, the latest first.
    pub(crate) fn current_runs(
        &self,
        key: &Bytes,
        planted: Planted<StorageFault>,
    ) -> impl Iterator<Item = &Run> {
        self.runs.iter().rev().take_while(move |run| {
            !run.written.has_passed(key, &self.cursor) || planted.is(StorageFault::ReadObsoleteRows)
        })
    }

    /// Returns true if all keys of an SSTable lie in a span.
    pub(crate) fn have_one_within(&self, (begin, end): &KeyBounds) -> bool {
        self.runs.iter().any(|run| {
            let all = 0..run.tables.len();
            let first = run.tables.get(run.tables.partition_point(all, |it| it.first_key < *begin));
            first.is_some_and(|table| end.as_ref().is_none_or(|end| table.last_key < *end))
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Returns all SSTables, in the order of the runs.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<SsTable>> {
        self.runs.iter().flat_map(|run| run.tables.iter())
    }

    /// Returns all SSTables but the first `skipped`, without visiting those.
    pub(crate) fn tables_after(&self, mut skipped: usize) -> impl Iterator<Item = &Arc<SsTable>> {
        self.runs.iter().flat_map(move |run| {
            let first = skipped.min(run.tables.len());
            skipped -= first;
            run.tables.range(first..run.tables.len())
        })
    }

    /// Returns the number of slots that the SSTables take.
    pub(crate) fn slots(&self) -> usize {
        self.runs.iter().map(|run| run.tables.slots()).sum()
    }

    /// Returns the number of SSTables.
    pub(crate) fn len(&self) -> usize {
        self.runs.iter().map(|run| run.tables.len()).sum()
    }

    /// Returns about how many bytes of log it takes to name the SSTables.
    pub(crate) fn record_bytes(&self) -> u64 {
        self.record_bytes
    }

    /// Returns the part of [`Self::record_bytes`] that names range tombstones.
    pub(crate) fn spans_bytes(&self) -> u64 {
        self.record_bytes.saturating_sub(self.runs.iter().map(|run| run.tables.name_bytes()).sum())
    }

    /// Adds the SSTables of a flush, which has moved compaction to where they were written.
    /// Returns what is obsolete now.
    ///
    /// # Panics
    ///
    /// If compaction has not moved, and the new tables can't be [appended](Self::can_append): a
    /// record could not tell them from those before them.
    pub(crate) fn add(&mut self, run: Run) -> Obsolete {
        let has_moved = self.runs.last().is_none_or(|last| last.written < run.written);
        let first = run.tables.get(0).filter(|_| !has_moved);
        let is_appended = |first: &Arc<SsTable>| {
            self.can_append(&first.first_key) && run.range_tombstones.is_empty()
        };
        assert!(first.is_none_or(is_appended), "two runs were written at {:?}", run.written);
        self.cursor = run.written.clone();
        let mut obsolete = self.remove_deleted(&run.range_tombstones);
        self.push(run);
        obsolete.slots.extend(self.remove_obsolete());
        obsolete
    }

    /// Removes the SSTables whose keys all lie in range tombstones.
    fn remove_deleted(&mut self, spans: &RangeTombstones) -> Obsolete {
        if spans.is_empty() {
            return Obsolete::default();
        }
        let all_bytes = self.tables().map(|table| u64::from(table.extent.data_bytes)).sum();
        let mut obsolete = Obsolete { all_bytes, ..Obsolete::default() };
        for run in &mut self.runs {
            for table in run.tables.remove_if(|it| spans.hold(&it.first_key, &it.last_key)) {
                obsolete.deleted_bytes += u64::from(table.extent.data_bytes);
                obsolete.slots.push(table.slot.clone());
            }
        }
        obsolete
    }

    /// Returns true if rows from a key on can join the last run, so that compaction need not move.
    pub(crate) fn can_append(&self, first_key: &[u8]) -> bool {
        let has_tables = self.runs.last().is_some_and(|last| !last.tables.is_empty());
        has_tables && self.runs.iter().all(|run| run.last_key() < Some(first_key))
    }

    /// Replaces SSTables by those that a merge has made of them. Returns the slots
    /// that are obsolete now, or `None` if the last of the merged runs is gone: nothing is replaced
    /// then.
    pub(crate) fn replace(&mut self, inputs: &Self, merged: &Run) -> Option<Vec<Arc<Slot>>> {
        let is_last = |run: &Run| run.written == merged.written && !run.tables.is_empty();
        let last = self.runs.iter().position(is_last)?;
        let replaced: BTreeSet<_> = inputs.tables().map(|table| table.slot.number()).collect();
        let mut slots = Vec::new();
        let from = &inputs.runs.first().expect("a merge has inputs").written;
        for run in self.runs[..=last].iter_mut().filter(|run| run.written >= *from) {
            let tables = run.tables.remove_if(|table| replaced.contains(&table.slot.number()));
            slots.extend(tables.iter().map(|table| table.slot.clone()));
        }
        self.runs[last].add_tables(&merged.tables);
        slots.extend(self.remove_obsolete());
        Some(slots)
    }

    /// Removes the SSTables and range tombstones that no longer count. Returns the slots of the
    /// SSTables.
    fn remove_obsolete(&mut self) -> Vec<Arc<Slot>> {
        let mut slots = Vec::new();
        for run in &mut self.runs {
            let passed = run.passed(&run.written, &self.cursor);
            for part in passed.into_iter().rev() {
                let tables = run.tables.splice(part, Vec::new());
                slots.extend(tables.iter().map(|table| table.slot.clone()));
            }
            if run.written.has_gone_round(&self.cursor) {
                run.range_tombstones = RangeTombstones::default();
            }
        }
        self.runs.retain(|run| !run.tables.is_empty() || !run.range_tombstones.is_empty());
        // The first SSTables hide nothing.
        let first = self.runs.iter().position(|run| !run.tables.is_empty());
        self.runs.drain(..first.unwrap_or(self.runs.len()));
        if let Some(first) = self.runs.first_mut() {
            first.range_tombstones = RangeTombstones::default();
        }
        self.record_bytes = self.runs.iter().map(Run::record_bytes).sum();
        slots
    }

    /// Returns the indexes of the SSTables of a run that are not within its slice. They have
    /// changed rows, which hide those of earlier runs. The first run has none.
    fn changes_in(&self, run: usize) -> [Range<usize>; 2] {
        let Some(before) = run.checked_sub(1) else { return [0..0, 0..0] };
        let (before, run) = (&self.runs[before], &self.runs[run]);
        let [lower, upper] = run.passed(&before.written, &run.written);
        [lower.end..upper.start, upper.end..run.tables.len()]
    }

    fn has_changes(&self, run: usize) -> bool {
        self.changes_in(run).iter().any(|part| !part.is_empty())
    }

    /// Returns the tables of the run with an index that have [changes](Self::changes_in).
    pub(crate) fn changes_of(&self, run: usize) -> impl Iterator<Item = &Arc<SsTable>> {
        self.changes_in(run).into_iter().flat_map(move |part| self.runs[run].tables.range(part))
    }

    /// Returns the bytes of those SSTables.
    pub(crate) fn changes_bytes_of(&self, run: usize) -> u64 {
        self.changes_in(run).into_iter().map(|part| self.runs[run].tables.bytes(part)).sum()
    }

    /// Makes one run of neighbours that have only their slices, so that a read searches fewer
    /// lists. No merge may be in progress: its SSTables may overlap the slices of earlier runs.
    pub(crate) fn join_slices(&mut self) {
        let mut at = 2;
        while at < self.runs.len() {
            let is_slice =
                |run: usize| self.runs[run].range_tombstones.is_empty() && !self.has_changes(run);
            if !is_slice(at) || !is_slice(at - 1) {
                at += 1;
                continue;
            }
            let Run { written, tables, .. } = self.runs.remove(at);
            self.runs[at - 1].written = written;
            self.runs[at - 1].add_tables(&tables);
        }
    }

    /// Returns the bytes of the SSTables with changed rows, unless they are above all earlier keys.
    pub(crate) fn changes_bytes(&self) -> u64 {
        let (mut bytes, mut highest) = (0, None);
        for (at, run) in self.runs.iter().enumerate() {
            for part in self.changes_in(at) {
                let may_hide = |table: &SsTable| Some(&table.first_key[..]) <= highest;
                bytes += run.tables.bytes(part.start..run.tables.partition_point(part, may_hide));
            }
            highest = highest.max(run.last_key());
        }
        bytes
    }

    /// Returns the bytes of all SSTables.
    pub(crate) fn bytes(&self) -> u64 {
        self.runs.iter().map(|run| run.tables.bytes(0..run.tables.len())).sum()
    }

    /// Returns how many runs may have the row of a key, at most.
    pub(crate) fn depth(&self) -> usize {
        let with_changes = (0..self.runs.len()).filter(|run| self.has_changes(*run));
        with_changes.count() + usize::from(!self.is_empty())
    }

    /// Adds SSTables that a record names, after those before them in the record.
    pub(crate) fn push(&mut self, run: Run) {
        self.record_bytes += run.record_bytes();
        let has_spans = !run.range_tombstones.is_empty();
        match self.runs.last_mut() {
            // Deleted spans do not hide the SSTables of their own run.
            Some(last) if last.written == run.written && (last.tables.is_empty() || !has_spans) => {
                last.range_tombstones.extend(&run.range_tombstones);
                if last.tables.is_empty() {
                    last.tables = run.tables;
                } else {
                    let end = last.tables.len();
                    last.tables.splice(end..end, run.tables.iter().cloned().collect());
                }
            }
            _ if run.tables.is_empty() && !has_spans => {}
            _ => self.runs.push(run),
        }
    }

    /// Returns this manifest without the rows outside `bounds`, as if they were deleted by span.
    pub(crate) fn clipped(&self, bounds: &Span) -> Self {
        let below = self.tables().any(|table| table.first_key < bounds.begin);
        let below = below.then(|| (Bytes::new(), Some(bounds.begin.clone())));
        let above = bounds.end.clone().filter(|end| self.tables().any(|it| it.last_key >= *end));
        let outside = below.into_iter().chain(above.map(|end| (end, None))).collect();
        let mut run = Run::new(self.cursor.clone(), SsTableList::default());
        run.range_tombstones = RangeTombstones::new(outside);
        let mut clipped = self.clone();
        clipped.add(run);
        clipped
    }

    /// Returns this manifest without the SSTables outside `bounds`. Its rows there are undefined.
    pub(crate) fn overlapping(&self, bounds: &Span) -> Self {
        let mut overlapping = Self::at(self.cursor.clone());
        for mut run in self.runs.iter().cloned() {
            run.tables.remove_if(|table| !table.overlaps(bounds));
            overlapping.push(run);
        }
        overlapping
    }

    /// Returns this manifest with copies in the place of their originals.
    pub(crate) fn with_copies(&self, copies: &mut Copies) -> Self {
        let mut changed = self.clone();
        changed.runs.iter_mut().for_each(|run| copies.replace_in(&mut run.tables));
        changed
    }

    /// Removes all SSTables and returns their slots.
    pub(crate) fn take(&mut self) -> Vec<Arc<Slot>> {
        std::mem::take(self).tables().map(|table| table.slot.clone()).collect()
    }

    /// Returns these SSTables with those of the last two runs swapped: a planted fault.
    pub(crate) fn with_swapped_runs(&self) -> Self {
        let mut swapped = self.clone();
        if let [.., older, newer] = &mut swapped.runs[..] {
            std::mem::swap(&mut older.tables, &mut newer.tables);
        }
        swapped
    }

    /// Returns true if the runs are in the order of compaction, and the SSTables of each in that of
    /// their keys.
    pub(crate) fn is_ordered(&self) -> bool {
        let positions = self.runs.iter().map(|run| &run.written).chain([&self.cursor]);
        let has_ordered_runs = self.runs.iter().all(Run::is_ordered);
        self.cursor.round < MAX_COUNT && positions.is_sorted() && has_ordered_runs
    }

    /// Returns the SSTables of the run that was written at a position of compaction, if it has
    /// some.
    pub(crate) fn written_at(&self, written: &Cursor) -> Option<&SsTableList> {
        let first = self.runs.partition_point(|run| run.written < *written);
        let mut same = self.runs[first..].iter().take_while(|run| run.written == *written);
        same.find(|run| !run.tables.is_empty()).map(|run| &run.tables)
    }

    /// Returns the SSTables of a run as `earlier` has them, if it has all of these.
    pub(crate) fn shared_with<'a>(run: &Run, earlier: &'a Self) -> Option<&'a SsTableList> {
        let tables = earlier.written_at(&run.written).filter(|_| !run.tables.is_empty())?;
        let mut left = tables.iter();
        let is_there = |table| left.any(|other| Arc::ptr_eq(table, other));
        (tables.is_clone_of(&run.tables) || run.tables.iter().all(is_there)).then_some(tables)
    }

    /// Returns the same rows in runs that are shared with an earlier state where possible. A shared
    /// run may have SSTables that are obsolete here, which reads ignore. If they would be many,
    /// nothing is shared, so that their slots are freed with the earlier state.
    pub(crate) fn sharing(&self, earlier: &Self) -> Self {
        let mut shared = self.clone();
        for run in &mut shared.runs {
            if let Some(tables) = Self::shared_with(run, earlier) {
                run.tables = tables.clone();
            }
        }
        if shared.len() > self.len() + self.len() / SHARED_PART { self.clone() } else { shared }
    }

    /// Returns the items of a record whose rows are in these SSTables. `live` counts the rows.
    pub(crate) fn to_record(&self, live: LiveData) -> Vec<SharedItem> {
        [live_item(live).into()].into_iter().chain(self.to_items(&Self::default())).collect()
    }

    /// Returns the items that name the SSTables in a record. They follow those of `earlier`, and
    /// name a run that it has too only by its position.
    pub(crate) fn to_items(&self, earlier: &Self) -> Vec<SharedItem> {
        let with_position = |tag, position: &Cursor, rest: &[Bytes]| {
            let mut encoded = BytesMut::new();
            position.encode(&mut encoded);
            SharedItem::new(tag, &encoded, rest.to_vec())
        };
        let mut items = Vec::new();
        items.extend((!self.is_empty()).then(|| with_position(CURSOR, &self.cursor, &[])));
        for run in &self.runs {
            for spans in run.range_tombstones.encode() {
                items.push(with_position(RANGE_TOMBSTONES, &run.written, &[spans.into()]));
            }
            if Self::shared_with(run, earlier).is_some() {
                items.push(with_position(SHARED_RUN, &run.written, &[]));
                continue;
            }
            let names: Vec<_> = run.tables.names().cloned().collect();
            for names in names.chunks(MAX_ITEM_TABLES / CHUNK_TABLES) {
                items.push(with_position(TABLES, &run.written, names));
            }
        }
        items
    }
}
