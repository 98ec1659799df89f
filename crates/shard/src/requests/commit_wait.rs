//! Commit wait: no reply reveals a commit before the commit's timestamp has passed.
//!
//! The problem: a transaction that starts after another was observed must get a later timestamp, on
//! any node. With the local clock's timestamp and an immediate reply, the second transaction could
//! get an earlier timestamp on a node whose clock is behind ("causal reverse").
//!
//! So a commit takes a timestamp that is not below the latest that true time may be. Each reply
//! that reveals it is held until true time is certainly later (Spanner, OSDI'12 §4.1.2). That
//! includes a reader's reply, because a read may see the commit before the writer is answered.
//! After that, any clock that is right to within its bound gives later timestamps to new commits.
//!
//! The wait overlaps with replication. What remains of it is twice the bound, less the time that
//! replication took, or nothing.
//!
//! A reply also waits until its timestamp is at or below the durable *ceiling*, if the driver sets
//! one. The time then begins above it after a restart, however wrong the wall clocks are.
//!
//! HAZARD: if a clock is wrong by more than its bound, timestamps of different keys may not follow
//! real time. Each key alone stays linearizable.

use std::{cmp::Reverse, collections::BinaryHeap, mem};

use palisade_clock::{Interval, Now, Timestamp};
use palisade_wire::{Durations, Outcome, Rejection, Response};

use crate::turn::ConnectionId;

/// Waiting replies at which a shard rejects further requests.
const MAX_WAITING: usize = 64 * 1024;

/// How long a reply waits for a clock that does not know the time, in microseconds.
const MAX_TIMELESS_US: u64 = 1_000_000;

/// The values that one turn releases, about. Many turns' pages may wait for the same ceiling.
const TURN_BYTES: usize = 2 << 20;

/// A row of a page takes as long to send as this many bytes.
const ROW_BYTES: usize = 256;

/// Replies that wait for a timestamp to pass.
#[derive(Debug, Default)]
pub(crate) struct CommitWait {
    waiting: BinaryHeap<Reverse<Waiting>>,
    /// Keeps replies with the same timestamp in order.
    next_number: u64,
    ceiling_ts: Option<Timestamp>,
    era: u128,
    /// The highest timestamp that a reply has revealed, or is about to.
    wanted_ts: Timestamp,
}

#[derive(Debug)]
struct Waiting {
    visible_ts: Timestamp,
    number: u64,
    since_us: u64,
    connection: ConnectionId,
    response: Response,
}

impl CommitWait {
    /// Removes the replies that must wait from `replies`, and adds those whose wait is over, up to
    /// [`TURN_BYTES`]. Records how long these have waited.
    pub(crate) fn pass(
        &mut self,
        replies: &mut Vec<(ConnectionId, Response)>,
        durations: &mut Durations,
        now: Now,
    ) {
        let ceiling_ts = self.ceiling_ts();
        let is_over = |ts| now.wall.has_passed(ts) && ts <= ceiling_ts;
        let waits = replies.extract_if(.., |(_, response)| {
            let Some(visible_ts) = response.outcome.visible_ts() else { return false };
            self.wanted_ts = self.wanted_ts.max(visible_ts);
            !is_over(visible_ts)
        });
        for (connection, response) in waits {
            let visible_ts = response.outcome.visible_ts().expect("it was looked at just now");
            let (number, since_us) = (self.next_number, now.monotonic_us);
            self.next_number += 1;
            let waiting = Waiting { visible_ts, number, since_us, connection, response };
            self.waiting.push(Reverse(waiting));
        }
        let is_late =
            |Reverse(it): &Reverse<Waiting>| it.since_us + MAX_TIMELESS_US <= now.monotonic_us;
        if now.wall == Interval::UNKNOWN && self.waiting.peek().is_some_and(is_late) {
            self.give_up_all();
        }
        let mut released_bytes = 0;
        while released_bytes < TURN_BYTES
            && self.waiting.peek().is_some_and(|Reverse(w)| is_over(w.visible_ts))
        {
            let Some(Reverse(Waiting { since_us, connection, mut response, .. })) =
                self.waiting.pop()
            else {
                break;
            };
            let waited = now.monotonic_us.saturating_sub(since_us);
            durations.record(waited);
            match &mut response.outcome {
                Outcome::Committed { waited_us, .. } | Outcome::Computed { waited_us, .. } => {
                    *waited_us = u32::try_from(waited).unwrap_or(u32::MAX);
                }
                other => released_bytes += read_bytes(other),
            }
            replies.push((connection, response));
        }
    }

    /// Returns the microseconds until the next wait is over, at the earliest. The driver runs a
    /// turn when the ceiling rises.
    pub(crate) fn next_us(&self, now: Now) -> Option<u64> {
        let Reverse(Waiting { visible_ts, .. }) = *self.waiting.peek()?;
        self.is_covered(visible_ts).then(|| now.wall.until_passed_us(visible_ts))
    }

    pub(crate) fn set_ceiling(&mut self, ceiling_ts: Timestamp, era: u128) {
        if mem::replace(&mut self.era, era) != era {
            // No log holds the timestamp of a commit that has only read. Above the ceiling, the new
            // era may have written below it.
            let covered_ts = self.ceiling_ts();
            self.give_up(|Waiting { visible_ts, response, .. }| {
                *visible_ts > covered_ts && matches!(response.outcome, Outcome::Committed { .. })
            });
        }
        self.ceiling_ts = Some(ceiling_ts);
    }

