//! Decides where the rows of a flush go.

use crate::disk::{Disk, SlotRoom, compaction_slots};

/// For each byte of changed rows, compaction rewrites this many bytes of all rows. So a range
/// writes three bytes to SSTables for each byte that changes, and about a quarter of the rows in
/// its SSTables is obsolete.
pub(crate) const COMPACTION_FACTOR: u64 = 2;

/// Compaction waits until the changed rows in SSTables are this part of all rows. Before that, it
/// would free little.
const DEFERRED_PART: u64 = 16;

/// If not all changed rows fit into a full file, some go there if there is room for this part.
const MOVED_PART: u64 = 8;

/// The rows of a range and its SSTables. Sizes are in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RowsToPlace {
    /// All rows.
    pub(crate) all_bytes: u64,
    /// The rows that no SSTable has.
    pub(crate) changed_bytes: u64,
    /// The mean size of a row.
    pub(crate) mean_bytes: u64,
    /// Number of slots that the SSTables take.
    pub(crate) tables: u64,
    /// Slots that a slice takes beyond its size if it ends with a large row.
    pub(crate) overflow_slots: u64,
    /// Size of a slot.
    pub(crate) table_bytes: u64,
    /// Rows that take no more than this are in the log.
    pub(crate) inline_bytes: u64,
    /// False if some rows are only in SSTables.
    pub(crate) is_in_memory: bool,
    /// The rows among `all_bytes` that may have been deleted.
    pub(crate) deleted_bytes: u64,
    /// The slots that were too few for the last flush, if that was abandoned for lack of them.
    pub(crate) exhausted_slots: Option<u32>,
    /// Slots that the flush needs for the history.
    pub(crate) history_slots: u64,
    /// The rows that compaction rewrites even if none has changed.
    pub(crate) idle_slice_bytes: u64,
    pub(crate) overlap: Overlap,
}

/// How changed rows lie over earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Overlap {
    /// The changed keys are above those of all SSTables. They can join the last run.
    None,
    /// There are few runs. Their SSTables with this many bytes may hide earlier rows.
    Bytes(u64),
    /// There are few runs, and a large transaction is in progress. Its rows come in the order of
    /// their keys, so its runs hide no rows of each other.
    Staged,
    /// There are many runs.
    ManyRuns,
}

/// Where the changed rows of a flush go, if compaction writes a slice of all rows to SSTables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangedRows {
    /// To SSTables.
    Tables,
    /// Those of the slice to SSTables, the others to the record in the log.
    Divided,
    /// To the record in the log. The slice leaves them out.
    Record,
}

/// Where the rows of a flush go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowsPlan {
    /// The file must grow first.
    Wait,
    /// All rows go to the record in the log.
    Record,
    /// All rows go to new SSTables.
    AllToTables,
    /// A slice of all rows goes to SSTables, of this size in bytes.
    Tables { slice_bytes: u64, changed: ChangedRows },
}

impl RowsPlan {
    /// Returns true if all changed rows go to SSTables.
    pub(crate) fn flushes_all(self) -> bool {
        matches!(self, Self::AllToTables | Self::Tables { changed: ChangedRows::Tables, .. })
    }

    /// Returns true if the changed rows join the last run: no other SSTable has their keys.
    pub(crate) fn is_append(self) -> bool {
        self == Self::Tables { slice_bytes: 0, changed: ChangedRows::Tables }
    }
}

