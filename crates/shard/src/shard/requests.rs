//! The order in which a request passes the owners of a shard.

use std::mem;

use palisade_access::Identity;
use palisade_clock::Now;
use palisade_control::{ControlCommand, Decision, Reason, RecoveryRequest, RecoveryStep};
use palisade_map::RangeDescriptor;
use palisade_txn::{PrepareRequest, TxnMessage, Vote};
use palisade_wire::{
    Generation, LockWait, MAX_LOCK_WAITS, Operation, Outcome, PeerAddress, RangeId, Rejection,
    Request,
};

use super::{Parts, Shard};
use crate::{
    cluster::controller::check_change,
    protocol::range_messages::RangeMessage,
    requests::{
        dispatch::{check_sequencer, dispatch},
        forwarding::Arrival,
    },
    throttle::pacing::{Paced, Verdict},
    turn::{ConnectionId, RequestOrigin, Served},
    work::WAITING_EIGHTHS,
};

impl Shard {
    /// Starts a request of a client, which a turn first found at `since_us`.
    pub(super) fn client_request(
        &mut self,
        connection: ConnectionId,
        since_us: u64,
        request: &mut Request,
        now: Now,
    ) {
        request.adapt_to(self.versions().cluster);
        let origin = RequestOrigin::of(request, connection, since_us);
        let Request { may_forward, ref mut operation, .. } = *request;
        let copy = may_forward.then(|| Box::new(operation.clone()));
        let mut served = self.serve(origin, operation, now);
        if let (Err(Rejection::NotServing { hint: Some(to) }), Some(operation)) = (&served, copy) {
            let Self { requests, cluster, outbox, .. } = self;
            served = requests.forward(origin, *to, *operation, cluster.peers(), outbox, now);
        }
        self.answer(origin, served, now);
    }

    /// Starts a request that a peer passes on.
    pub(super) fn receive_request(
        &mut self,
        from: (PeerAddress, u64),
        to_session: u64,
        mut request: Request,
        now: Now,
    ) {
        if to_session != self.cluster.registration().session() {
            return;
        }
        // The peer may not have known the version yet.
        request.adapt_to(self.versions().cluster);
        match self.requests.receive_forwarded(from, &request, now) {
            Arrival::New(origin) => self.request(origin, request.operation, now),
            Arrival::Serving => {}
            Arrival::Late(origin) => self.answer(origin, Err(Rejection::Unknown), now),
        }
    }

    /// Serves the reads and writes whose wait has ended, as far as the turn's work allows.
    pub(super) fn serve_waiting(&mut self, now: Now) {
        while self.work.is_below_eighths(WAITING_EIGHTHS)
            && let Some((origin, operation)) = self.requests.next_read(now)
        {
            self.work.input(0);
            self.request(origin, operation, now);
        }
        self.requests.cover_reads(now);
        self.throttle.begin_interval(&mut self.installs, &mut self.replicas, &self.disk, now);
        while self.work.is_below_eighths(WAITING_EIGHTHS)
            && let Some((verdict, held)) = self.throttle.next_write(now)
        {
            self.work.input(0);
            self.carry_out(verdict, now);
            let Some((range, votes)) = held else { continue };
            for (from, vote) in votes {
                self.deliver((from, range), TxnMessage::Vote(vote), now);
            }
        }
    }

    /// Serves the reads that the replicas have handed back.
    pub(super) fn serve_restarted_reads(&mut self, now: Now) {
        for (origin, operation) in mem::take(&mut self.effects.restarted_reads) {
            self.work.input(0);
            self.request(origin, operation, now);
        }
    }

