//! The transactions that a replica coordinates: those that wait for votes, and the decisions that
//! participants may not know.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use palisade_clock::Timestamp;
use palisade_wire::{CommitRequest, LockToken, Participant, RangeId, Rejection, TxnId};

use crate::{
    protocol::range_messages::{Ballot, Promise, Vote},
    state::Decided,
    turn::RequestOrigin,
};

/// How long a vote may come before the request of the client, in microseconds, and how many may.
const EARLY_US: u64 = 100_000;
const MAX_EARLY: usize = 8 * 1024;

/// The transactions that this replica coordinates.
#[derive(Debug, Default)]
pub(super) struct Coordinator {
    /// Those that have no decision in the log.
    pub(super) voting: BTreeMap<TxnId, Box<Voting>>,
    /// Bytes of the writes that they keep for the participants.
    pub(super) voting_bytes: usize,
    /// Bytes of their own parts that only the decisions will add to the log.
    pub(super) locked_bytes: usize,
    /// Those that may have their last vote since an entry was applied.
    pub(super) ready: Vec<TxnId>,
    /// Those whose own part an earlier leader has prepared, and whose votes are not asked for yet.
    pub(super) in_doubt: BTreeSet<TxnId>,
    /// Aborts that are ordered and not applied, with the reason for the client.
    pub(super) aborting: BTreeMap<TxnId, Rejection>,
    /// Commits that some participants have not confirmed.
    pub(super) telling: BTreeMap<TxnId, Telling>,
    /// Commits that all participants have applied.
    pub(super) forgotten: Vec<TxnId>,
    /// First votes that came before the request of the client, and when, on the monotonic clock.
    early: BTreeMap<(TxnId, RangeId), (Vote, u64)>,
}

/// A transaction that waits for votes.
#[derive(Debug)]
pub(super) struct Voting {
    /// The client that waits for it. `None` if it asked an earlier leader.
    pub(super) origin: Option<RequestOrigin>,
    pub(super) expires_ts: Timestamp,
    pub(super) ballot: Ballot,
    /// The owner of its locks.
    pub(super) owner: TxnId,
    pub(super) own: OwnPart,
    pub(super) participants: Vec<Voter>,
    /// Why the transaction must be aborted, if it must be.
    pub(super) refusal: Option<Rejection>,
    /// When it began, on the monotonic clock.
    pub(super) since_us: u64,
    pub(super) repeat: Repeat,
}

/// The part of a transaction in the coordinator's range.
#[derive(Debug)]
pub(super) enum OwnPart {
    /// The entry of the decision will hold it. Until then, this replica keeps its locks.
    Locked { request: CommitRequest, token: LockToken },
    /// It is prepared like those of the participants, at this floor once the entry is applied.
    Prepared { floor_ts: Option<Timestamp> },
}

/// Another range of a transaction.
#[derive(Debug)]
pub(super) struct Voter {
    pub(super) range: RangeId,
    /// The part to prepare. `None` if an earlier leader has sent it.
    pub(super) part: Option<Box<Participant>>,
    /// The floor of its vote, once it has voted.
    pub(super) floor_ts: Option<Timestamp>,
    /// The end of its promise, if the vote is one: see `promises`.
    pub(super) promised_ts: Option<Timestamp>,
    /// True if only a vote in the log counts: there is one, or a promise was too short.
    pub(super) must_log: bool,
}

impl Voter {
    /// Begins to wait for the vote of a range. `part` is what it has to prepare, unless an earlier
    /// leader has sent it.
    pub(super) fn new(range: RangeId, part: Option<Box<Participant>>) -> Self {
        Self { range, part, floor_ts: None, promised_ts: None, must_log: false }
    }

    /// Returns true if the vote may be a promise.
    pub(super) fn may_promise(&self) -> bool {
        !self.must_log && self.has_only_read()
    }

    /// Returns true if the transaction has written nothing there.
    pub(super) fn has_only_read(&self) -> bool {
        self.part.as_ref().is_some_and(|part| part.commit.is_empty())
    }

    /// Records a vote.
    pub(super) fn count(&mut self, floor_ts: Timestamp, promise: Option<Promise>) {
        let promised_ts = promise.map(|promise| promise.until_ts);
        match promised_ts {
            // It is late.
            Some(_) if self.must_log || self.promised_ts > promised_ts => return,
            Some(_) => {}
            None => self.must_log = true,
        }
        (self.floor_ts, self.promised_ts) = (Some(floor_ts), promised_ts);
    }
}

