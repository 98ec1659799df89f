//! The router of production as the client of a script. It acts only while the script runs it.

use std::{collections::BTreeMap, mem};

use palisade_map::{NodeAddress, Topology};
use palisade_router::{
    Call, CallId, Chunking, FIRST_WINDOW, Router, RouterConfig, RouterEffect, RouterError,
    RouterInput,
};
use palisade_shard::ConnectionId;
use palisade_simulator::World;
use palisade_wire::{
    Commit, CommitProtocol, NodeId, Operation, Outcome, PeerAddress, RangeId, ReadKind, Request,
    Response, SessionId,
};

use super::{SECOND_US, at};

/// The default time limit of a call.
pub(crate) const TIMEOUT_US: u64 = 10 * SECOND_US;

const STEP_US: u64 = 200;

/// Stages each write of a commit that has several in a chunk of its own.
pub(crate) const TINY_CHUNKS: Chunking = Chunking { unstaged_parts: 1, chunk_writes: 1 };

pub(crate) struct Client {
    router: Router,
    in_flight: Vec<InFlight>,
    calls: u64,
    /// The time limit of the next calls.
    pub(crate) timeout_us: u64,
    /// The connection of a request breaks after this long without an answer.
    pub(crate) break_us: u64,
    /// The number of scans that were sent.
    pub(crate) scans: u64,
    /// The number of requests in which each range has taken part.
    pub(crate) requests: BTreeMap<RangeId, u64>,
    /// The result of each call that has ended, with its number of consecutive round trips.
    pub(crate) ended: BTreeMap<CallId, (Result<Outcome, RouterError>, u32)>,
}

struct InFlight {
    to: PeerAddress,
    connection: ConnectionId,
    request_id: u64,
    /// When the connection breaks without an answer.
    break_us: u64,
    /// One more than that of the request whose answer has caused this one.
    round_trip: u32,
}

impl Client {
    /// Connects to all nodes, which must run, and learns the cluster version.
    pub(crate) fn connect(world: &mut World, chunking: Chunking) -> Self {
        let shards: Vec<_> = world.shards().map(|(at, _)| at).collect();
        let count = shards.iter().map(|at| at.node.0 + 1).max().expect("a node runs");
        let client = vec![([127, 0, 0, 1], 1).into(); shards.len() / usize::from(count)];
        let node = |node| NodeAddress { node: NodeId(node), client: client.clone() };
        let (nodes, ranges) = ((0..count).map(node).collect(), world.latest_ranges().clone());
        let mut router = Router::new(RouterConfig {
            topology: Topology { cluster_id: 1, nodes, ranges, now_ts: None },
            session: SessionId(!world.now_us()),
            now_ts: world.in_a_minute().saturating_sub_us(60 * SECOND_US),
            now_us: world.now_us(),
            first_window: FIRST_WINDOW,
            random: fastrand::Rng::with_seed(7),
            fresh_session: Box::new(|| None),
        });
        router.set_chunking(chunking);
        let (in_flight, calls, scans, requests, ended) = Default::default();
        let (timeout_us, break_us) = (TIMEOUT_US, SECOND_US / 2);
        let mut client =
            Self { router, in_flight, calls, timeout_us, break_us, scans, requests, ended };
        shards.into_iter().for_each(|at| client.open(world, at));
        let outcome = world.ask(at(0), Operation::Versions, SECOND_US).expect("the node runs");
        let response = Response { request_id: u64::MAX, outcome };
        client.input(world, RouterInput::Answer { from: at(0), response }, 0);
        client
    }

    pub(crate) fn plant(&mut self, fault: palisade_router::RouterFault) {
        self.router.plant(palisade_replication::Planted::new(fault));
    }

    /// Starts a commit without locks.
    pub(crate) fn start(&mut self, world: &mut World, commit: Commit) -> CallId {
        let protocol = CommitProtocol::Parallel;
        self.start_call(world, Call::Commit { commit, locks: None, protocol })
    }

