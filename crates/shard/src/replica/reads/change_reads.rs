//! Begins and ends the waits of watches: see `change_waits`.

use palisade_clock::Timestamp;
use palisade_storage::{NextWrite, span_of};
use palisade_wire::{Operation, Outcome, ReadKind, Rejection, ScanRequest};

use super::{Reads, answers::ReadContext, change_waits::ChangeWait, pending::Read};
use crate::{
    TestFault,
    turn::{RequestOrigin, Served, Turn, settled_ts},
};

/// Holds that one tick ends, at most.
const ENDED_HOLDS: usize = 1024;

/// The answer to a read that can't wait. Its watch then reads at the present.
const NOT_HELD: Result<Served, Rejection> = Ok(Served::Done(Outcome::Kept));

impl Reads {
    /// Starts a read of [`ReadKind::NextChange`], whose scan begins in this range.
    pub(crate) fn read_next_change(
        &mut self,
        origin: RequestOrigin,
        scan: ScanRequest,
        max_hold_us: u64,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        if !cx.member.group.orders_writes() {
            // A follower learns late that an entry is committed.
            return Err(Rejection::NotServing { hint: cx.member.group.leader() });
        }
        let ends_here = match (&scan.end, &cx.member.descriptor.end) {
            (Some(end), Some(of_range)) => **end <= **of_range,
            (_, of_range) => of_range.is_none(),
        };
        // A shard that has forwarded a request gives it up after a short time.
        let may_wait = ends_here && !origin.connection.is_peer() && !self.changes.is_full();
        let Some(after_ts) = scan.after_ts.filter(|_| may_wait) else { return NOT_HELD };
        // The protection of the watch's versions must outlast the hold.
        let max_hold_us = max_hold_us.min(cx.member.config.max_snapshot_age_us / 2);
        let due_ts = self.changes.due_ts(after_ts.min(passed_ts(turn)), max_hold_us);
        self.read_or_wait(ChangeWait { origin, scan, after_ts, due_ts }, cx, turn)
    }

    /// Reads the changes if there may be some, and waits otherwise.
    fn read_or_wait(
        &mut self,
        wait: ChangeWait,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let (engine, span) = (&mut cx.member.applied.engine, span_of(&wait.scan));
        match engine.follow(&span, wait.after_ts, turn.now.monotonic_us, turn.work) {
            Some(NextWrite::At(write_ts) | NextWrite::UnknownUpTo(write_ts)) => {
                // A later timestamp than both would lengthen the commit wait of the answer.
                let at_ts = write_ts.max(settled_ts(turn.now, turn.ceiling_ts));
                self.read_changes(wait, at_ts.min(self.safe_ts(cx.member.applied)), cx, turn)
            }
            Some(NextWrite::None) if wait.due_ts > passed_ts(turn) => {
                self.changes.add(wait, engine);
                Ok(Served::Pending)
            }
            Some(NextWrite::None) | None => NOT_HELD,
        }
    }

    /// Reads the changes up to a timestamp that is safe.
    fn read_changes(
        &mut self,
        ChangeWait { origin, scan, .. }: ChangeWait,
        at_ts: Timestamp,
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.read_at_timestamp(origin, Read::Span(Box::new(scan)), ReadKind::AsOf(at_ts), cx, turn)
    }

    /// Answers the reads whose spans were written, as far as the turn's work allows. Answers all
    /// if this replica no longer sequences the writes.
    pub(crate) fn answer_change_waits(&mut self, cx: &mut ReadContext<'_>, turn: &mut Turn<'_>) {
        if !self.changes.is_empty() && !cx.member.group.orders_writes() {
            self.hand_over_change_waits(cx, turn);
        }
        while turn.work.is_left()
            && let Some(mut wait) = self.changes.next_woken(&mut cx.member.applied.engine)
        {
            let origin = wait.resume(turn);
            let served = self.read_or_wait(wait, cx, turn);
            turn.answer(origin, served);
        }
    }

    /// Ends all waits, because another replica or range continues. Each watch first advances as
    /// far as this replica knows, so that the next one need not examine the writes of its hold.
    pub(crate) fn hand_over_change_waits(&mut self, cx: &mut ReadContext<'_>, turn: &mut Turn<'_>) {
        let mut known_ts = cx.member.applied.settled_ts().unwrap_or_default();
        let is_planted = cx.member.config.planted.is(TestFault::HandOverAtPresent);
        if is_planted {
            known_ts = settled_ts(turn.now, turn.ceiling_ts);
            self.safe_time.answered(0, known_ts);
            self.safe_time.applied(0);
        }
        let elsewhere = Rejection::NotServing { hint: cx.member.group.leader() };
        while let Some(mut wait) =
            self.changes.next_due(Timestamp::MAX, &mut cx.member.applied.engine)
        {
            let origin = wait.resume(turn);
            let served = match wait.after_ts < known_ts {
                true => self.read_changes(wait, known_ts, cx, turn),
                false => Err(elsewhere),
            };
            turn.answer(origin, served);
        }
    }

    /// Returns true if the hold of a read has ended.
    pub(crate) fn has_ended_holds(&self, turn: &Turn<'_>) -> bool {
        self.changes.is_any_due(passed_ts(turn))
    }

    /// Turns the reads whose holds have ended into reads at the present, which the shard starts.
    pub(crate) fn end_holds(&mut self, cx: &mut ReadContext<'_>, turn: &mut Turn<'_>) {
        let (engine, now_ts) = (&mut cx.member.applied.engine, passed_ts(turn));
        while turn.effects.restarted_reads.len() < ENDED_HOLDS
            && let Some(mut wait) = self.changes.next_due(now_ts, engine)
        {
            let origin = wait.resume(turn);
            let read = Operation::Scan { scan: wait.scan, kind: ReadKind::AsOf(now_ts) };
            turn.effects.restarted_reads.push((origin, read));
        }
    }
}

/// Returns the last timestamp that has certainly passed.
fn passed_ts(turn: &Turn<'_>) -> Timestamp {
    settled_ts(turn.now, Timestamp::MAX)
}
