//! The requests of clients outside the replicas: where they wait, and when their replies leave.
//!
//! ```text
//! inbox ── drain ── (throttle) ── early_reads ── dispatch ── (replica) ── commit_wait ── reply
//!                                                   └── forwarding ── (peer) ──┘
//! ```

mod coalescing;
mod commit_wait;
pub(crate) mod dispatch;
pub(crate) mod drain;
pub(crate) mod early_reads;
pub(crate) mod forwarding;
pub(crate) mod inbox;
mod large_responses;

use palisade_base::Planted;
use palisade_clock::{Interval, Now, Timestamp};
use palisade_replication::{Context, Peers};
use palisade_wire::{
    Operation, Outcome, PeerAddress, Protection, Rejection, Request, Response, Stage,
};

use crate::{
    TestFault,
    clock_health::ClockHealth,
    config::ShardConfig,
    metrics::Metrics,
    outbox::Outbox,
    protections::Protections,
    protocol::messages::{PeerBody, ResponsePiece},
    replicas::Replicas,
    turn::{RequestOrigin, Served, ShardEffects, Turn},
};
use commit_wait::CommitWait;
use drain::Drain;
use early_reads::EarlyReads;
use forwarding::{AfterPiece, Arrival, Forwarding};
use large_responses::LargeResponses;

/// The requests that wait for a timestamp or a peer, and the snapshots that clients hold.
#[derive(Debug)]
pub(crate) struct Requests {
    me: PeerAddress,
    forwarding: Forwarding,
    large_responses: LargeResponses,
    /// Reads at timestamps that have not passed yet.
    early_reads: EarlyReads,
    /// Replies that wait for a timestamp to pass.
    commit_wait: CommitWait,
    /// Timestamps whose versions are kept.
    protections: Protections,
    drain: Drain,
    planted: Planted<TestFault>,
}

impl Requests {
    /// Creates empty queues for the shard's start with the number `session`.
    pub(crate) fn new(config: &ShardConfig, session: u64) -> Self {
        let id_session = if config.planted.is(TestFault::ReuseForwardIds) { 0 } else { session };
        Self {
            me: config.at,
            forwarding: Forwarding::new(id_session, config.round_trip_us),
            large_responses: LargeResponses::default(),
            early_reads: EarlyReads::new(config.max_offset_us),
            protections: Protections::new(config.recent_us(), config.max_snapshot_age_us)
                // Only a node has a shape. The clients of an embedded database end with it.
                .with_earlier_readers(config.shape.is_some()),
            commit_wait: CommitWait::default(),
            drain: Drain::default(),
            planted: config.planted,
        }
    }

    /// Returns true if no request waits here.
    pub(crate) fn is_idle(&self) -> bool {
        self.commit_wait.is_empty() && self.early_reads.is_empty() && self.forwarding.is_empty()
    }

    /// Returns true if a replica may serve an operation at once. Queues a read whose timestamp has
    /// not passed.
    #[inline]
    pub(crate) fn pass(
        &mut self,
        origin: RequestOrigin,
        operation: &mut Operation,
        now: Now,
    ) -> Result<bool, Rejection> {
        if matches!(operation, Operation::Commit { .. } | Operation::CommitDistributed { .. }) {
            // The ceiling then becomes durable beside the entry, and not after it.
            self.commit_wait.want(Timestamp::from_physical_us(now.wall.latest_us));
        }
        if self.commit_wait.is_full() {
            return Err(Rejection::Overloaded);
        }
        let hasty = self.planted.is(TestFault::HastySnapshots);
        self.early_reads.pass(origin, operation, hasty, now)
    }

    /// Takes a queued read whose timestamp has passed.
    pub(crate) fn next_read(&mut self, now: Now) -> Option<(RequestOrigin, Operation)> {
        self.early_reads.next(now)
    }

    /// Returns the microseconds until a queued read is due.
    pub(crate) fn next_read_us(&self, now: Now) -> Option<u64> {
        self.early_reads.next_us(now)
    }

