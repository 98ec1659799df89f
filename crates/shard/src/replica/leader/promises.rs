//! Votes of ranges in which a transaction has only read, without a log entry.
//!
//! The problem: what a transaction has read here must still be true at its commit timestamp, which
//! another range chooses later. Its locks ensure that, but they end with this replica's leadership.
//! Replicated locks, like those of a prepared part, would cost two entries for a read.
//!
//! So the leader promises more than it locks: *no later commit here gets a timestamp up to
//! `until_ts`, unless it leaves what the transaction has read unchanged.* The coordinator commits
//! at or below `until_ts`, or asks again.
//!
//! ```text
//! participant    reads ──── promise until 120 ──────── release: 105
//!                                  │                      ▲          later commits: above 105
//! coordinator    ──── all locks ───┴─▶ ordered at 105 ────┘
//! ```
//!
//! Invariants:
//! - While this replica leads, it keeps the locks. When it releases them, it raises the timestamps
//!   of later commits above the transaction's, or above the promise if it does not know that.
//! - Only a leader with a lease makes promises, so each later leader is elected after the last one.
//!   The commits of a new leader begin [`MAX_COMMIT_LEAD_US`] after its election, and no promise
//!   reaches further. This holds also if a leader gives up its lease early.
//! - A promise counts in one ballot. The coordinator's range may have two leaders for a while, and
//!   the locks that one of them releases may be those on which the other relies.
//!
//! The coordinator has nothing to repeat: a lost release is asked for with the next vote.

use std::collections::BTreeMap;

use palisade_clock::{MAX_COMMIT_LEAD_US, MAX_READING_US, Timestamp};
use palisade_wire::{Generation, RangeId, Rejection, TxnId};

use super::{repeat::Repeat, sequencer::Sequencer};
use crate::{
    TestFault,
    config::ReplicaConfig,
    group::Group,
    protocol::range_messages::{Ballot, PrepareRequest, Promise, RangeMessage, Vote},
    turn::Turn,
};

/// How far a promise reaches, in microseconds.
const PROMISE_US: u64 = MAX_COMMIT_LEAD_US - 2_000;

// The clocks of two leaders may run at slightly different speeds, and are not read at one instant.
const _: () = assert!(PROMISE_US + PROMISE_US / 64 + MAX_READING_US <= MAX_COMMIT_LEAD_US);

/// How long a promise is renewed without an answer of the coordinator, in microseconds.
const MAX_PROMISED_US: u64 = 3_000_000;

/// The promises that this leader has made and not ended.
#[derive(Debug, Default)]
pub(super) struct Promises {
    by_txn: BTreeMap<TxnId, Promised>,
}

/// A vote that is a promise, and that the coordinator may rely on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Promised {
    coordinator: RangeId,
    expires_ts: Timestamp,
    /// The owner of the locks.
    owner: TxnId,
    /// The start of the transaction's first try.
    start_ts: Timestamp,
    /// Above every commit that the transaction may have read here.
    floor_ts: Timestamp,
    promise: Promise,
    since_us: u64,
    repeat: Repeat,
}

impl Promises {
    pub(super) fn get(&self, txn: TxnId) -> Option<Promised> {
        self.by_txn.get(&txn).copied()
    }

    /// Votes with a promise for a part that has only read here and holds its locks. Returns false
    /// if the vote needs an entry.
    pub(super) fn try_promise(
        &mut self,
        coordinator: RangeId,
        request: &PrepareRequest,
        start_ts: Timestamp,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) -> bool {
        let PrepareRequest { txn, expires_ts, ballot, may_promise, .. } = *request;
        let owner = request.part.claim.owner;
        let now_us = turn.now.monotonic_us;
        let floor_ts = sequencer.next_commit_ts(turn);
        let until_ts = next_promise(sequencer, turn).filter(|_| may_promise);
        if let (Ok(floor_ts), Some(until_ts)) = (floor_ts, until_ts)
            && floor_ts < until_ts
        {
            sequencer.transactions.pin(owner);
            let promise = Promise { ballot, until_ts };
            let (since_us, repeat) = (now_us, sequencer.repeat(now_us));
            let promised = Promised {
                coordinator,
                expires_ts,
                owner,
                start_ts,
                floor_ts,
                promise,
                since_us,
                repeat,
            };
            self.by_txn.insert(txn, promised);
            self.vote_with_promise(txn, 0, sequencer, turn);
            return true;
        }
        false
    }

