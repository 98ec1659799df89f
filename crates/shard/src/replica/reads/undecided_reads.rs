//! Reads of keys that prepared transactions write.
//!
//! The problem: a transaction over several ranges may be decided and acknowledged before this range
//! knows it. A read that returned the state without its writes would be stale.
//!
//! So a read at a timestamp waits for the transactions that write what it reads and whose prepare
//! timestamp is not above the timestamp. A read of the latest state first waits for the entries
//! that were proposed before it and write what it reads. Then it waits for the transactions that
//! are prepared. Later ones commit at a timestamp from after it began. A scan of the latest state
//! then continues at the timestamp of the last commit: otherwise it could see one of two later
//! transactions, and miss the earlier of them.
//!
//! A follower soon redirects the read: if it is cut off or removed, it never learns the decision.
//!
//! A transaction that waits for the locks of a prepared one need not wait until the decision is
//! applied here: once it is proposed, what it writes is certain. That is a round of replication
//! less for each of the transactions that queue up for a popular key.

use palisade_clock::{Now, Timestamp};
use palisade_txn::Until;
use palisade_wire::{ClusterVersion, Rejection, TxnId};

use super::{
    Reads,
    answers::ReadContext,
    pending::{Level, PendingRead, Read, UndecidedRead},
};
use crate::turn::Turn;

/// How long a read waits for decisions, in microseconds.
const MAX_WAIT_US: u64 = 4_000_000;

/// How long it waits for a large transaction. The rejection shows its client the progress.
const MAX_STAGED_WAIT_US: u64 = 1_000_000;

impl Reads {
    /// Returns a read that need not wait for decisions. Makes others wait, and returns `None`.
    pub(super) fn wait_for_decisions(
        &mut self,
        read: PendingRead,
        now: Now,
        cx: &ReadContext<'_>,
    ) -> Option<PendingRead> {
        let until = match read.level {
            Level::Latest | Level::Leased(_) => {
                Until { index: cx.member.applied.index, ts: Timestamp::MAX }
            }
            Level::AsOf(ts) | Level::LatestAt(ts) => Until { index: u64::MAX, ts },
            // Its locks exclude those of prepared transactions.
            Level::Locked(_) => return Some(read),
        };
        let Some(txn) = cx.undecided_writer(&read.read, until) else { return Some(read) };
        if let Level::AsOf(at_ts) | Level::LatestAt(at_ts) = read.level {
            self.protect(at_ts);
        }
        let prepared = &cx.member.applied.state.distributed().expect("it has the writer").prepared;
        let writer = prepared.get(txn).expect("it is prepared");
        let wait_us = match writer.footprint {
            _ if !cx.member.group.holds_proposals() => cx.follower_wait_us(),
            Some(_) => MAX_STAGED_WAIT_US,
            None => MAX_WAIT_US,
        };
        let deadline_us = now.monotonic_us + wait_us;
        let uninstalled_bytes = writer.installed.map(|_| prepared.stored_rows_bytes());
        self.pending
            .wait_behind(txn, UndecidedRead { read, until, deadline_us, uninstalled_bytes });
        None
    }

    /// Answers the reads that waited for a transaction, now that it is decided. Call this before
    /// the next entry is applied: another transaction may write the same keys.
    pub(crate) fn answer_reads_behind(
        &mut self,
        txn: TxnId,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) {
        for mut waiting in self.pending.take_behind(txn) {
            turn.work.keys(1, 0);
            if let Some(txn) = cx.undecided_writer(&waiting.read.read, waiting.until) {
                self.pending.wait_behind(txn, waiting);
            } else if let (Level::Latest, Read::Span(_)) = (&waiting.read.level, &waiting.read.read)
            {
                waiting.read.level = Level::LatestAt(cx.member.applied.engine.last_ts());
                self.answer_read(waiting.read, cx, turn);
            } else {
                self.answer_decided_read(waiting.read, cx, turn);
            }
        }
    }

    /// Gives up the reads that have waited for too long. Answers those that need not wait any more,
    /// because a snapshot replaced the state.
    pub(crate) fn tick_undecided_reads(&mut self, cx: &mut ReadContext<'_>, turn: &mut Turn<'_>) {
        if !self.pending.wait_for_decision() {
            return;
        }
        let state = cx.member.applied.state.distributed();
        let is_decided = |txn: &TxnId| state.is_none_or(|state| state.prepared.get(*txn).is_none());
        for txn in self.pending.waited_for().filter(is_decided).collect::<Vec<_>>() {
            self.answer_reads_behind(txn, cx, turn);
        }
        if !cx.member.group.holds_proposals() {
            // It may have led when they began to wait.
            self.pending.limit_undecided(turn.now.monotonic_us + cx.follower_wait_us());
        }
        let left_bytes =
            cx.member.applied.state.distributed().map(|it| it.prepared.stored_rows_bytes());
        for late in self.pending.expire_undecided(turn.now.monotonic_us) {
            let shows_progress = turn.version >= ClusterVersion::INSTALL_PROGRESS
                && late.uninstalled_bytes.is_some_and(|bytes| Some(bytes) != left_bytes);
            let rejection = if shows_progress {
                Rejection::Installing
            } else if cx.member.group.holds_proposals() {
                Rejection::Locked
            } else {
                Rejection::NotServing { hint: cx.member.group.leader() }
            };
            turn.reject(late.read.origin, rejection);
        }
    }
}