    /// Requests a ceiling that covers the queued reads.
    pub(crate) fn cover_reads(&mut self, now: Now) {
        self.commit_wait.want(self.early_reads.wanted_ts(now));
    }

    /// Holds back the reads and the replies above `ceiling_ts`.
    pub(crate) fn set_ceiling(&mut self, ceiling_ts: Timestamp, era: u128) {
        self.early_reads.ceiling_ts = ceiling_ts;
        self.commit_wait.set_ceiling(ceiling_ts, era);
    }

    pub(crate) fn ceiling_ts(&self) -> Timestamp {
        self.commit_wait.ceiling_ts()
    }

    /// Returns the highest timestamp that the ceiling must cover so far.
    pub(crate) fn wanted_ts(&self) -> Timestamp {
        self.commit_wait.wanted_ts()
    }

    /// Returns true if the ceiling allows a read at `ts`.
    pub(crate) fn is_covered(&self, ts: Timestamp) -> bool {
        self.commit_wait.is_covered(ts)
    }

    /// Protects the versions of a client's snapshot.
    pub(crate) fn keep_versions(
        &mut self,
        at_ts: Timestamp,
        now: Now,
    ) -> Result<Served, Rejection> {
        let latest_ts = Timestamp::from_physical_us(now.wall.latest_us);
        if !self.protections.protect(at_ts.min(latest_ts), now) {
            return Err(Rejection::Collected);
        }
        Ok(Served::Done(Outcome::Kept))
    }

    /// Protects the versions of many snapshots, or of a backup.
    pub(crate) fn keep_versions_of(&mut self, readers: Protection, now: Now) -> Served {
        self.protections.renew(readers, now);
        Served::Done(Outcome::Kept)
    }

    pub(crate) fn protections(&self) -> &Protections {
        &self.protections
    }

    /// Lends the protections to replicas, whose reads open snapshots.
    pub(crate) fn protections_mut(&mut self) -> &mut Protections {
        &mut self.protections
    }

    /// Passes a request on to the replica that serves it, if that is possible.
    pub(crate) fn forward(
        &mut self,
        origin: RequestOrigin,
        to: PeerAddress,
        operation: Operation,
        peers: &Peers,
        outbox: &mut Outbox,
        now: Now,
    ) -> Result<Served, Rejection> {
        let is_possible = to != self.me && peers.is_reachable(to);
        let range = operation.range().filter(|_| is_possible);
        let Some(range) = range else { return Err(Rejection::NotServing { hint: Some(to) }) };
        let session = (to, peers.session_of(to));
        let (operation, now_us) = ((range, operation), now.monotonic_us);
        let body = self.forwarding.forward(origin, session, operation, now_us);
        outbox.send(to, body.ok_or(Rejection::Overloaded)?);
        Ok(Served::Pending)
    }

    /// Registers a request that a peer in the given session has forwarded.
    pub(crate) fn receive_forwarded(
        &mut self,
        from: (PeerAddress, u64),
        request: &Request,
        now: Now,
    ) -> Arrival {
        self.forwarding.take(from, request, now.monotonic_us)
    }

    /// Replies to the client whose request was passed on to a peer.
    pub(crate) fn receive_response(
        &mut self,
        from: PeerAddress,
        response: Response,
        clock: &mut ClockHealth,
        turn: &mut Turn<'_>,
    ) {
        let Some(origin) = self.forwarding.answered(from, response.request_id) else { return };
        let mut outcome = response.outcome;
        // The reply would wait until then.
        if outcome.visible_ts().is_some_and(|ts| !turn.hlc.is_possible(ts, turn.now.wall)) {
            clock.rejections += 1;
            outcome = Outcome::Rejected(Rejection::Unknown);
        }
        turn.reply(origin, outcome);
    }

    /// Requests the next piece of a large response, or replies to its client after the last one.
    pub(crate) fn receive_piece(
        &mut self,
        from: PeerAddress,
        piece: &ResponsePiece,
        clock: &mut ClockHealth,
        outbox: &mut Outbox,
        turn: &mut Turn<'_>,
    ) {
        match self.forwarding.add_piece(from, piece, turn.now.monotonic_us) {
            Some(AfterPiece::Send(body)) => outbox.send(from, *body),
            Some(AfterPiece::Reply(response)) => self.receive_response(from, response, clock, turn),
            None => {}
        }
    }

