//! Chooses the timestamps of a range's commits.
//!
//! Invariants:
//! - A commit's timestamp is not below the latest that true time may be when the commit is
//!   proposed.
//! - The timestamps that one leader chooses rise in the order of the log, and are above those of
//!   all entries of earlier terms.
//! - They are also above every read-only vote of earlier leaders. Only a leader with a lease casts
//!   one, so each later leader is elected after it. The commits of a new leader begin
//!   [`MAX_COMMIT_LEAD_US`] after its election, and no vote reaches further. This holds also if a
//!   leader gives up its lease early.

use palisade_clock::{MAX_COMMIT_LEAD_US, MAX_READING_US, Timestamp};
use palisade_wire::{Generation, Rejection};

use crate::{TestFault, config::ReplicaConfig, group::Group, turn::Turn};

/// How far a read-only vote reaches, in microseconds.
pub(super) const VOTE_US: u64 = MAX_COMMIT_LEAD_US - 2_000;

// The clocks of two leaders may run at slightly different speeds, and are not read at one instant.
const _: () = assert!(VOTE_US + VOTE_US / 64 + MAX_READING_US <= MAX_COMMIT_LEAD_US);

/// The timestamps that this replica has given to commits.
#[derive(Debug)]
pub(super) struct CommitTimestamps {
    last_ts: Timestamp,
    /// Until when read-only votes of earlier leaders may hold, on the monotonic clock.
    votes_end_us: u64,
}

impl CommitTimestamps {
    /// Begins the group's present term above `last_ts`.
    pub(super) fn new(last_ts: Timestamp, group: &Group, config: &ReplicaConfig) -> Self {
        // The seal is above the votes of an earlier generation.
        let is_first = Generation::number_of(group.term()) == 1
            || config.planted.is(TestFault::ForgetReadOnlyVotes);
        // The head of a chain casts none.
        let elected_us = group.elected_us().filter(|_| !is_first);
        let votes_end_us = elected_us.map_or(0, |elected_us| elected_us + MAX_COMMIT_LEAD_US);
        Self { last_ts, votes_end_us }
    }

    /// Returns the timestamp for a commit that is proposed now. `applied_ts` is the timestamp of
    /// the last applied commit, which another replica may have chosen.
    pub(super) fn next(
        &self,
        applied_ts: Timestamp,
        turn: &Turn<'_>,
    ) -> Result<Timestamp, Rejection> {
        let voted_ts = match self.votes_end_us.saturating_sub(turn.now.monotonic_us) {
            0 => Timestamp::ZERO,
            left_us => Timestamp::from_physical_us(turn.now.wall.latest_us + left_us),
        };
        let last_ts = self.last_ts.max(applied_ts).max(voted_ts);
        let commit_ts =
            turn.hlc.commit_ts(turn.now.wall, last_ts).map_err(|_| Rejection::ClockUncertain)?;
        debug_assert!(commit_ts > last_ts, "the timestamps of a leader went back");
        Ok(commit_ts)
    }

    /// Returns the timestamp that later commits must exceed.
    pub(super) fn last_ts(&self) -> Timestamp {
        self.last_ts
    }

    /// Keeps the timestamps of later commits above this one: a commit was proposed at it, or a
    /// transaction has read here that commits at it.
    pub(super) fn raise(&mut self, commit_ts: Timestamp) {
        self.last_ts = self.last_ts.max(commit_ts);
    }
}
