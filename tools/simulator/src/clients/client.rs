//! A client: the router of production, and the connections that the simulated network gives it.

use std::{collections::BTreeMap, fmt, mem, ops::Range};

use palisade_map::{NodeAddress, RangeMap, Topology};
use palisade_router::{Chunking, Router, RouterConfig, RouterEffect, RouterInput};
use palisade_shard::ConnectionId;
use palisade_wire::{
    NodeId, Operation, Outcome, PeerAddress, RangeId, Request, Response, SessionId,
};

use crate::{clock::timestamp, parameters::Parameters};

/// How far the clock of a client's machine may be wrong.
const MAX_CLOCK_ERROR_US: u64 = 20_000_000;

/// How many commits a client keeps, to repeat them once they are answered.
const SENT_KEPT: usize = 64;

/// A commit that was sent.
#[derive(Clone, Debug)]
pub(super) struct Sent {
    /// The range that it is sent to.
    pub(super) range: RangeId,
    pub(super) operation: Operation,
    /// True if it ends a transaction with locks and writes. Once committed, no copy of it may be
    /// called aborted.
    pub(super) stays_committed: bool,
}

pub(super) struct Client {
    router: Router,
    /// The open connections.
    pub(super) connections: BTreeMap<PeerAddress, ConnectionId>,
    /// Commits by the id of their request: the latest ones without an answer.
    sent: BTreeMap<u64, Sent>,
    /// Requests that went to another shard than the router chose: that shard, by their ids.
    strayed: BTreeMap<u64, PeerAddress>,
    /// Sends most requests to one fixed replica of a range, even if another leads. Such a client is
    /// the first to see a stale replica.
    stubborn_at: Option<usize>,
    /// False if all requests go where the router sends them.
    pub(super) strays: bool,
    /// When the client was suspended with its clock, in true time, and until when.
    suspended_us: (u64, u64),
    /// By how much earlier suspensions have put its clock back.
    lost_us: u64,
    /// During this time, it reaches no node.
    pub(super) cut_off_us: Range<u64>,
}

impl Client {
    pub(super) fn new(
        parameters: &Parameters,
        ranges: &RangeMap,
        random: &mut fastrand::Rng,
    ) -> Self {
        let client = |node| vec![([127, 0, 0, 1], 1).into(); parameters.shards_of(node).into()];
        let node = |node| NodeAddress { node: NodeId(node), client: client(NodeId(node)) };
        let nodes = (0..parameters.nodes).map(node).collect();
        let topology = Topology { cluster_id: 1, nodes, ranges: ranges.clone(), now_ts: None };
        let error_us = random.u64(0..2 * MAX_CLOCK_ERROR_US);
        let now_ts = timestamp(error_us).saturating_sub_us(MAX_CLOCK_ERROR_US);
        let mut sessions = random.fork();
        let mut router = Router::new(RouterConfig {
            topology,
            session: SessionId(sessions.u64(..)),
            now_ts,
            now_us: 0,
            first_window: parameters.first_window,
            random: random.fork(),
            fresh_session: Box::new(move || sessions.bool().then(|| SessionId(sessions.u64(..)))),
        });
        router.plant(parameters.router_fault);
        router.refresh_while_idle();
        Self {
            router,
            connections: BTreeMap::new(),
            sent: BTreeMap::new(),
            strayed: BTreeMap::new(),
            stubborn_at: random.bool().then(|| random.usize(..)),
            strays: true,
            suspended_us: (0, 0),
            lost_us: 0,
            cut_off_us: 0..0,
        }
    }

    /// Replaces the router by one without calls, which has the same range map.
    pub(super) fn restart(&mut self, parameters: &Parameters, random: &mut fastrand::Rng) {
        let restarted = Self::new(parameters, &self.router.topology().ranges, random);
        *self = Self { connections: mem::take(&mut self.connections), ..restarted };
    }

    /// Sets which of the next commits the router stages.
    pub(super) fn set_chunking(&mut self, chunking: Chunking) {
        self.router.set_chunking(chunking);
    }

