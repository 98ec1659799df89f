//! Requests the checkpoints that free slots while a range receives no entries.
//!
//! Compaction follows the changes, so it would stop with them: a quarter of the rows in tables
//! would stay obsolete, and all of them after their keys were deleted.
//!
//! ```text
//! last entry ── a tenth of `idle_us` ──▶ one checkpoint gives up deleted and merged tables
//!            ── `idle_us` ─────────────▶ checkpoints until compaction has gone round
//! ```
//!
//! Invariant: each of the two happens at most once after an entry or a start. So a range that is
//! left alone stops writing.

use super::{
    Replica,
    idle_stage::{IdleStage, Idleness},
};
use crate::{tables::Cursor, turn::Turn};

/// Tables that are no longer needed are given up after this part of the idle time.
const RELEASE_PART: u64 = 10;

/// A round is due if this part of the tables has changed rows, or if a third of them is obsolete.
const CHANGED_PART: u64 = 8;

/// Tables that no round is worth.
const FEW_TABLES: u64 = 4;

impl Replica {
    /// Returns true until the range has done all that it does without entries.
    pub(super) fn has_idle_work(&self) -> bool {
        let Idleness { index, stage, .. } = &self.idleness;
        let is_done = *index == self.applied.index && *stage == IdleStage::Done;
        !self.tables.is_empty() && !is_done || self.merge.is_some()
    }

    /// Returns true if the next checkpoint should compact although few rows have changed.
    pub(super) fn compacts_while_idle(&self) -> bool {
        let Idleness { index, stage, .. } = &self.idleness;
        *index == self.applied.index && matches!(stage, IdleStage::Compacting { .. })
    }

    /// Requests the next checkpoint if it is due.
    pub(super) fn tick_idle_compaction(&mut self, turn: &Turn<'_>) {
        let (index, now_us) = (self.applied.index, turn.now.monotonic_us);
        if self.idleness.index != index {
            self.idleness = Idleness { index, since_us: now_us, stage: IdleStage::Waiting };
        }
        let is_busy = self.wants_checkpoint() || self.is_merging() || self.readable.has_later();
        if is_busy || !self.has_idle_work() {
            return;
        }
        let (idle_us, due_us) = (now_us - self.idleness.since_us, self.config.idle_us);
        let cursor = self.tables.cursor().clone();
        let (stage, requests) = match self.idleness.stage.clone() {
            IdleStage::Waiting if idle_us < due_us / RELEASE_PART => return,
            IdleStage::Waiting => (IdleStage::Released, self.has_deleted_tables()),
            // A checkpoint must name its tables.
            stage if self.merge.is_some() => (stage, true),
            IdleStage::Released if self.is_round_due() => (IdleStage::Due, false),
            IdleStage::Due if idle_us < due_us => return,
            IdleStage::Due => (IdleStage::Compacting { from: cursor.clone(), last: cursor }, true),
            IdleStage::Compacting { from, last } if last < cursor && self.goes_on(&from, turn) => {
                (IdleStage::Compacting { from, last: cursor }, true)
            }
            _ => (IdleStage::Done, false),
        };
        self.idleness.stage = stage;
        if requests {
            self.schedule.request();
        }
    }

    /// Returns true if all rows of a table were deleted with their span.
    fn has_deleted_tables(&self) -> bool {
        let mut spans = self.applied.state.changed_spans().iter();
        spans.any(|span| self.tables.have_one_within(span))
    }

    fn is_round_due(&self) -> bool {
        let few_bytes = FEW_TABLES * self.config.tables.table_bytes as u64;
        let (bytes, rows_bytes) = (self.tables.bytes(), self.applied.state.kept_rows_bytes());
        let has_garbage = self.tables.changes_bytes() > bytes / CHANGED_PART + few_bytes
            || bytes > rows_bytes / 2 * 3 + few_bytes;
        has_garbage && self.can_compact_while_idle()
    }

    /// A history keeps the old tables, and a full file has its own rules.
    fn can_compact_while_idle(&self) -> bool {
        !self.keeps_history() && self.kept_changes.is_none() && self.repair.is_none()
    }

    /// Returns true until compaction has gone round. It then moves the tables that keep the file
    /// from shrinking, until the next round has ended at the latest.
    fn goes_on(&self, from: &Cursor, turn: &Turn<'_>) -> bool {
        let (cursor, needed) = (self.tables.cursor(), turn.tables.needed_when_idle());
        let is_at_end = self.tables.tables().any(|table| table.slot.number() >= needed);
        let moves_tables = is_at_end && !from.next_round().has_gone_round(cursor);
        (!from.has_gone_round(cursor) || moves_tables) && self.can_compact_while_idle()
    }
}
