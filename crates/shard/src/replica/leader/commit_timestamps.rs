//! Chooses the timestamps of a range's commits.
//!
//! Invariants:
//! - A commit's timestamp is not below the latest that true time may be when the commit is ordered.
//! - The timestamps that one leader chooses rise in the order of the log, and are above those of
//!   all entries of earlier terms.
//! - They are also above every promise of earlier leaders: see `promises`.

use palisade_clock::Timestamp;
use palisade_wire::Rejection;

use crate::turn::Turn;

/// The timestamps that this replica has given to commits.
#[derive(Debug)]
pub(super) struct CommitTimestamps {
    last_ts: Timestamp,
    /// Until when promises of earlier leaders may hold, on the monotonic clock.
    promises_end_us: u64,
}

impl CommitTimestamps {
    /// Begins a term above `last_ts`. Promises of earlier leaders may hold until `promises_end_us`.
    pub(super) fn new(last_ts: Timestamp, promises_end_us: u64) -> Self {
        Self { last_ts, promises_end_us }
    }

    /// Returns the timestamp for a commit that is ordered now. `applied_ts` is the timestamp of the
    /// last applied commit, which another replica may have chosen.
    pub(super) fn next(
        &self,
        applied_ts: Timestamp,
        turn: &mut Turn<'_>,
    ) -> Result<Timestamp, Rejection> {
        let promised_ts = match self.promises_end_us.saturating_sub(turn.now.monotonic_us) {
            0 => Timestamp::ZERO,
            left_us => Timestamp::from_physical_us(turn.now.wall.latest_us + left_us),
        };
        let last_ts = self.last_ts.max(applied_ts).max(promised_ts);
        turn.hlc.commit_ts(turn.now.wall, last_ts).map_err(|_| Rejection::ClockUncertain)
    }

    /// Returns the timestamp that later commits must exceed.
    pub(super) fn last_ts(&self) -> Timestamp {
        self.last_ts
    }

    /// Keeps the timestamps of later commits above this one: a commit was ordered at it, or a
    /// transaction has read here that commits at it.
    pub(super) fn raise(&mut self, commit_ts: Timestamp) {
        self.last_ts = self.last_ts.max(commit_ts);
    }
}
