//! Reads of the latest state, and the confirmation that this replica still leads.
//!
//! The problem: a write is proposed at its timestamp long before it is applied. If a read returns
//! the state before that write although a later write of another range is acknowledged, a snapshot
//! at a timestamp between the two writes closes a cycle:
//!
//! ```text
//! put x  |------------------------|      proposed at 10, applied late
//! put y       |-----|                    proposed at 20 in another range, acknowledged
//! get x                |-----|           must not answer the state before 10
//! ```
//!
//! So the read is served by the replica that sequences the writes, because only this replica knows
//! what it has proposed. A read of a key waits for the pending writes of that key; a scan waits for
//! all pending writes. The answer is then valid at a timestamp that is not below true time at the
//! read's arrival, because every commit proposed later gets a higher timestamp (see `commit_wait`).
//!
//! The replica must also prove that it led when the read arrived: in Raft by its lease or a round
//! to the followers, in a chain by its lease.
//!
//! If such a read finds a row that may have expired, it starts again at a timestamp that is not
//! below true time. Until that has passed, a commit could still remove the deadline.
//!
//! A read that is linearizable for its key alone (`ReadKind::LatestOfKey`) does not wait for
//! pending writes. In a chain, every member serves it: see `dirty_keys`.

pub(super) mod answers;
mod change_reads;
mod change_waits;
mod dirty_keys;
pub(super) mod many;
pub(super) mod pending;
mod safe_time;
mod timestamp_reads;
mod undecided_reads;

use std::collections::BTreeMap;

use palisade_clock::Timestamp;
use palisade_replication::chain::Chain;
use palisade_storage::{
    Answer, Damaged, FetchedRows, MAX_PREFETCHED_KEYS, Query, Started, Ticket, Wanted,
};
use palisade_wire::{Basis, Outcome, Rejection, TxnId};

use super::{
    fetching::Fetches,
    proposals::{MAX_WAITING, refused},
};
use crate::{
    TestFault,
    group::Group,
    protocol::messages::SafeTimeMessage,
    state::Applied,
    turn::{RequestOrigin, Served, Turn},
};
use answers::ReadContext;
use change_waits::ChangeWaits;
use dirty_keys::DirtyKeys;
use pending::{Barrier, Confirmation, HistoryRequest, Level, PendingRead, PendingReads, Read};
use safe_time::SafeTime;

/// The reads of a replica that wait for a confirmation, an entry, a timestamp, a decision or the
/// disk.
#[derive(Debug, Default)]
pub(super) struct Reads {
    pending: PendingReads,
    /// The reads that wait for rows of SSTables.
    fetching: BTreeMap<Ticket, PendingRead>,
    of_history: BTreeMap<Ticket, HistoryRequest>,
    /// They do not count as waiting requests: an idle watch must not delay a stop or a move.
    changes: ChangeWaits,
    safe_time: SafeTime,
    dirty_keys: DirtyKeys,
    /// The lowest timestamp read at in this turn.
    read_ts: Option<Timestamp>,
}