    /// Replaces all waiting replies by a rejection.
    pub(crate) fn give_up_all(&mut self) {
        self.give_up(|_| true);
    }

    /// Replaces some of the waiting replies by a rejection, so that their clients ask again.
    fn give_up(&mut self, is_affected: impl Fn(&Waiting) -> bool) {
        let mut all = mem::take(&mut self.waiting).into_vec();
        for Reverse(waiting) in all.iter_mut().filter(|Reverse(waiting)| is_affected(waiting)) {
            waiting.visible_ts = Timestamp::ZERO;
            waiting.response.outcome = Outcome::Rejected(Rejection::Unknown);
        }
        self.waiting = all.into();
    }

    pub(crate) fn ceiling_ts(&self) -> Timestamp {
        self.ceiling_ts.unwrap_or(Timestamp::MAX)
    }

    /// Returns true if the ceiling allows a reply to reveal a timestamp.
    pub(crate) fn is_covered(&self, ts: Timestamp) -> bool {
        ts <= self.ceiling_ts()
    }

    /// Asks for a ceiling ahead of the reply that will need it.
    pub(crate) fn want(&mut self, ts: Timestamp) {
        self.wanted_ts = self.wanted_ts.max(ts);
    }

    pub(crate) fn wanted_ts(&self) -> Timestamp {
        self.wanted_ts
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns true if no more requests may be accepted.
    pub(crate) fn is_full(&self) -> bool {
        self.waiting.len() >= MAX_WAITING
    }
}

impl PartialEq for Waiting {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Waiting {}

impl PartialOrd for Waiting {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Waiting {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.visible_ts, self.number).cmp(&(other.visible_ts, other.number))
    }
}

/// Returns about how many bytes the answer to a read has, or 0 for another answer.
fn read_bytes(outcome: &Outcome) -> usize {
    match outcome {
        Outcome::Value { value: Some(value), .. } => value.len(),
        Outcome::Page { page, .. } => {
            page.rows.iter().map(|row| ROW_BYTES + row.key.len() + row.value.len()).sum()
        }
        Outcome::Packed(page) => page.rows.bytes(),
        Outcome::Many(answers) => {
            answers.iter().flatten().map(|it| ROW_BYTES + read_bytes(it)).sum()
        }
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use palisade_clock::Interval;
    use palisade_wire::Basis;

    use super::*;

    fn now(monotonic_us: u64, reading_us: u64) -> Now {
        Now { monotonic_us, wall: Interval::around(reading_us, 10) }
    }

    fn answer(request_id: u64, outcome: Outcome) -> (ConnectionId, Response) {
        (ConnectionId(1), Response { request_id, outcome })
    }

    fn committed(request_id: u64, us: u64) -> (ConnectionId, Response) {
        let commit_ts = Timestamp::from_physical_us(us);
        answer(request_id, Outcome::Committed { commit_ts, waited_us: 0 })
    }

    #[test]
    fn large_replies_of_one_ceiling_leave_in_several_turns() {
        let mut wait = CommitWait::default();
        let (version_ts, value) = (Timestamp::from_physical_us(900), vec![7; TURN_BYTES / 2]);
        let value = Outcome::Value { basis: Basis::Latest, version_ts, value: Some(value.into()) };
        let mut replies = (0..5).map(|id| answer(id, value.clone())).collect();
        wait.set_ceiling(Timestamp::ZERO, 0);
        wait.pass(&mut replies, &mut Durations::default(), now(50, 1_000));
        wait.set_ceiling(version_ts, 0);
        for released in [2, 4, 5] {
            assert_eq!(wait.next_us(now(50, 1_000)), Some(0));
            wait.pass(&mut replies, &mut Durations::default(), now(50, 1_000));
            assert_eq!(replies.len(), released);
        }
    }

    #[test]
    fn replies_wait_until_their_timestamp_has_passed() {
        let mut wait = CommitWait::default();
        let value = |us, value| Outcome::Value {
            basis: Basis::Latest,
            version_ts: Timestamp::from_physical_us(us),
            value,
        };
        let mut replies = vec![
            committed(1, 1_010),
            answer(2, Outcome::ControlDone),
            answer(3, value(1_005, Some(Bytes::new()))),
            answer(4, value(900, None)),
            committed(5, 980),
        ];
        wait.pass(&mut replies, &mut Durations::default(), now(50, 1_000));
        let ids = |replies: &[(ConnectionId, Response)]| {
            replies.iter().map(|(_, response)| response.request_id).collect::<Vec<_>>()
        };
        assert_eq!(ids(&replies), [2, 4, 5]);
        assert_eq!(wait.next_us(now(50, 1_000)), Some(16));
        let mut later = Vec::new();
        wait.pass(&mut later, &mut Durations::default(), now(65, 1_015));
        assert_eq!(ids(&later), [0_u64; 0]);
        wait.pass(&mut later, &mut Durations::default(), now(66, 1_016));
        assert_eq!(ids(&later), [3]);
        wait.pass(&mut later, &mut Durations::default(), now(75, 1_021));
        assert_eq!(ids(&later), [3, 1]);
        assert!(matches!(later[1].1.outcome, Outcome::Committed { waited_us: 25, .. }));
        assert!(wait.is_empty() && wait.next_us(now(75, 1_021)).is_none());
    }
}
