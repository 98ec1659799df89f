//! Decides when an engine frees the slots that its flushes would not free.
//!
//! Incremental compaction follows the bytes that are written, and a delete writes few. So a
//! periodic *review* takes those of these steps that gain enough:
//!
//! ```text
//! drop deleted SSTables ─▶ sample the garbage ─▶ full compaction ─▶ a new base for the history
//! ```
//!
//! Invariants:
//! - Writes interrupt no step.
//! - A busy engine rewrites less than it frees. Steady overwrites leave too little garbage.
//! - Reviews end after the last write, so an engine that is left alone stops reading and writing.

use std::mem;

use super::{
    activity::{Activity, Pace},
    plan::COMPACTION_FACTOR,
};
use crate::{
    config::EngineConfig,
    manifest::{Cursor, Manifest},
    memtable::Memtable,
    sst::Compression,
};

/// A full compaction is due if this part of the SSTables is garbage.
const BUSY_PART: u64 = 2;
const CALM_PART: u64 = 4;
const SHRUNK_PART: u64 = 16;
const REQUESTED_PART: u64 = 32;

/// It is due in an idle engine if this part of the SSTables, and a few more, has changed rows.
const CHANGED_PART: u64 = 8;
const FEW_TABLES: u64 = 4;

/// A base is due in a calm engine if it lets this part of the SSTables expire.
const EXPIRING_PART: usize = 8;

/// Periods between two samples, unless the engine becomes calm.
const SAMPLE_PERIODS: u32 = 4;

/// The schedule of an engine's reviews, and the progress of the present one.
#[derive(Debug, Default)]
pub(crate) struct FullCompaction {
    activity: Activity,
    stage: Stage,
    /// True if an operator waits for the present review.
    is_requested: bool,
    /// True until the flush of the present stage has ended.
    awaits_flush: bool,
    /// The result of the last sample, unless it is outdated by writes or by a full compaction.
    garbage_bytes: Option<u64>,
    /// Periods until the next sample may be taken.
    sample_pause: u32,
    /// Number of runs that the last full compaction has left.
    compacted_runs: usize,
    /// The most bytes that the SSTables have had since the last review of a calm engine.
    peak_bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The next review begins at the end of the period.
    #[default]
    Waiting,
    Due,
    Dropping,
    Sampling,
    /// Compaction goes round from a position. The last flush was requested at `last`.
    Compacting {
        from: Cursor,
        last: Cursor,
        /// True if the live rows fit one slice. Each flush is then a base, which saves a slot.
        is_small: bool,
    },
    Rebasing,
    /// No review is due before the next write.
    Done,
}

/// What an engine must do for a review.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReviewStep {
    /// Flush, and call [`FullCompaction::flushed`].
    Flush,
    /// Take a sample, and call [`FullCompaction::sampled`].
    Sample,
}

/// The state of an engine between two flushes.
pub(crate) struct ReviewedEngine<'a> {
    pub(crate) config: &'a EngineConfig,
    pub(crate) manifest: &'a Manifest,
    pub(crate) memtable: &'a Memtable,
    /// Numbers of the SSTables in the history's last base, and of the segments since.
    pub(crate) base_tables: usize,
    pub(crate) later_segments: usize,
    /// True if a finished merge waits for a flush.
    pub(crate) has_merged: bool,
    /// True if a flush would move rows from the log to SSTables.
    pub(crate) has_dirty_rows: bool,
    pub(crate) can_compact: bool,
}

impl FullCompaction {
    /// Counts the bytes of a write.
    #[inline]
    pub(crate) fn wrote(&mut self, bytes: usize) {
        self.activity.wrote(bytes as u64);
    }

    /// Makes a review due at the end of each period.
    pub(crate) fn tick(&mut self, now_us: u64, config: &EngineConfig) {
        if self.is_done() {
            return;
        }
        if self.stage == Stage::Done {
            self.stage = Stage::Waiting;
            self.activity.begin_period(now_us);
        }
        let (was_busy, has_writes) =
            (self.activity.pace() == Pace::Busy, self.activity.has_writes());
        if !self.activity.end_period(now_us, config) {
            return;
        }
        let has_calmed = was_busy && self.activity.pace() != Pace::Busy;
        self.sample_pause = if has_calmed { 0 } else { self.sample_pause.saturating_sub(1) };
        if has_writes && self.stage != Stage::Sampling {
            self.garbage_bytes = None;
        } else if has_writes {
            // The sample in progress may miss them.
            self.wrote(1);
        }
        if self.stage == Stage::Waiting {
            self.stage = Stage::Due;
        }
    }

