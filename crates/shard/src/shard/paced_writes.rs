//! Passes writes through [`pacing`](crate::pacing), and serves those that it admits.

use palisade_clock::Now;
use palisade_wire::{Operation, RangeId, Rejection};

use super::Shard;
use crate::{
    pacing::{Paced, Verdict},
    range_messages::{PrepareRequest, RangeMessage, Vote},
    turn::{RequestOrigin, Served},
    work::WAITING_EIGHTHS,
};

impl Shard {
    /// Serves a client's request, at once or when it is admitted.
    pub(super) fn pace_request(
        &mut self,
        origin: RequestOrigin,
        operation: Operation,
        now: Now,
    ) -> Result<Served, Rejection> {
        if !self.log.room.accepts(&operation, self.log_reserve) {
            return Err(Rejection::LogFull);
        }
        match self.pacing.pass(Paced::Request(origin, operation), now) {
            None => Ok(Served::Pending),
            Some(Verdict::Admitted(Paced::Request(_, operation))) => {
                self.serve_paced(origin, operation, now)
            }
            Some(_) => Err(Rejection::LogFull),
        }
    }

    /// Passes a message of another range to the replica that sequences the writes of `range`.
    pub(super) fn pace_message(
        &mut self,
        (from, range): (RangeId, RangeId),
        message: RangeMessage,
        now: Now,
    ) {
        match message {
            // The coordinator repeats a part until it has a vote.
            RangeMessage::Prepare(request) if self.pacing.holds_part(range, request.txn) => {}
            RangeMessage::Prepare(request) if !self.replicas[&range].has_part(&request) => {
                let part = Paced::Part { coordinator: from, range, request };
                if let Some(verdict) = self.pacing.pass(part, now) {
                    self.carry_out(verdict, now);
                }
            }
            RangeMessage::Vote(vote) if self.pacing.hold_vote(range, from, vote) => {}
            message => self.deliver((from, range), message, now),
        }
    }

    /// Begins the next interval if it is due, and serves the writes that need wait no longer.
    pub(super) fn admit_waiting(&mut self, now: Now) {
        if self.pacing.is_interval_due(now) {
            self.pacing.begin_interval(self.allowances(), now);
            self.release_changes();
        }
        while self.work.is_below_eighths(WAITING_EIGHTHS)
            && let Some((verdict, held)) = self.pacing.next(now)
        {
            self.work.input(0);
            self.carry_out(verdict, now);
            let Some((range, votes)) = held else { continue };
            for (from, vote) in votes {
                self.deliver((from, range), RangeMessage::Vote(vote), now);
            }
        }
    }

    /// Serves or rejects a write. The room of the log may have shrunk while it waited.
    fn carry_out(&mut self, verdict: Verdict, now: Now) {
        let (room, reserve) = (self.log.room, self.log_reserve);
        match verdict {
            Verdict::Admitted(Paced::Request(origin, _)) if self.drain.rejects() => {
                self.answer(origin, Err(Rejection::Draining), now);
            }
            Verdict::Admitted(Paced::Request(origin, operation))
                if room.accepts(&operation, reserve) =>
            {
                let served = self.serve_paced(origin, operation, now);
                self.answer(origin, served, now);
            }
            Verdict::Admitted(Paced::Part { coordinator, range, request })
                if room.accepts_part(&request.part.commit, reserve) =>
            {
                self.deliver((coordinator, range), RangeMessage::Prepare(request), now);
            }
            Verdict::Admitted(write) | Verdict::Refused(write) => self.refuse(write, now),
        }
    }

    fn refuse(&mut self, write: Paced, now: Now) {
        match write {
            Paced::Request(origin, _) => self.answer(origin, Err(Rejection::LogFull), now),
            Paced::Part { coordinator, range, request } => {
                let PrepareRequest { txn, expires_ts, .. } = *request;
                let vote = RangeMessage::Vote(Vote::new(txn, expires_ts, Err(Rejection::LogFull)));
                self.with_replica(range, now, |_, turn| {
                    turn.send_to_range(range, coordinator, 0, vote);
                });
            }
        }
    }

    fn deliver(&mut self, (from, range): (RangeId, RangeId), message: RangeMessage, now: Now) {
        self.with_replica(range, now, |replica, turn| replica.receive_txn(from, message, turn));
    }
}
