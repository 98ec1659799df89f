//! The router of production as a client whose connections break only when their node ends.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use palisade_map::{NodeAddress, Topology};
use palisade_router::{
    Call, CallId, FIRST_WINDOW, Router, RouterConfig, RouterEffect, RouterError, RouterInput,
};
use palisade_shard::ConnectionId;
use palisade_wire::{Commit, CommitProtocol, Outcome, PeerAddress, Rejection, Response, SessionId};

use crate::{World, node::Node};

/// The time between two looks for answers.
const STEP_US: u64 = 2_000;

pub(super) struct Caller {
    router: Router,
    /// The life of the node at the other end of each open connection.
    open: BTreeMap<PeerAddress, u32>,
    /// The receiver and the id of each request without an answer.
    in_flight: BTreeMap<ConnectionId, (PeerAddress, u64)>,
    /// Each with its time limit.
    commits: Vec<(Commit, u64)>,
    /// The calls that were started a second time.
    expired: BTreeSet<CallId>,
    ended: Vec<(Commit, Result<Outcome, RouterError>)>,
}

impl Caller {
    pub(super) fn connect(world: &mut World) -> Self {
        let address = |node: &Node| NodeAddress {
            node: node.id,
            client: vec![([127, 0, 0, 1], 1).into(); node.shards.len()],
        };
        let (nodes, ranges) =
            (world.nodes.iter().map(address).collect(), world.latest_ranges().clone());
        let router = Router::new(RouterConfig {
            topology: Topology { cluster_id: 1, nodes, ranges, now_ts: None },
            session: SessionId(!world.now_us - 1),
            now_ts: world.in_a_minute().saturating_sub_us(60_000_000),
            now_us: world.now_us,
            first_window: FIRST_WINDOW,
            random: fastrand::Rng::with_seed(world.now_us),
            fresh_session: Box::new(|| None),
        });
        let (open, in_flight) = (BTreeMap::new(), BTreeMap::new());
        let (commits, expired, ended) = Default::default();
        let mut caller = Self { router, open, in_flight, commits, expired, ended };
        caller.follow_nodes(world);
        caller
    }

    pub(super) fn start(&mut self, world: &mut World, commit: Commit, timeout_us: u64) {
        let id = CallId(self.commits.len() as u64);
        self.commits.push((commit, timeout_us));
        self.send(world, id);
    }

    fn send(&mut self, world: &mut World, id: CallId) {
        let (commit, timeout_us) = self.commits[id.0 as usize].clone();
        let call = Call::Commit { commit, locks: None, protocol: CommitProtocol::Parallel };
        let deadline_us = world.now_us + timeout_us;
        self.input(
            world,
            RouterInput::Start { id, call, deadline_us, timeout_us, is_restore: false },
        );
    }

    /// Runs the cluster until all calls have ended, or an invariant is violated.
    pub(super) fn finish(
        mut self,
        world: &mut World,
    ) -> Vec<(Commit, Result<Outcome, RouterError>)> {
        while self.ended.len() < self.commits.len() && world.violation.is_none() {
            world.run_for(STEP_US);
            for (connection, Response { outcome, .. }) in mem::take(&mut world.script.answers) {
                if let Some((from, request_id)) = self.in_flight.remove(&connection) {
                    let response = Response { request_id, outcome };
                    self.input(world, RouterInput::Answer { from, response });
                }
            }
            self.follow_nodes(world);
            if self.router.next_due_us().is_some_and(|due_us| due_us <= world.now_us) {
                self.input(world, RouterInput::Tick);
            }
        }
        self.ended
    }

    /// Closes the connections to nodes that have ended, and opens those to nodes that run.
    fn follow_nodes(&mut self, world: &mut World) {
        for at in self.router.shards().to_vec() {
            let node = &world.nodes[usize::from(at.node.0)];
            let life = node.running.then_some(node.life);
            if self.open.get(&at).copied() == life {
                continue;
            }
            self.close(world, at);
            if let Some(life) = life {
                self.open.insert(at, life);
                let round_trip_us = 2 * world.parameters.delay_us + STEP_US;
                self.input(world, RouterInput::Connected { at, round_trip_us });
            }
        }
    }

    fn close(&mut self, world: &mut World, at: PeerAddress) {
        if self.open.remove(&at).is_some() {
            self.in_flight.retain(|_, (to, _)| *to != at);
            self.input(world, RouterInput::Disconnected(at));
        }
    }

    fn input(&mut self, world: &mut World, input: RouterInput) {
        let mut effects = Vec::new();
        self.router.step(input, world.now_us, &mut effects);
        for effect in effects {
            match effect {
                RouterEffect::Send { to, request } => {
                    let sent = (to, request.request_id);
                    self.in_flight.insert(world.send_request(to, request), sent);
                }
                RouterEffect::Connect(_) => {}
                RouterEffect::Reconnect(at) => self.close(world, at),
                // A cold start may continue at wall clocks that are hours ahead.
                RouterEffect::Complete {
                    id,
                    result: Err(RouterError::Rejected(Rejection::Expired)),
                } if self.expired.insert(id) => self.send(world, id),
                RouterEffect::Complete { id, result } => {
                    self.ended.push((self.commits[id.0 as usize].0.clone(), result));
                }
            }
        }
    }
}