    /// Prepares a part again whose vote is a promise. The coordinator has not received it, or needs
    /// an entry because it was too short, or counts the votes in another ballot.
    /// Returns the transaction's start if the promise has ended, and the part needs a new vote.
    pub(super) fn prepare_again(
        &mut self,
        promised: Promised,
        coordinator: RangeId,
        request: &PrepareRequest,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<Option<Timestamp>, Rejection> {
        let Promised { owner, start_ts, promise, .. } = promised;
        let PrepareRequest { txn, part, ballot, may_promise, .. } = request;
        let is_same = coordinator == promised.coordinator && part.claim.owner == owner;
        let has_locks = sequencer.transactions.locks().is_prepared(owner);
        if !is_same || !has_locks || !part.commit.is_empty() {
            return Err(Rejection::Aborted);
        }
        let promised_ballot = promise.ballot;
        if *ballot < promised_ballot {
            return Ok(None);
        }
        if *ballot == promised_ballot && *may_promise {
            self.vote_with_promise(*txn, 0, sequencer, turn);
            return Ok(None);
        }
        if *ballot > promised_ballot {
            // An earlier leader may have ordered a commit that relies on it.
            sequencer.commit_timestamps.raise(promise.until_ts);
        }
        self.by_txn.remove(txn);
        Ok(Some(start_ts))
    }

    /// Sends the vote of a promise, which is renewed.
    fn vote_with_promise(
        &mut self,
        txn: TxnId,
        tries: u32,
        sequencer: &Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        let renewed_ts = next_promise(sequencer, turn);
        let Some(promised) = self.by_txn.get_mut(&txn) else { return };
        promised.promise.until_ts = renewed_ts.unwrap_or_default().max(promised.promise.until_ts);
        let Promised { coordinator, expires_ts, owner, floor_ts, promise, .. } = *promised;
        let (promise, deadline_ts) = (Some(promise), sequencer.transactions.deadline_ts(owner));
        let vote = Vote { promise, deadline_ts, ..Vote::new(txn, expires_ts, Ok(floor_ts)) };
        sequencer.send_to_range(coordinator, tries, RangeMessage::Vote(vote), turn);
    }

    /// Ends a promise that the coordinator needs no more. `commit_ts` is the timestamp of the
    /// transaction, or above it.
    pub(super) fn receive_release(
        &mut self,
        txn: TxnId,
        ballot: Ballot,
        commit_ts: Timestamp,
        sequencer: &mut Sequencer<'_>,
    ) {
        let Some(promised) = self.by_txn.get(&txn) else { return };
        let Promise { ballot: promised_ballot, until_ts } = promised.promise;
        if promised_ballot == ballot {
            self.end_promise(txn, commit_ts.min(until_ts), sequencer);
        }
    }

    /// Ends all promises. Later commits get timestamps above them.
    pub(super) fn end_all(&mut self, sequencer: &mut Sequencer<'_>) {
        let promises = self.by_txn.iter();
        let all: Vec<_> = promises.map(|(txn, known)| (*txn, known.promise.until_ts)).collect();
        all.into_iter().for_each(|(txn, until_ts)| self.end_promise(txn, until_ts, sequencer));
    }

    fn end_promise(&mut self, txn: TxnId, commit_ts: Timestamp, sequencer: &mut Sequencer<'_>) {
        if let Some(promised) = self.by_txn.remove(&txn) {
            if !sequencer.config.planted.is(TestFault::LowReleases) {
                sequencer.commit_timestamps.raise(commit_ts);
            }
            sequencer.transactions.resolve(promised.owner);
        }
    }

    /// Repeats the votes that have no answer. Ends promises after some time, or if an older
    /// transaction waits for the locks: it may hold others that this one waits for.
    pub(super) fn tick(&mut self, sequencer: &mut Sequencer<'_>, turn: &mut Turn<'_>) {
        let now_us = turn.now.monotonic_us;
        let promises = self.by_txn.iter_mut();
        let due: Vec<_> = promises
            .filter_map(|(txn, promised)| Some((*txn, promised.repeat.next(now_us)?, *promised)))
            .collect();
        for (txn, tries, Promised { owner, promise, since_us, .. }) in due {
            let is_late = since_us + MAX_PROMISED_US <= now_us;
            if is_late || sequencer.transactions.blocks_older(owner) {
                self.end_promise(txn, promise.until_ts, sequencer);
            } else {
                self.vote_with_promise(txn, tries, sequencer, turn);
            }
        }
    }
}

/// Returns the end of a promise that is made now. `None` without a lease, and at the head of a
/// chain: the next epoch does not begin above promises.
fn next_promise(sequencer: &Sequencer<'_>, turn: &Turn<'_>) -> Option<Timestamp> {
    sequencer.group.elected_us()?;
    let lead_us = match sequencer.config.planted.is(TestFault::EndlessPromises) {
        true => 1_000_000_000,
        false => PROMISE_US,
    };
    let until_ts = Timestamp::from_physical_us(turn.now.wall.earliest_us + lead_us);
    sequencer.group.is_leased(turn.context()).then_some(until_ts)
}

/// Returns true if what was read here under locks that are still held is true at `commit_ts`,
/// provided that later commits get timestamps above.
pub(super) fn keeps_reads_until(
    commit_ts: Timestamp,
    sequencer: &Sequencer<'_>,
    turn: &Turn<'_>,
) -> bool {
    next_promise(sequencer, turn).is_some_and(|until_ts| commit_ts <= until_ts)
}

/// Answers a promise for which this replica counts no votes.
pub(super) fn answer_promise(
    from: RangeId,
    txn: TxnId,
    promise: Promise,
    sequencer: &Sequencer<'_>,
    turn: &mut Turn<'_>,
) {
    // A commit may rely on it: one of this leader or in an entry of an earlier term, or the end
    // of a transaction that has written nothing. The next timestamp is above all of them.
    let knows_all = sequencer.applied.index >= sequencer.transactions.begun_at();
    let next_ts = sequencer.next_commit_ts(turn);
    let Some(commit_ts) = next_ts.ok().filter(|_| knows_all) else { return };
    let ballot = promise.ballot;
    if ballot.term <= sequencer.group.term() {
        sequencer.send_to_range(from, 0, RangeMessage::Release { txn, ballot, commit_ts }, turn);
    }
}

/// Returns until when promises of earlier leaders may hold, on the monotonic clock.
pub(super) fn earlier_promises_end_us(group: &Group, config: &ReplicaConfig) -> u64 {
    // The seal is above the promises of an earlier generation.
    let is_first =
        Generation::number_of(group.term()) == 1 || config.planted.is(TestFault::ForgetPromises);
    // The head of a chain promises nothing.
    let elected_us = group.elected_us().filter(|_| !is_first);
    elected_us.map_or(0, |elected_us| elected_us + MAX_COMMIT_LEAD_US)
}
