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
        if !turn.hlc.is_possible(mark.begun_ts, turn.now.wall) {
            return Err(Rejection::NotYet);
        }
        self.lead(turn)?;
        self.propose(origin, Command::MarkRestore(mark).to_payload(), turn)
    }

    /// Returns an error if a restore has not ended, and the request is no part of one.
    pub(super) fn check_restored(&self, origin: RequestOrigin) -> Result<(), Rejection> {
        if !self.applied.state.is_restoring() || origin.is_restore {
            return Ok(());
        }
        // The end may be committed and not applied here.
        if !self.group.orders_writes() {
            return Err(Rejection::NotServing { hint: self.group.leader() });
        }
        let has_all = self.applied.index >= self.group.last_index();
        Err(if has_all { Rejection::Restoring } else { Rejection::Overloaded })
    }
}
