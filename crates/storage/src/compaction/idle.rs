//! Requests the flushes that free slots while an engine receives no writes.
//!
//! Compaction follows the changes, so it would stop with them: a quarter of the rows in SSTables
//! would stay obsolete, and all of them after their keys were deleted.
//!
//! ```text
//! last write ── a tenth of `idle_us` ──▶ one flush drops deleted and merged tables
//!            ── `idle_us` ─────────────▶ flushes until compaction has gone round
//! ```
//!
//! Invariant: each of the two happens at most once after a write or a start. So an engine that is
//! left alone stops writing.

use crate::{
    config::EngineConfig,
    disk::Disk,
    manifest::{Cursor, Manifest},
    memtable::KeyBounds,
};

/// SSTables that are no longer needed are given up after this part of the idle time.
const RELEASE_PART: u64 = 10;

/// A round is due if this part of the SSTables has changed rows, or if a third of them is obsolete.
const CHANGED_PART: u64 = 8;

/// SSTables that no round is worth.
const FEW_TABLES: u64 = 4;

/// How far an engine has come with the work that it does without writes.
#[derive(Debug, Default)]
pub(crate) struct IdleCompaction {
    /// When a tick first came after the last write, on the monotonic clock.
    since_us: Option<u64>,
    stage: IdleStage,
}

/// The stages, in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum IdleStage {
    #[default]
    Waiting,
    /// The SSTables that were no longer needed are given up.
    Released,
    /// A round of compaction begins at the end of the idle time.
    Due,
    /// Compaction goes round from a position. The last flush was requested at `last`.
    Compacting {
        from: Cursor,
        last: Cursor,
    },
    Done,
}

/// The state of an engine that decides its idle compaction.
pub(crate) struct IdleEngine<'a> {
    pub(crate) config: &'a EngineConfig,
    pub(crate) manifest: &'a Manifest,
    /// The range tombstones since the last flush.
    pub(crate) range_tombstones: &'a [KeyBounds],
    /// Bytes of all rows, without those that were deleted.
    pub(crate) rows_bytes: u64,
    /// True if a finished merge waits for a flush.
    pub(crate) has_merged: bool,
    pub(crate) can_compact: bool,
}

impl IdleCompaction {
    /// Begins again, after a write.
    pub(crate) fn interrupt(&mut self) {
        if self.since_us.take().is_some() {
            self.stage = IdleStage::Waiting;
        }
    }

    /// Returns the microseconds without a write.
    pub(crate) fn tick(&mut self, now_us: u64) -> u64 {
        now_us - *self.since_us.get_or_insert(now_us)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.stage == IdleStage::Done
    }

    /// Returns true if the next flush should compact although few rows have changed.
    pub(crate) fn is_compacting(&self) -> bool {
        matches!(self.stage, IdleStage::Compacting { .. })
    }

    /// Enters the next stage if it is due after `idle_us`. Returns true if it needs a flush.
    pub(crate) fn advance(&mut self, idle_us: u64, engine: &IdleEngine<'_>, disk: &Disk) -> bool {
        let (cursor, due_us) = (engine.manifest.cursor().clone(), engine.config.idle_us);
        let (stage, requests) = match self.stage.clone() {
            IdleStage::Waiting if idle_us < due_us / RELEASE_PART => return false,
            IdleStage::Waiting => (IdleStage::Released, engine.has_deleted_tables()),
            stage if engine.has_merged => (stage, true),
            IdleStage::Released if engine.is_round_due() => (IdleStage::Due, false),
            IdleStage::Due if idle_us < due_us => return false,
            IdleStage::Due => (IdleStage::Compacting { from: cursor.clone(), last: cursor }, true),
            IdleStage::Compacting { from, last }
                if last < cursor && engine.goes_on(&from, disk) =>
            {
                (IdleStage::Compacting { from, last: cursor }, true)
            }
            _ => (IdleStage::Done, false),
        };
        self.stage = stage;
        requests
    }
}

impl IdleEngine<'_> {
    /// Returns true if all rows of an SSTable were deleted with their span.
    fn has_deleted_tables(&self) -> bool {
        self.range_tombstones.iter().any(|span| self.manifest.have_one_within(span))
    }

    fn is_round_due(&self) -> bool {
        let few_bytes = FEW_TABLES * self.config.format.table_bytes as u64;
        let (bytes, rows_bytes) = (self.manifest.bytes(), self.rows_bytes);
        let has_garbage = self.manifest.changes_bytes() > bytes / CHANGED_PART + few_bytes
            || bytes > rows_bytes / 2 * 3 + few_bytes;
        has_garbage && self.can_compact
    }

    /// Returns true until compaction has gone round. It then moves the SSTables that keep the file
    /// from shrinking, until the next round has ended at the latest.
    fn goes_on(&self, from: &Cursor, disk: &Disk) -> bool {
        let (cursor, needed) = (self.manifest.cursor(), disk.needed_when_idle());
        let is_at_end = self.manifest.tables().any(|table| table.slot.number() >= needed);
        let moves_tables = is_at_end && !from.next_round().has_gone_round(cursor);
        (!from.has_gone_round(cursor) || moves_tables) && self.can_compact
    }
}