impl RowsToPlace {
    /// Decides where the rows go. Requests slots if there are too few.
    pub(crate) fn plan(self, disk: &mut Disk) -> RowsPlan {
        let Self { all_bytes, changed_bytes, table_bytes, inline_bytes, .. } = self;
        if all_bytes <= inline_bytes && self.is_in_memory {
            return RowsPlan::Record;
        }
        let mut slice_bytes = self.idle_slice_bytes.max(COMPACTION_FACTOR * changed_bytes);
        if self.tables * table_bytes > 2 * all_bytes + self.few_tables() * table_bytes {
            slice_bytes = slice_bytes.max(all_bytes / 8);
        } else if changed_bytes <= inline_bytes && self.tables > 0 && self.idle_slice_bytes == 0 {
            return RowsPlan::Tables { slice_bytes: 0, changed: ChangedRows::Record };
        } else if self.idle_slice_bytes == 0 {
            let frees_little = |bytes: u64| {
                (bytes + changed_bytes).max(self.deleted_bytes) <= all_bytes / DEFERRED_PART
            };
            slice_bytes = match self.overlap {
                Overlap::None => 0,
                // One row, because each run has a position of compaction of its own.
                Overlap::Bytes(bytes) if frees_little(bytes) => 1,
                Overlap::Staged => 1,
                Overlap::Bytes(_) | Overlap::ManyRuns => slice_bytes,
            };
        }
        let writes_all = self.tables == 0 || changed_bytes + slice_bytes >= all_bytes;
        let written_bytes = if writes_all { all_bytes } else { changed_bytes + slice_bytes };
        let needed = written_bytes / self.usable_bytes() + self.spare_slots() + self.history_slots;
        // The sizes are estimates, above all after a split. Each try gets more room than the last.
        let needed = needed.max(self.exhausted_slots.map_or(0, u64::from) * 3 / 2);
        match disk.room_for(u32::try_from(needed).unwrap_or(u32::MAX)) {
            SlotRoom::Ready if writes_all => RowsPlan::AllToTables,
            SlotRoom::Ready => RowsPlan::Tables { slice_bytes, changed: ChangedRows::Tables },
            SlotRoom::Growing => RowsPlan::Wait,
            SlotRoom::Full if self.tables == 0 && self.is_in_memory => RowsPlan::Record,
            // All rows were deleted. Soon, no read will use the old SSTables.
            SlotRoom::Full if self.tables == 0 => RowsPlan::Wait,
            SlotRoom::Full => self
                .plan_in_full_file(u64::from(disk.available()).saturating_sub(self.history_slots)),
        }
    }

    /// Uses the free slots of a file that can't grow.
    fn plan_in_full_file(self, free: u64) -> RowsPlan {
        if self.is_in_memory && self.all_bytes <= self.changed_bytes {
            // The log must hold them anyway. This frees all slots.
            return RowsPlan::Record;
        }
        let room_bytes = free.saturating_sub(self.spare_slots()) * self.usable_bytes();
        // The slice is never empty: each run has a position of compaction of its own.
        if let Some(slice_bytes @ 1..) = room_bytes.checked_sub(self.changed_bytes) {
            return RowsPlan::Tables { slice_bytes, changed: ChangedRows::Tables };
        }
        if room_bytes > self.changed_bytes / MOVED_PART {
            return RowsPlan::Tables { slice_bytes: room_bytes, changed: ChangedRows::Divided };
        }
        // Compaction frees more slots than it takes if many rows are obsolete.
        let used_bytes = self.tables * self.table_bytes;
        let needed_bytes = self.all_bytes.saturating_sub(self.changed_bytes + self.deleted_bytes);
        let has_garbage = used_bytes > needed_bytes / 4 * 5 + self.few_tables() * self.table_bytes;
        // The first try counts on no large row: it may be the one that was deleted.
        let kept = 1 + self.exhausted_slots.map_or(0, |_| self.overflow_slots);
        let slice_bytes =
            if has_garbage { free.saturating_sub(kept) * self.usable_bytes() } else { 0 };
        RowsPlan::Tables { slice_bytes, changed: ChangedRows::Record }
    }

    /// Returns how many SSTables the range may have beyond those that its rows need. So many slots
    /// are left for compaction when the file is full: it writes SSTables before it frees others.
    fn few_tables(self) -> u64 {
        compaction_slots(self.tables)
    }

    fn spare_slots(self) -> u64 {
        self.few_tables() + self.overflow_slots
    }

