//! Finds the replicas that a move must not remove yet, because a change feed needs their history.
//!
//! A new replica may get its snapshot without the history. So a replica that decides about a
//! removal first asks the others how far back their histories reach:
//!
//! ```text
//! the feed has read up to 10    placed: D from 25, E from 25    leaving: A from 8, B from 30
//! A stays, until the feed has read up to 25
//! ```
//!
//! Invariant: no move removes a replica that answers, and has more of the unread history than each
//! placed one. A silent replica is awaited only for a minute, because the rows need their copies.

use std::collections::BTreeMap;

use palisade_clock::Timestamp;
use palisade_wire::PeerAddress;

/// Interval between two queries, in microseconds.
const QUERY_US: u64 = 200_000;

/// A placed replica counts with its history for so long after its reply, in microseconds.
const PLACED_REPLY_US: u64 = 2_000_000;

/// A leaving replica is given up after this silence, in microseconds.
const SILENCE_US: u64 = 60_000_000;

/// A move of a range whose history is held, as one of its replicas sees it.
#[derive(Debug)]
pub(super) struct HeldMove<'a> {
    pub(super) me: PeerAddress,
    /// The beginning of its own history, or [`Timestamp::MAX`].
    pub(super) own_ts: Timestamp,
    /// The position of the oldest feed.
    pub(super) held_ts: Timestamp,
    pub(super) placed: &'a [PeerAddress],
    pub(super) leaving: Vec<PeerAddress>,
    /// That of the descriptor. A replica may have been dropped and placed again in between.
    pub(super) version: u64,
}

/// The replies of the other replicas during a move.
#[derive(Debug)]
pub(super) struct HistoryPoll {
    began_us: u64,
    query_due_us: u64,
    replies: BTreeMap<PeerAddress, Reply>,
    /// Since when a leaving replica has answered with more history than all placed ones.
    delayed_since_us: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Reply {
    first_ts: Timestamp,
    received_us: u64,
    version: u64,
}

impl HistoryPoll {
    pub(super) fn new(now_us: u64) -> Self {
        let replies = BTreeMap::new();
        Self { began_us: now_us, query_due_us: now_us, replies, delayed_since_us: None }
    }

    pub(super) fn take_reply(
        &mut self,
        from: PeerAddress,
        first_ts: Timestamp,
        version: u64,
        now_us: u64,
    ) {
        self.replies.insert(from, Reply { first_ts, received_us: now_us, version });
    }

    /// Returns the leaving replicas that must stay for now.
    pub(super) fn keepers(&self, held: &HeldMove<'_>, now_us: u64) -> Vec<PeerAddress> {
        let placed_ts = self.placed_ts(held, now_us).unwrap_or(Timestamp::MAX);
        let is_needed = |replica: &PeerAddress| match self.replies.get(replica) {
            _ if *replica == held.me => held.own_ts < placed_ts,
            Some(reply) => reply.first_ts < placed_ts && now_us < reply.received_us + SILENCE_US,
            None => now_us < self.began_us + SILENCE_US,
        };
        if placed_ts <= held.held_ts {
            return Vec::new();
        }
        held.leaving.iter().copied().filter(is_needed).collect()
    }

    /// Returns the earliest beginning of the placed replicas' histories, if one has a history.
    fn placed_ts(&self, held: &HeldMove<'_>, now_us: u64) -> Option<Timestamp> {
        let is_current = |reply: &&Reply| {
            reply.version == held.version && now_us < reply.received_us + PLACED_REPLY_US
        };
        let first_ts = |replica: &PeerAddress| match *replica == held.me {
            true => Some(held.own_ts),
            false => self.replies.get(replica).filter(is_current).map(|reply| reply.first_ts),
        };
        held.placed.iter().filter_map(first_ts).min().filter(|ts| *ts < Timestamp::MAX)
    }

    /// Returns the replicas that are to be asked now.
    pub(super) fn tick(&mut self, held: &HeldMove<'_>, now_us: u64) -> Vec<PeerAddress> {
        // While no placed replica has a history, they may all still wait for their snapshots.
        let is_delayed =
            self.placed_ts(held, now_us).is_some() && !self.keepers(held, now_us).is_empty();
        self.delayed_since_us = is_delayed.then(|| self.delayed_since_us.unwrap_or(now_us));
        let suffices = held.placed.contains(&held.me) && held.own_ts <= held.held_ts;
        if suffices || now_us < self.query_due_us {
            return Vec::new();
        }
        self.query_due_us = now_us + QUERY_US;
        let all = held.placed.iter().chain(&held.leaving).copied();
        all.filter(|replica| *replica != held.me).collect()
    }

    /// Returns since when the move has waited for a feed, on the monotonic clock.
    pub(super) fn delayed_since_us(&self) -> Option<u64> {
        self.delayed_since_us
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::{NodeId, ShardId};

    use super::*;

    const fn at(node: u16) -> PeerAddress {
        PeerAddress { node: NodeId(node), shard: ShardId(0) }
    }

    const PLACED: [PeerAddress; 2] = [at(3), at(4)];

    fn ts(us: u64) -> Timestamp {
        Timestamp::from_physical_us(us)
    }

    /// Node 0 asks, has a history from 20 on, and leaves together with node 1.
    fn held_from(held_us: u64) -> HeldMove<'static> {
        let (own_ts, held_ts, leaving) = (ts(20), ts(held_us), vec![at(0), at(1)]);
        HeldMove { me: at(0), own_ts, held_ts, placed: &PLACED, leaving, version: 1 }
    }

    fn poll_with(replies: &[(u16, u64)]) -> HistoryPoll {
        let mut poll = HistoryPoll::new(0);
        replies.iter().for_each(|(node, us)| poll.take_reply(at(*node), ts(*us), 1, 0));
        poll
    }

    #[test]
    fn replica_stays_while_it_has_more_unread_history_than_the_placed_ones() {
        let keepers = |replies, held_us| poll_with(replies).keepers(&held_from(held_us), 0);
        assert_eq!(keepers(&[], 10), [at(0), at(1)]);
        assert_eq!(keepers(&[(1, 8), (3, 15), (4, 25)], 10), [at(1)]);
        assert_eq!(keepers(&[(1, 30), (4, 25)], 10), [at(0)]);
        assert_eq!(keepers(&[(1, 15), (3, 15)], 10), []);
        assert_eq!(keepers(&[(1, 8), (3, 15)], 15), []);
        assert_eq!(keepers(&[(4, 9)], 10), []);
    }

    #[test]
    fn reply_of_a_placed_replica_lapses() {
        let poll = poll_with(&[(1, 8), (3, 9)]);
        assert_eq!(poll.keepers(&held_from(10), PLACED_REPLY_US - 1), []);
        assert_eq!(poll.keepers(&held_from(10), PLACED_REPLY_US).len(), 2);
        assert_eq!(poll.keepers(&HeldMove { version: 2, ..held_from(10) }, 0).len(), 2);
    }

    #[test]
    fn silent_replica_is_given_up() {
        for poll in [poll_with(&[]), poll_with(&[(1, 8)])] {
            assert_eq!(poll.keepers(&held_from(10), SILENCE_US - 1), [at(0), at(1)]);
            assert_eq!(poll.keepers(&held_from(10), SILENCE_US), [at(0)]);
        }
    }
}
