//! The router of a client, from the start of a call to its completion.

use bytes::Bytes;
use criterion::{BenchmarkId, Criterion};
use palisade_clock::Timestamp;
use palisade_map::{Bootstrap, NodeAddress, Topology};
use palisade_router::{
    Call, CallId, FIRST_WINDOW, ReadMode, Router, RouterConfig, RouterEffect, RouterInput,
};
use palisade_wire::{
    Basis, Commit, CommitProtocol, Mode, Outcome, PeerAddress, Response, SessionId,
};

use crate::{VALUE, scattered};

const TIMEOUT_US: u64 = 1_000_000;

/// A router whose only shard replies at once.
struct Driver {
    router: Router,
    effects: Vec<RouterEffect>,
    /// Each call takes one microsecond, so this is also its id.
    now_us: u64,
}

impl Driver {
    fn new(ranges_per_mode: u16) -> Self {
        let at = PeerAddress::default();
        let nodes = vec![NodeAddress { node: at.node, client: vec![([127, 0, 0, 1], 1).into()] }];
        let only = Some(Mode::Raft);
        let ranges =
            Bootstrap { nodes: vec![at.node], shards: 1, ranges_per_mode, only }.range_map();
        let mut router = Router::new(RouterConfig {
            topology: Topology { cluster_id: 1, nodes, ranges, now_ts: None },
            session: SessionId(1),
            now_ts: Timestamp::ZERO,
            now_us: 0,
            first_window: FIRST_WINDOW,
            random: fastrand::Rng::with_seed(1),
            fresh_session: Box::new(|| None),
        });
        let mut effects = Vec::new();
        router.step(RouterInput::Connected { at, round_trip_us: 90 }, 0, &mut effects);
        Self { router, effects, now_us: 0 }
    }

    fn call(&mut self, (call, outcome): (Call, Outcome)) {
        self.now_us += 1;
        let (id, timeout_us) = (CallId(self.now_us), TIMEOUT_US);
        let deadline_us = self.now_us + timeout_us;
        let start = RouterInput::Start { id, call, deadline_us, timeout_us, is_restore: false };
        let RouterEffect::Send { to, request } = self.step(start) else { panic!("no request") };
        let response = Response { request_id: request.request_id, outcome };
        let end = self.step(RouterInput::Answer { from: to, response });
        assert!(matches!(end, RouterEffect::Complete { result: Ok(_), .. }), "{end:?}");
    }

    fn step(&mut self, input: RouterInput) -> RouterEffect {
        self.router.step(input, self.now_us, &mut self.effects);
        assert_eq!(self.effects.len(), 1, "{:?}", self.effects);
        self.effects.remove(0)
    }
}

fn get(key: Bytes) -> (Call, Outcome) {
    let (basis, version_ts) = (Basis::Latest, Timestamp::ZERO);
    let outcome = Outcome::Value { basis, version_ts, value: Some(VALUE) };
    (Call::Get { key, mode: ReadMode::Latest }, outcome)
}

fn put(key: Bytes) -> (Call, Outcome) {
    let (commit, protocol) = (Commit::new().put(key, VALUE), CommitProtocol::Parallel);
    let outcome = Outcome::Committed { commit_ts: Timestamp::ZERO, waited_us: 0 };
    (Call::Commit { commit, locks: None, protocol }, outcome)
}

pub(crate) fn calls(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("router");
    // The ranges divide the first two bytes evenly.
    let key = |prefix: u16| [&prefix.to_be_bytes()[..], b"/key"].concat().into();
    let mut next_key = scattered((0..u16::MAX).step_by(8).map(key));
    for (name, exchange) in [("get, ranges", get as fn(_) -> _), ("put, ranges", put)] {
        for ranges in [1, 1_000] {
            let mut driver = Driver::new(ranges);
            group.bench_function(BenchmarkId::new(name, ranges), |bencher| {
                bencher.iter(|| driver.call(exchange(next_key())));
            });
        }
    }
}
