//! Reads at a timestamp, without locks.
//!
//! The problem: once the state at a timestamp has been read, it must not change, at any replica.
//! The newest applied versions up to the timestamp are not enough: commits with lower timestamps
//! may be pending.
//!
//! Commits have increasing timestamps in log order. So every replica knows the state up to the
//! timestamp of the last commit that it has applied: its safe time (Spanner, OSDI'12 §4.1.3).
//!
//! Above its safe time, a replica needs the one that sequences the writes. Once a timestamp has
//! passed, no commit is proposed below it, because a commit's timestamp is not below true time (see
//! `commit_wait`). So that replica confirms that it leads, waits until all entries that it has
//! proposed are applied, and reads.
//!
//! A follower asks that replica for an index and a timestamp: with the entries up to the index
//! applied, the state up to the timestamp is complete. This stays true after a change of
//! leadership, because entries that replace those were proposed after the timestamp had passed. So
//! the answer raises the follower's safe time permanently. An idle range sends nothing.
//! (CockroachDB's RFC 20191108 instead closes timestamps ahead of time with every entry.)
//!
//! A read protects the versions that it saw from garbage collection for a while: see `protections`.

use palisade_base::Work;
use palisade_clock::{Now, Timestamp};
use palisade_replication::InvalidMessage;
use palisade_storage::{FetchedRows, Wanted};
use palisade_wire::{Outcome, PeerAddress, ReadKind, Rejection};

use super::{
    Reads,
    answers::ReadContext,
    pending::{Barrier, Confirmation, Level, PendingRead, Read},
};
use crate::{
    TestFault,
    protocol::messages::SafeTimeMessage,
    state::RowsAt,
    turn::{RequestOrigin, Served, Turn, settled_ts},
};

/// Maximum age of a stale read that needs the leader's answer, beyond the clock's error.
const ASKED_STALENESS_US: u64 = 500_000;

impl Reads {
    /// Starts a read at a timestamp that has passed.
    pub(crate) fn read_at_timestamp(
        &mut self,
        origin: RequestOrigin,
        read: Read,
        kind: ReadKind,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let now = turn.now;
        let at_ts = self.timestamp_of(kind, cx, turn);
        if at_ts <= self.safe_ts(cx.member.applied) {
            self.check_room(cx.fetches)?;
            cx.check_restored(origin, Some(at_ts), turn)?;
            let pending = PendingRead::new(origin, read, Level::AsOf(at_ts));
            let Some(pending) = self.wait_for_decisions(pending, now, cx) else {
                return Ok(Served::Pending);
            };
            return match self.evaluate(&pending, cx, turn) {
                Ok(Some(Outcome::Rejected(Rejection::Collected)))
                    if self.read_history(&pending, cx, turn) =>
                {
                    Ok(Served::Pending)
                }
                Ok(Some(Outcome::Rejected(rejection))) => Err(rejection),
                Ok(outcome) => Ok(outcome.map_or(Served::Pending, Served::Done)),
                Err(wanted) => {
                    self.fetch_for_read(wanted, pending, cx, turn);
                    Ok(Served::Pending)
                }
            };
        }
        self.check_room(cx.fetches)?;
        // Protect the versions now, not only when the read is answered.
        self.protect(at_ts);
        let read = PendingRead::new(origin, read, Level::AsOf(at_ts));
        if cx.member.group.orders_writes() {
            let hasty = cx.member.config.planted.is(TestFault::HastySnapshots);
            let after = if hasty { 0 } else { cx.member.group.last_index() };
            return self.confirm(Confirmation::Read { after, read }, cx.member.group);
        }
        if cx.member.group.leader().is_none() {
            return Err(Rejection::NotServing { hint: None });
        }
        self.pending.wait(Barrier::Safe(at_ts), read, now.monotonic_us + cx.follower_wait_us());
        if !self.safe_time.is_asked() {
            self.ask_for_safe_time(now, cx);
        }
        Ok(Served::Pending)
    }

    /// Returns the timestamp that a read is served at.
    fn timestamp_of(&self, kind: ReadKind, cx: &ReadContext<'_>, turn: &Turn<'_>) -> Timestamp {
        match kind {
            ReadKind::AsOf(at_ts) => at_ts,
            ReadKind::Stale { max_us, at_least } => {
                let at_least =
                    at_least.max(cx.member.applied.state.restored_ts().unwrap_or_default());
                let latest_ts = Timestamp::from_physical_us(turn.now.wall.latest_us);
                let settled_ts = settled_ts(turn.now, turn.ceiling_ts);
                // An applied commit's timestamp may not have passed yet.
                let known_ts = self.safe_ts(cx.member.applied).min(settled_ts);
                if known_ts >= latest_ts.saturating_sub_us(max_us).max(at_least) {
                    return known_ts;
                }
                // The leader must be asked anyway. A later timestamp is more likely to be still
                // readable in the other ranges of a snapshot.
                let asked_ts = latest_ts.saturating_sub_us(max_us.min(ASKED_STALENESS_US));
                asked_ts.min(settled_ts).max(at_least)
            }
            ReadKind::Latest
            | ReadKind::LatestOfKey
            | ReadKind::Leased
            | ReadKind::RecallableLease { .. }
            | ReadKind::Snapshot
            | ReadKind::NextChange { .. }
            | ReadKind::Locking(_) => unreachable!("{kind:?} has no timestamp yet"),
        }
    }

