//! Passes clients' requests to the replicas that they are for.

use palisade_clock::{Now, Timestamp};
use palisade_control::{Change, Decision, Reason, Topology};
use palisade_wire::{
    ClockProblem, CommitProtocol, Mode, Operation, Outcome, Participant, PeerAddress, RangeId,
    Rejection, Request, Response,
};

use super::{Shard, courier::is_reachable, lent};
use crate::{
    TestFault,
    forwarding::Arrival,
    turn::{ConnectionId, RequestOrigin, Served},
};

impl Shard {
    /// Starts a request of a client, which a turn first found at `since_us`.
    pub(super) fn client_request(
        &mut self,
        connection: ConnectionId,
        since_us: u64,
        request: Request,
        now: Now,
    ) {
        let Request { request_id, may_forward, is_restore, operation, .. } = request;
        let origin = RequestOrigin { connection, request_id, since_us, is_restore };
        let copy = may_forward.then(|| operation.clone());
        let mut served = self.serve(origin, operation, now);
        if let (Err(Rejection::NotServing { hint: Some(to) }), Some(operation)) = (&served, copy) {
            served = self.forward(origin, *to, operation, now);
        }
        self.answer(origin, served, now);
    }

    /// Passes a request on to the replica that serves it, if that is possible.
    fn forward(
        &mut self,
        origin: RequestOrigin,
        to: PeerAddress,
        operation: Operation,
        now: Now,
    ) -> Result<Served, Rejection> {
        let is_possible = to != self.config.at && is_reachable(&self.peers, to);
        let range = operation.range().filter(|_| is_possible);
        let Some(range) = range else { return Err(Rejection::NotServing { hint: Some(to) }) };
        let session = (to, self.peers.session_of(to));
        let (operation, now_us) = ((range, operation), now.monotonic_us);
        let body = self.forwarding.forward(origin, session, operation, now_us);
        self.hellos.push((to, body.ok_or(Rejection::Overloaded)?));
        Ok(Served::Pending)
    }

    /// Starts a request that a peer passes on.
    pub(super) fn receive_request(
        &mut self,
        from: (PeerAddress, u64),
        to_session: u64,
        request: Request,
        now: Now,
    ) {
        if to_session != self.admission.session() {
            return;
        }
        match self.forwarding.take(from, &request, now.monotonic_us) {
            Arrival::New(origin) => self.request(origin, request.operation, now),
            Arrival::Serving => {}
            Arrival::Late(origin) => self.answer(origin, Err(Rejection::Unknown), now),
        }
    }

    /// Replies to the client whose request was passed on to a peer.
    pub(super) fn receive_response(&mut self, from: PeerAddress, response: Response, now: Now) {
        let Some(origin) = self.forwarding.answered(from, response.request_id) else { return };
        let mut outcome = response.outcome;
        // The reply would wait until then.
        if outcome.visible_ts().is_some_and(|ts| !self.hlc.is_possible(ts, now.wall)) {
            self.clock.rejections += 1;
            outcome = Outcome::Rejected(Rejection::Unknown);
        }
        lent!(self, now).reply(origin, outcome);
    }

    /// Gives up the forwarded requests that will get no response, and repeats the others.
    pub(super) fn tick_forwarded(&mut self, now: Now) {
        let peers = &self.peers;
        let is_live = |(to, session)| is_reachable(peers, to) && peers.session_of(to) == session;
        let expired = self.forwarding.expire(now.monotonic_us, is_live);
        self.hellos.extend(self.forwarding.repeats(now.monotonic_us));
        let forgets = self.config.planted.is(TestFault::ForgetForwarded);
        let rejection = if forgets { Rejection::Overloaded } else { Rejection::Unknown };
        for origin in expired {
            self.answer(origin, Err(rejection), now);
        }
    }

    /// Starts a request, and replies at once if its outcome is known already.
    pub(super) fn request(&mut self, origin: RequestOrigin, operation: Operation, now: Now) {
        let served = self.serve(origin, operation, now);
        self.answer(origin, served, now);
    }