#[derive(Debug)]
pub(super) struct Telling {
    pub(super) commit_ts: Timestamp,
    pub(super) expires_ts: Timestamp,
    pub(super) left: Vec<RangeId>,
    pub(super) repeat: Repeat,
}

/// When to resend an unanswered message: first after 20 ms and three round trips, then after twice
/// as long each time. An interval is at most 64 times the first, and at most 1.28 s longer than
/// it: each try may go to another node of the receiving range.
#[derive(Clone, Copy, Debug)]
pub(super) struct Repeat {
    first_us: u64,
    due_us: u64,
    tries: u32,
}

impl Repeat {
    const FIRST_US: u64 = 20_000;
    const MAX_LONGER_US: u64 = 1_280_000;

    /// Begins with a message that is sent now, to a node that is up to `round_trip_us` away.
    pub(super) fn new(now_us: u64, round_trip_us: u64) -> Self {
        // A participant syncs a prepare before it votes.
        let first_us = Self::FIRST_US + 3 * round_trip_us;
        Self { first_us, due_us: now_us + first_us, tries: 0 }
    }

    /// Makes the first resend due immediately.
    pub(super) fn at_once(self) -> Self {
        Self { due_us: 0, ..self }
    }

    /// Returns the number of earlier tries if the message is to be sent again now.
    pub(super) fn next(&mut self, now_us: u64) -> Option<u32> {
        (self.due_us <= now_us).then(|| {
            self.tries += 1;
            let longer_us = self.first_us << self.tries.min(6);
            self.due_us = now_us + longer_us.min(self.first_us + Self::MAX_LONGER_US);
            self.tries
        })
    }
}

impl Voting {
    /// Returns the highest floor of all parts, or `None` if one is not prepared.
    pub(super) fn commit_floor_ts(&self) -> Option<Timestamp> {
        let own_ts = match self.own {
            OwnPart::Locked { .. } => Timestamp::ZERO,
            OwnPart::Prepared { floor_ts } => floor_ts?,
        };
        self.participants.iter().try_fold(own_ts, |ts, voter| Some(ts.max(voter.floor_ts?)))
    }

    /// Removes the promises that end before `commit_ts`. Returns true if there were any.
    pub(super) fn drop_short_promises(&mut self, commit_ts: Timestamp) -> bool {
        let promises = self.participants.iter_mut();
        let mut short = promises
            .filter(|voter| voter.promised_ts.is_some_and(|promised_ts| promised_ts < commit_ts))
            .peekable();
        let is_any = short.peek().is_some();
        for voter in short {
            (voter.floor_ts, voter.promised_ts, voter.must_log) = (None, None, true);
        }
        is_any
    }

    /// Returns true if the transaction writes nothing, and each vote is a promise.
    pub(super) fn has_only_read(&self) -> bool {
        let is_own_empty = match &self.own {
            OwnPart::Locked { request, .. } => request.commit.is_empty(),
            OwnPart::Prepared { .. } => false,
        };
        is_own_empty && self.participants.iter().all(|voter| voter.promised_ts.is_some())
    }

    /// Returns true if an earlier leader has begun it. That one may have answered the client.
    pub(super) fn is_inherited(&self) -> bool {
        self.participants.iter().any(|voter| voter.part.is_none())
    }

    fn bytes(&self) -> usize {
        let parts = self.participants.iter().filter_map(|voter| voter.part.as_ref());
        parts.map(|part| part.commit.bytes()).sum()
    }

    fn locked_bytes(&self) -> usize {
        match &self.own {
            OwnPart::Locked { request, .. } => request.commit.bytes(),
            OwnPart::Prepared { .. } => 0,
        }
    }

    /// Copies the writes for the participants out of the receive buffers that hold them.
    pub(super) fn detach(&mut self) {
        for part in self.participants.iter_mut().filter_map(|voter| voter.part.as_mut()) {
            part.commit = part.commit.detached();
        }
    }

