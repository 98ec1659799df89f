//! Lets the puts for a busy shard wait for each other, so that they share entries and messages.
//!
//! With one range, the clients that are answered together send their next puts together. With many
//! ranges on several nodes, these puts arrive one by one, and each would be an entry of its own.
//!
//! A *round* begins with a commit, and lasts 1.75 times as long as that one takes. If the recent
//! rounds had many commits for several ranges, those that arrive in the next round wait for its
//! end.
//!
//! ```text
//! arrive    a  b c  d e f   g  h i   j k  l
//! served    a  b c  d e f   g             hijkl
//! rounds    |── many ─────| |── held ───| |──
//! ```
//!
//! Invariants:
//! - Requests keep their order. Any other request ends the wait of the commits before it.
//! - No commit waits for more than [`MAX_ROUND_US`], and none that has locks waits at all.
//! - A commit waits only after a busy round. A lone client has about two commits in each.

use palisade_wire::{Operation, RangeId, Request, Response};

use crate::turn::ConnectionId;

/// With fewer commits in the average round, larger batches gain less than the wait costs.
const BUSY_COMMITS: f32 = 12.0;

/// That moving average covers about so many rounds.
const AVERAGED_ROUNDS: f32 = 8.0;

/// A round with fewer commits ends the coalescing at once, because the load may have ended.
const FEW_COMMITS: u16 = 4;

/// So many waiting commits make large batches already.
const ENOUGH_COMMITS: usize = 32;

/// The length of a round, in percent of the time until its first commit is answered. The rest is
/// for the answered clients to send their next commits.
const ROUND_PERCENT: u64 = 175;

/// Limit on a round, in microseconds. So distant replicas or a lost leader delay no other range.
const MAX_ROUND_US: u64 = 3_000;

#[derive(Debug, Default)]
pub(super) struct Coalescing {
    round: Option<Round>,
    /// True if a request waits that must not be delayed.
    has_urgent: bool,
}

#[derive(Debug)]
struct Round {
    /// The connection and the request id of its first commit.
    first: (ConnectionId, u64),
    first_range: RangeId,
    has_other_ranges: bool,
    commits: u16,
    /// The average commits of the earlier rounds. `None` after a pause.
    earlier_commits: Option<f32>,
    began_us: u64,
    ends_us: u64,
    /// True if further commits wait for its end.
    holds: bool,
}

impl Round {
    /// Returns the average commits of the rounds up to this one.
    fn average_commits(&self) -> f32 {
        let own = f32::from(self.commits);
        self.earlier_commits.map_or(own, |earlier| earlier + (own - earlier) / AVERAGED_ROUNDS)
    }

    /// Returns true if the commits of the next round should wait.
    fn is_busy(&self) -> bool {
        self.average_commits() >= BUSY_COMMITS
            && self.commits >= FEW_COMMITS
            && self.has_other_ranges
    }
}

impl Coalescing {
    /// Records that a request has arrived behind so many others.
    #[inline]
    pub(super) fn arrive(&mut self, operation: &Operation, waiting: usize) {
        self.has_urgent |= waiting >= ENOUGH_COMMITS || range_of_commit(operation).is_none();
    }

    /// Returns until when the requests should wait. That time may have passed.
    #[inline]
    pub(super) fn holds_until_us(&self) -> Option<u64> {
        self.round.as_ref().filter(|round| round.holds && !self.has_urgent).map(|it| it.ends_us)
    }

    /// Records that a request is served.
    #[inline]
    pub(super) fn serve(&mut self, connection: ConnectionId, request: &Request, now_us: u64) {
        let Some(range) = range_of_commit(&request.operation) else { return };
        if let Some(round) = self.round.as_mut().filter(|round| now_us < round.ends_us) {
            round.commits = round.commits.saturating_add(1);
            round.has_other_ranges |= range != round.first_range;
            return;
        }
        let last = self.round.as_ref().filter(|last| now_us < last.ends_us + MAX_ROUND_US);
        self.round = Some(Round {
            first: (connection, request.request_id),
            first_range: range,
            has_other_ranges: false,
            commits: 1,
            earlier_commits: last.map(Round::average_commits),
            began_us: now_us,
            ends_us: now_us + MAX_ROUND_US,
            holds: last.is_some_and(Round::is_busy),
        });
    }

    /// Takes in the replies of a turn that has left so many requests.
    pub(super) fn end_turn(
        &mut self,
        replies: &[(ConnectionId, Response)],
        waiting: usize,
        now_us: u64,
    ) {
        self.has_urgent &= waiting > 0;
        if let Some(round) = &mut self.round
            && replies.iter().any(|(to, response)| (*to, response.request_id) == round.first)
        {
            let length_us = (now_us - round.began_us) * ROUND_PERCENT / 100;
            round.ends_us = round.ends_us.min(round.began_us + length_us);
        }
    }
}

/// Returns the range of a commit that holds no locks.
#[inline]
fn range_of_commit(operation: &Operation) -> Option<RangeId> {
    match operation {
        Operation::Commit { range, claim: None, .. } => Some(*range),
        _ => None,
    }
}