    pub(super) fn answer(
        &mut self,
        origin: RequestOrigin,
        served: Result<Served, Rejection>,
        now: Now,
    ) {
        let outcome = match served {
            Ok(Served::Pending) => return,
            Ok(Served::Done(outcome)) => outcome,
            Err(rejection) => Outcome::Rejected(rejection),
        };
        lent!(self, now).reply(origin, outcome);
    }

    fn serve(
        &mut self,
        origin: RequestOrigin,
        operation: Operation,
        now: Now,
    ) -> Result<Served, Rejection> {
        match operation {
            Operation::Status => {
                return Ok(Served::Done(Outcome::Status(self.status(now).to_bytes())));
            }
            Operation::Versions => return Ok(Served::Done(Outcome::Versions(self.versions()))),
            _ => {}
        }
        if self.drain.rejects() {
            return Err(Rejection::Draining);
        }
        operation.check()?;
        match operation {
            Operation::RangeMap => {
                let topology = Topology {
                    cluster_id: self.config.cluster_id,
                    nodes: self.config.nodes.clone(),
                    ranges: self.ranges.clone(),
                    now_ts: self.now_ts(now),
                };
                return Ok(Served::Done(Outcome::RangeMap(topology.to_bytes())));
            }
            Operation::Recover(request) => return self.recover(&request, now),
            Operation::KeepVersions { at_ts } => {
                let latest_ts = Timestamp::from_physical_us(now.wall.latest_us);
                if !self.protections.protect(at_ts.min(latest_ts), now) {
                    return Err(Rejection::Collected);
                }
                return Ok(Served::Done(Outcome::Kept));
            }
            _ if !self.admission.is_admitted() => {
                return Err(Rejection::NotServing { hint: None });
            }
            _ => {}
        }
        // The limits of this shard's log do not concern a commit that another replica orders.
        if let Operation::Commit { range, .. } | Operation::CommitDistributed { range, .. } =
            &operation
            && let Some(replica) = self.replicas.get(range)
            && !replica.group.orders_writes()
        {
            return Err(Rejection::NotServing { hint: replica.group.leader() });
        }
        self.pace_request(origin, operation, now)
    }