impl Reads {
    /// Returns true if no request waits.
    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty() && self.fetching.is_empty() && self.of_history.is_empty()
    }

    /// Returns true if a read waits for something else than the disk.
    pub(super) fn may_need_entries(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns all requests of clients that wait.
    pub(super) fn origins(&self) -> impl Iterator<Item = RequestOrigin> {
        let of_history = self.of_history.values().map(|request| request.origin);
        self.pending
            .origins()
            .chain(self.fetching.values().map(|read| read.origin))
            .chain(of_history)
    }

    /// Returns true if a read with a deadline waits.
    pub(super) fn wants_ticks(&self) -> bool {
        self.pending.wait_for_decision() || self.pending.wait_for_safe_time()
    }

    /// Returns true if the state has the entry, timestamp or write for which a read waits.
    pub(super) fn is_any_ready(&self, applied: &Applied) -> bool {
        self.pending.is_any_ready(applied.index, self.safe_ts(applied))
            || applied.engine.jobs().has_woken
    }

    /// Returns the lowest timestamp read at in this turn, or [`Timestamp::MAX`].
    pub(super) fn protected_ts(&self) -> Timestamp {
        self.read_ts.unwrap_or(Timestamp::MAX)
    }

    /// Ends the turn, and returns the lowest timestamp read at in it.
    pub(super) fn end_turn(&mut self) -> Option<Timestamp> {
        self.read_ts.take()
    }

    /// Returns `Overloaded` if too many reads wait.
    pub(super) fn check_room(&self, fetches: &Fetches) -> Result<(), Rejection> {
        let on_disk = self.fetching.len() + self.of_history.len() + fetches.requests();
        if self.pending.len() + on_disk >= MAX_WAITING {
            return Err(Rejection::Overloaded);
        }
        Ok(())
    }

    /// Queues a request until the protocol confirms that this replica still sequences the writes.
    pub(super) fn confirm(
        &mut self,
        confirmation: Confirmation,
        group: &mut Group,
    ) -> Result<Served, Rejection> {
        group.read_at_sequencer(self.pending.next_token()).map_err(refused)?;
        self.pending.confirm(confirmation);
        Ok(Served::Pending)
    }

    /// Returns the safe time: all commits up to it are applied here.
    pub(super) fn safe_ts(&self, applied: &Applied) -> Timestamp {
        applied.engine.last_ts().max(self.safe_time.learned_ts())
    }

    /// Queues a read until the entry at `index` is applied.
    pub(super) fn wait_for_entry(&mut self, index: u64, read: PendingRead) {
        self.pending.wait(Barrier::Applied(index), read, u64::MAX);
    }

    /// Rejects the reads that wait for entries above `index`.
    pub(super) fn reject_above(&mut self, index: u64, turn: &mut Turn<'_>) {
        for read in self.pending.take_uncommitted(index) {
            turn.reject(read.origin, Rejection::NotServing { hint: None });
        }
    }

    /// Removes the read that waits for a fetch, if the fetch is a read's.
    pub(super) fn take_fetching(&mut self, ticket: Ticket) -> Option<PendingRead> {
        self.fetching.remove(&ticket)
    }

    pub(super) fn read_latest_of_key(
        &mut self,
        origin: RequestOrigin,
        key: &[u8],
        read: Read,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.check_room(cx.fetches)?;
        let is_planted = cx.member.config.planted.is(TestFault::IgnoreDirtyKeys);
        let dirty_keys = &mut self.dirty_keys;
        let is_dirty = |chain: &Chain| !is_planted && dirty_keys.contains(key, chain, turn.work);
        cx.member.group.read_key(self.pending.next_token(), is_dirty).map_err(refused)?;
        let read = PendingRead::new(origin, read, Level::Latest);
        self.pending.confirm(Confirmation::Read { after: 0, read });
        Ok(Served::Pending)
    }

    /// Continues the requests whose checks have succeeded. Their keys are looked up together.
    /// `may_prepare` returns true if an entry that is not applied may prepare a transaction.
    pub(super) fn all_confirmed(
        &mut self,
        tokens: &[u64],
        may_prepare: impl Fn(TxnId) -> bool,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) {
        for tokens in tokens.chunks(MAX_PREFETCHED_KEYS) {
            let keys = tokens.iter().filter_map(|token| self.pending.key_of(*token));
            cx.member.applied.engine.prefetch_values(keys);
            tokens.iter().for_each(|token| self.confirmed(*token, &may_prepare, cx, turn));
        }
    }

    /// Continues a request whose check has succeeded: this replica still led when it was queued.
    fn confirmed(
        &mut self,
        token: u64,
        may_prepare: impl Fn(TxnId) -> bool,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) {
        match self.pending.take(token) {
            Confirmation::Read { after, read } => self.read_once_applied(after, read, cx, turn),
            Confirmation::Abort { origin, lost } => cx.answer_aborted(origin, &lost, turn),
            Confirmation::Done { txn, .. } if may_prepare(txn) => {}
            Confirmation::Done { coordinator, txn } => cx.answer_done(coordinator, txn, turn),
            Confirmation::SafeTime { to, index, closed_ts } => {
                // No commit up to `closed_ts` can be proposed beyond those up to `index`.
                cx.member.send_safe_time(to, SafeTimeMessage::Answer { index, closed_ts });
            }
        }
    }

    /// Rejects a request: this replica no longer leads, and it is unknown since when.
    pub(super) fn not_confirmed(&mut self, token: u64, turn: &mut Turn<'_>) {
        match self.pending.take(token) {
            Confirmation::Read { read: PendingRead { origin, .. }, .. }
            | Confirmation::Abort { origin, .. } => {
                turn.reject(origin, Rejection::NotServing { hint: None });
            }
            // The follower or the coordinator asks again.
            Confirmation::SafeTime { .. } | Confirmation::Done { .. } => {}
        }
    }

    /// Answers a read, now or once the entry `after` is applied, and all others that are known to
    /// be committed.
    fn read_once_applied(
        &mut self,
        after: u64,
        read: PendingRead,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) {
        let after = after.max(cx.backlog.last_index());
        if after <= cx.member.applied.index && turn.work.is_left() {
            self.answer_read(read, cx, turn);
        } else {
            self.wait_for_entry(after, read);
        }
    }

    /// Answers the reads whose entries are applied. If this replica no longer holds proposals,
    /// rejects those whose entries are not committed, because these may never be applied.
    pub(super) fn answer_applied_reads(&mut self, cx: &mut ReadContext<'_>, turn: &mut Turn<'_>) {
        while turn.work.is_left()
            && let Some(read) = self.pending.next_applied(cx.member.applied.index)
        {
            self.answer_read(read, cx, turn);
        }
        if !cx.member.group.holds_proposals() {
            self.reject_above(cx.member.group.commit_index(), turn);
        }
    }

    /// Answers a read, unless it must wait for decisions.
    fn answer_read(&mut self, pending: PendingRead, cx: &mut ReadContext<'_>, turn: &mut Turn<'_>) {
        if let Some(pending) = self.wait_for_decisions(pending, turn.now, cx) {
            self.answer_decided_read(pending, cx, turn);
        }
    }

    /// Returns the outcome of a read that waits for no decision, or the rows to fetch first.
    /// Returns `None` if the read starts again, because the latest state has a row that may have
    /// expired.
    #[inline(always)]
    fn evaluate(
        &mut self,
        PendingRead { origin, read, level, rows: fetched, .. }: &PendingRead,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<Option<Outcome>, Wanted> {
        if let Read::Many(items) = read {
            return Ok(Some(self.evaluate_many((*origin, items, level), cx, turn)));
        }
        let fetched = fetched.as_deref().unwrap_or(FetchedRows::EMPTY);
        self.evaluate_one((*origin, read, level), fetched, cx, turn)
    }

    /// Does that for a key or a span.
    fn evaluate_one(
        &mut self,
        (origin, read, level): (RequestOrigin, &Read, &Level),
        fetched: &FetchedRows,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<Option<Outcome>, Wanted> {
        let rows = cx.rows_at(match level {
            Level::AsOf(at_ts) => *at_ts,
            Level::Latest | Level::LatestAt(_) | Level::Locked(_) | Level::Leased(_) => {
                cx.latest_ts(turn.now)
            }
        });
        let outcome = match level {
            Level::Latest => cx.read_newest(read, &rows, fetched, turn.work),
            Level::AsOf(at_ts) => self.read_as_of(read, (*at_ts, &rows), fetched, turn.work, cx),
            Level::LatestAt(at_ts) => {
                let mut outcome = self.read_as_of(read, (*at_ts, &rows), fetched, turn.work, cx);
                if let Ok(Outcome::Value { basis, .. } | Outcome::Page { basis, .. }) = &mut outcome
                {
                    *basis = Basis::Latest;
                }
                outcome
            }
            Level::Locked(locked) => cx.read_locked_span(read, locked, &rows, fetched, turn.work),
            Level::Leased(promise) => cx.read_leased(read, *promise, &rows, fetched, turn),
        };
        if rows.passed_ts().is_some() && !matches!(level, Level::AsOf(_)) {
            // The clock may have failed while the read waited. The deadline could then be far away.
            if turn.hlc.commit_ts(turn.now.wall, Timestamp::ZERO).is_err() {
                return Ok(Some(Outcome::Rejected(Rejection::ClockUncertain)));
            }
            if !matches!(level, Level::Locked(_)) {
                cx.restart_read(origin, read, turn);
                return Ok(None);
            }
        }
        if cx.reads_poisoned_key((read, level), outcome.as_ref().ok()) {
            return Ok(Some(Outcome::Rejected(Rejection::Damaged)));
        }
        outcome.map(Some)
    }

    fn answer_decided_read(
        &mut self,
        pending: PendingRead,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) {
        match self.evaluate(&pending, cx, turn) {
            Ok(Some(Outcome::Rejected(Rejection::Collected)))
                if self.read_history(&pending, cx, turn) => {}
            Ok(Some(outcome)) => cx.reply_to_read(pending.origin, outcome, turn),
            Ok(None) => {}
            Err(wanted) => self.fetch_for_read(wanted, pending, cx, turn),
        }
    }

    /// Fetches rows for a read that needs them.
    fn fetch_for_read(
        &mut self,
        wanted: Wanted,
        pending: PendingRead,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) {
        if let Level::AsOf(at_ts) | Level::LatestAt(at_ts) = pending.level {
            // The versions must still be there when the rows are.
            self.protect(at_ts);
        }
        turn.metrics.cold_reads +=
            u64::from(pending.rows.as_ref().is_none_or(|rows| rows.is_empty()));
        turn.budget.warm_up.record_miss();
        match cx.member.applied.engine.fetch(wanted, true, turn.disk) {
            Started::Done(rows) => self.continue_read(pending, rows, cx, turn),
            Started::Pending(ticket) => {
                self.fetching.insert(ticket, pending);
            }
        }
    }

    /// Continues a read whose fetch has ended.
    pub(super) fn continue_read(
        &mut self,
        mut read: PendingRead,
        rows: Result<FetchedRows, Damaged>,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) {
        let fetched = read.rows.get_or_insert_default();
        match rows {
            Ok(rows) => fetched.append(rows),
            Err(damaged) => {
                cx.repair.begin_repair(damaged, &mut cx.member, turn);
                return turn.reject(read.origin, cx.member.rejection_for_damage());
            }
        }
        // A read of a key finds its row there.
        let is_kept = matches!(read.read, Read::Key(_))
            || turn.budget.memory_left_bytes > 0
            || cx.member.applied.engine.status().admits_scan && fetched.are_few();
        if is_kept {
            cx.member.applied.engine.keep(fetched);
        }
        self.answer_read(read, cx, turn);
    }

    /// Begins a read whose versions have left the memory. Returns false if the history does not
    /// have them either. All commits up to its timestamp must be applied that write what it reads.
    fn read_history(
        &mut self,
        &PendingRead { origin, ref read, ref level, .. }: &PendingRead,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) -> bool {
        let (Level::AsOf(at_ts) | Level::LatestAt(at_ts)) = *level else { return false };
        let is_latest = matches!(level, Level::LatestAt(_));
        let request =
            HistoryRequest { origin, at_ts, is_latest, is_of_writes: read.is_of_writes() };
        let query = match read {
            Read::Key(key) => Query::Key(key.clone(), at_ts),
            Read::Span(scan) => Query::Span((**scan).clone(), at_ts),
            // The client runs the program over the plain page.
            Read::Program(scan) => Query::Span(scan.scan.clone(), at_ts),
            Read::Many(_) => return false,
        };
        match cx.member.applied.engine.read_history(query, turn.disk, turn.work) {
            Some(Started::Done(answer)) => cx.answer_from_history(request, answer, turn),
            Some(Started::Pending(ticket)) => {
                self.of_history.insert(ticket, request);
            }
            None => return false,
        }
        turn.metrics.cold_reads += 1;
        true
    }

    /// Answers the read that has waited for the history.
    pub(super) fn history_was_read(
        &mut self,
        ticket: Ticket,
        answer: Result<Answer, Damaged>,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) {
        let request = self.of_history.remove(&ticket).expect("each ticket ends once");
        cx.answer_from_history(request, answer, turn);
    }
}