    /// Returns the client's monotonic time.
    pub(super) fn now_us(&self, now_us: u64) -> u64 {
        let (from_us, until_us) = self.suspended_us;
        let lost_us = now_us.clamp(from_us, until_us) - from_us;
        now_us - self.lost_us - lost_us
    }

    /// Suspends the client together with its clock.
    pub(super) fn suspend(&mut self, now_us: u64, length_us: u64) {
        let (from_us, until_us) = self.suspended_us;
        self.lost_us += until_us - from_us;
        self.suspended_us = (now_us, now_us + length_us);
    }

    pub(super) fn suspended_until_us(&self) -> u64 {
        self.suspended_us.1
    }

    /// Returns the true time at which the router's next tick is due.
    pub(super) fn due_us(&self) -> u64 {
        let (from_us, until_us) = self.suspended_us;
        let lost_us = self.lost_us + (until_us - from_us);
        let due_us = self.router.next_due_us().map_or(u64::MAX, |due_us| due_us + lost_us);
        due_us.max(until_us)
    }

    pub(super) fn step(&mut self, input: RouterInput, now_us: u64) -> Vec<RouterEffect> {
        let mut effects = Vec::new();
        self.router.step(input, self.now_us(now_us), &mut effects);
        effects
    }

    /// Returns the shard and connection of a request that the router sends to `to`. Some requests
    /// go to another member of their range.
    pub(super) fn stray(
        &mut self,
        to: PeerAddress,
        request: &Request,
        random: &mut fastrand::Rng,
    ) -> (PeerAddress, ConnectionId) {
        let members = request.operation.range().and_then(|range| self.members(range));
        let members = members.unwrap_or_default();
        let other = match self.stubborn_at {
            Some(place) if random.u8(0..4) > 0 => members.get(place % members.len().max(1)),
            _ if random.u8(0..8) == 0 => random.choice(members),
            _ => None,
        };
        let other = other.copied().filter(|_| self.strays);
        let open = |at: PeerAddress| self.connections.get(&at).map(|connection| (at, *connection));
        let other = other.and_then(open);
        let found = other.or_else(|| open(to)).expect("the router knows the open connections");
        self.strayed.remove(&request.request_id);
        if found.0 != to {
            self.strayed.insert(request.request_id, to);
            if self.strayed.len() > SENT_KEPT {
                self.strayed.pop_first();
            }
        }
        found
    }

    /// Returns the members of a range, or `None` if the client's map lacks it.
    pub(super) fn members(&self, range: RangeId) -> Option<&[PeerAddress]> {
        Some(&self.router.topology().ranges.get(range)?.members)
    }

    /// Records a commit that is sent.
    pub(super) fn sends(&mut self, Request { request_id, operation, .. }: &Request) {
        let stays_committed = match operation {
            Operation::Commit { request, claim, .. } => {
                claim.is_some() && !request.commit.is_empty()
            }
            Operation::CommitDistributed { request, participants, .. } => {
                let mut parts = participants.iter().map(|part| &part.commit);
                !request.commit.is_empty() || parts.any(|commit| !commit.is_empty())
            }
            _ => return,
        };
        if let Some(range) = operation.range() {
            let sent = Sent { range, operation: operation.clone(), stays_committed };
            self.sent.insert(*request_id, sent);
            if self.sent.len() > SENT_KEPT {
                self.sent.pop_first();
            }
        }
    }

    /// Returns the shard that answers, as the router sees it.
    pub(super) fn answers_for(&mut self, request_id: u64, from: PeerAddress) -> PeerAddress {
        self.strayed.remove(&request_id).unwrap_or(from)
    }

    /// Returns the commit that an answer ends, if it was not rejected.
    pub(super) fn answered(&mut self, response: &Response) -> Option<Sent> {
        match response.outcome {
            Outcome::Committed { .. }
            | Outcome::Computed { .. }
            | Outcome::ConditionFailed { .. } => self.sent.remove(&response.request_id),
            _ => None,
        }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("connections", &self.connections).finish_non_exhaustive()
    }
}