    fn ask_for_safe_time(&mut self, now: Now, cx: &mut ReadContext<'_>) {
        if let Some(leader) = cx.member.group.leader() {
            self.safe_time.asked(now.monotonic_us);
            cx.member.send_safe_time(leader, SafeTimeMessage::Ask);
        }
    }

    /// Handles a follower's request for the safe time, or the leader's answer.
    pub(crate) fn exchange_safe_time(
        &mut self,
        from: PeerAddress,
        message: SafeTimeMessage,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) {
        match message {
            SafeTimeMessage::Ask => {
                // Send nothing if this replica can't answer: the follower's reads have a deadline.
                if self.check_room(cx.fetches).is_ok() && cx.member.group.orders_writes() {
                    // The follower rejects a `closed_ts` above the hybrid timestamp of the answer.
                    // That clock ignores uncertain readings, so it may lag behind the wall clock.
                    let closed_ts =
                        settled_ts(turn.now, turn.ceiling_ts).min(turn.hlc.tick(turn.now.wall));
                    let index = cx.member.group.last_index();
                    cx.member.group.send_deferred();
                    let answer = Confirmation::SafeTime { to: from, index, closed_ts };
                    let _ = self.confirm(answer, cx.member.group);
                }
            }
            // It had passed when the leader sent the answer, and the answer has raised this clock.
            SafeTimeMessage::Answer { closed_ts, .. } if closed_ts > turn.hlc.last() => {
                let reason = "a safe time in the future";
                turn.invalid(
                    cx.member.descriptor.range,
                    InvalidMessage { from: Some(from), reason },
                );
            }
            SafeTimeMessage::Answer { index, closed_ts } => {
                let is_eager = cx.member.config.planted.is(TestFault::EagerSafeTime);
                self.safe_time.answered(if is_eager { 0 } else { index }, closed_ts);
            }
        }
    }

    /// Redirects reads that waited too long to the leader, and asks it again if its answer is late.
    pub(crate) fn tick_timestamp_reads(&mut self, cx: &mut ReadContext<'_>, turn: &mut Turn<'_>) {
        let now = turn.now;
        let hint = cx.member.group.leader();
        for PendingRead { origin, .. } in self.pending.expire(now.monotonic_us) {
            turn.reject(origin, Rejection::NotServing { hint });
        }
        if !self.pending.wait_for_safe_time() {
            self.safe_time.forget_question();
        } else if self.safe_time.is_question_due(now.monotonic_us, cx.member.config.round_trip_us) {
            self.ask_for_safe_time(now, cx);
        }
    }

    /// Answers reads at a follower whose timestamp has become safe.
    pub(crate) fn answer_safe_reads(&mut self, cx: &mut ReadContext<'_>, turn: &mut Turn<'_>) {
        let has_learned = self.safe_time.applied(cx.member.applied.index);
        let safe_ts = self.safe_ts(cx.member.applied);
        while turn.work.is_left()
            && let Some(read) = self.pending.next_safe(safe_ts)
        {
            self.answer_read(read, cx, turn);
        }
        // This answer predates the remaining reads, so ask again.
        if has_learned && self.pending.wait_for_safe_time() && !self.safe_time.is_asked() {
            self.ask_for_safe_time(turn.now, cx);
        }
    }

    pub(super) fn read_as_of(
        &mut self,
        read: &Read,
        (at_ts, rows): (Timestamp, &RowsAt),
        fetched: &FetchedRows,
        work: &mut Work,
        cx: &ReadContext<'_>,
    ) -> Result<Outcome, Wanted> {
        let outcome = cx.read_rows(read, (Some(at_ts), rows), fetched, work)?;
        if !matches!(outcome, Outcome::Rejected(_)) {
            self.protect(at_ts);
        }
        Ok(outcome)
    }

    pub(super) fn protect(&mut self, at_ts: Timestamp) {
        self.read_ts = Some(self.read_ts.map_or(at_ts, |lowest_ts| lowest_ts.min(at_ts)));
    }
}