    /// Returns why the client gets no answer from this leader.
    fn left(&self) -> Rejection {
        match self.own {
            OwnPart::Locked { .. } => Rejection::NotServing { hint: None },
            // The next leader may commit it.
            OwnPart::Prepared { .. } => Rejection::Unknown,
        }
    }
}

impl Coordinator {
    /// Returns true if no client waits for a decision.
    pub(super) fn is_idle(&self) -> bool {
        self.voting.values().all(|voting| voting.origin.is_none())
    }

    /// Returns true if messages may have to be repeated.
    pub(super) fn wants_ticks(&self) -> bool {
        let is_voting = !self.voting.is_empty() || !self.in_doubt.is_empty();
        let is_telling = !self.telling.is_empty() || !self.forgotten.is_empty();
        is_voting || is_telling || !self.early.is_empty()
    }

    /// Keeps a vote about a transaction that is not known here yet. Returns false if its request
    /// should have come by now.
    pub(super) fn keep_early(&mut self, from: RangeId, vote: Vote, now_us: u64) -> bool {
        let has_room = self.early.len() < MAX_EARLY;
        match self.early.entry((vote.txn, from)) {
            Entry::Occupied(_) => true,
            // An earlier leader may have known it.
            Entry::Vacant(_) if vote.is_repeated => false,
            Entry::Vacant(entry) => {
                if has_room {
                    entry.insert((vote, now_us));
                }
                true
            }
        }
    }

    /// Removes and returns the early votes about a transaction.
    pub(super) fn take_early(&mut self, txn: TxnId) -> Vec<(RangeId, Vote)> {
        let of_txn = (txn, RangeId(0))..=(txn, RangeId(u32::MAX));
        let early = self.early.extract_if(of_txn, |_, _| true);
        early.map(|((_, from), (vote, _))| (from, vote)).collect()
    }

    /// Drops early votes whose transaction has not begun.
    pub(super) fn expire_early(&mut self, now_us: u64) {
        self.early.retain(|_, (_, since_us)| *since_us + EARLY_US > now_us);
    }

    /// Begins to wait for votes.
    pub(super) fn begin(&mut self, txn: TxnId, voting: Voting) {
        self.voting_bytes += voting.bytes();
        self.locked_bytes += voting.locked_bytes();
        let earlier = self.voting.insert(txn, Box::new(voting));
        assert!(earlier.is_none(), "{txn:?} waits for votes already");
    }

    /// Stops waiting for votes.
    pub(super) fn end(&mut self, txn: TxnId) -> Option<Box<Voting>> {
        let voting = self.voting.remove(&txn)?;
        self.voting_bytes -= voting.bytes();
        self.locked_bytes -= voting.locked_bytes();
        Some(voting)
    }

    /// Ends the work of a term. Returns the clients whose transactions have no decision, and what
    /// to answer them.
    pub(super) fn end_term(&mut self) -> impl Iterator<Item = (RequestOrigin, Rejection)> + use<> {
        let left = std::mem::take(self).voting.into_values();
        left.filter_map(|voting| Some((voting.origin?, voting.left())))
    }

    /// Begins to repeat the decisions that participants may not know.
    pub(super) fn begin_term(&mut self, decided: &BTreeMap<TxnId, Decided>, repeat: Repeat) {
        for (txn, decided) in decided {
            self.tell(*txn, decided, repeat.at_once());
        }
    }

    /// Begins to repeat a decision until all participants have applied it.
    pub(super) fn tell(&mut self, txn: TxnId, decided: &Decided, repeat: Repeat) {
        let Decided { commit_ts, expires_ts, participants } = decided.clone();
        self.telling.insert(txn, Telling { commit_ts, expires_ts, left: participants, repeat });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers seed 7200853 of the simulator: between distant nodes, the interval rose to 37 s, and
    /// a vote did not find the coordinator for a minute.
    #[test]
    fn resend_interval_is_limited_between_distant_nodes() {
        let (mut now_us, round_trip_us) = (0, 186_000);
        let mut repeat = Repeat::new(now_us, round_trip_us);
        for _ in 0..20 {
            let due_us = repeat.due_us;
            assert!(due_us - now_us <= 2_000_000, "{} us", due_us - now_us);
            assert_eq!(repeat.next(due_us - 1), None);
            assert!(repeat.next(due_us).is_some());
            now_us = due_us;
        }
    }
}
