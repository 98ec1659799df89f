//! A closed loop of puts through production's router. The client has a machine of its own.

use std::{collections::BTreeMap, mem, ops::Range};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_map::{Shape, Topology};
use palisade_router::{
    Call, CallId, DEFAULT_TIMEOUT_US, FIRST_WINDOW, Router, RouterConfig, RouterEffect, RouterInput,
};
use palisade_wire::{Commit, CommitProtocol, NodeId, Outcome, PeerAddress, Response, SessionId};

use super::{
    events::{Event, Events, Packet},
    node::{EPOCH_US, addresses, shard_of},
};

const KEY_BYTES: usize = 24;
static VALUE: [u8; 256] = [7; 256];

/// The rows in each commit that loads them.
const LOADED_ROWS: usize = 64;

/// The client runs this often. All requests of a run for one node leave together.
const INTERVAL_US: u64 = 200;

pub(super) struct Callers {
    router: Router,
    random: fastrand::Rng,
    keys: u32,
    arrived: Vec<(NodeId, Vec<Response>)>,
    /// The number of callers, and of their calls in flight.
    count: u64,
    in_flight: u64,
    last_call: u64,
    /// The keys that are still to be loaded. `None` if the callers put random keys.
    unloaded: Option<Range<u32>>,
    committed: u64,
    failed: u64,
}

impl Callers {
    /// Returns a client without callers, which is connected to all nodes.
    pub(super) fn new(shape: &Shape, keys: u32, random: &mut fastrand::Rng) -> Self {
        let (nodes, ranges, mut sessions) = (addresses(shape), shape.range_map(), random.fork());
        let mut router = Router::new(RouterConfig {
            topology: Topology { cluster_id: 1, nodes, ranges, now_ts: None },
            session: SessionId(sessions.u64(..)),
            now_ts: Timestamp::from_physical_us(EPOCH_US),
            now_us: 0,
            first_window: FIRST_WINDOW,
            random: random.fork(),
            fresh_session: Box::new(move || Some(SessionId(sessions.u64(..)))),
        });
        for &node in &shape.bootstrap.nodes {
            router.step(connected(shard_of(node)), 0, &mut Vec::new());
        }
        Self {
            router,
            random: random.fork(),
            keys,
            arrived: Vec::new(),
            count: 0,
            in_flight: 0,
            last_call: 0,
            unloaded: None,
            committed: 0,
            failed: 0,
        }
    }

    /// Begins to write each key once, with a few callers.
    pub(super) fn load(&mut self) {
        (self.count, self.unloaded) = (4, Some(0..self.keys));
    }

    pub(super) fn is_loading(&self) -> bool {
        self.unloaded.as_ref().is_some_and(|keys| !keys.is_empty() || self.in_flight > 0)
    }

    /// Begins to put random keys, with so many callers.
    pub(super) fn put_with(&mut self, count: u64) {
        (self.count, self.unloaded) = (count, None);
    }

    pub(super) fn committed(&self) -> u64 {
        self.committed
    }

    pub(super) fn failed(&self) -> u64 {
        self.failed
    }

    pub(super) fn receive(&mut self, from: NodeId, responses: Vec<Response>) {
        self.arrived.push((from, responses));
    }

    /// Takes in the replies, starts the next calls, and schedules the next run.
    pub(super) fn run(&mut self, events: &mut Events) {
        let (now_us, mut effects) = (events.now_us(), Vec::new());
        for (from, responses) in mem::take(&mut self.arrived) {
            for response in responses {
                let answer = RouterInput::Answer { from: shard_of(from), response };
                self.router.step(answer, now_us, &mut effects);
            }
        }
        if self.router.next_due_us().is_some_and(|due_us| due_us <= now_us) {
            self.router.step(RouterInput::Tick, now_us, &mut effects);
        }
        let mut packets = BTreeMap::<_, Vec<_>>::new();
        loop {
            self.start_calls(now_us, &mut effects);
            if effects.is_empty() {
                break;
            }
            for effect in mem::take(&mut effects) {
                match effect {
                    RouterEffect::Send { to, request } => {
                        packets.entry(to.node).or_default().push(request);
                    }
                    RouterEffect::Complete { result, .. } => {
                        self.in_flight -= 1;
                        match result {
                            Ok(Outcome::Committed { .. }) => self.committed += 1,
                            _ => self.failed += 1,
                        }
                    }
                    RouterEffect::Reconnect(at) => {
                        self.router.step(RouterInput::Disconnected(at), now_us, &mut effects);
                        self.router.step(connected(at), now_us, &mut effects);
                    }
                    RouterEffect::Connect(at) => unreachable!("{at} is not added later"),
                }
            }
        }
        for (to, requests) in packets {
            events.send(now_us, Event::Packet(to, Packet::Requests(requests)));
        }
        events.schedule(now_us + INTERVAL_US, Event::Client);
    }

    fn start_calls(&mut self, now_us: u64, effects: &mut Vec<RouterEffect>) {
        while self.in_flight < self.count
            && let Some(commit) = self.next_commit()
        {
            (self.in_flight, self.last_call) = (self.in_flight + 1, self.last_call + 1);
            let start = RouterInput::Start {
                id: CallId(self.last_call),
                call: Call::Commit { commit, locks: None, protocol: CommitProtocol::Parallel },
                deadline_us: now_us + DEFAULT_TIMEOUT_US,
                timeout_us: DEFAULT_TIMEOUT_US,
                is_restore: false,
            };
            self.router.step(start, now_us, effects);
        }
    }

    fn next_commit(&mut self) -> Option<Commit> {
        let put =
            |commit: Commit, number| commit.put(key(number, self.keys), Bytes::from_static(&VALUE));
        match &mut self.unloaded {
            None => Some(put(Commit::new(), self.random.u32(..self.keys))),
            Some(keys) if keys.start == keys.end => None,
            Some(keys) => Some(keys.take(LOADED_ROWS).fold(Commit::new(), put)),
        }
    }
}

fn connected(at: PeerAddress) -> RouterInput {
    RouterInput::Connected { at, round_trip_us: INTERVAL_US }
}

/// Returns one of so many keys, which spread evenly over almost all first bytes.
fn key(number: u32, keys: u32) -> Bytes {
    let mut key = (number * (0xfe00_0000 / keys)).to_be_bytes().to_vec();
    key.resize(KEY_BYTES, b'k');
    key.into()
}
