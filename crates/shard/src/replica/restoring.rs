//! Refuses requests while a backup is restored, so that no client sees a part of its rows.
//!
//! ```text
//! log of each range   ── begun ── rows ── rows ── ended ──
//!                              └─ only requests of the restore ─┘
//! ```
//!
//! Invariants:
//! - The marks are entries, and a part of the state. So a replica that has applied a restored row
//!   has applied the beginning, after any crash or move.
//! - A read is checked when it is answered, because it may have waited for that entry.
//! - A restore ends in the first range only once it has verified all ranges.
//! - No other read is answered at a timestamp before the end of the last restore.
//!
//! Left out: a commit over several ranges whose voting has begun before the restore may end after
//! its beginning. The restore then replaces its rows, or fails its verification.

use palisade_clock::Timestamp;
use palisade_txn::Command;
use palisade_wire::{RangeId, Rejection, RestoreMark};

use super::Replica;
use crate::turn::{RequestOrigin, Served, Turn};

impl Replica {
    /// Proposes the beginning or the end of a restore.
    pub(crate) fn mark_restore(
        &mut self,
        origin: RequestOrigin,
        mark: RestoreMark,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        if self.descriptor.range == RangeId::CONTROL {
            return Err(Rejection::WrongRange);
        }
        // No later restore could replace a mark of the future.
        if !mark.ended_ts.iter().chain([&mark.begun_ts]).all(|ts| turn.now.wall.has_passed(*ts)) {
            return Err(Rejection::NotYet);
        }
        self.lead(turn)?;
        let served = self.propose(origin, Command::MarkRestore(mark).to_payload(), turn)?;
        self.restore_index = self.group.last_index();
        Ok(served)
    }

    /// Looks for a mark among the entries that an earlier leader has ordered.
    pub(super) fn find_unapplied_mark(&mut self) {
        let is_mark = |index: &u64| {
            let entry = self.group.entry(*index);
            let command = entry.and_then(|entry| Command::of_distributed(&entry.payload));
            matches!(command, Some(Command::MarkRestore(_)))
        };
        let mut unapplied = self.applied.index + 1..=self.group.last_index();
        self.restore_index = unapplied.rfind(is_mark).unwrap_or(0);
    }

    /// Returns an error if a commit would be ordered during a restore, and is no part of one.
    pub(super) fn check_commit_restored(
        &self,
        origin: RequestOrigin,
        turn: &Turn<'_>,
    ) -> Result<(), Rejection> {
        if self.applied.index < self.restore_index && !origin.is_restore {
            return Err(Rejection::Overloaded);
        }
        self.check_restored(origin, None, turn)
    }

    /// Returns an error if a request would see a part of the rows, and is no part of a restore. It
    /// uses the state at a timestamp, or the latest one.
    pub(super) fn check_restored(
        &self,
        origin: RequestOrigin,
        at_ts: Option<Timestamp>,
        turn: &Turn<'_>,
    ) -> Result<(), Rejection> {
        if origin.is_restore || self.is_whole_at(at_ts) {
            return Ok(());
        }
        if self.applied.state.restored_ts().is_some() {
            return Err(Rejection::Collected);
        }
        // The end may be committed, and not applied here.
        if !self.group.orders_writes() || !self.group.is_leased(turn.context()) {
            let hint = self.group.leader().filter(|leader| *leader != self.config.me);
            return Err(Rejection::NotServing { hint });
        }
        let has_all = self.applied.index >= self.group.last_index();
        Err(if has_all { Rejection::Restoring } else { Rejection::Overloaded })
    }

    /// Returns true if the last restore had ended at a timestamp, or has ended by now.
    pub(super) fn is_whole_at(&self, at_ts: Option<Timestamp>) -> bool {
        let restored_ts = self.applied.state.restored_ts();
        restored_ts.is_some_and(|restored_ts| at_ts.is_none_or(|at_ts| restored_ts <= at_ts))
    }
}