    /// Returns how much of a slot rows take, on average or at least: a row that does not fit begins
    /// the next SSTable, and two neighbouring SSTables hold more than one slot could.
    fn usable_bytes(self) -> u64 {
        let half_bytes = self.table_bytes / 2;
        let unused_bytes = if self.exhausted_slots.is_some() {
            half_bytes
        } else if self.mean_bytes > self.table_bytes {
            // Only the last slot of a large row has unused bytes.
            self.table_bytes / self.mean_bytes.div_ceil(self.table_bytes)
        } else {
            self.mean_bytes.min(half_bytes)
        };
        // The index takes about a hundredth.
        self.table_bytes - unused_bytes - self.table_bytes / 32
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::TableProgress;

    const ROWS: RowsToPlace = RowsToPlace {
        all_bytes: 100_000,
        changed_bytes: 10_000,
        mean_bytes: 0,
        tables: 110,
        overflow_slots: 0,
        table_bytes: 1_000,
        inline_bytes: 5_000,
        is_in_memory: true,
        deleted_bytes: 0,
        exhausted_slots: None,
        history_slots: 0,
        idle_slice_bytes: 0,
        overlap: Overlap::Bytes(0),
    };

    fn slots(free: u32, is_full: bool) -> Disk {
        let mut slots = Disk::default();
        let max_slots = if is_full { free } else { u32::MAX };
        slots.set_file(TableProgress { slots: free, max_slots, ..TableProgress::default() });
        slots
    }

    #[test]
    fn small_changes_stay_in_log() {
        let slots = &mut slots(1_000, false);
        assert_eq!(RowsToPlace { all_bytes: 5_000, ..ROWS }.plan(slots), RowsPlan::Record);
        let few = RowsToPlace { changed_bytes: 5_000, ..ROWS };
        let record = RowsPlan::Tables { slice_bytes: 0, changed: ChangedRows::Record };
        assert_eq!(few.plan(slots), record);
        // Unless many SSTables are obsolete.
        let tables = RowsPlan::Tables { slice_bytes: 12_500, changed: ChangedRows::Tables };
        assert_eq!(RowsToPlace { tables: 300, ..few }.plan(slots), tables);
    }

    #[test]
    fn flush_is_not_repeated_with_the_slots_that_were_too_few() {
        let again = RowsToPlace { exhausted_slots: Some(100), ..ROWS };
        assert_eq!(again.plan(&mut slots(100, false)), RowsPlan::Wait);
        assert!(again.plan(&mut slots(150, false)).flushes_all());
    }

    #[test]
    fn compaction_follows_changes_until_all_rows_are_written() {
        let slots = &mut slots(1_000, false);
        let tables = RowsPlan::Tables { slice_bytes: 20_000, changed: ChangedRows::Tables };
        assert_eq!(ROWS.plan(slots), tables);
        assert_eq!(
            RowsToPlace { changed_bytes: 34_000, ..ROWS }.plan(slots),
            RowsPlan::AllToTables
        );
        assert_eq!(RowsToPlace { tables: 0, ..ROWS }.plan(slots), RowsPlan::AllToTables);
    }

    #[test]
    fn compaction_waits_while_it_would_free_little() {
        let slice_bytes = |overlap, tables| {
            let rows = RowsToPlace { changed_bytes: 6_000, overlap, tables, ..ROWS };
            match rows.plan(&mut slots(1_000, false)) {
                RowsPlan::Tables { slice_bytes, changed: ChangedRows::Tables } => slice_bytes,
                plan => panic!("{plan:?}"),
            }
        };
        let overlaps = [Overlap::None, Overlap::Bytes(250), Overlap::Bytes(251), Overlap::ManyRuns];
        assert_eq!(overlaps.map(|overlap| slice_bytes(overlap, 110)), [0, 1, 12_000, 12_000]);
        assert_eq!(slice_bytes(Overlap::None, 300), 12_500);
        assert_eq!([110, 300].map(|tables| slice_bytes(Overlap::Staged, tables)), [1, 12_500]);
    }

    #[test]
    fn full_file_takes_what_fits() {
        assert_eq!(ROWS.plan(&mut slots(33, false)), RowsPlan::Wait);
        assert_eq!(RowsToPlace { tables: 0, ..ROWS }.plan(&mut slots(33, true)), RowsPlan::Record);
        let tables = |slice_bytes, changed| RowsPlan::Tables { slice_bytes, changed };
        assert_eq!(ROWS.plan(&mut slots(33, true)), tables(14_225, ChangedRows::Tables));
        assert_eq!(ROWS.plan(&mut slots(9, true)), tables(0, ChangedRows::Record));
        assert_eq!(ROWS.plan(&mut slots(14, true)), tables(5_814, ChangedRows::Divided));
        let obsolete = RowsToPlace { tables: 140, ..ROWS };
        assert_eq!(obsolete.plan(&mut slots(9, true)), tables(7_752, ChangedRows::Record));
        let deleted = RowsToPlace { deleted_bytes: 20_000, ..ROWS };
        assert_eq!(deleted.plan(&mut slots(9, true)), tables(7_752, ChangedRows::Record));
        let all_deleted = RowsToPlace { tables: 0, is_in_memory: false, ..ROWS };
        assert_eq!(all_deleted.plan(&mut slots(33, true)), RowsPlan::Wait);
        let all_changed = RowsToPlace { changed_bytes: 100_000, ..ROWS };
        assert_eq!(all_changed.plan(&mut slots(9, true)), RowsPlan::Record);
    }
}