    /// Starts a request that the log has room for.
    pub(super) fn serve_paced(
        &mut self,
        origin: RequestOrigin,
        operation: Operation,
        now: Now,
    ) -> Result<Served, Rejection> {
        match self.clock.problem(now) {
            // The cause is a lack of peers, and no fault of a clock.
            Some(ClockProblem::Starting | ClockProblem::Isolated) => {
                return Err(Rejection::NotServing { hint: None });
            }
            Some(_) => return Err(Rejection::ClockUncertain),
            None => {}
        }
        if matches!(operation, Operation::Commit { .. } | Operation::CommitDistributed { .. }) {
            // The ceiling then becomes durable beside the entry, and not after it.
            self.commit_wait.want(Timestamp::from_physical_us(now.wall.latest_us));
        }
        if self.commit_wait.is_full() {
            return Err(Rejection::Overloaded);
        }
        let hasty = self.config.planted.is(TestFault::HastySnapshots);
        let Some(operation) = self.early_reads.pass(origin, operation, hasty, now)? else {
            return Ok(Served::Pending);
        };
        let is_read = matches!(operation, Operation::Get { .. } | Operation::Scan { .. });
        let served = match operation {
            Operation::Commit { range, request, claim } => {
                self.with_replica(range, now, |r, turn| r.commit(origin, request, claim, turn))
            }
            Operation::CommitDistributed { range, request, claim, participants, protocol } => {
                // A range that does not exist would never vote.
                let exists = |range| range != RangeId::CONTROL && self.ranges.get(range).is_some();
                if !participants.iter().all(|participant| exists(participant.range)) {
                    return Err(Rejection::WrongRange);
                }
                let protocol = self.protocol_for(&participants).unwrap_or(protocol);
                self.with_replica(range, now, |r, turn| {
                    r.commit_distributed(origin, request, claim, (participants, protocol), turn)
                })
            }
            Operation::Prepare { coordinator, txn, expires_ts, part } => {
                // A range that does not exist would never decide.
                let is_known = self.ranges.get(coordinator).is_some();
                if coordinator == RangeId::CONTROL || coordinator == part.range || !is_known {
                    return Err(Rejection::WrongRange);
                }
                self.with_replica(part.range, now, |replica, turn| {
                    replica.prepare_for_client(coordinator, (txn, expires_ts), part, turn)
                })
            }
            Operation::Get { range, key, kind } => {
                self.with_replica(range, now, |r, turn| r.get(origin, &key, kind, turn))
            }
            Operation::Scan { scan, kind } => {
                self.with_replica(scan.range, now, |r, turn| r.scan(origin, scan, kind, turn))
            }
            Operation::Rollback { range, claim } => {
                self.with_replica(range, now, |r, turn| r.rollback(claim, turn))
            }
            Operation::KeepLocks { range, claim } => {
                self.with_replica(range, now, |r, turn| r.keep_locks(claim, turn))
            }
            Operation::Control(change) => {
                let change = Change::from_bytes(&change).map_err(|_| Rejection::InvalidChange)?;
                if !change.is_for_administrators() {
                    return Err(Rejection::InvalidChange);
                }
                if let Change::AddNode { location, .. } = &change {
                    if !self.may_add_nodes() {
                        return Err(Rejection::NotConfigured);
                    }
                    if self.versions().cluster < location.oldest_version() {
                        return Err(Rejection::InvalidChange);
                    }
                }
                let proposed_us = self.clock.wall_us(now);
                let decision = Decision { change, reason: Reason::Requested, proposed_us };
                self.with_replica(RangeId::CONTROL, now, |r, turn| {
                    r.propose(origin, decision.to_bytes(), turn)
                })
            }
            Operation::Transfer { range, to } => {
                self.with_replica(range, now, |replica, turn| replica.transfer(to, turn))
            }
            Operation::MarkRestore { range, mark } => {
                self.with_replica(range, now, |r, turn| r.mark_restore(origin, mark, turn))
            }
            Operation::Finalize => Some(self.finalize()),
            Operation::RangeMap
            | Operation::Status
            | Operation::Versions
            | Operation::Recover(_)
            | Operation::KeepVersions { .. } => {
                unreachable!("they were answered above")
            }
        };
        self.metrics.reads += u64::from(is_read && matches!(served, Some(Ok(_))));
        served.unwrap_or(Err(Rejection::NotHere))
    }

    /// Returns true if a node may be added. If the cluster began with this one alone, its
    /// configuration must name another: see `admission`.
    fn may_add_nodes(&self) -> bool {
        let control = self.replicas.get(&RangeId::CONTROL);
        let leads = control.is_some_and(|control| control.group.orders_writes());
        let names_others = self.config.nodes.iter().any(|known| known.node != self.config.at.node);
        !leads || names_others || self.admission.has_registrars()
    }

    /// Returns the protocol of a commit if only one is sensible. Where a transaction has only read,
    /// a leader votes without an entry in the classic protocol, so there is nothing to replicate in
    /// parallel. The head of a chain needs one.
    fn protocol_for(&self, participants: &[Participant]) -> Option<CommitProtocol> {
        let is_raft = |range| self.ranges.get(range).is_some_and(|known| known.mode == Mode::Raft);
        let mut parts = participants.iter();
        let have_read = parts.all(|part| part.commit.is_empty() && is_raft(part.range));
        have_read.then_some(CommitProtocol::Classic)
    }

    /// Returns the clock's reading for a client's start, or `None` while it is too uncertain.
    fn now_ts(&self, now: Now) -> Option<Timestamp> {
        let is_sure = !self.is_fenced(now);
        is_sure.then(|| Timestamp::from_physical_us(now.wall.reading_us()))
    }
}