    /// Returns the answer to a [`PeerBody::NextPiece`] for the request of a peer.
    pub(crate) fn next_piece(
        &mut self,
        request: (PeerAddress, u64),
        offset: u32,
        now: Now,
    ) -> PeerBody {
        self.large_responses.piece(request, offset, now.monotonic_us)
    }

    /// Ends the protections that were not renewed.
    /// Gives up the forwarded requests that will get no response, and repeats the others.
    pub(crate) fn tick(&mut self, outbox: &mut Outbox, turn: &mut Turn<'_>) {
        let (peers, now) = (turn.peers, turn.now);
        self.protections.expire(now);
        self.large_responses.expire(now.monotonic_us);
        let is_live = |(to, session)| peers.is_reachable(to) && peers.session_of(to) == session;
        let expired = self.forwarding.expire(now.monotonic_us, is_live);
        self.forwarding.repeats(now.monotonic_us).for_each(|(to, body)| outbox.send(to, body));
        let forgets = self.planted.is(TestFault::ForgetForwarded);
        let rejection = if forgets { Rejection::Overloaded } else { Rejection::Unknown };
        for origin in expired {
            turn.reject(origin, rejection);
        }
    }

    /// Leaves those replies in `effects` whose commit wait has ended. Returns the ones to forwarded
    /// requests as messages instead.
    pub(crate) fn release_replies(
        &mut self,
        effects: &mut ShardEffects,
        metrics: &mut Metrics,
        now: Now,
    ) -> Vec<(PeerAddress, PeerBody)> {
        if !self.planted.is(TestFault::NoCommitWait) {
            let now = self.commit_wait_now(now);
            self.commit_wait.pass(&mut effects.replies, metrics.stage(Stage::CommitWait), now);
            effects.wake_after_us = self.commit_wait.next_us(now);
        }
        let responses = self.forwarding.responses(&mut effects.replies);
        if responses.is_empty() {
            return Vec::new();
        }
        responses
            .into_iter()
            .map(|(to, it)| (to, self.large_responses.send(to, it, now.monotonic_us)))
            .collect()
    }

    /// Replaces the replies in their commit wait by rejections, so that their clients ask again.
    pub(crate) fn give_up_commit_waits(&mut self) {
        self.commit_wait.give_up_all();
    }

    /// Returns the time for the commit wait: `now`, unless `HalfCommitWait` is injected.
    fn commit_wait_now(&self, now: Now) -> Now {
        if !self.planted.is(TestFault::HalfCommitWait) {
            return now;
        }
        let wall = Interval { earliest_us: now.wall.reading_us(), ..now.wall };
        Now { wall, ..now }
    }

    /// Returns how far a planned stop has come.
    pub(crate) fn drain(&self) -> Drain {
        self.drain
    }

    /// Begins a planned stop. Returns false if it has begun already.
    pub(crate) fn start_drain(&mut self, now: Now) -> bool {
        self.drain.start(now)
    }

    /// Makes a planned stop reject requests once no replica hands over a leadership.
    pub(crate) fn watch_hand_over(&mut self, replicas: &Replicas, peers: &Peers, now: Now) {
        let cx = Context { now_us: now.monotonic_us, peers };
        self.drain.handed_over(|| replicas.values().any(|it| it.group.hands_over(cx)), now);
    }

    /// Completes a planned stop once no request waits, here or elsewhere in the shard. `appends` is
    /// the number of the shard's writes so far.
    pub(crate) fn finish_drain(
        &mut self,
        is_idle_elsewhere: impl FnOnce() -> bool,
        appends: u64,
        now: Now,
    ) {
        let mut drain = self.drain;
        drain.answered(|| self.is_idle() && is_idle_elsewhere(), appends, now);
        self.drain = drain;
    }
}