    /// Begins a review that compacts even for little garbage. No sample may be in progress.
    pub(crate) fn request(&mut self) {
        (self.stage, self.is_requested) = (Stage::Due, true);
        (self.garbage_bytes, self.sample_pause) = (None, 0);
    }

    /// Forgets what is known of the SSTables, because they were replaced.
    pub(crate) fn reset(&mut self) {
        if mem::take(self).is_requested {
            self.request();
        }
    }

    /// Returns true until a requested review has ended.
    pub(crate) fn is_requested(&self) -> bool {
        self.is_requested
    }

    pub(crate) fn is_reviewing(&self) -> bool {
        !matches!(self.stage, Stage::Waiting | Stage::Done)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.stage == Stage::Done && !self.activity.has_writes()
    }

    /// Returns true if the next flush should compact although few rows have changed.
    pub(crate) fn is_compacting(&self) -> bool {
        matches!(self.stage, Stage::Compacting { .. })
    }

    /// Returns true if the next flush should become a base of the history.
    pub(crate) fn wants_base(&self) -> bool {
        let is_last =
            matches!(self.stage, Stage::Rebasing | Stage::Compacting { is_small: true, .. });
        is_last && self.awaits_flush
    }

    pub(crate) fn flushed(&mut self) {
        self.awaits_flush = false;
    }

    pub(crate) fn sampled(&mut self, garbage_bytes: u64) {
        self.garbage_bytes = Some(garbage_bytes);
    }

    /// Continues the review up to its next step. No flush or sample may be in progress.
    pub(crate) fn advance(&mut self, engine: &ReviewedEngine<'_>) -> Option<ReviewStep> {
        let cursor = engine.manifest.cursor();
        while !self.awaits_flush {
            (self.stage, self.awaits_flush) = match self.stage.clone() {
                Stage::Done if engine.has_merged => (Stage::Due, false),
                Stage::Waiting | Stage::Done => return None,
                Stage::Due => {
                    self.peak_bytes = self.peak_bytes.max(engine.manifest.bytes());
                    let installs_merge = engine.has_merged && !self.is_busy();
                    let moves_rows =
                        self.is_requested && engine.has_dirty_rows && engine.can_compact;
                    (Stage::Dropping, installs_merge || moves_rows || engine.has_deleted_tables())
                }
                _ if !engine.can_compact => (self.end(false), false),
                Stage::Dropping if self.sample_pause == 0 && self.needs_sample(engine) => {
                    (self.stage, self.sample_pause) = (Stage::Sampling, SAMPLE_PERIODS);
                    return Some(ReviewStep::Sample);
                }
                Stage::Dropping | Stage::Sampling if self.is_compaction_due(engine) => {
                    let garbage_bytes = self.garbage_bytes.replace(0).unwrap_or(0);
                    let slice_bytes = COMPACTION_FACTOR.saturating_mul(engine.config.flush_bytes);
                    let is_small =
                        engine.manifest.bytes().saturating_sub(garbage_bytes) <= slice_bytes;
                    (
                        Stage::Compacting { from: cursor.clone(), last: cursor.clone(), is_small },
                        true,
                    )
                }
                Stage::Dropping | Stage::Sampling => (Stage::Rebasing, self.is_base_due(engine)),
                Stage::Compacting { from, last, is_small }
                    if last < *cursor && !from.has_gone_round(cursor) =>
                {
                    (Stage::Compacting { from, last: cursor.clone(), is_small }, true)
                }
                Stage::Compacting { is_small, .. } => {
                    self.compacted_runs = engine.manifest.runs().len();
                    (Stage::Rebasing, engine.base_tables > 0 && !is_small)
                }
                Stage::Rebasing => (self.end(self.expects_work(engine)), false),
            };
        }
        Some(ReviewStep::Flush)
    }

    /// Ends the review, and returns the stage after it.
    fn end(&mut self, expects_work: bool) -> Stage {
        if !self.is_busy() {
            self.peak_bytes = 0;
        }
        self.is_requested = false;
        if expects_work || self.activity.pace() == Pace::Busy {
            Stage::Waiting
        } else {
            Stage::Done
        }
    }

