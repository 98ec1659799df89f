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
//! - Nothing from before a restore acts on the restored data. Its beginning takes the locks of all
//!   transactions that are not prepared, its end waits for the read leases, and afterwards a
//!   request that is bound to earlier data is refused.
//!
//! Left out: a commit over several ranges whose voting has begun before the restore may end after
//! its beginning. The restore's first scan waits for it, and the next one sees its rows.

use palisade_clock::Timestamp;
use palisade_txn::Command;
use palisade_wire::Rejection;

use crate::{
    TestFault,
    config::ReplicaConfig,
    group::Group,
    state::Applied,
    turn::{RequestOrigin, Turn},
};

/// Returns the index of the last mark that is not applied, or 0.
pub(super) fn find_unapplied_mark(applied: &Applied, group: &Group) -> u64 {
    let is_mark = |index: &u64| {
        let entry = group.entry(*index);
        let command = entry.and_then(|entry| Command::of_distributed(&entry.payload));
        matches!(command, Some(Command::MarkRestore(_)))
    };
    let mut unapplied = applied.index + 1..=group.last_index();
    unapplied.rfind(is_mark).unwrap_or(0)
}

/// Returns an error if a request would see a part of the rows, and is no part of a restore. It
/// uses the state at a timestamp, or the latest one.
pub(super) fn check_restored(
    origin: RequestOrigin,
    at_ts: Option<Timestamp>,
    applied: &Applied,
    group: &Group,
    config: &ReplicaConfig,
    turn: &Turn<'_>,
) -> Result<(), Rejection> {
    let restored_ts = applied.state.restored_ts();
    if restored_ts.is_some_and(|ended_ts| origin.restores.is_outdated_by(ended_ts))
        && !config.planted.is(TestFault::IgnoreBounds)
    {
        return Err(Rejection::Restored);
    }
    if origin.restores.is_restore() || is_whole_at(at_ts, applied) {
        return Ok(());
    }
    if restored_ts.is_some() {
        return Err(Rejection::Collected);
    }
    // The end may be committed, and not applied here.
    if !group.orders_writes() || !group.is_leased(turn.context()) {
        let hint = group.leader().filter(|leader| *leader != config.me);
        return Err(Rejection::NotServing { hint });
    }
    let has_all = applied.index >= group.last_index();
    Err(if has_all { Rejection::Restoring } else { Rejection::Overloaded })
}

/// Returns true if the last restore had ended at a timestamp, or has ended by now.
pub(super) fn is_whole_at(at_ts: Option<Timestamp>, applied: &Applied) -> bool {
    let restored_ts = applied.state.restored_ts();
    restored_ts.is_some_and(|restored_ts| at_ts.is_none_or(|at_ts| restored_ts <= at_ts))
}
