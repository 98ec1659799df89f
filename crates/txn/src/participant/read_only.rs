//! Votes without a log entry, of ranges in which a transaction has only read.
//!
//! The reads must still be true at the commit timestamp, but their locks end with the leadership.
//! So the vote states more: *no later commit here gets a timestamp up to `until_ts`, unless it
//! leaves the reads unchanged.* The coordinator commits at or below `until_ts`, or asks again.
//!
//! ```text
//! participant    reads ────── vote until 120 ──────── release: 105
//!                                  │                      ▲          later commits: above 105
//! coordinator    ──── all locks ───┴─▶ proposed at 105 ───┘
//! ```
//!
//! Invariants:
//! - When this leader releases the locks, it raises the timestamps of later commits above the
//!   transaction's, or above `until_ts` if it does not know that.
//! - Later leaders commit above `until_ts`: see [`Host::lease_ts`].
//! - A vote counts in one ballot. The coordinator's range may have two leaders for a while, and the
//!   locks that one of them releases may be those on which the other relies.

use palisade_clock::Timestamp;
use palisade_wire::{RangeId, Rejection, TxnId};

use super::{
    Participant,
    record::{ReadOnlyPart, Record},
};
use crate::{
    Ballot, Effect, Host, PrepareRequest, Priority, ReadOnlyVote, TxnFault, TxnMessage, Vote,
};

/// How long a vote is renewed without an answer of the coordinator, in microseconds.
const MAX_RENEWAL_US: u64 = 3_000_000;

impl Participant {
    /// Votes for a part that has only read and holds its locks: without an entry, if possible.
    pub(super) fn prepare_reads(
        &mut self,
        coordinator: RangeId,
        request: PrepareRequest,
        priority: Priority,
        host: &mut impl Host,
    ) -> Result<(), Rejection> {
        let PrepareRequest { txn, expires_ts, ballot, accepts_read_only, .. } = request;
        let span = host.next_commit_ts().ok().zip(host.lease_ts());
        let Some((prepare_ts, until_ts)) = span.filter(|(from, to)| accepts_read_only && from < to)
        else {
            return self.locked(coordinator, request.into_commit(), priority, host);
        };
        debug_assert!(request.part.commit.is_empty(), "a part with writes votes without an entry");
        host.locks().table.prepare(priority.txn);
        let (since_us, timer) = (host.view().now.monotonic_us, host.view().resend_timer());
        let vote = ReadOnlyVote { ballot, until_ts };
        let mut part =
            ReadOnlyPart { coordinator, expires_ts, priority, prepare_ts, vote, since_us, timer };
        part.send_vote(txn, 0, host);
        self.records.insert(txn, Record::ReadOnly(part));
        Ok(())
    }

    /// Handles another request for a part that has voted. The coordinator has not received the
    /// vote, needs an entry because it was too short, or counts the votes in another ballot.
    pub(super) fn prepare_reads_again(
        &mut self,
        mut part: ReadOnlyPart,
        coordinator: RangeId,
        request: PrepareRequest,
        host: &mut impl Host,
    ) -> Result<(), Rejection> {
        let (ReadOnlyVote { ballot, until_ts }, owner) = (part.vote, part.priority.txn);
        let is_same = coordinator == part.coordinator && request.part.claim.owner == owner;
        if !is_same || !host.locks().table.is_prepared(owner) || !request.part.commit.is_empty() {
            return Err(Rejection::Aborted);
        }
        if request.ballot < ballot {
            return Ok(());
        }
        if request.ballot > ballot {
            // An earlier leader may have proposed a commit that relies on the vote.
            host.emit(Effect::RaiseTimestamps(until_ts));
        } else if request.accepts_read_only {
            part.send_vote(request.txn, 0, host);
            self.records.insert(request.txn, Record::ReadOnly(part));
            return Ok(());
        }
        self.records.remove(request.txn);
        self.prepare_reads(coordinator, request, part.priority, host)
    }

    /// Ends a vote. `commit_ts` is the timestamp of the transaction, or above it.
    pub(crate) fn receive_release(
        &mut self,
        txn: TxnId,
        ballot: Ballot,
        commit_ts: Timestamp,
        host: &mut impl Host,
    ) {
        if let Some(Record::ReadOnly(part)) = self.records.get(txn)
            && { part.vote.ballot } == ballot
        {
            part.release(commit_ts, host);
            self.records.remove(txn);
        }
    }

    pub(crate) fn end_read_only_votes(&mut self, host: &mut impl Host) {
        let parts = self.records.select(|record| match record {
            Record::ReadOnly(part) => Some(*part),
            _ => None,
        });
        for (txn, part) in parts {
            part.release(Timestamp::MAX, host);
            self.records.remove(txn);
        }
    }

    /// Resends the votes that have no answer. Ends them after some time, or if an older transaction
    /// waits for the locks: it may hold others that this one waits for.
    pub(super) fn tick_read_only_votes(&mut self, host: &mut impl Host) {
        let now_us = host.view().now.monotonic_us;
        let due = self.records.select(|record| match record {
            Record::ReadOnly(part) => part.timer.next(now_us).map(|tries| (*part, tries)),
            _ => None,
        });
        for (txn, (mut part, tries)) in due {
            let is_late = part.since_us + MAX_RENEWAL_US <= now_us;
            if is_late || host.locks().table.blocks_older(part.priority.txn) {
                part.release(Timestamp::MAX, host);
                self.records.remove(txn);
            } else {
                part.send_vote(txn, tries, host);
                self.records.insert(txn, Record::ReadOnly(part));
            }
        }
    }
}

impl ReadOnlyPart {
    /// Extends the vote as far as the lease allows, and sends it.
    fn send_vote(&mut self, txn: TxnId, tries: u32, host: &mut impl Host) {
        self.vote.until_ts = host.lease_ts().unwrap_or_default().max(self.vote.until_ts);
        let vote = Vote {
            read_only: Some(self.vote),
            deadline_ts: host.locks().deadline_ts(self.priority.txn),
            ..Vote::new(txn, self.expires_ts, Ok(self.prepare_ts))
        };
        host.emit(Effect::Send { to: self.coordinator, tries, message: TxnMessage::Vote(vote) });
    }

    /// Releases the locks of a transaction that commits at or below `commit_ts`, if at all.
    fn release(&self, commit_ts: Timestamp, host: &mut impl Host) {
        if !host.view().planted.is(TxnFault::LowReleases) {
            host.emit(Effect::RaiseTimestamps(commit_ts.min(self.vote.until_ts)));
        }
        // The first stands for an abort, and the other for an outcome that is not known.
        if commit_ts == Timestamp::ZERO || commit_ts == Timestamp::MAX {
            host.locks().table.abort(self.priority.txn);
        } else {
            host.locks().table.resolve(self.priority.txn);
        }
    }
}