    /// Serves or rejects a write that has passed the throttle.
    pub(super) fn carry_out(&mut self, verdict: Verdict, now: Now) {
        if let Verdict::Admitted(Paced::Request(origin, _)) = verdict
            && self.requests.drain().rejects()
        {
            return self.answer(origin, Err(Rejection::Draining), now);
        }
        match self.throttle.recheck(verdict) {
            Verdict::Admitted(Paced::Request(origin, mut operation)) => {
                let served = self.serve_paced(origin, &mut operation, now);
                self.answer(origin, served, now);
            }
            Verdict::Admitted(Paced::Part { coordinator, range, request }) => {
                self.deliver((coordinator, range), TxnMessage::Prepare(request), now);
            }
            Verdict::Refused(write) => self.refuse(write, now),
        }
    }

    fn refuse(&mut self, write: Paced, now: Now) {
        match write {
            Paced::Request(origin, _) => self.answer(origin, Err(Rejection::LogFull), now),
            Paced::Part { coordinator, range, request } => {
                let PrepareRequest { txn, expires_ts, .. } = *request;
                let vote = RangeMessage::Txn(TxnMessage::Vote(Vote::new(
                    txn,
                    expires_ts,
                    Err(Rejection::LogFull),
                )));
                self.with_replica(range, now, |_, turn| {
                    turn.send_to_range(range, coordinator, 0, vote);
                });
            }
        }
    }

    /// Starts a request, and replies at once if its outcome is known already.
    fn request(&mut self, origin: RequestOrigin, mut operation: Operation, now: Now) {
        let served = self.serve(origin, &mut operation, now);
        self.answer(origin, served, now);
    }

    #[inline]
    fn answer(&mut self, origin: RequestOrigin, served: Result<Served, Rejection>, now: Now) {
        if !matches!(served, Ok(Served::Pending)) {
            self.lend(now).0.answer(origin, served);
        }
    }

    /// Starts a request. May leave a placeholder in `operation`, which is costly to move.
    fn serve(
        &mut self,
        origin: RequestOrigin,
        operation: &mut Operation,
        now: Now,
    ) -> Result<Served, Rejection> {
        match operation {
            Operation::Status => {
                return Ok(Served::Done(Outcome::Status(self.status(now).to_bytes())));
            }
            Operation::Versions => return Ok(Served::Done(Outcome::Versions(self.versions()))),
            Operation::LockWaits => {
                let waits = self.replicas.values().flat_map(|it| it.lock_waits(now.monotonic_us));
                let waits = waits.take(MAX_LOCK_WAITS).map(LockWait::with_pseudonyms).collect();
                return Ok(Served::Done(Outcome::LockWaits(waits)));
            }
            // A driver that serves SQL answers this itself.
            Operation::SqlSessions(request) => {
                return Ok(Served::Done(Outcome::SqlSessions(request.reply_without_sessions())));
            }
            // A driver that has logins answers this itself.
            Operation::Identity => {
                return Ok(Served::Done(Outcome::Identity(Identity::open().to_bytes())));
            }
            _ => {}
        }
        if self.requests.drain().rejects() {
            return Err(Rejection::Draining);
        }
        operation.check()?;
        match *operation {
            Operation::RangeMap => return Ok(Served::Done(self.topology(now))),
            Operation::MapPart(query) => return Ok(Served::Done(self.topology_part(query, now))),
            Operation::Recover(ref request) => return self.recover(request, now),
            Operation::KeepVersions { at_ts } => return self.requests.keep_versions(at_ts, now),
            Operation::Protect(readers) => return Ok(self.requests.keep_versions_of(readers, now)),
            _ if !self.cluster.is_admitted() => {
                return Err(Rejection::NotServing { hint: None });
            }
            Operation::Compact { ticket } => {
                return self.maintenance.space_mut().request(origin, ticket);
            }
            _ => {}
        }
        // First, so that no older program is sent a request that it can't decode.
        operation.check_for(self.versions().cluster)?;
        check_sequencer(operation, &self.replicas)?;
        if !self.throttle.pass_request(origin, operation, now)? {
            return Ok(Served::Pending);
        }
        self.serve_paced(origin, operation, now)
    }