    pub(crate) fn start_call(&mut self, world: &mut World, call: Call) -> CallId {
        self.calls += 1;
        let id = CallId(self.calls);
        let (deadline_us, timeout_us) = (world.now_us() + self.timeout_us, self.timeout_us);
        let start = RouterInput::Start { id, call, deadline_us, timeout_us, is_restore: false };
        self.input(world, start, 0);
        id
    }

    /// Runs until a call ends, which must have an outcome.
    pub(crate) fn finish(&mut self, world: &mut World, id: CallId) -> Outcome {
        while !self.ended.contains_key(&id) {
            self.step(world);
        }
        self.ended[&id].0.clone().expect("the call has an outcome")
    }

    pub(crate) fn commit(&mut self, world: &mut World, commit: Commit) -> Outcome {
        let id = self.start(world, commit);
        self.finish(world, id)
    }

    /// Runs the cluster briefly, and handles the answers.
    pub(crate) fn step(&mut self, world: &mut World) {
        let until_us = world.now_us() + STEP_US;
        world.run_until(until_us);
        assert_eq!(world.now_us(), until_us, "{:?}", world.verdict());
        for sent in mem::take(&mut self.in_flight) {
            if let Some(outcome) = world.answer(sent.connection, 0) {
                let response = Response { request_id: sent.request_id, outcome };
                self.input(world, RouterInput::Answer { from: sent.to, response }, sent.round_trip);
            } else {
                self.in_flight.push(sent);
            }
        }
        if let Some(late) = self.in_flight.iter().find(|it| it.break_us < until_us) {
            self.reconnect(world, late.to);
        }
        if self.router.next_due_us().is_some_and(|due_us| due_us <= until_us) {
            self.input(world, RouterInput::Tick, 0);
        }
    }

    fn open(&mut self, world: &mut World, at: PeerAddress) {
        self.input(world, RouterInput::Connected { at, round_trip_us: STEP_US }, 0);
    }

    fn reconnect(&mut self, world: &mut World, to: PeerAddress) {
        self.in_flight.retain(|sent| sent.to != to);
        self.input(world, RouterInput::Disconnected(to), 0);
        self.open(world, to);
    }

    fn send(&mut self, world: &mut World, to: PeerAddress, request: Request, round_trip: u32) {
        self.scans += u64::from(matches!(request.operation, Operation::Scan { .. }));
        let mut ranges = Vec::from_iter(request.operation.range());
        if let Operation::CommitDistributed { participants, .. } = &request.operation {
            ranges.extend(participants.iter().map(|part| part.range));
        }
        ranges.into_iter().for_each(|range| *self.requests.entry(range).or_default() += 1);
        let hold_us = match request.operation {
            Operation::Scan { kind: ReadKind::NextChange { max_hold_us }, .. } => max_hold_us,
            _ => 0,
        };
        let (request_id, break_us) = (request.request_id, world.now_us() + hold_us + self.break_us);
        let connection = world.send_request(to, request);
        self.in_flight.push(InFlight { to, connection, request_id, break_us, round_trip });
    }

    fn input(&mut self, world: &mut World, input: RouterInput, round_trips: u32) {
        let mut effects = Vec::new();
        self.router.step(input, world.now_us(), &mut effects);
        for effect in effects {
            match effect {
                RouterEffect::Send { to, request } => {
                    self.send(world, to, request, round_trips + 1);
                }
                RouterEffect::Connect(_) => {}
                RouterEffect::Reconnect(to) => self.reconnect(world, to),
                RouterEffect::Complete { id, result } => {
                    self.ended.insert(id, (result, round_trips));
                }
            }
        }
    }
}

/// Runs until no replica has a chunk or an undecided transaction. Returns false if one stays.
pub(crate) fn ends_transactions(world: &mut World) -> bool {
    world.wait_for(2 * TIMEOUT_US, |world| {
        let mut views = world.shards().flat_map(|(_, shard)| shard.views());
        world.shards().count() == 3
            && views.all(|view| view.undecided() == 0 && view.staged_chunks().is_empty())
    })
}