    /// Returns true if a later review may find work even without a write.
    fn expects_work(&self, engine: &ReviewedEngine<'_>) -> bool {
        // The count of the rows falls as range tombstones are collected.
        let may_need_sample = self.garbage_bytes.is_none() && engine.memtable.has_garbage();
        may_need_sample
            || self.needs_sample(engine)
            || self.activity.pace() != Pace::Idle && engine.has_many_changes()
    }

    fn is_busy(&self) -> bool {
        self.activity.pace() == Pace::Busy && !self.is_requested
    }

    fn needs_sample(&self, engine: &ReviewedEngine<'_>) -> bool {
        let counted_bytes = engine.counted_garbage_bytes().filter(|_| !self.is_requested);
        let most_bytes = counted_bytes.unwrap_or_else(|| engine.manifest.bytes());
        self.garbage_bytes.is_none() && self.is_worth(most_bytes, engine)
    }

    fn is_compaction_due(&self, engine: &ReviewedEngine<'_>) -> bool {
        // This only speeds up reads, and a history would keep the old SSTables.
        let may_sort = self.activity.pace() == Pace::Idle && engine.base_tables == 0;
        self.garbage_bytes.is_some_and(|bytes| self.is_worth(bytes, engine))
            || may_sort && engine.has_many_changes()
    }

    /// Returns true if this much garbage is worth a full compaction.
    fn is_worth(&self, garbage_bytes: u64, engine: &ReviewedEngine<'_>) -> bool {
        let table_bytes = engine.config.format.table_bytes as u64;
        let (part, least_bytes) = match self.is_requested {
            true => (REQUESTED_PART, table_bytes),
            false if self.is_busy() => (BUSY_PART, FEW_TABLES * table_bytes),
            false if self.has_shrunk(engine) => (SHRUNK_PART, table_bytes / 4),
            false => (CALM_PART, table_bytes),
        };
        let empty_bytes = if self.is_busy() { 0 } else { self.empty_bytes(engine) };
        garbage_bytes + empty_bytes
            > least_bytes.max((engine.manifest.bytes() + empty_bytes) / part)
    }

    /// Returns true if deletes have just freed more than a full compaction rewrites.
    fn has_shrunk(&self, engine: &ReviewedEngine<'_>) -> bool {
        2 * engine.manifest.bytes() < self.peak_bytes
    }

    /// Returns about how many bytes a full compaction gains by filling slots.
    fn empty_bytes(&self, engine: &ReviewedEngine<'_>) -> u64 {
        let (manifest, table_bytes) = (engine.manifest, engine.config.format.table_bytes as u64);
        // Large rows never fill their slots, so this estimate must not apply again and again.
        if self.has_shrunk(engine) {
            let needed = manifest.bytes().div_ceil(table_bytes);
            return (manifest.slots() as u64).saturating_sub(needed) * table_bytes;
        }
        // The last slot of a run is half empty on average.
        let new_runs = manifest.runs().len().saturating_sub(self.compacted_runs.max(1)) as u64;
        // With a history, the rewrite first takes more slots than a few runs waste.
        let are_few = engine.base_tables > 0 && new_runs <= FEW_TABLES;
        if are_few { 0 } else { new_runs * table_bytes / 2 }
    }

    /// Returns true if the history has many SSTables that expire only after the next base.
    fn is_base_due(&self, engine: &ReviewedEngine<'_>) -> bool {
        let tables = engine.manifest.slots();
        if self.is_busy() {
            return engine.base_tables > 2 * tables + FEW_TABLES as usize;
        }
        engine.base_tables + engine.later_segments > tables + (tables / EXPIRING_PART).max(1)
    }
}

impl ReviewedEngine<'_> {
    /// Returns true if an unflushed range tombstone covers a whole SSTable.
    fn has_deleted_tables(&self) -> bool {
        self.memtable.changed_spans().iter().any(|span| self.manifest.have_one_within(span))
    }

    fn has_many_changes(&self) -> bool {
        let few_bytes = FEW_TABLES * self.config.format.table_bytes as u64;
        self.manifest.changes_bytes() > self.manifest.bytes() / CHANGED_PART + few_bytes
    }

    /// Returns by how many bytes the SSTables exceed the live rows, if their count shows that.
    fn counted_garbage_bytes(&self) -> Option<u64> {
        let is_plain = self.config.format.compression == Compression::None;
        (is_plain && self.memtable.is_in_memory())
            .then(|| self.manifest.bytes().saturating_sub(self.memtable.rows_bytes()))
    }
}