    /// Starts a request that the log has room for.
    fn serve_paced(
        &mut self,
        origin: RequestOrigin,
        operation: &mut Operation,
        now: Now,
    ) -> Result<Served, Rejection> {
        self.clock.check(now)?;
        if !self.requests.pass(origin, operation, now)? {
            return Ok(Served::Pending);
        }
        match operation {
            Operation::Policy(request) => self.serve_policy(origin, request, now),
            Operation::Finalize => self.cluster.finalize(&self.replicas),
            Operation::Control(change) => self.propose_change(origin, change, now),
            _ => {
                let request = self.meter.begin_request(operation, &self.work);
                let (mut turn, Parts { cluster, replicas, .. }) = self.lend(now);
                let served = dispatch(origin, operation, cluster.ranges(), replicas, &mut turn)?;
                self.meter.count_request(request, origin.connection.client_node(), &self.work);
                Ok(served)
            }
        }
    }

    /// Proposes an administrator's change of the range map.
    fn propose_change(
        &mut self,
        origin: RequestOrigin,
        change: &[u8],
        now: Now,
    ) -> Result<Served, Rejection> {
        let change = check_change(change, &self.config, &self.cluster, &self.replicas)?;
        self.controller.record_request(&change, now.monotonic_us);
        let proposed_us = self.clock.wall_us(now);
        let decision = Decision { change, reason: Reason::Requested, proposed_us };
        self.propose_command(origin, &ControlCommand::Decide(decision), now)
    }

    /// Proposes a command in range 0.
    pub(super) fn propose_command(
        &mut self,
        origin: RequestOrigin,
        command: &ControlCommand,
        now: Now,
    ) -> Result<Served, Rejection> {
        let served = self.with_replica(RangeId::CONTROL, now, |control, turn| {
            control.propose(origin, command.to_bytes(), turn)
        });
        served.unwrap_or(Err(Rejection::NotHere))
    }

    /// Carries out a request of a recovery once it is complete, and answers it with an inventory.
    fn recover(&mut self, payload: &[u8], now: Now) -> Result<Served, Rejection> {
        let request = match self.cluster.responder_mut().receive(payload)? {
            RecoveryStep::Reply(outcome) => return Ok(Served::Done(outcome)),
            RecoveryStep::CarryOut(request) => request,
        };
        match self.cluster.check_recovery(&request)? {
            RecoveryRequest::Inventory => {}
            RecoveryRequest::Halt { first_term, lost, empty } => {
                self.cluster.fence(lost, &mut self.config, &mut self.effects)?;
                self.halt(Generation::of(first_term), &empty, now)?;
            }
            RecoveryRequest::Resume { map, policy } => {
                let (mut turn, Parts { cluster, controller, replicas, clock, .. }) = self.lend(now);
                let commands =
                    cluster.resume((&map, &policy), clock.wall_us(now), replicas, &mut turn)?;
                controller.recover(commands, replicas, &turn);
            }
        }
        let inventory = self.cluster.inventory(&self.replicas);
        Ok(Served::Done(self.cluster.responder_mut().respond(&inventory)))
    }

    /// Halts all replicas below the generation `first`, and creates those of `empty`.
    fn halt(
        &mut self,
        first: Generation,
        empty: &[RangeDescriptor],
        now: Now,
    ) -> Result<(), Rejection> {
        let present = self.replicas.values().map(|replica| &replica.descriptor);
        for known in present.chain(empty).cloned().collect::<Vec<_>>() {
            let range = known.range;
            let halted = known.halted(first).ok_or(Rejection::InvalidChange)?;
            if !self.replicas.contains(range) {
                self.add_replica(&halted, now);
                self.with_replica(range, now, |replica, _| replica.descriptor = known);
            }
            self.with_replica(range, now, |replica, turn| replica.halt(&halted, turn));
        }
        Ok(())
    }
}
