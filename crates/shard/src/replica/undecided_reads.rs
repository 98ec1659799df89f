//! Reads of keys that prepared transactions write.
//!
//! The problem: a transaction over several ranges may be decided and acknowledged before this range
//! knows it. A read that returned the state without its writes would be stale.
//!
//! So a read at a timestamp waits for the transactions that write what it reads and whose floor is
//! not above the timestamp. A read of the latest state first waits for the entries that were
//! ordered before it and write what it reads. Then it waits for the transactions that are prepared.
//! Later ones commit at a timestamp from after it began. A scan of the latest state then continues
//! at the timestamp of the last commit: otherwise it could see one of two later transactions, and
//! miss the earlier of them.
//!
//! A transaction that waits for the locks of a prepared one need not wait until the decision is
//! applied here: once it is ordered, what it writes is certain. That is a round of replication less
//! for each of the transactions that queue up for a popular key.

use palisade_clock::{Now, Timestamp};
use palisade_txn::{Prepared, Until};
use palisade_wire::{Rejection, TxnId};

use super::{
    Replica,
    participation::Resolving,
    pending_reads::{DecidedVersion, Level, PendingRead, Read, UndecidedRead},
};
use crate::{TestFault, turn::Turn};

/// How long a read waits for decisions, in microseconds.
const MAX_WAIT_US: u64 = 4_000_000;

impl Replica {
    /// Returns a read that need not wait for decisions. Makes others wait, and returns `None`.
    pub(super) fn wait_for_decisions(
        &mut self,
        read: PendingRead,
        now: Now,
    ) -> Option<PendingRead> {
        let until = match read.level {
            Level::Latest => Until { index: self.applied.index, ts: Timestamp::MAX },
            Level::AsOf(ts) | Level::LatestAt(ts) => Until { index: u64::MAX, ts },
            // Its locks exclude those of prepared transactions.
            Level::Locked(_) => return Some(read),
        };
        let Some(txn) = self.undecided_writer(&read.read, until) else { return Some(read) };
        if let Level::AsOf(at_ts) | Level::LatestAt(at_ts) = read.level {
            self.protect(at_ts);
        }
        let deadline_us = now.monotonic_us + MAX_WAIT_US;
        self.reads.wait_behind(txn, UndecidedRead { read, until, deadline_us });
        None
    }

    /// Returns a transaction that a read must wait for.
    fn undecided_writer(&self, read: &Read, until: Until) -> Option<TxnId> {
        let prepared = &self.applied.state.distributed()?.prepared;
        if self.config.planted.is(TestFault::IgnorePrepared) {
            return None;
        }
        match read {
            Read::Key(key) => prepared.writer_of(key, until),
            Read::Span(scan) => prepared.writer_within(&scan.begin, scan.end.as_deref(), until),
        }
    }

    /// Returns the version of a key that a decided transaction is certain to write, if the entry of
    /// the decision is the last one that writes the key, and is not applied.
    pub(super) fn decided_version(&self, key: &[u8]) -> Option<DecidedVersion> {
        let prepared = &self.applied.state.distributed()?.prepared;
        let all = Until { index: u64::MAX, ts: Timestamp::MAX };
        let txn = prepared.writer_of(key, all)?;
        let Resolving { index, commit_ts } = *self.participation.resolving.get(&txn)?;
        let Prepared { floor_ts, prepare, .. } = prepared.get(txn)?;
        // Below the floor, it is a late copy, and writes nothing.
        let commit_ts = commit_ts.filter(|commit_ts| commit_ts >= floor_ts)?;
        if self.transactions.last_write_of(key) != index {
            return None;
        }
        Some(DecidedVersion { commit_ts, value: prepare.writes.written(key)?.stored() })
    }

    /// Answers the reads that waited for a transaction, now that it is decided. Call this before
    /// the next entry is applied: another transaction may write the same keys.
    pub(super) fn answer_reads_behind(&mut self, txn: TxnId, turn: &mut Turn<'_>) {
        for mut waiting in self.reads.take_behind(txn) {
            turn.work.keys(1, 0);
            if let Some(txn) = self.undecided_writer(&waiting.read.read, waiting.until) {
                self.reads.wait_behind(txn, waiting);
            } else if let (Level::Latest, Read::Span(_)) = (&waiting.read.level, &waiting.read.read)
            {
                waiting.read.level = Level::LatestAt(self.applied.engine.last_ts());
                self.answer_read(waiting.read, turn);
            } else {
                self.answer_decided_read(waiting.read, turn);
            }
        }
    }

    /// Gives up the reads that have waited for too long. Answers those that need not wait any more,
    /// because a snapshot replaced the state.
    pub(super) fn tick_undecided_reads(&mut self, turn: &mut Turn<'_>) {
        if !self.reads.wait_for_decision() {
            return;
        }
        let state = self.applied.state.distributed();
        let is_decided = |txn: &TxnId| state.is_none_or(|state| state.prepared.get(*txn).is_none());
        for txn in self.reads.waited_for().filter(is_decided).collect::<Vec<_>>() {
            self.answer_reads_behind(txn, turn);
        }
        for late in self.reads.expire_undecided(turn.now.monotonic_us) {
            turn.reject(late.read.origin, Rejection::Locked);
        }
    }
}
